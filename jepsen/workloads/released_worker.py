"""A `bessemer worker` of the last release, with that release's SDK, and its replacement.

Each job has a reference, a large payload, a grace, a large step, a sleep, a signal, a retry, a
stream, a `supersede` number, children with costs under a shared limit, and a batch. The first
worker runs until after `cluster upgrade`. From before the first node is upgraded, two further jobs
stay suspended, one for each release's worker, and a task from an outbox waits for its paused key.
Only `upgrade.py` runs this workload. It reports violations in `lab.wrongs`.
"""

import json
import pathlib
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import testkit
from testkit.receiver import Receiver
from workloads import Workload
from workloads.application import SDK, extract_released_sdk

POOL, PADDING_BYTES = "released-worker", 100_000
OLD_VERSION, NEW_VERSION = "shop-1", "shop-2"
OUTBOX_ROW = {
    "key": "bessemer-outbox:held",
    "tasks": [{"code": "worker_child", "payload": '{"args": [21]}', "key": "held"}],
}
SOURCE = """
import os
import bessemer

api = bessemer.Limit("api", max_concurrency=1, rate="50/s")
options = {"pool": "released-worker", "retries": 5, "retry_delay": 0.1}

@bessemer.task(disconnect_grace="5m", **options)
def worker_job(number, padding):
    saved = bessemer.step("saved", lambda: bessemer.current().retry)
    large = bessemer.step("large", lambda: padding)
    approved = bessemer.wait_signal("approved")
    bessemer.sleep("pause", 0.1)
    calls = [worker_child.options(cost=5).call(number), worker_child.call(1)]
    children = bessemer.wait_tasks("children", calls + [worker_batch.call(2), worker_batch.call(3)])
    if not bessemer.current().retry:
        raise RuntimeError("the first try fails")
    bessemer.current().emit(number)
    return [saved, approved, children, len(large), os.path.dirname(bessemer.__file__)]

@bessemer.task(limit=api, keep_successes="1h", **options)
def worker_child(number):
    return 2 * number

@bessemer.task(batch=2, **options)
def worker_batch(numbers):
    return [-number for number in numbers]
"""


class ReleasedWorker(Workload):
    name = "released-worker"

    def set_up(self) -> None:
        extract_released_sdk(self.dir)
        self.token = json.loads(self.command("token", "create", "--worker", "--json"))["token"]
        self.sdks = {OLD_VERSION: self.dir.absolute() / SDK, NEW_VERSION: testkit.ROOT / SDK}
        self.workers: dict[str, subprocess.Popen[bytes]] = {}
        self.start_worker(self.lab.binary, OLD_VERSION)

        self.receiver = self.at_end.enter_context(Receiver())
        self.command("notify", "add", "released", "--url", self.receiver.url())
        self.completed = 0
        self.suspended = {number: self.submit(number) for number in (0, -1)}
        self.wait(
            "two jobs are suspended",
            lambda: all("wait" in self.request("GET", job) for job in self.suspended.values()),
        )
        self.request("PATCH", "limits/api/key-settings", {"key": "held", "paused": True})
        self.request("POST", "outbox/submits", {"submits": [OUTBOX_ROW]})

    def log(self, version: str) -> pathlib.Path:
        return self.dir / version / "log"

    def start_worker(self, binary: str, version: str) -> None:
        directory, log = self.dir / version, self.log(version)
        directory.mkdir(exist_ok=True)
        (directory / "jobs.py").write_text(SOURCE)
        env = {
            "BESSEMER_URL": ",".join(self.lab.urls),
            "BESSEMER_PROJECT": self.lab.info["project_id"],
            "BESSEMER_TOKEN": self.token,
            "PYTHONPATH": str(self.sdks[version]),
        }
        flags = "--processes=1", "--threads=2", f"--pools={POOL}", f"--python={sys.executable}"
        command = pathlib.Path(binary).absolute(), "worker", "jobs", f"--release={version}", *flags
        log.touch()
        logged = len(log.read_text())
        worker = testkit.spawn("env", "-C", directory, *command, log=log, env=env)
        self.workers[version] = worker
        self.at_end.callback(worker.wait, 90)
        self.at_end.callback(worker.kill)
        self.wait(f"worker {version} is ready", lambda: " is ready" in log.read_text()[logged:])

    def stop_worker(self, version: str) -> None:
        worker = self.workers.pop(version)
        worker.terminate()
        if status := worker.wait(90):
            self.lab.wrongs.append(f"worker {version} exited with {status} after SIGTERM")

    def request(self, method: str, path: str, body: object = None) -> Any:
        response = self.sure(method, f"{self.project}/{path}", body)
        if response.status >= 300:
            raise testkit.Failed(f"{method} {path}: {response}")
        return response.body

    def wait(self, what: str, check: Callable[[], Any]) -> Any:
        def check_while_running() -> Any:
            for version, worker in list(self.workers.items()):
                # Another thread may have stopped it since the copy.
                if (status := worker.poll()) is not None and self.workers.get(version) is worker:
                    log = self.log(version).read_text()[-2000:]
                    raise testkit.NotRecovered(f"worker {version} exited with {status}: {log}")
            return check()

        return testkit.wait_recovered(what, 90, check_while_running, 0.2)

    def submit(self, number: int) -> str:
        """Returns the path of the job's first try."""
        payload = json.dumps({"args": [number, "x" * PADDING_BYTES]})
        task = {"code": "worker_job", "payload": payload, "reference": f"job-{number}"}
        task |= {"unique": f"job-{number}", "supersede": 1}
        [created] = self.request("POST", "tasks", {"tasks": [task]})["ids"]
        return f"tasks/{created}"

    def complete(self, number: int, first_try: str) -> None:
        """Sends the job's signal, and checks its result. The first try must have saved the step."""
        self.request("POST", f"{first_try}/signals", {"name": "approved", "value": str(number)})

        def last_try() -> dict[str, Any] | None:
            task = self.request("GET", f"references/job-{number}?wait_ms=2000")["task"]
            return task if "ended_at_ms" in task and "again" not in task else None

        task = self.wait(f"job {number} ends on a worker", last_try)
        result = self.sure("GET", f"{self.project}/tasks/{task['id']}/result").body
        sdk = f"{self.sdks.get(task.get('version'))}/bessemer"
        if result != [0, number, [2 * number, 2, -2, -3], PADDING_BYTES, sdk]:
            state = f"{task['state']} ({task.get('message')}) on version {task.get('version')}"
            self.lab.wrongs.append(f"job {number} of the worker is {state}: {result}")
        events = self.request("GET", f"{first_try}/stream")["events"]
        items = [json.loads(event["value"]) for event in events if event["kind"] == "item"]
        if items[-1:] != [number]:
            self.lab.wrongs.append(f"job {number} of the worker has the stream {events}")

    def clients(self) -> list[Callable[[], None]]:
        return [self.run_job]

    def run_job(self) -> None:
        number = self.completed + 1
        self.complete(number, self.submit(number))
        self.completed = number
        self.stopping.wait(0.5)

    def wait_for_job(self) -> None:
        """Waits until the client has completed its current job."""
        before = self.completed
        self.wait(f"job {before + 1} of the worker ends", lambda: self.completed > before)

    def release_held_task(self) -> None:
        """Sends the outbox row again. Its only task must wait until key and version are resumed."""
        self.request("POST", "outbox/submits", {"submits": [OUTBOX_ROW]})
        self.command("app", "pause-version", OLD_VERSION)
        self.wait("the worker is paused", lambda: "is paused" in self.log(OLD_VERSION).read_text())
        tasks = self.request("GET", "tasks?code=worker_child&key=held")["tasks"]
        if [task["state"] for task in tasks] != ["waiting"]:
            self.lab.wrongs.append(f"the outbox row with a paused key has the tasks {tasks}")
            return
        self.request("PATCH", "limits/api/key-settings", {"key": "held", "paused": False})
        self.command("app", "resume-version", OLD_VERSION)
        path = f"tasks/{tasks[0]['id']}?wait_ms=2000"
        self.wait(f"{path} completes", lambda: self.request("GET", path)["state"] == "complete")

    def finish_old_work(self) -> None:
        """The first worker runs the task and one of the jobs that have waited since the start."""
        self.release_held_task()
        self.complete(0, self.suspended[0])

    def upgrade(self, binary: str) -> None:
        """A rolling deploy in which the old worker restarts."""
        self.start_worker(binary, NEW_VERSION)
        self.wait_for_job()
        self.stop_worker(OLD_VERSION)
        self.start_worker(self.lab.binary, OLD_VERSION)
        self.wait_for_job()
        self.stop_worker(OLD_VERSION)
        self.complete(-1, self.suspended[-1])

    def settle(self) -> None:
        self.run_job()
        self.command("notify", "test", "released")
        if not any(json.loads(body)["type"] == "test" for body in self.receiver.bodies()):
            self.lab.wrongs.append("the notification that the release created sent no test")
        self.stop_worker(NEW_VERSION)
        print(f"    the workers completed {self.completed + len(self.suspended)} jobs", flush=True)
