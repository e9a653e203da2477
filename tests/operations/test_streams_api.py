"""Streams over plain HTTP, as a browser or a language without an SDK uses them."""

import http.client
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from testkit import ClusterTest, Node, ProjectTest, under_load, until_applied, wait_until

# Emits its token, so that the test can act as the attempt.
HOLD = """python3 - <<'END'
import json, os, time, urllib.request
url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/tasks/{TASK_ID}/stream".format_map(os.environ)
token = os.environ["BESSEMER_TOKEN"]
data = json.dumps({"items": [{"value": json.dumps(token)}]}).encode()
urllib.request.urlopen(urllib.request.Request(url, data, {"Authorization": "Bearer " + token}))
time.sleep(600)
END"""


def events(response: http.client.HTTPResponse) -> Iterator[dict[str, Any]]:
    """The data of each server-sent event, as it arrives."""
    for line in response:
        if line.startswith(b"data: "):
            yield json.loads(line.removeprefix(b"data: "))


class StreamTest(ProjectTest):
    def start(self, command: str = HOLD, **settings: Any) -> str:
        """Submits a task, and returns the path of its stream."""
        self.put_code("job", command, **settings)
        body = {"tasks": [{"code": "job"}]}
        self.task = self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"][0]
        return f"{self.v1}/tasks/{self.task}/stream"

    def open(self, node: Node, path: str, **headers: str) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(node.http, timeout=under_load(60))
        self.addCleanup(connection.close)
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request("GET", path, headers={"Accept": "text/event-stream", **named})
        return connection.getresponse()

    def url(self, stream: str, **body: Any) -> str:
        return str(self.ok(self.call("POST", f"{stream}/urls", body))["path"])

    def emit(self, node: Node, stream: str, token: str, offset: int, *values: Any) -> None:
        body = {"offset": offset, "items": [{"value": json.dumps(value)} for value in values]}
        self.ok(until_applied(lambda: node.call("POST", stream, body, token)))

    def cancel(self) -> None:
        self.ok(self.call("POST", f"{self.v1}/tasks/{self.task}/cancel"))


class Streams(StreamTest):
    def test_both_kinds_of_reader_follow_a_running_task(self) -> None:
        stream = self.start()
        live = events(self.open(self.node, stream, Authorization=f"Bearer {self.token}"))
        first = next(live)
        token, path = first["value"], f"{stream}?after={first['cursor']}&wait_ms=30000"
        poll = self.enterContext(ThreadPoolExecutor()).submit(self.call, "GET", path)
        self.emit(self.node, stream, token, 1, "a\nb")
        self.assertEqual(next(live)["value"], "a\nb")
        page = self.ok(poll.result())
        self.assertEqual([event["value"] for event in page["events"]], ['"a\\nb"'])
        self.assertFalse(page["ended"])

        progress = {"percent": 40, "message": "half"}
        self.ok(self.node.call("POST", f"{self.v1}/tasks/{self.task}/progress", progress, token))
        self.emit(self.node, stream, token, 5)
        self.cancel()
        reported, gap, end = live
        self.assertEqual(reported | progress | {"kind": "progress"}, reported)
        self.assertEqual((gap["kind"], gap["count"]), ("gap", 3))
        self.assertEqual((end["kind"], end["state"]), ("end", "cancelled"))
        self.assertEqual(self.node.call("POST", stream, {"offset": 6}, token).status, 401)

        url = self.url(stream)
        self.ok(self.call("DELETE", f"{self.v1}/tasks/{self.task}"))
        self.assertEqual(self.open(self.node, url).status, 404)

    def test_a_retry_restarts_the_stream(self) -> None:
        stream = self.start(HOLD.replace("time.sleep(600)", "raise SystemExit(1)"), retries=1)
        read = list(events(self.open(self.node, self.url(stream))))
        self.assertEqual([event["kind"] for event in read], ["item", "restart", "item", "end"])
        self.assertEqual((read[1]["keep_steps"], read[3]["state"]), ([], "error"))
        self.assertEqual({event["task"] for event in read}, {self.task})

    def test_a_url_ends_at_its_expiry_and_stays_out_of_logs_and_metrics(self) -> None:
        stream = self.start()
        self.addCleanup(self.cancel)
        url = self.url(stream, ttl_ms=1000)
        self.open(self.node, url).read()
        self.assertEqual(self.open(self.node, url).status, 401)
        metrics = self.node.ops_get("/metrics")[1]
        self.assertIn('verb="stream_url"', metrics)
        self.assertNotIn(url.removeprefix("/streams/"), metrics + self.node.log())


@pytest.mark.slow
class Failover(StreamTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return list(owner.start_cluster(3))

    def test_a_reader_continues_at_another_node_and_retries_without_a_quorum(self) -> None:
        stream = self.start()
        url, leader = self.url(stream), self.leader()
        writer, reader = (node for node in self.nodes if node is not leader)
        live = events(self.open(leader, url))
        token = next(live)["value"]
        self.emit(writer, stream, token, 1, "a", "b")
        seen = next(live)
        # A task on the leader's own runner dies with it, so the stream may also restart.
        leader.kill()

        def resume() -> dict[str, Any] | None:
            response = self.open(reader, url, Last_Event_ID=seen["cursor"])
            self.assertEqual(response.status, 200)
            return next(events(response), None)

        following = wait_until("the next item", 60, resume, 0.2)
        self.assertEqual((seen["value"], following["value"]), ("a", "b"))
        writer.kill()
        response = self.open(reader, url, Last_Event_ID=following["cursor"])
        self.assertEqual(response.status, 200)
        self.assertIn(b"retry: ", response.read())
