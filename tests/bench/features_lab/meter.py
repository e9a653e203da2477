"""The time, CPU time and memory that a block costs a family of processes.

`jobs_load.metered` counts clock ticks of 10 ms, which are too coarse for the small inputs.
"""

import contextlib
import dataclasses
import pathlib
import time
from collections.abc import Iterator, Mapping, Sequence

from jobs_load import TICK_S, processes

ROLES = ("servers", "workers", "client")
# Each role's topmost processes.
Roots = Mapping[str, Sequence[int]]


@dataclasses.dataclass
class Sample:
    units: int = 0
    seconds: float = 0
    cpu_s: dict[str, float] = dataclasses.field(default_factory=dict)
    # By how much the peaks of resident memory exceed the sizes at the start.
    memory_kib: float = 0


def families(roots: Roots) -> dict[int, str]:
    """The role of each root and of each of its descendants."""
    return {
        pid: role for role, pids in roots.items() for pid in processes(dict.fromkeys(pids, role))
    }


def cpu_s(pid: int) -> float:
    """Includes the children that the process has reaped, which are counted in ticks."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    # The result of clock_getcpuclockid(3), which Python lacks.
    clock = (~pid << 3) | 2
    return time.clock_gettime(clock) + (int(fields[13]) + int(fields[14])) * TICK_S


def peak_kib(pid: int) -> int:
    _, _, rest = pathlib.Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")
    return int(rest.split()[0]) if rest else 0


def read(family: Mapping[int, str]) -> dict[int, tuple[float, int]]:
    found = {}
    for pid in family:
        with contextlib.suppress(OSError):
            found[pid] = cpu_s(pid), peak_kib(pid)
    return found


@contextlib.contextmanager
def metered(roots: Roots, units: int) -> Iterator[Sample]:
    sample, earlier = Sample(units, cpu_s=dict.fromkeys(ROLES, 0)), families(roots)
    for pid in earlier:
        with contextlib.suppress(OSError):
            pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets the peak.
    before, began = read(earlier), time.perf_counter()
    yield sample
    sample.seconds = time.perf_counter() - began
    after = read(earlier)
    newer = {pid: role for pid, role in families(roots).items() if pid not in earlier}
    after |= read(newer)
    for pid, role in (earlier | newer).items():
        # The whole time of a process that has ended is now in its parent's, so this subtracts.
        (cpu, peak), (cpu_before, peak_before) = after.get(pid, (0, 0)), before.get(pid, (0, 0))
        sample.cpu_s[role] += cpu - cpu_before
        sample.memory_kib += max(0, peak - peak_before)
