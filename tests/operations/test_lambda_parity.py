"""The built-in loaders against Lambda's runtimes, and the setting `lambda_compat`."""

import gzip
import http.server
import json
import os
import pathlib
import queue
import re
import shutil
import site
import subprocess
import sys
import threading
import uuid

import pytest

from testkit import ROOT, ProjectTest, wait_until
from testkit.cli import binary
from testkit.http import Reply, fetch

# Both handlers evaluate their event.
PYTHON = """
import collections, datetime, enum, logging, os, sys, tempfile
from decimal import Decimal

Point = collections.namedtuple("Point", "x y")
Level = enum.IntEnum("Level", "LOW")

class BessemerNoRetry(Exception):
    pass

class Unprintable(Exception):
    bessemer_retry = False
    __str__ = None

def fail(error):
    raise error

def log(handler, **extra):
    handler.setFormatter(logging.Formatter("<%(aws_request_id)s>"))
    logging.root.addHandler(handler)
    logging.getLogger("app").error("", extra=extra)
    logging.root.removeHandler(handler)

def handler(event, context):
    if isinstance(event, dict):
        event = event["Records"][0]["body"]
    return eval(event)
"""
NODE = """
const fs = require("fs");
const later = (run) => setTimeout(run, 5);
exports.three = (event, context, callback) => eval(event);
exports.two = (event, context) => eval(event);
"""
RESULTS = [
    '[Decimal("1234567890123456789"), Decimal("3"), Decimal("0.10"), Decimal("-1E+400")]',
    '[Decimal("-NaN"), Decimal("Infinity")]',
    '{"mean": float("nan"), "min": -float("inf")}',
    "[2**70, 1e22, -0.0, Level.LOW, True, None, (1,), {}]",
    r'{1: "é😀\0", 2.5: "\ud83d", None: b"caf\xc3\xa9", False: 0, b"key": Decimal(1)}',
    "b'[1]'",
    "[context.function_version, context.memory_limit_in_mb, context.identity.cognito_identity_id]",
]
UNENCODABLE = ["{1}", "datetime.date.min", r"[b'\xff']", "{(1,): 2}", "{Decimal(1): 2}"]
ERRORS = ["1 / 0", "fail(KeyError('é'))", "fail(ValueError())"]


class LoaderTest(ProjectTest):
    def upload(self, name: str, *options: str, source: str = PYTHON, file: str = "app.py") -> None:
        (self.work / file).write_text(source)
        self.bessemer("code", "upload", name, file, *options)

    def upload_node(self, name: str, function: str, *options: str) -> None:
        self.upload(name, "--handler", f"app.{function}", *options, source=NODE, file="app.js")

    def invoke(self, code: str, event: str) -> Reply:
        path = f"{self.v1}/codes/{code}/invoke?wait_ms=100000"
        return fetch(self.node.url, "POST", path, event.encode(), token=self.token)

    def value(self, code: str, event: str) -> object:
        reply = self.invoke(code, event)
        self.assertEqual(reply.status, 200, (code, event, reply.body))
        return json.loads(reply.body, parse_float=lambda it: (it,), parse_constant=lambda it: (it,))

    def failure(self, code: str, event: str) -> str:
        task = self.ended(self.invoke(code, event).task)
        self.assertEqual(task["state"], "error", (code, event))
        return task["message"]

    def assert_raised(self, code: str, event: str) -> None:
        task = self.ended(self.invoke(code, event).task)
        self.assertEqual(task.get("cause"), "raised", (code, event))


@pytest.mark.nightly("long-workers")
class Loaders(LoaderTest):
    def test_python_agrees_with_awslambdaric(self) -> None:
        self.upload("aws", "--warm", "--", sys.executable, "-m", "awslambdaric", "app.handler")
        self.upload("plain", "--handler", "app.handler")
        self.upload("compat", "--handler", "app.handler", "--lambda-compat")
        codes = ["aws", "plain", "compat"]
        for outcome, events in (self.value, RESULTS), (self.failure, ERRORS):
            for event in events:
                expected, *ours = (outcome(code, json.dumps(event)) for code in codes)
                self.assertEqual(ours, [expected] * 2, event)
        for code in codes:
            for event in UNENCODABLE:
                self.assert_raised(code, json.dumps(event))
            task = self.invoke(code, "log(logging.root.handlers[0])").task
            self.assertEqual(self.log_of(task).strip(), f"<{task}-1>")
        points = [self.value(code, "Point(1, Decimal(2))") for code in codes]
        self.assertEqual(points, [{"x": 1, "y": 2}, [1, 2], {"x": 1, "y": 2}])

        task = self.invoke("plain", "log(logging.StreamHandler())").task
        self.assertEqual(self.log_of(task), f"<{task}-1>\n")
        task = self.invoke("plain", "log(logging.StreamHandler(), aws_request_id='own')").task
        self.assertEqual(self.log_of(task), "<own>\n")

    def test_a_result_with_nan_acks_its_message(self) -> None:
        self.upload("app", "--handler", "app.handler")
        path = f"{self.v1}/queues/q"
        self.ok(self.call("PUT", path, {"worker": {"code": "app"}}))
        body = r'{"mean": float("nan"), "text": "\ud83d"}'
        self.ok(self.call("POST", f"{path}/messages", {"messages": [{"body": body}]}))
        wait_until("the ack", 30, lambda: self.ok(self.call("GET", path))["activity"]["acked"])

    @pytest.mark.quick
    def test_an_error_keeps_its_type_and_hint_whatever_its_text(self) -> None:
        self.upload("python", "--handler", "app.handler", "--retries", "1")
        self.upload_node("node", "two", "--retries", "1")
        permanent = '{name: "PermanentError", bessemerRetry: false, message: "no 😀".slice(0, 4)}'
        cases = [
            ("node", f"throw Object.assign(new Error(), {permanent})", "PermanentError: no"),
            ("python", r"fail(BessemerNoRetry('no \ud83d'))", "BessemerNoRetry: no"),
            ("python", "fail(BessemerNoRetry('😀' * 50_000))", "BessemerNoRetry: 😀"),
            ("python", "fail(Unprintable())", "Unprintable"),
        ]
        for code, event, start in cases:
            self.assertRegex(self.failure(code, event), f"^{start}")
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]), len(cases))

    def test_node_gets_a_large_integer_as_a_bigint(self) -> None:
        (self.work / "ids.js").write_text(
            "exports.show = (all) => all.map((id) => `${typeof id} ${id}`);"
        )
        self.output("code", "upload", "ids", "ids.js", "--handler", "ids.show")
        found = self.output("code", "invoke", "ids", '[1234567890123456789, 9007199254740992, "1"]')
        self.assertEqual(
            json.loads(found), ["bigint 1234567890123456789", "number 9007199254740992", "string 1"]
        )

    def test_a_node_handler_that_returns_a_handle_can_fail_later(self) -> None:
        (self.work / "late.js").write_text(
            "exports.timer = (event, context) => setTimeout(() => context.fail('late'), 20);\n"
            "exports.child = (event, context) =>\n"
            "  require('child_process').exec('true', () => context.fail('late'));\n"
        )
        for name in "timer", "child":
            self.output("code", "upload", "late", "late.js", "--handler", f"late.{name}")
            found = self.ended(self.output("task", "submit", "late").strip())
            self.assertEqual((found["state"], found["message"][-4:]), ("error", "late"))

    @pytest.mark.quick
    def test_a_task_does_not_break_the_next(self) -> None:
        self.upload("python", "--handler", "app.handler")
        self.upload_node("node", "two")
        for code, enter, here, remove in [
            ("python", "os.chdir(tempfile.mkdtemp())", "os.getcwd()", "os.rmdir"),
            ("node", "process.chdir(fs.mkdtempSync('work'))", "process.cwd()", "fs.rmdirSync"),
        ]:
            original = self.value(code, here)
            self.value(code, enter)
            self.assertNotEqual(self.value(code, here), original)
            self.value(code, f"{remove}({here})")
            self.assertEqual(self.value(code, here), original)
        self.assertEqual(self.value("python", "sys.stdout.close() or 7"), 7)
        self.assertEqual(self.log_of(self.invoke("python", "print('open')").task), "open\n")

    def test_node_ends_by_lambdas_rules_only_on_request(self) -> None:
        for function in "two", "three":
            self.upload_node(function, function, "--lambda-compat")
            self.upload_node(f"plain-{function}", function)
        late_failure = "later(() => context.fail('late')); true"
        self.assertIn("late", self.failure("two", late_failure))
        self.assertIs(self.value("plain-two", late_failure), True)
        self.assertIn("did not finish", self.failure("plain-three", "undefined"))
        for event in "context.fail()", "callback(false)", "Promise.reject()", "throw 1":
            self.assert_raised("three", event)
        list_grows = "const all = []; later(() => all.push(1));"
        for event, expected in [
            ("undefined", None),
            ("1 + 1", None),
            ("Promise.resolve(2)", 2),
            ("callback(null, 1); context.fail('second'); throw 1", 1),
            (f"{list_grows} callback(null, all)", [1]),
            (f"{list_grows} context.succeed(all)", []),
            (f"{list_grows} context.callbackWaitsForEmptyEventLoop = 0; callback(null, all)", []),
        ]:
            self.assertEqual(self.value("three", event), expected, event)

    def test_the_manuals_example_reports_to_sentry(self) -> None:
        envelopes: queue.Queue[bytes] = queue.Queue()

        class Sentry(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                envelopes.put(gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(200)
                self.end_headers()

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Sentry))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        manual = (ROOT / "docs/code/handlers.md").read_text()
        source = re.search(r"(?s)```python[^\n]*\n(import sentry_sdk.*?)```", manual)[1]
        source += "import bessemer\n@bessemer.task\n@serverless_function\ndef task():\n    1 / 0\n"
        # Sentry would import every framework that it finds among the tests' packages.
        (libraries := self.work / "libraries").mkdir()
        for name in "sentry_sdk", "urllib3", "certifi":
            (libraries / name).symlink_to(f"{site.getsitepackages()[0]}/{name}")
        path = f"PYTHONPATH={libraries}:{ROOT}/sdk/python/src"
        dsn = f"SENTRY_DSN=http://key@127.0.0.1:{server.server_port}/1"
        for function, error in ("handler", "KeyError"), ("task", "ZeroDivisionError"):
            options = ["--handler", f"app.{function}", "--env", path, "--env", dsn]
            self.upload(function, *options, source=source)
            self.assertIn(error, self.failure(function, "{}"))
            while f'"type":"{error}"'.encode() not in envelopes.get(timeout=30):
                pass


@pytest.mark.root
class PrivateTmp(LoaderTest):
    def setUp(self) -> None:
        super().setUp()
        self.file = pathlib.Path("/tmp", uuid.uuid4().hex)
        self.addCleanup(self.file.unlink, missing_ok=True)
        self.append = f"print(end='x', file=open('{self.file}', 'a')) or open('{self.file}').read()"

    def test_each_instance_keeps_its_own(self) -> None:
        for code in "a", "b":
            self.upload(code, "--handler", "app.handler", "--lambda-compat", "--env", f"N={code}")
        self.assertEqual([self.value(code, self.append) for code in "aba"], ["x", "x", "xx"])
        self.assertFalse(self.file.exists())

    def run_under(self, *prefix: str) -> subprocess.CompletedProcess[str]:
        (self.work / "app.py").write_text(PYTHON)
        self.work.chmod(0o777)
        program = shutil.copy(binary(), self.work)
        run = ["run", "app.py", "--handler", "app.handler", "--lambda-compat", "--payload"]
        env = {"PATH": os.defpath, "HOME": str(self.work), "TMPDIR": str(self.work)}
        return self.execute(*prefix, program, *run, self.append, env=env, status=None)

    @pytest.mark.nightly("long-workers")
    def test_an_unprivileged_runner_uses_a_user_namespace(self) -> None:
        done = self.run_under("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
        self.assertIn('"x"', done.stdout, done.stderr)
        self.assertFalse(self.file.exists())

    @pytest.mark.nightly("long-workers")
    def test_a_runner_without_namespaces_says_so(self) -> None:
        # The limit applies only inside the new user namespace.
        forbid = 'echo 0 > /proc/sys/user/max_mnt_namespaces && exec "$@"'
        done = self.run_under("unshare", "--user", "--map-root-user", "sh", "-c", forbid, "sh")
        self.assertIn("cannot provide the private /tmp", done.stderr)
        self.assertFalse(self.file.exists())
