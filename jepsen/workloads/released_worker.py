"""A `bessemer worker` of the last release, with that release's SDK, which is never restarted.

Each job has a reference, a large payload, a grace, a step, a sleep, a signal, a retry, and child
tasks under a shared limit. From before the first node is upgraded until the end, one further job
stays suspended, and a task from an outbox waits for its paused key. Only `upgrade.py` runs this
workload. It reports violations in `lab.wrongs`.
"""

import json
import pathlib
import sys
from collections.abc import Callable
from typing import Any

import testkit
from testkit.receiver import Receiver
from workloads import Workload
from workloads.application import SDK, extract_released_sdk

POOL, VERSION, PADDING_BYTES = "released-worker", "shop-1", 100_000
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
    approved = bessemer.wait_signal("approved")
    bessemer.sleep("pause", 0.1)
    children = bessemer.wait_tasks("children", [worker_child.call(number), worker_child.call(1)])
    if not bessemer.current().retry:
        raise RuntimeError("the first try fails")
    return [saved, approved, children, len(padding), os.path.dirname(bessemer.__file__)]

@bessemer.task(limit=api, keep_successes="1h", **options)
def worker_child(number):
    return 2 * number
"""


class ReleasedWorker(Workload):
    name = "released-worker"

    def set_up(self) -> None:
        extract_released_sdk(self.dir)
        (self.dir / "jobs.py").write_text(SOURCE)
        token = json.loads(self.command("token", "create", "--worker", "--json"))["token"]
        env = {
            "BESSEMER_URL": ",".join(self.lab.urls),
            "BESSEMER_PROJECT": self.lab.info["project_id"],
            "BESSEMER_TOKEN": token,
            "PYTHONPATH": str(self.dir.absolute() / SDK),
        }
        program, self.log = pathlib.Path(self.lab.binary).absolute(), self.dir / "log"
        flags = "--processes=1", "--threads=2", f"--pools={POOL}", f"--python={sys.executable}"
        command = "env", "-C", self.dir, program, "worker", "jobs", f"--release={VERSION}", *flags
        self.worker = testkit.spawn(*command, log=self.log, env=env)
        self.at_end.callback(self.worker.wait, 90)
        self.at_end.callback(self.worker.kill)
        self.wait("the released worker is ready", lambda: " is ready" in self.log.read_text())

        self.receiver = self.at_end.enter_context(Receiver())
        self.command("notify", "add", "released", "--url", self.receiver.url())
        self.completed = 0
        self.suspended = self.submit(0)
        self.wait("job 0 is suspended", lambda: "wait" in self.request("GET", self.suspended))
        self.request("PATCH", "limits/api/key-settings", {"key": "held", "paused": True})
        self.request("POST", "outbox/submits", {"submits": [OUTBOX_ROW]})

    def request(self, method: str, path: str, body: object = None) -> Any:
        response = self.sure(method, f"{self.project}/{path}", body)
        if response.status >= 300:
            raise testkit.Failed(f"{method} {path}: {response}")
        return response.body

    def wait(self, what: str, check: Callable[[], Any]) -> Any:
        def check_while_running() -> Any:
            if (status := self.worker.poll()) is not None:
                log = self.log.read_text()[-2000:]
                raise testkit.NotRecovered(f"the released worker exited with {status}: {log}")
            return check()

        return testkit.wait_recovered(what, 90, check_while_running, 0.2)

    def submit(self, number: int) -> str:
        """Returns the path of the job's first try."""
        payload = json.dumps({"args": [number, "x" * PADDING_BYTES]})
        task = {"code": "worker_job", "payload": payload, "reference": f"job-{number}"}
        [created] = self.request("POST", "tasks", {"tasks": [task]})["ids"]
        return f"tasks/{created}"

    def complete(self, number: int, first_try: str) -> None:
        """Sends the job's signal, and checks its result. The first try must have saved the step."""
        self.request("POST", f"{first_try}/signals", {"name": "approved", "value": str(number)})

        def last_try() -> dict[str, Any] | None:
            task = self.request("GET", f"references/job-{number}?wait_ms=2000")["task"]
            return task if "ended_at_ms" in task and "again" not in task else None

        task = self.wait(f"job {number} ends on the released worker", last_try)
        result = self.sure("GET", f"{self.project}/tasks/{task['id']}/result").body
        sdk = str(self.dir.absolute() / SDK / "bessemer")
        expected = [0, number, [2 * number, 2], PADDING_BYTES, sdk]
        if (result, task.get("version")) != (expected, VERSION):
            state = f"{task['state']} ({task.get('message')}) on version {task.get('version')}"
            self.lab.wrongs.append(f"job {number} of the released worker is {state}: {result}")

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
        self.wait(f"job {before + 1} of the released worker ends", lambda: self.completed > before)

    def release_held_task(self) -> None:
        """Sends the outbox row again. Its only task must wait until key and version are resumed."""
        self.request("POST", "outbox/submits", {"submits": [OUTBOX_ROW]})
        self.command("app", "pause-version", VERSION)
        self.wait("the released worker is paused", lambda: "is paused" in self.log.read_text())
        tasks = self.request("GET", "tasks?code=worker_child&key=held")["tasks"]
        if [task["state"] for task in tasks] != ["waiting"]:
            self.lab.wrongs.append(f"the outbox row with a paused key has the tasks {tasks}")
            return
        self.request("PATCH", "limits/api/key-settings", {"key": "held", "paused": False})
        self.command("app", "resume-version", VERSION)
        path = f"tasks/{tasks[0]['id']}?wait_ms=2000"
        self.wait(f"{path} completes", lambda: self.request("GET", path)["state"] == "complete")

    def settle(self) -> None:
        self.run_job()
        self.release_held_task()
        self.complete(0, self.suspended)
        self.command("notify", "test", "released")
        if not any(json.loads(body)["type"] == "test" for body in self.receiver.bodies()):
            self.lab.wrongs.append("the notification that the release created sent no test")
        self.worker.terminate()
        if status := self.worker.wait(90):
            self.lab.wrongs.append(f"the released worker exited with {status} after SIGTERM")
        print(f"    the released worker completed {self.completed + 1} jobs", flush=True)
