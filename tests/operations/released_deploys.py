"""A rolling deploy of an application, in which workers and senders of two releases meet.

The applications are in the snapshot's `jobs`. Each of the two workers has a pool of its own, so
the test decides which worker runs each part of a job.
"""

import hashlib
import json
import shutil
import sys
from typing import Any, NamedTuple

from released_support import CURRENT, RELEASE, SNAPSHOT, unpack
from testkit import ProjectTest, spawn, temporary_directory, wait_until
from worker_command_support import Worker

FIRST, SECOND = "first", "second"


class Installation(NamedTuple):
    """What a worker runs: the path of a `bessemer` program, and the release of an SDK."""

    program: str
    sdk: str


def step_key(run: str, name: str) -> str:
    """Every SDK must derive this key, or a step that is repeated after a deploy gets another."""
    return hashlib.sha256(f"{run}\n{name}".encode()).hexdigest()[:32]


def function_results(sender: str, own: str, other: str) -> dict[str, Any]:
    """What `jobs.py` and `jobs.mjs` get from a worker with the SDK `own`."""
    return {
        "result": [42, own],
        "typed": "2027-01-05",
        "failure": "PermanentError",
        "hooks": ["yes", sender, own],
        "retry": [1, own],
        "steps": [own, [[2, other]]],
        "group": [[[2, own], [4, other]], own],
        "stream": [own],
        "batch": [[1, 2, own], [2, 2, own]],
        "superseded": True,
    }


def celery_results(sender: str, own: str, other: str) -> dict[str, Any]:
    """What `celery_jobs.py` gets from a worker with the SDK `own`, whichever the sender has."""
    return {
        "result": [own],
        "failure": "KeyError('broken')",
        "retry": [own, other],
        "group": [[own], [other]],
        "chain": [own, other],
        "chord": [[own], [other], own],
    }


class RollingDeployTest(ProjectTest):
    """A subclass defines tests that call `deploy_functions` or `deploy_celery`.

    Senders always use both the released SDK and the current one.
    """

    maxDiff = None

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.applications = cls.enterClassContext(temporary_directory())
        for sdk in RELEASE, CURRENT:
            directory = cls.applications / sdk
            shutil.copytree(SNAPSHOT / "jobs", directory)
            unpack(sdk, "python", directory)
            unpack(sdk, "node", directory / "node_modules")

    def setUp(self) -> None:
        super().setUp()
        created = self.output("token", "create", "--worker", "--json")
        self.worker_token = json.loads(created)["token"]

    def start_worker(self, installed: Installation, *arguments: str) -> Worker:
        directory = self.applications / installed.sdk
        log = self.enterContext(temporary_directory()) / "log"
        env = self.environment | {"BESSEMER_TOKEN": self.worker_token, "PYTHONPATH": str(directory)}
        command = [installed.program, "worker", "--processes=1", *arguments]
        worker = Worker(spawn("env", "-C", directory, *command, log=log, env=env), log)
        self.addCleanup(worker.remove)
        return worker

    def send_from_both_sdks(self, command: list[str], expected, first: str, second: str) -> None:
        """`first` and `second` are the SDKs of the two workers."""
        for sender in RELEASE, CURRENT:
            done = self.execute(*command, FIRST, SECOND, cwd=self.applications / sender)
            results = {
                "sender": sender,
                FIRST: expected(sender, first, second),
                SECOND: expected(sender, second, first),
            }
            self.assertEqual(json.loads(done.stdout), results)

    def deploy_functions(self, language: str, first: Installation, second: Installation) -> None:
        """Replaces a worker with another one, which resumes a task that the first one suspended."""
        sender, application = {
            "python": ([sys.executable, "jobs.py"], ["jobs", f"--python={sys.executable}"]),
            "node": (["node", "jobs.mjs"], ["jobs.mjs"]),
        }[language]
        application.append("--app=jobs")
        leaving = self.start_worker(first, *application, f"--pools=default,{FIRST}").ready()
        submit = {"tasks": [{"code": "approval", "payload": '{"args": []}'}]}
        [task] = self.ok(self.call("POST", f"{self.v1}/tasks", submit))["ids"]
        path = f"{self.v1}/tasks/{task}"
        wait_until("the task is suspended", 60, lambda: "wait" in self.ok(self.call("GET", path)))

        self.start_worker(second, *application, f"--pools=default,{SECOND}").ready()
        self.send_from_both_sdks(sender, function_results, first.sdk, second.sdk)

        self.assertEqual(leaving.stop(), 0)
        self.ok(self.call("POST", f"{path}/signals", {"name": "approved", "value": '"yes"'}))
        self.assertEqual((ended := self.ended(task))["state"], "complete", ended)
        run = self.ok(self.call("GET", f"{path}/steps"))["run"]
        expected = {
            "before": [first.sdk, step_key(run, "before")],
            "signal": "yes",
            "after": [second.sdk, step_key(run, "after")],
        }
        self.assertEqual(self.ok(self.call("GET", f"{path}/result")), expected)

    def deploy_celery(self, first: Installation, second: Installation) -> None:
        application = "--celery=celery_jobs:app", f"--python={sys.executable}"
        workers = [
            self.start_worker(first, *application, f"--queues={FIRST}"),
            self.start_worker(second, *application, f"--queues={SECOND}"),
        ]
        for worker in workers:
            worker.ready()
        sender = [sys.executable, "celery_jobs.py"]
        self.send_from_both_sdks(sender, celery_results, first.sdk, second.sdk)
