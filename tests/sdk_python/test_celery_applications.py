"""What public applications expect of Celery's worker, in the smallest form that shows it."""

import pathlib

import pytest

import bessemer.celery
from celery import Celery
from celery.worker.control import Panel, control_command
from testkit import temporary_directory, wait_until
from testkit.celery import CeleryTest

pytestmark = pytest.mark.slow

SECONDS = 120
APP = """
import pathlib, time
from celery import Celery, bootsteps, signals
import bessemer.celery

app = Celery(__name__, task_default_queue=__name__)
bessemer.celery.install(app)

@app.task
def hold():
    pathlib.Path("holding").touch()
    time.sleep(600)
"""
PROBE = """
def record(event):
    with open("events", "a") as file:
        print(event, file=file)

class Service(bootsteps.StartStopStep):
    def start(self, worker):
        record("service")

class Probe(bootsteps.StartStopStep):
    requires = {"celery.worker.consumer.connection:Connection"}

    def start(self, consumer):
        record(consumer.connection.transport.driver_name)
        consumer.timer.call_repeatedly(0.01, pathlib.Path("alive").touch)

    def stop(self, consumer):
        record("stop")

    def shutdown(self, consumer):
        record("shutdown")

app.steps["consumer"].add(Probe)
app.steps["worker"].add(Service)
"""
READY = """
import json

@signals.worker_ready.connect
def list_waiting(sender, **_):
    with app.connection_for_read() as connection, connection.channel() as channel:
        found = [
            f"{queue.name} {json.loads(message)['headers']['id']}"
            for queue in sender.task_consumer.queues
            for message in channel.client.lrange(queue.name, 0, -1)
        ]
    pathlib.Path("waiting").write_text(repr(found))
"""


@pytest.mark.nightly("long-celery")
class Nautobot(CeleryTest):
    def setUp(self) -> None:
        super().setUp()
        self.sender = Celery("sender", set_as_current=False, fixups=[])
        bessemer.celery.install(self.sender)

    def start(self, module: str, more: str = "") -> pathlib.Path:
        """Starts a worker for the queue `module`, and returns its directory."""
        directory = self.enterContext(temporary_directory())
        (directory / f"{module}.py").write_text(APP + more)
        self.addCleanup(lambda: print((directory / "log").read_text()))
        arguments = "--app", module, "-n", f"{module}@host", "-c1"
        self.worker = self.start_worker(self, directory / "log", module, *arguments)
        return directory

    def test_query_task_finds_only_a_running_task(self) -> None:
        directory = self.start("jobs")
        running = self.sender.send_task("jobs.hold", queue="jobs").id
        wait_until("the task runs", SECONDS, (directory / "holding").exists)
        waiting = self.sender.send_task("jobs.hold", queue="jobs").id

        inspect = self.sender.control.inspect(["jobs@host"])
        self.assertEqual(inspect.query_task(waiting, "unknown"), {"jobs@host": {}})
        [(found, (state, info))] = inspect.query_task([running, waiting])["jobs@host"].items()
        self.assertEqual((found, state, info["name"]), (running, "active", "jobs.hold"))

    def test_a_consumer_bootstep_runs_with_a_connection_and_the_timer(self) -> None:
        directory = self.start("probed", PROBE)
        wait_until("the timer fires", SECONDS, (directory / "alive").exists)
        self.worker.terminate()
        self.assertEqual(self.worker.wait(SECONDS), 0)
        events = (directory / "events").read_text().split()
        self.assertEqual(events, ["service", "bessemer", "stop", "shutdown"])

    def test_worker_ready_reads_the_messages_of_its_queues(self) -> None:
        # The worker has one process, so at least the second task still waits when it is ready.
        ids = [self.sender.send_task("restarted.hold", queue="restarted").id for _ in range(2)]
        found = self.start("restarted", READY) / "waiting"
        wait_until("the receiver has run", SECONDS, lambda: found.exists() and found.read_text())
        self.assertIn(f"restarted {ids[1]}", found.read_text())

    def test_an_own_control_command_is_refused_with_a_remedy(self) -> None:
        self.addCleanup(Panel.data.pop, "refresh")
        self.addCleanup(Panel.meta.pop, "refresh")
        control_command(name="refresh")(lambda state, repository: None)
        with self.assertRaisesRegex(NotImplementedError, "worker_direct"):
            self.sender.control.broadcast("refresh", repository="jobs")
