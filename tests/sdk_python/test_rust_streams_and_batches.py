"""Streams, batches and large steps of the Rust client, through `examples/test_app.rs`.

`crates/client/tests/client/eager.rs` tests their rules without a cluster.
"""

import json
import pathlib
import socket
import urllib.request
from typing import Any

import pytest

import test_rust_serve as rust
from testkit import ClusterTest, Node, spawn, wait_until

pytestmark = pytest.mark.rust_examples

WRITER_EVENTS = """\
Item { value: "Title", step: Some("title") }
Item { value: ": ", step: Some("title") }
Item { value: "draft", step: None }
Item { value: " to discard", step: None }
Restart { keep_steps: ["title"] }
Item { value: "one", step: None }
Restart { keep_steps: ["title"] }
Item { value: "one", step: None }
Progress { percent: 90, message: "nearly" }
Item { value: " two", step: None }
End { state: Complete }
Title: one two
"""


class Streams(rust.RustWorkerTest):
    def test_a_reader_follows_a_job_through_a_retry_and_a_wait(self) -> None:
        self.serve()
        reader = self.run_program(rust.example("test_app"), "write", "gate").prints('"draft"')
        (self.work / "gate").touch()
        self.assertEqual((reader.process.wait(60), reader.output()), (0, WRITER_EVENTS))

    @pytest.mark.slow
    def test_cursors_children_and_the_url_for_browsers(self) -> None:
        self.serve()
        url = self.execute(rust.example("test_app"), "streams").stdout.strip()
        self.assertTrue(url.startswith(f"{self.node.url}/streams/"), url)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, timeout=60) as response:
            lines = response.read().decode().splitlines()
        events = [json.loads(line[5:]) for line in lines if line.startswith("data:")]
        self.assertEqual([event["value"] for event in events if "value" in event], [0, 1, 2, 7])


@pytest.mark.slow
class StreamFailover(rust.RustWorkerTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return owner.start_cluster(3)

    def test_the_writer_and_the_reader_outlast_their_node(self) -> None:
        leader = self.leader()
        nodes = sorted(self.nodes, key=lambda node: node is not leader)
        self.node = nodes[1]
        self.environment["BESSEMER_URL"] = ",".join(node.url for node in nodes)
        self.serve()
        reader = self.run_program(rust.example("test_app"), "write", "gate").prints('"draft"')
        leader.kill()
        (self.work / "gate").touch()
        self.assertEqual((reader.process.wait(120), reader.output()), (0, WRITER_EVENTS))


class Batches(rust.RustWorkerTest):
    def test_each_item_is_a_job_of_its_own(self) -> None:
        self.serve()
        self.execute(rust.example("test_app"), "batches")

    @pytest.mark.slow
    def test_a_queue_trigger_passes_all_its_messages_to_one_call(self) -> None:
        self.serve()
        self.bessemer("queue", "create", "texts")
        self.bessemer("queue", "post", "texts", "one", '""', "7", "two")
        trigger = ["--worker", "measure", "--dead-letter-queue", "bad", "--max-reservations", "1"]
        self.bessemer("queue", "create", "texts", *trigger)

        def listed() -> Any:
            return self.ok(self.call("GET", f"{self.v1}/tasks?code=measure"))["tasks"]

        task = self.ended(wait_until("a batch", 60, listed)[0]["id"])
        self.assertEqual(task["batch"], {"messages": 4, "failed": 2})
        expected = r'(?s)got \["one", "", "two"\].*failed: Empty: .*failed: InvalidArguments'
        self.assertRegex(self.logs(task["id"]), expected)


@pytest.mark.nightly("long-sdks")
class LargeSteps(rust.RustWorkerTest):
    def test_a_journal_of_many_pages_is_read_in_any_order(self) -> None:
        self.serve()
        handle = self.function("archive").submit(14)
        wait_until("a wait", 120, lambda: handle.status().get("wait", {}).get("name") == "large")
        handle.signal("large", "x" * 1_000_000)
        self.assertEqual(handle.result(120), 14)


def answer(log: pathlib.Path, function: str, body: str) -> tuple[str, Any]:
    """Sends a batch event as a worker would, and returns the kind and the body of the answer."""
    metadata = json.dumps({"function": function, "variables": {"BESSEMER_BATCH": "1"}})
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        env = {"BESSEMER_WORKER_ADDRESS": f"127.0.0.1:{listener.getsockname()[1]}"}
        process = spawn(rust.example("test_app"), log=log, env=env)
        try:
            with listener.accept()[0] as worker, worker.makefile("rb") as frames:
                worker.settimeout(60)
                worker.sendall(f"event a {len(metadata)} {len(body)}\n{metadata}{body}".encode())
                while True:
                    kind, _, length = frames.readline().decode().split()
                    content = frames.read(int(length))
                    if kind in ("response", "error"):
                        return kind, json.loads(content)
        finally:
            process.kill()
            process.wait()


def test_an_unreadable_item_fails_alone(tmp_path: pathlib.Path) -> None:
    typed = {"$bessemer": "typed", "value": "four", "types": []}
    entries = [
        {"event": {"args": ["\ud800"]}, "variables": {}},
        {"event": json.loads("[" * 200 + "]" * 200), "variables": {}},
        {"event": typed, "variables": {"TRACESTATE": "bessemer-codec=typed"}},
        {"event": typed, "variables": {}},
        {"event_base64": "dHdv", "variables": {}},
    ]
    kind, outcomes = answer(tmp_path / "log", "measure", json.dumps(entries, indent=1))
    assert kind == "response"
    assert [outcome.get("result") for outcome in outcomes] == [None, None, [4, 2], None, [3, 2]]
    errors = [outcome["error"] for outcome in outcomes if "error" in outcome]
    hints = {(it["errorType"], it["bessemerRetry"], it["bessemerCause"]) for it in errors}
    assert hints == {("InvalidArguments", False, "unfit")}


def test_a_function_without_batch_refuses_a_batch(tmp_path: pathlib.Path) -> None:
    kind, error = answer(tmp_path / "log", "echo", '[{"event": 1, "variables": {}}]')
    assert (kind, error["bessemerRetry"]) == ("error", False)
    assert "echo got a batch, but its Task has no batch" in error["errorMessage"]
