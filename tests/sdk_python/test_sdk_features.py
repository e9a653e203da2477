"""Both SDKs as clients of each other's functions, and of those deployed with 0.3.0."""

import json
import os
import pathlib
import shutil
import sys
from datetime import UTC, date, datetime
from decimal import Decimal
from unittest import mock
from uuid import UUID

import pytest

import bessemer
from bessemer import hooks
from package_build_support import BuildTest
from test_released_sdks import NODE_SDK, PYTHON_SDK, unpack
from testkit import execute, wait_until
from testkit.receiver import Receiver, Reply

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
OLD = {
    "old.py": 'import bessemer\n@bessemer.task(name="old-python")\ndef echo(value): return value',
    "old.cjs": 'exports.echo = require("bessemer").task("old-node", (value) => value);',
}
IN_WORKER = {
    (sys.executable, "-c"): """
import bessemer
class Context:
    get_remaining_time_in_millis = None
    class client_context: custom = {"TASK_ID": "1", "BESSEMER_TOKEN": "attempt"}
def submit(): return bessemer.function("other").submit().id
bessemer.task(submit)({}, Context())
submit()""",
    ("node", "-e"): """
const { remote, task } = require("./lib/index.js");
const clientContext = { custom: { TASK_ID: "1", BESSEMER_TOKEN: "attempt" } };
const submit = async () => (await remote("other").submit()).id;
task("t", submit)({}, { clientContext, getRemainingTimeInMillis() {} }).then(submit);""",
}


@pytest.mark.parametrize("command", IN_WORKER, ids=["python", "node"])
def test_a_workers_token_is_used_only_outside_tasks(command):
    path = "/v1/projects/p/tasks"
    with Receiver() as server:
        server.script(path, Reply(body=b'{"ids": ["2"]}'))
        own = {
            "URL": server.url(""),
            "PROJECT": "p",
            "TOKEN": "worker",
            "WORKER": "1",
            "DESCRIBING": "1",
        }
        env = {f"BESSEMER_{name}": value for name, value in own.items()}
        execute(
            *command,
            IN_WORKER[command],
            cwd=NODE_SDK,
            env={**env, "PYTHONPATH": str(PYTHON_SDK.parent)},
        )
        tokens = [request.headers["authorization"] for request in server.requests(path)]
    assert tokens == ["Bearer attempt", "Bearer worker"]


@pytest.mark.slow
class Features(BuildTest):
    def test_deployed_functions(self):
        shutil.copytree(pathlib.Path(__file__).with_name("features"), self.work, dirs_exist_ok=True)
        self.write(OLD)
        python = unpack("0.3.0", "python", self.outside / "released")
        node = unpack("0.3.0", "node", self.work / "node_modules")
        with mock.patch.dict(self.environment, PYTHONPATH=str(python.parent)):
            self.deploy("old-python", "old")
            self.deploy("old-node", "old.cjs")
        shutil.rmtree(node)
        node.symlink_to(NODE_SDK)
        self.enterContext(mock.patch.dict(os.environ, self.environment))
        for language, module in ("python", "jobs"), ("node", "jobs.mjs"):
            self.deploy(language, module)
            self.echo, self.inspect, self.flaky = (
                bessemer.function(f"{language}.{name}", codec="typed")
                for name in ("echo", "inspect", "flaky")
            )
            for check in self.codec, self.headers, self.schedules, self.failures, self.limits:
                with self.subTest(language=language, check=check.__name__):
                    check()
        self.execute("node", "client.mjs")
        self.route()
        self.chain()

    def chain(self):
        settings = {"package_from": "node.echo", "runtime": "node", "handler": "jobs.echo"}
        link = {"on_success": {"code": "python.inspect"}}
        self.ok(self.call("PUT", f"{self.v1}/codes/first", settings | link))
        first = self.ended(bessemer.function("first", codec="typed").submit(b"x").id)
        self.assertTrue(bessemer.TaskHandle(first["handed_to"]["task"]).result(60)["is_bytes"])

    def route(self):
        """Its caller cannot set the SDKs' members of the trace state."""
        self.bessemer("route", "add", "POST", "/in", "--code", self.inspect.name)
        trace = {"traceparent": PARENT, "tracestate": "a=b, bessemer-codec=typed"}
        headers = {**trace, "Authorization": f"Bearer {self.token}"}
        status, _ = self.send(f"/r/{os.environ['BESSEMER_PROJECT']}/in", b"{}", headers.items())
        self.assertEqual(status, 200)
        newest = self.ok(self.call("GET", f"{self.v1}/tasks?code={self.inspect.name}"))["tasks"][0]
        self.assertEqual(bessemer.TaskHandle(newest["id"]).status()["tracestate"], "a=b")

    def deploy(self, name, module):
        manifest = f'name = "{name}"\npackage.modules = ["{module}"]'
        self.write({"bessemer.app.toml": manifest})
        self.bessemer("deploy")

    def codec(self):
        echo, inspect = self.echo, self.inspect
        value = [datetime(2027, 1, 2, 3, tzinfo=UTC), date.max, {"a": UUID(int=7)}, Decimal("1.10")]
        self.assertEqual(repr(echo.invoke(value)), repr(value))
        self.assertEqual(bessemer.group([echo.call(value)]).then(echo).submit().result(60), [value])
        handle = inspect.submit(b"\xff")
        self.assertTrue(handle.result(60)["is_bytes"])
        again = self.ok(self.call("POST", f"{self.v1}/tasks/{handle.id}/retry", {}))
        self.assertTrue(bessemer.TaskHandle(again["id"]).result(60)["is_bytes"])

        payload = json.loads(handle.status()["payload"])
        for body in payload, payload["args"]:
            task = self.ok(self.call("POST", f"{self.v1}/codes/{echo.name}/webhook", body))
            self.assertEqual(bessemer.TaskHandle(task["id"]).result(60), body)

    def headers(self):
        sent = []

        @hooks.around_submit
        def trace(info):
            info.headers["span"], info.options["traceparent"] = os.urandom(250).hex(), PARENT
            sent.append(info.headers)
            yield

        try:
            once = self.inspect.options(idempotency_key=self.inspect.name)
            first, second = once.submit(1), once.submit(1)
            self.assertEqual(first.id, second.id)
            self.assertEqual(first.result(60), {"starts": 1, "headers": sent[0], "is_bytes": False})
            group = bessemer.group([self.inspect.call(1)]).then(self.inspect).submit()
            self.assertEqual(
                [one["headers"] for one in [*group.results(60), group.result(60)]], sent[2:]
            )

            old = bessemer.function(f"old-{self.echo.name.split('.')[0]}", codec="typed")
            self.assertEqual(bessemer.group([old.call(7)]).then(old).submit().result(60), [7])
            self.assertRaisesRegex(bessemer.TaskFailed, "args must be", old.invoke, b"typed")
        finally:
            hooks.remove(trace)

    def schedules(self):
        schedule = bessemer.Schedule(self.inspect.name)
        schedule.delete()
        schedule.set(
            self.inspect.options(label=schedule.name).call(b"x"), start_at=datetime.now(UTC)
        )
        path = f"{self.v1}/tasks?label={schedule.name}"
        (task,) = wait_until("a run", 60, lambda: self.ok(self.call("GET", path))["tasks"])
        self.assertTrue(bessemer.TaskHandle(task["id"]).result(60)["is_bytes"])
        schedule.set(self.echo.call(1), cron="0 3 * * *", time_zone="Europe/Berlin")
        schedule.pause()
        before = schedule.status()
        schedule.set(self.echo.call(2), every="1h", overlap="skip")
        after = [schedule.status()[key] for key in ("id", "state", "every_ms")]
        self.assertEqual(after, [before["id"], "paused", 3_600_000])
        schedule.resume()
        schedule.delete()
        schedule.delete()
        self.assertIsNone(schedule.status())

    def failures(self):
        echo = self.echo
        group = bessemer.group([self.flaky.call(), echo.call(1)]).on_success(echo).submit()
        with self.assertRaises(bessemer.TaskFailed) as invoked:
            self.flaky.invoke()
        self.assertRaises(bessemer.GroupFailed, group.result, 60)
        self.assertNotIn("callback", group.status())
        for failure in invoked.exception, group.results(60)[0]:
            self.assertIn("retry 1, 2 left", str(failure))
            self.assertEqual(failure.error_type, "TypeError")
            self.assertRegex(failure.traceback, r"jobs\.(py|mjs)")
        self.assertEqual(bessemer.group([echo.call(1)]).on_success(echo).submit().result(60), [1])

    def limits(self):
        echo, large = self.echo, '"' * (2**19 - 20)
        self.assertTrue(echo.invoke(large) == large)
        self.assertTrue(
            bessemer.group([echo.call(large)]).then(echo).submit().result(60) == [large]
        )
        self.assertEqual(echo.options(delay="365d").submit(1).status()["state"], "delayed")
        expiring = echo.options(pool="empty", expires="1ms").submit(1)
        self.assertRaisesRegex(bessemer.TaskFailed, "Expired", expiring.result, 60)
