"""`bessemer worker --preload`: one import, forked processes, and how all of them end."""

import os
import pathlib
import signal
import sys

import pytest

from testkit import wait_until
from testkit.processes import family, signal_all
from worker_command_support import PYTHON, Worker, WorkerTest

PRELOADED = """
import logging, random, signal
from time import sleep

with open("imports", "a") as file:
    print(os.getpid(), file=file)
print("importing")
os.environ["COLOR"] = "chosen at import"
logging.getLogger("device").addHandler(logging.FileHandler("/dev/stdout"))
subprocess.Popen(["sleep", "600"], start_new_session=True)

@bessemer.hooks.on_start
def record_color():
    os.environ["COLOR_AT_START"] = os.environ["COLOR"]

@atexit.register
def record_exit():
    with open("exits", "a") as file:
        print(os.getpid(), file=file)

@bessemer.task
def draw():
    logging.getLogger("device").warning("drawn")
    return random.random()

@bessemer.task(at_most_once=True)
def stray(how):
    child = subprocess.Popen(["sleep", "600"], start_new_session=True)
    print("pids", os.getppid(), os.getpid(), child.pid, "for", how)
    if how == "crash":
        os._exit(3)
    sleep(600)

@bessemer.task(retries=0)
def retire():
    os.kill(os.getpid(), signal.SIGTERM)
    sleep(0.05)
    return os.getpid()

@bessemer.task(timeout=1, retries=0)
def doze():
    try:
        sleep(600)
    finally:
        print("woken")
"""
MULTIPROCESSING = """
import multiprocessing, multiprocessing.util, threading

handled, items = [], multiprocessing.Queue()
multiprocessing.util.register_after_fork(items, lambda _: handled.append(os.getpid()))

def collect():
    for item in iter(items.get, None):
        print("collected", item.strip())

threading.Thread(target=collect, daemon=True).start()
items.put("at import")
helper = multiprocessing.Process(target=time.sleep, args=[600], daemon=True)
helper.start()
pathlib.Path("helper").write_text(str(helper.pid))

@bessemer.hooks.on_start
def check_handled():
    os.environ["IS_HANDLED"] = str(handled == [os.getpid()])
    # It is larger than a pipe, so the process must wait for the queue's thread before it exits.
    atexit.register(items.put, "at exit".ljust(4 << 20))

@bessemer.task
def put(item):
    items.put(item)
    return os.environ["IS_HANDLED"]
"""
TELEMETRY = """
from opentelemetry import _logs, metrics, trace
from opentelemetry.sdk._logs import LoggerProvider, export as log_export
from opentelemetry.sdk.metrics import MeterProvider, export as metric_export
from opentelemetry.sdk.trace import TracerProvider, export as span_export

file, never = open("telemetry", "a"), 3_600_000
tracers, loggers = TracerProvider(), LoggerProvider()
spans = span_export.ConsoleSpanExporter(out=file)
tracers.add_span_processor(span_export.BatchSpanProcessor(spans, schedule_delay_millis=never))
logs = log_export.ConsoleLogRecordExporter(out=file)
loggers.add_log_record_processor(log_export.BatchLogRecordProcessor(logs, never))
counts = metric_export.ConsoleMetricExporter(out=file)
trace.set_tracer_provider(tracers)
_logs.set_logger_provider(loggers)
reader = metric_export.PeriodicExportingMetricReader(counts, never)
metrics.set_meter_provider(MeterProvider([reader]))

@bessemer.task
def observe():
    trace.get_tracer("shop").start_span("own.span").end()
    metrics.get_meter("shop").create_counter("own.metric").add(1)
    _logs.get_logger("shop").emit(body="own.log")
"""


def is_running(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def is_guard(pid: int) -> bool:
    try:
        return b"\0guard\0" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return False


@pytest.mark.nightly("long-workers")
class Preload(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        (self.work / "tasks.py").write_text(PYTHON + PRELOADED)

    def preload(self, *arguments: str) -> Worker:
        return self.start("tasks", "--preload", *arguments).ready()

    def pids(self, file: str) -> list[int]:
        return [int(word) for word in (self.work / file).read_text().split()]

    def stray(self, worker: Worker, how: str) -> tuple[str, list[int]]:
        """Returns the task, and the ids of its init, its process and its child."""
        task = self.submit("stray", how)
        words = worker.prints(f" for {how}\n").output().rpartition("pids ")[2].split()
        return task, [int(word) for word in words[:3]]

    @pytest.mark.quick
    def test_processes_are_forked_from_one_import(self) -> None:
        self.write_manifest('[defaults.env]\nCOLOR = "red"')
        worker = self.preload("--max-tasks-per-child=1")
        tasks = [self.submit(name) for name in ("look", "look", "draw", "draw")]
        first, second, *numbers = map(self.result, tasks)
        [parent] = self.pids("imports")
        self.assertEqual(len({parent, first["pid"], second["pid"], *numbers}), 5)
        self.assertEqual(first["env"]["COLOR_AT_START"], "chosen at import")
        self.assertNotIn("BESSEMER_DESCRIBING", first["env"])
        self.assertRegex(self.log_of(tasks[0]), "^token ")
        self.assertNotIn(self.worker_token, self.log_of(tasks[0]))
        self.assertEqual(self.log_of(tasks[2]).count("drawn"), 2)
        self.assertEqual((worker.stop(), self.processes()), (0, []))
        self.assertEqual((self.pids("exits"), worker.output().count("importing")), ([parent], 1))
        self.assertTrue((self.work / "exited").exists())

    def test_a_process_starts_and_ends_like_one_of_multiprocessing(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON + MULTIPROCESSING)
        worker = self.preload("--max-tasks-per-child=1")
        self.assertEqual(self.result(self.submit("put", "in a task")), "True")
        worker.prints("collected in a task").prints("collected at exit")
        self.result(self.submit("put", "in the next process"))
        self.assertTrue(is_running(self.pids("helper")[0]))
        self.assertNotIn("Traceback", worker.output())

    def test_a_process_that_sends_itself_sigterm_finishes_and_is_replaced(self) -> None:
        self.preload()
        tasks = [self.submit("retire") for _ in range(2)]
        self.assertEqual(len(set(map(self.result, tasks))), 2)

    def test_a_process_exports_its_telemetry_when_it_exits(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON + TELEMETRY)
        worker = self.preload("--max-tasks-per-child=1", f"--python={sys.executable}")
        for _ in range(2):
            self.result(self.submit("observe"))
        self.assertEqual(worker.stop(), 0)
        exported = (self.work / "telemetry").read_text()
        counts = [exported.count(f'"own.{kind}"') for kind in ("span", "metric", "log")]
        self.assertEqual(counts, [2, 2, 2])

    def test_a_task_ends_with_all_its_processes_while_the_parent_hangs(self) -> None:
        worker = self.preload("--processes", "3")
        [parent] = self.pids("imports")
        os.kill(parent, signal.SIGSTOP)
        task, pids = self.stray(worker, "crash")
        self.assertEqual((self.ended(task)["state"], [*filter(is_running, pids)]), ("error", []))
        task, pids = self.stray(worker, "cancelled")
        self.bessemer("task", "cancel", task)
        worker.prints(f"stray {task} cancelled")
        self.assertEqual([*filter(is_running, pids)], [])
        self.assertEqual((worker.stop(), self.processes()), (0, []))
        self.assertIn("killing the application's parent process", worker.output())

    def test_a_killed_init_or_guard_leaves_no_process_of_its_task(self) -> None:
        worker = self.preload()
        for victim in "init", "guard":
            task, pids = self.stray(worker, victim)
            [guard] = filter(is_guard, family(worker.process))
            os.kill(pids[0] if victim == "init" else guard, signal.SIGKILL)
            self.assertEqual(self.ended(task)["state"], "error")
            self.assertEqual([*filter(is_running, pids)], [])

    @pytest.mark.slow
    def test_nothing_outlives_a_killed_worker(self) -> None:
        worker = self.preload()
        self.stray(worker, "held")
        started = family(worker.process)
        worker.process.kill()
        wait_until("its processes end", 60, lambda: not any(map(is_running, started)))

    def test_tasks_finish_after_a_sigterm_to_every_process(self) -> None:
        worker = self.preload()
        task = self.submit("hold", "gate")
        signal_all(reversed(family(worker.prints("holding").process)), signal.SIGTERM)
        worker.prints("waiting for running tasks")
        (self.work / "gate").touch()
        self.assertEqual((worker.process.wait(60), self.ended(task)["state"]), (0, "complete"))
        self.assertEqual(self.pids("exits"), self.pids("imports"))

    @pytest.mark.slow
    def test_tasks_finish_after_the_parent_has_died_and_the_worker_fails(self) -> None:
        worker = self.preload()
        task = self.submit("hold", "gate")
        worker.prints("holding")
        os.kill(self.pids("imports")[0], signal.SIGKILL)
        worker.prints("parent process has exited (signal: 9")
        (self.work / "gate").touch()
        self.assertEqual((worker.process.wait(60), self.processes()), (1, []))
        self.assertEqual(self.ended(task)["state"], "complete")

    def test_timeouts_stop_a_process_and_interrupt_a_thread(self) -> None:
        for threads, name, text in (1, "spin", "in spin"), (2, "doze", "woken"):
            worker = self.preload(f"--threads={threads}")
            self.assertEqual(self.ended(task := self.submit(name))["state"], "timed_out")
            self.assertIn(text, self.output("task", "logs", task))
            self.assertEqual(worker.stop(), 0)

    def test_a_large_process_is_replaced_and_a_reload_replaces_the_parent(self) -> None:
        worker = self.preload("--reload", "--max-memory-per-child=1")
        self.assertEqual(len({self.result(self.submit("look"))["pid"] for _ in range(2)}), 2)
        (self.work / "tasks.py").write_text(PYTHON.replace('": 1}', '": 2}') + PRELOADED)
        worker.ready(2)
        self.assertEqual(self.result(self.submit("look"))["version"], 2)
        self.assertEqual([*map(is_running, self.pids("imports"))], [False, True])

    def test_what_cannot_be_preloaded_is_explained(self) -> None:
        def check(text: str, *arguments: str, **variables: str) -> None:
            worker = self.start("--preload", *arguments, **variables)
            self.assertEqual(worker.prints(text).process.wait(60), 2)

        check("not for a command", "--", "true")
        check("cannot run /missing/python", "tasks", "--python=/missing/python")
        check("No module named 'missing'", "missing")
        self.use_node()
        check("not for Node", "tasks.mjs")
        self.assertEqual(self.processes(), [])
