"""The callers of `jobs.py`, and the CPU and memory of the processes that serve them."""

import collections
import contextlib
import dataclasses
import gc
import multiprocessing
import os
import pathlib
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Protocol

import testkit as clusters

SLOTS = 4
TIMEOUT_S = 120
TICK_S = 1 / os.sysconf("SC_CLK_TCK")
Event = dict[str, Any]
# Runs one job, and returns its result.
Call = Callable[[Event], Any]


class System(Protocol):
    def roots(self) -> dict[int, str]:
        """Its topmost processes, with their roles."""

    def entries(self) -> float:
        """Raft log entries so far."""


@dataclasses.dataclass
class Process:
    role: str
    cpu_s: float
    resident_mib: float


@dataclasses.dataclass
class Round:
    jobs: int = 0
    seconds: float = 0
    median_ms: float = 0
    entries: float = 0
    workers_mib: float = 0
    # The sum of the jobs' own durations.
    busy_s: float = 0
    cpu_s: dict[str, float] = dataclasses.field(default_factory=dict)


def event(number: int) -> Event:
    return {"number": number, "text": "x" * 200}


def role_of(program: str) -> str:
    if "postgres" in program:
        return "servers"
    return "workers" if "python" in program else "shims"


def processes(roots: dict[int, str]) -> dict[int, Process]:
    """The roots and their descendants, whose roles follow from the names of their programs."""
    found, children = {}, collections.defaultdict(list)
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            name, rest = (path / "stat").read_text().rsplit(")", 1)
            fields = rest.split()
            children[int(fields[1])].append(int(path.name))
            found[int(path.name)] = Process(
                role_of(name),
                (int(fields[11]) + int(fields[12])) * TICK_S,
                int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / (1 << 20),
            )
    family = [pid for pid in roots if pid in found]
    for pid in family:
        family += children[pid]
        found[pid].role = roots.get(pid, found[pid].role)
    return {pid: found[pid] for pid in family}


def idle_s() -> float:
    """Of all cores, including the wait for the disk."""
    return sum(map(int, pathlib.Path("/proc/stat").read_text().split()[4:6])) * TICK_S


@contextlib.contextmanager
def metered(system: System) -> Iterator[Round]:
    """Measures a block, which sets the number of jobs."""
    result, entries, before = Round(), system.entries(), processes(system.roots())
    idle, began = idle_s(), time.monotonic()
    yield result
    result.seconds, result.cpu_s["idle"] = time.monotonic() - began, idle_s() - idle
    for pid, process in processes(system.roots()).items():
        spent = process.cpu_s - (before[pid].cpu_s if pid in before else 0)
        result.cpu_s[process.role] = result.cpu_s.get(process.role, 0) + spent
    available = result.seconds * (os.cpu_count() or 1)
    result.cpu_s["other"] = max(0, available - sum(result.cpu_s.values()))
    result.entries = system.entries() - entries


def timed_ms(call: Call, number: int) -> float:
    began = time.monotonic()
    result = call(event(number))
    if result["number"] != number:
        raise clusters.Failed(f"job {number} returned {result}")
    return (time.monotonic() - began) * 1000


def closed_loop(
    system: System, connect: Callable[[int], list[Call]], callers: int, secs: float, pause_s: float
) -> Round:
    """Each caller is a process that waits for one job after another, over its calls in turn."""
    context = multiprocessing.get_context("fork")
    barrier, results = context.Barrier(callers + 1, timeout=TIMEOUT_S), context.Queue()

    def caller(index: int) -> None:
        try:
            calls, latencies = connect(index), list[float]()
            for call in calls:
                timed_ms(call, -1)
            barrier.wait()  # All are connected.
            barrier.wait()  # The meter runs.
            cpu_s, until = time.process_time(), time.monotonic() + secs
            while time.monotonic() < until:
                count = len(latencies)
                latencies.append(timed_ms(calls[count % len(calls)], count * callers + index))
                if pause_s:
                    time.sleep(pause_s)
            results.put((latencies, time.process_time() - cpu_s))
            barrier.wait()
        except threading.BrokenBarrierError:
            pass
        except BaseException:
            barrier.abort()
            raise

    # Else each caller's first full collection would copy the inherited heap.
    gc.freeze()
    children = [context.Process(target=caller, args=(index,)) for index in range(callers)]
    for child in children:
        child.start()
    try:
        barrier.wait()
        with metered(system) as result:
            barrier.wait()
            barrier.wait(secs + TIMEOUT_S)
            reports = [results.get(timeout=TIMEOUT_S) for _ in children]
            result.cpu_s["callers"] = sum(cpu_s for _, cpu_s in reports)
    except threading.BrokenBarrierError:
        raise clusters.Failed("a caller failed or timed out") from None
    finally:
        for child in children:
            child.kill()
            child.join()
    latencies = [ms for some, _ in reports for ms in some]
    result.jobs, result.median_ms = len(latencies), statistics.median(latencies)
    return result
