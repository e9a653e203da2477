"""What a function's errors mean with default settings. `causes.txt` tests the engine's rules."""

import json
import os
import sys

import pytest

import bessemer
from bessemer import testing
from testkit import ProjectTest, wait_until
from worker_command_support import WorkerTest

PYTHON = """
import os, signal, bessemer

def count(name):
    with open(os.path.join(DIR, name), "ab") as runs:
        runs.write(b"x")
        return runs.tell()

@bessemer.task
def asks():
    if count("asks") < 3:
        raise bessemer.Retry(after=0)
    return bessemer.current().retry

@bessemer.task
def asks_plainly():
    raise bessemer.Retry

@bessemer.task(retries=0)
def forbidden():
    raise bessemer.Retry(after=0)

@bessemer.task
def raises():
    raise ValueError("no retry (at startup)")

@bessemer.task
async def raises_later():
    raise KeyError("FR")

@bessemer.task
def throttled():
    if count("throttled") == 1:
        raise bessemer.current().back_off("0")
    return bessemer.current().retry

@bessemer.task
def killed():
    if count("killed") == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return bessemer.current().attempt

@bessemer.task
def waits():
    bessemer.WaitTimeout.__name__ = "e"
    bessemer.wait_signal("never", timeout=0.001)
"""
NODE = """
import { appendFileSync, statSync } from "node:fs";
import { Retry, WaitTimeout, current, task, waitSignal } from "bessemer";

function count(name) {
  appendFileSync(`${DIR}/${name}`, "x");
  return statSync(`${DIR}/${name}`).size;
}
export const asks = task("asks", () => {
  if (count("asks") < 3) throw new Retry("busy", { afterMs: 0 });
  return current().retry;
});
export const asksPlainly = task("asks_plainly", () => {
  throw new Retry();
});
export const forbidden = task("forbidden", { retries: 0 }, () => {
  throw new Retry("busy", { afterMs: 0 });
});
export const raises = task("raises", () => {
  throw new Error("no retry (at startup)");
});
export const throttled = task("throttled", async () => {
  if (count("throttled") === 1) throw await current().backOff("0");
  return current().retry;
});
export const killed = task("killed", () => {
  if (count("killed") === 1) process.kill(process.pid, "SIGKILL");
  return current().attempt;
});
export const waits = task("waits", () => {
  Object.defineProperty(WaitTimeout, "name", { value: "e" });
  return waitSignal("never", { timeoutMs: 1 });
});
"""


class Outcomes(WorkerTest):
    def function(self, name):
        client = bessemer.Client(self.nodes[0].url, project=self.project, token=self.token)
        return bessemer.function(name).options(client=client)

    def failure(self, name):
        handle = self.function(name).submit()
        with self.assertRaises(bessemer.TaskFailed):
            handle.result(60)
        self.assertEqual(handle.status()["id"], handle.id)
        return handle.status()

    def check(self):
        asks = self.function("asks").submit()
        self.assertEqual(asks.result(60), 2)
        self.assertEqual(self.output("task", "result", asks.id).strip(), "2")
        self.assertEqual(self.function("killed").submit().result(60), 2)
        plain = self.function("asks_plainly").submit()
        self.assertIn("again", self.ended(plain.id))
        plain.cancel()
        self.assertEqual(self.failure("forbidden")["cause"], "retry_requested")
        raised = self.failure("raises")
        self.assertEqual(raised["cause"], "raised")
        self.assertRegex(raised["message"], r"^\w*Error: no retry")
        self.assertRegex(raised["error"]["traceback"].splitlines()[1], r"tasks\.(py|mjs)")
        self.assertEqual(self.failure("waits")["cause"], "wait_timed_out")

        handle = self.function("throttled").submit()
        self.assertEqual(handle.result(60), 0)
        attempts = handle.status()["attempts"]
        self.assertEqual([one.get("throttled", False) for one in attempts], [True, False])
        log = self.output("task", "logs", handle.id)
        self.assertRegex(log, r"\ARate limited: the task runs again in 0(\.0)? s\.\n\Z")
        self.assertNotIn("throttled", self.output("task", "failures"))
        runs = {name: (self.tmp / name).read_text() for name in ("asks", "killed", "throttled")}
        self.assertEqual(runs, {"asks": "xxx", "killed": "xx", "throttled": "xx"})

    def write_python(self):
        (self.work / "tasks.py").write_text(f"DIR = {str(self.tmp)!r}\n{PYTHON}")

    def test_python(self):
        self.write_python()
        self.write_manifest()
        worker = self.start().ready()
        self.check()
        self.assertRegex(worker.output(), r"throttled \w+ throttled in")
        self.assertRegex(worker.output(), r"raises \w+ error in \d+ ms: ValueError: no retry")
        traceback = self.failure("raises_later")["error"]["traceback"]
        self.assertIn("in raises_later", traceback.splitlines()[1])

    def test_node(self):
        self.use_node()
        (self.work / "tasks.mjs").write_text(f"{NODE}const DIR = {json.dumps(str(self.tmp))};")
        self.write_manifest()
        self.start().ready()
        self.check()

    @pytest.mark.nightly("long-sdks")
    def test_deployed(self):
        os.chmod(self.tmp, 0o777)
        self.write_python()
        self.write_manifest()
        self.bessemer("deploy")
        self.check()

    def test_retries_in_a_manifest_back_off(self):
        self.write_manifest("[functions.crash]\nretries = 5\n[functions.hold]\nretries = 5\n")
        with (self.work / "bessemer.app.toml").open("a") as manifest:
            manifest.write("retry_delay = 0\n")
        self.start().ready()
        self.assertEqual(self.code("crash")["retry_delay_max_ms"], 600_000)
        self.assertNotIn("retry_delay_max_ms", self.code("hold"))


@pytest.mark.nightly("long-sdks")
class Programs(ProjectTest):
    def test_retries_back_off_unless_an_upload_sets_a_delay(self):
        def delays(**settings):
            self.put_code("job", "false", **settings)
            stored = self.ok(self.call("GET", f"{self.v1}/codes/job"))
            return stored["retry_delay_ms"], stored.get("retry_delay_max_ms")

        self.assertEqual(delays(retries=5), (0, 600_000))
        self.assertEqual(delays(retries=5, retry_delay_ms=0), (0, None))
        self.assertEqual(delays(retries=5, retry_delay_ms=7), (7, None))

    def state(self, path):
        return self.ok(self.call("GET", path))["state"]

    def test_a_program_can_be_throttled(self):
        hint = 'echo throttled 600 > "$BESSEMER_RETRY_FILE"; exit 1'
        self.put_code("job", hint)
        path = f"{self.v1}/tasks/{self.output('task', 'submit', 'job').strip()}"
        wait_until("it is delayed", 60, lambda: self.state(path) == "delayed")


@bessemer.task
def insists(times):
    if bessemer.current().retry < times:
        raise bessemer.Retry
    return times


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs ExceptionGroup")
def test_a_retry_inside_an_exception_group_counts():
    @bessemer.task
    def grouped():
        if not bessemer.current().retry:
            raise ExceptionGroup("both", [bessemer.Retry(), ValueError()])
        return "done"

    with testing.eager():
        assert grouped.invoke() == "done"


def test_eager_mode_allows_100_requested_retries():
    with testing.eager():
        assert insists.invoke(100) == 100
        with pytest.raises(bessemer.TaskFailed, match="retry requested"):
            insists.invoke(101)
