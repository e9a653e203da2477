"""What a real worker prints and registers, and what a real notification sends, is as released."""

import base64
import json
import shutil
import subprocess
import sys
from typing import Any

from released_support import APP, PYTHON_SDK, Fact, assert_compatible, json_facts, type_facts
from testkit import (
    ADMIN_TOKEN,
    ClusterTest,
    Node,
    ProjectTest,
    binary,
    die_with_parent,
    wait_until,
)
from testkit.receiver import ALLOW_LOOPBACK, Receiver
from worker_command_support import Worker

# For each task of `celery_options.py`, the fields of its code package that its options set.
CODE_FIELDS = {
    "every-option": (
        "disconnect_grace_ms",
        "instance_concurrency",
        "limits",
        "priority",
        "secrets",
    ),
    "celery-options": ("limits", "priority", "timeout_ms"),
}
# The other headers of a notification belong to the HTTP client.
HEADERS = ("webhook-id", "webhook-signature", "webhook-timestamp")


class Outputs(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (key := owner.directory / "encryption.key").write_text("5a" * 32)
        key.chmod(0o600)
        timing = {"notify_interval_ms": 100, "notify_clear_after_ms": 300}
        return owner.start_cluster(1, encryption_key_file=str(key), **timing, **ALLOW_LOOPBACK)

    def start_worker(self, *arguments: str) -> Worker:
        """It runs a copy of the application, and its standard output goes to the file `stdout`."""
        shutil.copytree(APP, self.work, dirs_exist_ok=True)
        (self.work / "bessemer.app.toml").unlink()
        self.environment["PYTHONPATH"] = str(PYTHON_SDK.parent)
        token = json.loads(self.output("token", "create", "--worker", "--json"))["token"]
        log = self.work / "stderr"
        with open(self.work / "stdout", "wb") as stdout, open(log, "wb") as stderr:
            process = subprocess.Popen(
                [binary(), "worker", f"--python={sys.executable}", *arguments],
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                cwd=self.work,
                env=self.environment | {"BESSEMER_TOKEN": token},
                preexec_fn=die_with_parent,
            )
        worker = Worker(process, log)
        self.addCleanup(worker.remove)
        return worker.ready()

    def submit(self, code: str) -> str:
        body = {"tasks": [{"code": code, "payload": '{"args": []}'}]}
        return self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"][0]

    def printed(self, task: str, field: str) -> dict[str, Any]:
        """Waits for the first line about the task that has this field."""

        def find() -> dict[str, Any] | None:
            complete_lines = (self.work / "stdout").read_text().split("\n")[:-1]
            lines = map(json.loads, complete_lines)
            return next((one for one in lines if one.get("task") == task and field in one), None)

        return wait_until(f"a line with `task` {task} and `{field}`", 60, find)

    def test_json_lines_of_a_worker(self) -> None:
        worker = self.start_worker("attempts", "--json", "--processes=1", "--drain-secs=0")
        tasks = {code: self.submit(code) for code in ("succeed", "fail", "suspend", "time_out")}
        lines = {f"end of {code}": self.printed(task, "state") for code, task in tasks.items()}
        lines["output"] = self.printed(tasks["succeed"], "output")

        self.printed(cancelled := self.submit("hold"), "output")
        self.ok(self.call("POST", f"{self.v1}/tasks/{cancelled}/cancel"))
        lines["end by cancellation"] = self.printed(cancelled, "state")
        self.printed(interrupted := self.submit("hold"), "output")
        self.assertEqual(worker.stop(), 0)
        lines["end by shutdown"] = self.printed(interrupted, "state")

        facts: set[Fact] = set()
        for name, line in lines.items():
            facts.update(type_facts(name, line))
            # A message is text for people, except that a suspension's is the name of the wait.
            fixed = ["function", "state", "output"] + ["message"] * (name == "end of suspend")
            facts.update((f"{name}.{key}", f"={line[key]}") for key in fixed if key in line)
        assert_compatible("worker-lines.txt", facts)

    def test_celery_options(self) -> None:
        self.ok(self.call("PUT", f"{self.v1}/secrets/API_KEY", {"value": "value"}))
        # `cli.txt` does not tell the flags that have no effect from those that are refused.
        flags = (APP / "celery-flags.txt").read_text().split()
        self.start_worker("--celery=celery_options:app", "--concurrency=1", *flags)
        found = {"install": json.loads(self.execute(sys.executable, "celery_options.py").stdout)}
        for name, fields in CODE_FIELDS.items():
            code = self.ok(self.call("GET", f"{self.v1}/codes/{name}"))
            found[f"task {name}"] = {
                **{field: code.get(field) for field in fields},
                "at_most_once": code.get("at_most_once", False),
                # The permissions with `@` come from the worker's registration, not from an option.
                "allow": {one: True for one in code["allow"] if "@" not in one},
            }
        for name in "templates", "literals":
            task = self.ok(self.call("GET", f"{self.v1}/references/{name}"))["task"]
            found[f"call with {name}"] = {key: task.get(key) for key in ("key", "label", "unique")}
        assert_compatible("celery.txt", set(json_facts("celery", found)))

    def test_notification_payloads(self) -> None:
        receiver = self.enterContext(Receiver())
        # The notifications must be gone before another test can get the receiver's port.
        self.addCleanup(self.node.call, "DELETE", self.v1)
        self.addCleanup(self.node.call, "DELETE", "/v1/cluster/notifications/cluster")
        key = {"KEY": "whsec_" + base64.b64encode(b"0123456789abcdef01234567").decode()}
        for name, token, scope, options in [
            ("project", self.token, [], ["--include-errors", "--signing-key-env=KEY"]),
            ("slack", self.token, [], ["--format=slack"]),
            ("cluster", ADMIN_TOKEN, ["--cluster"], []),
        ]:
            url = f"--url={receiver.url(f'/{name}')}"
            self.bessemer("notify", "add", name, url, *scope, *options, token=token, env=key)
            self.bessemer("notify", "test", name, *scope, token=token)

        def message(change: str, kind: str) -> dict[str, Any]:
            """Waits for an item, and returns its message without the other items."""

            def find() -> dict[str, Any] | None:
                for body in map(json.loads, receiver.bodies("/project")):
                    if items := [item for item in body[change] if item["kind"] == kind]:
                        return {**body, "appeared": [], "cleared": [], change: items}
                return None

            return wait_until(f"a message in which {kind} has {change}", 60, find)

        self.put_code("paused", "true")
        self.bessemer("code", "pause", "paused")
        self.put_code("failing", "echo 'ValueError: an error' >&2; false")
        self.submit("failing")
        messages = {
            "appeared": message("appeared", "code_paused"),
            "appeared with an error": message("appeared", "tasks_failed"),
        }
        self.bessemer("code", "resume", "paused")
        messages["cleared"] = message("cleared", "code_paused")
        for name in "project", "cluster":
            # The cluster may also report a problem of this machine, such as a full disk.
            bodies = map(json.loads, receiver.bodies(f"/{name}"))
            messages[f"{name} test"] = next(body for body in bodies if not body["appeared"])

        facts = {fact for name, body in messages.items() for fact in type_facts(name, body)}
        facts.update((f"{name}.type", f"={body['type']}") for name, body in messages.items())
        # Slack renders the blocks, so their layout may change.
        slack = json.loads(receiver.wait("/slack", 2)[1].text)
        facts.update(fact for fact in type_facts("slack", slack) if "*" not in fact[0])
        request = receiver.requests("/project")[0]
        facts.add(("request", f"{request.method} {request.headers['Content-Type']}"))
        facts.update(("request", f"header {name}") for name in HEADERS if name in request.headers)
        assert_compatible("notification.txt", facts)
