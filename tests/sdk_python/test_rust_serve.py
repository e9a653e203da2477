"""Tasks and `serve` of the Rust client, through the programs in `crates/client/examples`."""

import base64
import hashlib
import json
import os
import pathlib
import signal
import socket
import sys
import urllib.request
from datetime import date
from typing import Any

import pytest

import bessemer
from testkit import (
    ROOT,
    ClusterTest,
    Node,
    ProjectTest,
    binary,
    execute,
    free_ports,
    spawn,
    temporary_directory,
    wait_until,
)
from worker_command_support import Worker, WorkerTest

pytestmark = pytest.mark.rust_examples

PYTHON = """
import bessemer

@bessemer.task
def arguments(*args):
    return args

@bessemer.task
def silent():
    pass

@bessemer.task
def broken():
    return 1 / 0
"""


def example(name: str) -> pathlib.Path:
    """Cargo puts the examples beside the program, unless the program was built elsewhere."""
    default = pathlib.Path(binary()).parent / "examples"
    path = pathlib.Path(os.environ.get("TEST_RUST_EXAMPLES", default)) / name
    if not path.exists():
        pytest.skip(f"the Rust example {name} is not built")
    return path


class Program(ProjectTest):
    def run_program(self, *command: object, **variables: str) -> Worker:
        log = self.enterContext(temporary_directory()) / "log"
        process = spawn("env", "-C", self.work, *command, log=log, env=self.environment | variables)
        program = Worker(process, log)
        self.addCleanup(program.remove)
        return program

    def function(self, name: str, codec: Any = "json") -> Any:
        urls = [node.url for node in self.nodes]
        client = bessemer.Client(urls, project=self.project, token=self.token)
        return bessemer.function(name, codec=codec).options(client=client)

    def hold(self, name: str, gate: str, **options: Any) -> Any:
        """Returns the task's handle once its function has reported progress."""
        handle = self.function(name).options(**options).submit(gate)
        wait_until(f"{name} is running", 60, lambda: handle.status()["message"] == "holding")
        return handle

    def logs(self, task: str) -> str:
        self.ended(task)
        return self.output("task", "logs", task)

    def log_with(self, task: str, text: str) -> str:
        """A cancelled task ends at once, and the rest of its log arrives later."""
        wait_until(f"the log has {text!r}", 60, lambda: text in self.logs(task))
        return self.logs(task)


class RustWorkerTest(Program, WorkerTest):
    def serve(self) -> Worker:
        self.bessemer("limit", "set", "shared", "--max-concurrency", "4")
        return self.start("--app", "shop", "--", str(example("test_app"))).ready()

    def failure(self, name: str, *args: object, **kwargs: object) -> dict[str, Any]:
        """Returns the last try of a call that must fail."""
        handle = self.function(name).submit(*args, **kwargs)
        with self.assertRaises(bessemer.TaskFailed):
            handle.result(60)
        return dict(handle.status())

    def run_payload(self, name: str, payload: bytes) -> Any:
        task = {"code": name, "payload_base64": base64.b64encode(payload).decode()}
        response = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": [task]}))
        return self.result(response["ids"][0])


@pytest.mark.nightly("long-sdks")
class Serving(RustWorkerTest):
    @pytest.mark.quick
    def test_python_calls_rust_and_rust_follows_its_own_tasks(self) -> None:
        # Its function is not registered yet, so the task waits.
        early = self.execute(example("test_app"), "keyed").stdout.strip()
        worker = self.serve()
        self.assertEqual(self.execute(example("test_app"), "keyed").stdout.strip(), early)
        self.assertEqual((self.result(early), self.ended(early)["message"]), (42, "acme"))
        self.assertEqual(self.ended(self.logs(early).strip())["key"], "acme")
        pid = self.function("nothing").invoke()
        self.check_arguments()
        self.check_failures()
        self.execute(example("test_app"), "handles")
        # It reports its key as progress.
        parent = self.function("parent").options(key="db://a:hunter2@db").submit(41)
        self.assertEqual((parent.result(60), parent.status()["message"]), (42, "db://a:***@db"))
        self.assertEqual(self.ended(self.logs(parent.id).strip())["started_by"], parent.id)
        self.assertEqual(worker.stop(), 0)
        # No panic has ended the process, and the code after `serve` has run.
        self.assertEqual([path.name for path in self.work.glob("returned-*")], [f"returned-{pid}"])

    def check_arguments(self) -> None:
        pair, rename = self.function("pair"), self.function("rename")
        self.assertEqual((pair.invoke(1, 2), pair.invoke(1)), (3, 101))
        self.assertEqual(self.function("list").invoke([1, 2, 3]), 3)
        renamed = {"id": 7, "name": "ZOË"}
        self.assertEqual(rename.invoke({"id": 7, "name": "Zoë"}), renamed)
        self.assertEqual(rename.invoke(id=7, name="Zoë"), renamed)
        typed, lookalike = self.function("echo", "typed"), {"$bessemer": "typed", "value": 1}
        self.assertEqual(typed.invoke([date(2027, 1, 4)]), ["2027-01-04"])
        self.assertEqual(typed.invoke(lookalike), lookalike)
        for name, args, reason in [
            ("pair", (1, "two"), '[1]: invalid type: string "two", expected i64'),
            ("pair", (1, 2, 3), "expected 2 arguments, but got 3"),
            ("pair", (), "expected 2 arguments, but got 0"),
            ("nothing", (1,), "expected no arguments, but got 1"),
            ("rename", ({"id": 7},), "missing field `name`"),
        ]:
            task = self.failure(name, *args)
            self.assertIn(f"InvalidArguments: {name}: {reason}", task["message"])
            self.assertTrue(task["no_retry"])
        self.assertIn("by position", self.failure("pair", 1, b=2)["message"])

    def check_failures(self) -> None:
        for how, kind, message, is_retried in [
            ("panic", "Panic", "the index is 1", True),
            ("thread", "Panic", "the thread gave up", True),
            ("permanent", "CardDeclined", "no such card", False),
            ("large", "InvalidResult", "the limit is 1048576", False),
            ("300", "ParseIntError", "number too large", True),
        ]:
            task = self.failure("fail", how)
            self.assertEqual((task["error"]["type"], "original" in task), (kind, is_retried))
            self.assertIn(message, task["error"]["message"])
        self.assertRegex(task["error"]["traceback"], r"at crates/client/examples/test_app.rs:\d+")

    def test_rust_calls_python(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON)
        self.start("tasks").ready()
        self.execute(example("test_app"), "python")

    def test_every_setting_is_registered(self) -> None:
        self.serve()
        expected = {
            **{"retries": 7, "retry_delay_ms": 1500, "retry_delay_max_ms": 60_000},
            **{"timeout_ms": 90_000, "priority": "high", "pool": "tuned", "concurrency_max": 9},
            **{"instance_concurrency": 5, "at_most_once": True, "disconnect_grace_ms": 40_000},
            "on_abort": "echo",
        }
        code = self.code("tuned")
        self.assertEqual({key: code.get(key) for key in expected}, expected)
        limits = {"rate": "100/s", "burst": 11, "key_rate": "20/15m", "key_burst": 3}
        limits |= {"limit": "shared", "unfinished_max": 500}
        limits |= {"keep_successes_ms": 600_000, "keep_failures_ms": 7_200_000}
        self.assertEqual(code["limits"], limits | {"key_concurrency": 2, "concurrency_max": 9})
        self.assertIn("post:results", code["allow"])
        # A worker ignores these settings, or always runs its own code whatever they say.
        ignored = {"name", "memory_mib", "warm_min", "revision"}
        ignored |= {"cpus", "disk_mib", "shm_mib", "volumes", "devices"}
        source = (ROOT / "crates/client/examples/test_app.rs").read_text()
        for key in bessemer._settings.SETTING_KINDS.keys() - ignored:
            self.assertIn(f"    .{key}(", source, "the Rust client lacks a setting of the SDKs")

    def test_other_submitters_send_the_only_argument(self) -> None:
        self.serve()
        self.assertEqual(self.run_payload("pair", b"5"), 105)
        self.assertEqual(self.run_payload("list", b"\xff\x00"), 2)
        self.assertEqual(self.run_payload("echo", b"plain text"), "plain text")
        pid = self.run_payload("nothing", b"")
        self.assertEqual(self.run_payload("nothing", b"ignored"), pid)
        self.assertIsNone(self.function("echo").invoke())
        self.assertIsNone(self.run_payload("echo", b'{"detail-type": "Scheduled Event"}'))

        self.bessemer("queue", "create", "numbers")
        self.bessemer("queue", "post", "numbers", "1", "13", "x", "2")
        trigger = ["--worker", "consume", "--batch", "10", "--dead-letter-queue", "bad"]
        self.bessemer("queue", "create", "numbers", *trigger, "--max-reservations", "1")

        def listed() -> Any:
            return self.ok(self.call("GET", f"{self.v1}/tasks?code=consume"))["tasks"]

        task = self.ended(wait_until("a batch", 60, listed)[0]["id"])
        self.assertEqual(task["batch"], {"messages": 4, "failed": 2})
        self.assertRegex(self.logs(task["id"]), r"(?s)failed: Panic: .*failed: InvalidArguments")
        self.assertEqual(len({(self.work / f"consumed-{n}").read_text() for n in (1, 2)}), 2)

    def test_a_stopped_task_is_answered_after_it_has_stopped(self) -> None:
        self.serve()
        kept, cancelled = self.hold("hold", "kept"), self.hold("hold", "cancelled")
        self.assertEqual(kept.status()["percent"], 100)
        self.assertTrue(cancelled.cancel())
        late = self.function("hold").options(timeout=1).submit("late")
        self.assertEqual(self.ended(late.id)["state"], "timed_out")
        (self.work / "kept").touch()
        self.assertEqual(kept.result(60), self.function("nothing").invoke())
        for handle, gate in (kept, "kept"), (cancelled, "cancelled"), (late, "late"):
            log, line = self.log_with(handle.id, "dropped"), r"\S+ +INFO test_app: "
            self.assertRegex(log, rf"\A{line}holding gate={gate}\n{line}the future was dropped\n\Z")

        ground = self.hold("grind", "grain")
        ground.cancel()
        wait_until("the thread sees the stop", 60, (self.work / "grain.stopping").exists)
        (self.work / "grain").touch()
        self.log_with(ground.id, "the thread has stopped")

    @pytest.mark.slow
    def test_steps_are_saved_as_python_saves_them(self) -> None:
        self.serve()
        handle = self.function("durable").submit()
        wait_until("a wait", 60, lambda: handle.status().get("wait", {}).get("name") == "approval")
        self.execute(example("test_app"), "approve", handle.id)
        result = handle.result(60)
        run = self.ok(self.call("GET", f"{self.v1}/tasks/{handle.id}/steps"))["run"]
        digest = hashlib.sha256(f"{run}\ncount".encode()).hexdigest()
        self.assertEqual(result.pop("key"), digest[:32])
        odd = {"$bessemer": "typed", "value": 1}
        expected = {"count": 1, "runs": 1, "odd": odd, "never": None, "approver": "Ada"}
        self.assertEqual(result, expected)
        steps = {step["name"]: step for step in handle.steps()}
        self.assertEqual([*steps], ["count", "nap", "odd", "never", "approval"])
        self.assertEqual([name for name in steps if "run_ms" in steps[name]], ["count", "odd"])
        self.assertEqual(bessemer._codec.unpack(json.loads(steps["odd"]["value"])), odd)
        for how, reason in [
            ("twice", "is used twice"),
            ("nested", 'is inside the step "outer"'),
            ("large", "the limit is 1048576"),
            ("long", "366 days"),
            ("empty", "must have 1 to 255 bytes"),
        ]:
            task = self.failure("misuse", how)
            self.assertRegex(task["message"], f"StepError: .*{reason}")
            self.assertTrue(task["no_retry"])

    def test_sigterm_and_the_shutdown_future_let_a_task_finish(self) -> None:
        self.serve()
        pid, handle = self.function("nothing").invoke(), self.hold("hold", "gate")
        os.kill(pid, signal.SIGTERM)
        (drain := self.work / "drain").touch()
        wait_until("the shutdown future completes", 60, lambda: not drain.exists())
        self.assertEqual([*self.work.glob("returned-*")], [])
        (self.work / "gate").touch()
        self.assertEqual((handle.result(60), len(handle.status()["attempts"])), (pid, 1))
        wait_until("serve returns", 60, (self.work / f"returned-{pid}").exists)

    def test_the_axum_example_shares_its_state(self) -> None:
        shop, address = example("axum_shop"), f"127.0.0.1:{free_ports(1)}"
        self.start("--app", "shop", "--", str(shop), "jobs").ready()
        self.run_program(shop, "web", address).prints("listening on")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{address}/orders/tea/3", b"", 60) as response:
            task = response.read().decode()
        with opener.open(f"http://{address}/receipts/{task}", timeout=60) as response:
            self.assertRegex(response.read().decode(), "Paid 1350 cents with payment-[0-9a-f]{32}")
        self.assertIn("charging the customer total_cents=1350", self.logs(task))

    def test_it_conforms_to_the_protocol(self) -> None:
        check = ROOT / "tests/conformance/check.py"
        env = {"BESSEMER_BINARY": binary()}
        self.execute(sys.executable, check, "--", example("conformance"), env=env)


@pytest.mark.slow
class Failover(RustWorkerTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return owner.start_cluster(3)

    def test_no_task_is_lost_through_a_leader_kill_and_a_rolling_deploy(self) -> None:
        leader = self.leader()
        nodes = sorted(self.nodes, key=lambda node: node is not leader)
        self.node = nodes[1]
        self.environment["BESSEMER_URL"] = ",".join(node.url for node in nodes)
        old = self.serve()
        submitter = self.run_program(example("test_app"), "hold", "gate", 30).prints("\n", 30)
        old.prints("holding gate=gate", 20)
        leader.kill()
        new = self.serve()
        old.process.terminate()
        new.prints("holding gate=gate", 10)
        (self.work / "gate").touch()
        self.assertEqual((submitter.process.wait(120), old.process.wait(60)), (0, 0))
        self.assertEqual(len({self.result(task) for task in submitter.output().split()}), 2)


@pytest.mark.nightly("long-sdks")
class Attached(Program):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.address = f"127.0.0.1:{free_ports(1)}"
        return cls.launch_dev({}, f"--attach={cls.address}")

    def test_it_finds_the_development_cluster_and_attaches(self) -> None:
        manifest = 'name = "shop"\n[limits.shared]\nrate = "9/s"\n[functions.pair]\nretries = 9'
        (self.work / "bessemer.app.toml").write_text(manifest)
        unset = dict.fromkeys(("BESSEMER_URL", "BESSEMER_PROJECT", "BESSEMER_TOKEN"), "")
        found = unset | {"BESSEMER_DIR": str(self.directory / "cluster")}
        app = self.run_program(example("test_app"), BESSEMER_ATTACH=self.address, **found).ready()
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes/pair"))["retries"], 9)
        self.assertEqual(self.function("parent").invoke(1), 2)
        (self.work / "drain").touch()
        self.assertEqual(app.process.wait(60), 0)

    def test_a_wrong_token_is_refused(self) -> None:
        env = {"BESSEMER_ATTACH": self.address}
        done = self.execute(example("test_app"), token="wrong", env=env, status=1)
        self.assertIn("The worker refused this process: ", done.stderr)


def test_serve_says_how_to_get_a_worker() -> None:
    assert "bessemer worker -- COMMAND" in execute(example("conformance"), status=1).stderr


@pytest.mark.parametrize(
    ("ending", "message"),
    [
        (b"", "the worker closed it"),
        (b"note - 0 9\nhalf", "the worker closed it"),
        (b"HTTP/1.1 400 Bad Request\r\n", "is not a worker"),
        (b"x" * 1024, "is not a worker"),
        (b"event a 0 99999999999\n", "is not a worker"),
    ],
    ids=["closed", "cut", "http", "endless", "huge"],
)
def test_a_broken_connection_stops_the_tasks(
    tmp_path: pathlib.Path, ending: bytes, message: str
) -> None:
    metadata, body = b'{"function": "hold", "newer": 1}', b'{"args": ["/absent"]}'
    event = b"event a %d %d\n%b%b" % (len(metadata), len(body), metadata, body)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        env = {"BESSEMER_WORKER_ADDRESS": f"127.0.0.1:{listener.getsockname()[1]}"}
        process = spawn(example("conformance"), log=tmp_path / "log", env=env)
        try:
            with listener.accept()[0] as worker, worker.makefile("rb") as frames:
                worker.settimeout(60)
                assert json.loads(frames.read(int(frames.readline().split()[2])))["functions"]
                worker.sendall(b"newer - 1 1\n12" + event)
                assert frames.read(16) == b"log a 8\n/absent\n"
                worker.sendall(ending)
            assert process.wait(60) == 1
        finally:
            process.kill()
            process.wait()
    assert message in (tmp_path / "log").read_text()
