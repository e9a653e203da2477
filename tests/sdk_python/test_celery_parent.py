"""The parent process of a Celery worker: its signals, bootsteps and Django connections."""

import json
import os
import sys
import urllib.request
from typing import Any

import pytest

from testkit import free_ports, wait_until
from worker_command_support import WorkerTest

APP = """
import http.server, json, os, pathlib, threading, time
from billiard import current_process
from celery import Celery, bootsteps, signals
import bessemer.celery

app = Celery("shop")
bessemer.celery.install(app)
app.conf.worker_max_tasks_per_child = 1

def note(event):
    with open("events", "a") as file:
        print(json.dumps([event, os.getpid()]), file=file)

note("import")

@app.task
def where():
    return [os.getpid(), current_process().name, "BESSEMER_DESCRIBING" in os.environ]
"""
SIGNALS = """
def record(signal, **_):
    note(signal.name)

for name in signals.__all__:
    if name.startswith(("worker_", "celeryd_")):
        getattr(signals, name).connect(record)

@signals.celeryd_after_setup.connect
def add_queue(instance, **_):
    instance.app.amqp.queues.select_add("own")

@signals.worker_ready.connect
def serve_metrics(**_):
    address = "127.0.0.1", int(os.environ["PORT"])
    server = http.server.HTTPServer(address, http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever).start()
    print("serving metrics")

@signals.worker_shutting_down.connect
def request_checkpoint(sig, **_):
    pathlib.Path(sig).touch()

@app.task
def until_checkpoint():
    print("working")
    while not os.path.exists("SIGTERM"):
        time.sleep(0.02)
"""
STEPS = """
class Logging(bootsteps.Step):
    def __init__(self, parent, **options):
        signals.task_prerun.connect(lambda **_: note("prerun"), weak=False)

class Liveness(bootsteps.StartStopStep):
    requires = {"celery.worker.components:Timer"}

    def start(self, worker):
        note("start")
        worker.timer.call_repeatedly(0.01, pathlib.Path("alive").touch)

    def stop(self, worker):
        note("stop")

app.steps["worker"].update([Logging, Liveness])
"""
REFUSED_STEPS = """
class Resize(bootsteps.Step):
    requires = ["celery.worker.components:Pool"]

class Indirect(bootsteps.Step):
    requires = [Resize]

class Listener(bootsteps.ConsumerStep):
    pass

app.steps["worker"].add(Indirect)
app.steps["consumer"].add(Listener)
"""
FAILING_STEP = """
class Failing(bootsteps.StartStopStep):
    def start(self, worker):
        raise OSError("the port is in use")

app.steps["worker"].add(Failing)
"""
SETTINGS = 'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}'
DJANGO = """
from django.db import connection
from django.db.backends.signals import connection_created

connection_created.connect(lambda **_: note("connect"), weak=False)

@signals.worker_before_create_process.connect
@app.task
def query(**_):
    connection.cursor().execute("select 1")
    return os.getpid()
"""
AFTER_FORK = """
import billiard.util, multiprocessing.util

multiprocessing.util.register_after_fork(app, lambda _: note("multiprocessing"))
billiard.util.register_after_fork(app, lambda _: note("billiard"))
app.on_after_fork.connect(lambda **_: note("on_after_fork"), weak=False)
signals.worker_process_init.connect(lambda **_: note("worker_process_init"), weak=False)
"""
THREAD = """
@signals.worker_process_init.connect
def start_thread(**_):
    threading.Thread(target=time.sleep, args=[600]).start()

signals.worker_process_shutdown.connect(lambda **_: note("shutdown"), weak=False)

@signals.worker_before_create_process.connect
def create_another_app(**_):
    Celery("other")

@app.task
def current():
    from celery import current_app

    return [os.getpid(), current_app.main]
"""
RETIRE = """
import signal

app.conf.worker_max_tasks_per_child = None
signals.worker_process_shutdown.connect(lambda **_: note("shutdown"), weak=False)

@app.task
def retire():
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(0.05)
    return os.getpid()
"""
GEVENT = "from gevent import monkey\nmonkey.patch_all()\n"


@pytest.mark.nightly("long-celery")
class CeleryParent(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PATH"] = f"{os.path.dirname(sys.executable)}:{self.environment['PATH']}"

    def write(self, source: str) -> None:
        (self.work / "shop.py").write_text(source)

    def events(self) -> list[Any]:
        return [json.loads(line) for line in (self.work / "events").read_text().splitlines()]

    def events_of(self, pid: int) -> list[str]:
        return [event for event, sender in self.events() if sender == pid]

    def evaluate(self, expression: str) -> Any:
        source = f"from shop import *; print(json.dumps({expression}))"
        return json.loads(self.execute(sys.executable, "-Bc", source, status=0).stdout)

    def test_signals_arrive_where_and_when_they_do_in_celery(self) -> None:
        self.write(APP + SIGNALS)
        port = free_ports(1)
        worker = self.start("-A", "shop", PORT=str(port)).prints("serving metrics")
        self.assertIn("pools default,own", worker.output())
        first, second = self.evaluate("[where.delay().get(60) for _ in range(2)]")
        self.assertEqual([first[1:], second[1:]], [[f"ForkPoolWorker-{n}", False] for n in (1, 2)])
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=60) as response:
            self.assertEqual(response.status, 200)
        self.evaluate("until_checkpoint.delay().id")
        self.assertEqual((worker.prints("working").stop(), self.processes()), (0, []))
        self.assertRegex(worker.output(), r"until_checkpoint \S+ complete")
        self.assertNotIn("warning", worker.output())
        fork = "worker_before_create_process"
        parent = self.events_of(self.events()[0][1])
        start = ["import", "celeryd_init", "worker_init", "celeryd_after_setup", fork]
        self.assertEqual(parent[:6], [*start, "worker_ready"])
        end = [event for event in parent[6:] if event != fork]
        self.assertEqual(end, ["worker_shutting_down", "worker_shutdown"])
        self.assertEqual(self.events()[-1][0], "worker_shutdown")
        self.assertEqual(
            self.events_of(first[0]), ["worker_process_init", "worker_process_shutdown"]
        )

    def test_bootsteps_run_in_a_parent_also_with_the_pool_solo(self) -> None:
        self.write(APP + STEPS)
        worker = self.start("-A", "shop", "-Psolo").ready()
        for pid in self.evaluate("[where.delay().get(60)[0] for _ in range(2)]"):
            self.assertEqual(self.events_of(pid), ["prerun"])
        wait_until("the timer runs", 60, (self.work / "alive").exists)
        self.assertEqual(worker.stop(), 0)
        self.assertEqual(self.events_of(self.events()[0][1]), ["import", "start", "stop"])

    def test_a_bootstep_that_cannot_run_stops_the_worker(self) -> None:
        self.write(APP + REFUSED_STEPS)
        worker = self.start("-A", "shop").prints("consumer bootstep shop.Listener")
        self.assertEqual(worker.process.wait(60), 2)
        self.assertIn("shop.Indirect needs celery.worker.components.Pool", worker.output())
        self.write(APP + FAILING_STEP)
        worker = self.start("-A", "shop").prints("the port is in use")
        self.assertEqual((worker.process.wait(60), " is ready" in worker.output()), (1, False))

    def test_prefork_and_the_flag_select_a_parent(self) -> None:
        self.write(APP)
        for flags, imports in ("-Pprefork", 1), ("-Psolo", 2), ("-Psolo --preload", 1):
            self.assertEqual(self.start("-A", "shop", *flags.split()).ready().stop(), 0)
            self.assertEqual(len(self.events()), imports)
            (self.work / "events").unlink()

    def test_a_process_does_not_use_a_django_connection_of_its_parent(self) -> None:
        (self.work / "settings.py").write_text(SETTINGS)
        self.write(APP + DJANGO)
        self.start("-A", "shop", DJANGO_SETTINGS_MODULE="settings").ready()
        self.assertEqual(self.events_of(self.evaluate("query.delay().get(60)")), ["connect"])

    @pytest.mark.quick
    def test_after_fork_handlers_run_before_a_process_is_initialized(self) -> None:
        self.write(APP + AFTER_FORK)
        self.start("-A", "shop").ready()
        expected = ["multiprocessing", "billiard", "on_after_fork", "worker_process_init"]
        for pid in self.evaluate("[where.delay().get(60)[0] for _ in range(2)]"):
            self.assertEqual(self.events_of(pid), expected)

    def test_a_process_has_the_application_and_does_not_wait_for_its_threads(self) -> None:
        self.write(APP + THREAD)
        worker = self.start("-A", "shop").ready()
        pid, name = self.evaluate("current.delay().get(60)")
        self.assertEqual((worker.stop(), name, self.events_of(pid)), (0, "shop", ["shutdown"]))

    def test_a_process_that_sends_itself_sigterm_finishes_and_is_replaced(self) -> None:
        self.write(APP + RETIRE)
        for pool in "prefork", "solo", "threads":
            worker = self.start("-A", "shop", "-P", pool).ready()
            pids = self.evaluate("[retire.delay().get(60) for _ in range(2)]")
            self.assertEqual((worker.stop(), len(set(pids))), (0, 2), pool)
            self.assertIn("shutdown", self.events_of(pids[0]))

    def test_gevents_patches_work_with_processes_and_are_refused_with_threads(self) -> None:
        self.write(GEVENT + APP)
        worker = self.start("-A", "shop", "-Pthreads", "--processes", "4").prints("gevent or")
        self.assertEqual((worker.process.wait(60), " is ready" in worker.output()), (2, False))
        worker = self.start("-A", "shop").ready()
        self.assertEqual(len(self.evaluate("list({where.delay().get(60)[0] for _ in 'ab'})")), 2)
        self.assertEqual(worker.stop(), 0)
