"""The events that queues, routes and schedules give to workers, and what their responses do."""

import base64
import hashlib
import json
import pathlib
import tempfile
import time
from urllib.parse import urljoin

import pytest

from testkit import ProjectTest, wait_until
from testkit.http import Reply, fetch

HANDLERS = """
import json

def echo(event, context):
    return event

def respond(event, context):
    return json.loads(event["body"])

def size(event, context):
    return {"statusCode": 201, "body": str(len(event["body"]))}

def partial(event, context):
    bad = [one for one in event["Records"] if one["body"] == "bad"]
    return {"batchItemFailures": [{"itemIdentifier": one["messageId"]} for one in bad]}
"""


@pytest.mark.nightly("long-operations")
class Triggers(ProjectTest):
    def handler(self, name: str) -> None:
        file = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "job.py"
        file.write_text(HANDLERS)
        self.output("code", "upload", name, str(file), "--handler", f"job.{name}")

    def do(self, line: str, *more: str) -> str:
        return self.output(*line.split(), *more)

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", self.v1 + path))

    def hit(self, path: str, body: bytes = b"", headers: dict | None = None) -> Reply:
        return fetch(self.node.url, "POST", f"/r/{self.project}{path}", body, headers, self.token)

    def tasks(self) -> list[dict]:
        """Oldest first."""
        return self.get("/tasks")["tasks"][::-1]

    def first_task(self) -> dict:
        return self.ended(wait_until("a task", 60, self.tasks)[0]["id"])

    def result(self, task: dict) -> dict:
        return self.get(f"/tasks/{task['id']}/result")

    def drained(self) -> None:
        wait_until("an empty queue", 60, lambda: self.get("/queues/q")["size"] == 0)

    @pytest.mark.quick
    def test_a_listed_message_is_retried_alone_and_the_rest_are_acked(self) -> None:
        self.handler("partial")
        self.do("queue post q a bad c")
        dead = "--dead-letter-queue d --max-reservations 2"
        self.do(f"queue create q --worker partial --batch 10 {dead}")
        self.assertEqual(self.get("/queues/q")["worker"]["batch"], 10)
        self.drained()
        self.assertEqual(
            [(task["state"], task["batch"]) for task in self.tasks()],
            [("complete", {"messages": 3, "failed": 1}), ("error", {"messages": 1, "failed": 1})],
        )
        bodies = [one["body"] for one in self.get("/queues/d/messages?count=9")["messages"]]
        self.assertEqual(bodies, ["bad"])

    def test_metrics_show_the_failed_messages_of_a_complete_task(self) -> None:
        def counts() -> list[float]:
            labels = f'{{project="{self.project}",queue="q"}}'
            names = ["acks", "redeliveries", "dead_letters"]
            return [self.node.metric(f"bessemer_queue_{name}_total{labels}") for name in names]

        self.handler("partial")
        self.do("queue post q a bad bad")
        dead = "--dead-letter-queue d --max-reservations 2"
        self.do(f"queue create q --worker partial --batch 10 {dead}")
        wait_until("the metrics", 60, lambda: counts() == [1, 2, 2])
        self.assertEqual([task["batch"]["failed"] for task in self.tasks()], [2, 1, 1])

    def test_a_backlog_takes_full_batches_also_in_a_fresh_process(self) -> None:
        self.put_code("copy", 'cp "$PAYLOAD_FILE" "$RESULT_FILE"')
        bodies = [str(number) for number in range(1150)]
        expected = [bodies[first : first + 100] for first in range(0, len(bodies), 100)]
        for batch in expected:
            self.do("queue post q", *batch)
        self.do("queue create q --worker copy --batch 100")
        self.drained()
        batches = [[one["body"] for one in self.result(task)["Records"]] for task in self.tasks()]
        self.assertEqual(batches, expected)

    def test_an_invalid_response_acks_nothing(self) -> None:
        self.put_code("text", 'echo done > "$RESULT_FILE"')
        self.do("queue post q a b")
        self.do("queue create q --worker text --batch 2")
        task = self.first_task()
        self.do("queue create q --no-worker")
        self.assertEqual((task["state"], self.get("/queues/q")["size"]), ("error", 2))
        self.assertIn("is not JSON", task["message"])

    def test_only_the_worker_sees_the_attributes_and_handle_of_a_record(self) -> None:
        self.handler("echo")
        self.do("route add POST /in --queue q")
        self.do("queue create q --worker echo")
        self.hit("/in", b"\xff", {"X-Signature": "s3cret"})
        task = self.first_task()
        (record,) = self.result(task)["Records"]
        self.assertEqual(record["md5OfBody"], hashlib.md5(b"/w==").hexdigest())
        self.assertEqual(record["attributes"]["ApproximateReceiveCount"], "1")
        self.assertRegex(record["eventSourceARN"], r"^arn:aws:sqs:us-east-1:\d{12}:q$")
        attributes = record["messageAttributes"]
        self.assertEqual(attributes["bessemer.encoding"]["stringValue"], "base64")
        self.assertIn("s3cret", attributes["http.headers"]["stringValue"])
        shown = {"Records": [{"messageId": record["messageId"], "body": "/w=="}]}
        self.assertEqual(json.loads(task["payload"]), shown)
        again = self.ended(self.do("task retry", task["id"]).strip())
        self.assertEqual(self.result(again)["Records"], [record])

    @pytest.mark.quick
    def test_a_route_gives_the_http_event(self) -> None:
        self.handler("echo")
        self.do("route add ANY /* --code echo")
        event = self.hit("/a%20b?x=1&x=%32", b"hi", {"X-Signature": "s3cret"}).json()
        self.assertEqual((event["rawPath"], event["body"]), ("/a%20b", "hi"))
        self.assertEqual(event["queryStringParameters"], {"x": "1,2"})
        self.assertEqual(event["requestContext"]["http"]["sourceIp"], "127.0.0.1")
        self.assertEqual(event["headers"]["x-signature"], "s3cret")
        self.assertNotIn("authorization", event["headers"])
        self.assertNotIn("s3cret", json.dumps(self.first_task()))
        event = self.hit("/", b"\xff").json()
        self.assertEqual((event["body"], event["isBase64Encoded"]), ("/w==", True))
        self.assertFalse({"body", "queryStringParameters"} & set(self.hit("/").json()))
        plain = {"statusCode": 404}
        self.assertEqual(self.ok(self.call("POST", f"{self.v1}/codes/echo/invoke", plain)), plain)

    @pytest.mark.quick
    def test_a_worker_sets_only_safe_headers(self) -> None:
        self.handler("respond")
        self.put_code("fresh", 'cat > "$RESPONSE_FILE"')
        self.do("route add POST /warm --code respond")
        self.do("route add POST /fresh --code fresh")
        safe = {"Location": "b", "Cache-Control": "max-age=9", "Access-Control-Allow-Origin": "*"}
        unsafe = {"Set-Cookie": "a=b", "Content-Security-Policy": "", "Content-Length": "9"}
        binary = {"body": base64.b64encode(b"\xff").decode(), "isBase64Encoded": True}
        for path, response, body in [
            ("/warm", {"statusCode": 201, "headers": safe | unsafe, **binary}, b"\xff"),
            ("/fresh", {"status": 201, "headers": safe}, b""),
        ]:
            reply = self.hit(path, json.dumps(response).encode())
            self.assertEqual((reply.status, reply.body), (201, body))
            self.assertEqual({name: reply.headers[name] for name in safe}, safe)
            self.assertNotIn("Set-Cookie", reply.headers)
            self.assertIn("sandbox", reply.headers["Content-Security-Policy"])
        reply = self.hit("/warm", b'{"statusCode": 200, "body": {}}')
        self.assertEqual(reply.status, 502)
        self.assertIn(b"a body that is not a string", reply.body)

    @pytest.mark.quick
    def test_a_preflight_needs_no_token_and_starts_no_task(self) -> None:
        def preflight(path: str, method: str = "PUT") -> Reply:
            headers = {
                "Origin": "https://shop.test",
                "Access-Control-Request-Method": method,
                "Access-Control-Request-Headers": "authorization,x-a",
            }
            return fetch(self.node.url, "OPTIONS", f"/r/{self.project}{path}", None, headers)

        self.put_code("job", "true")
        for route in ["PUT /put --code job", "ANY /any --code job", "PUT /queue --queue q"]:
            self.do(f"route add {route}")
        for path in ["/put", "/any"]:
            reply, names = preflight(path), ["Origin", "Methods", "Headers", "Credentials"]
            allowed = [reply.headers[f"Access-Control-Allow-{name}"] for name in names]
            self.assertEqual([reply.status, *allowed], [204, "*", "PUT", "authorization,x-a", None])
        refused = [preflight("/put", "DELETE"), preflight("/queue"), preflight("/absent")]
        refused += [fetch(self.node.url, it, f"/r/{self.project}/any") for it in ["PUT", "OPTIONS"]]
        self.assertEqual([reply.status for reply in refused], [405, 405, 404, 401, 401])
        self.assertEqual(self.tasks(), [])
        token = self.output("token", "create", "--allow", "invoke:*").strip()
        self.assertEqual(preflight(f"/any?token={token}").task, self.first_task()["id"])

    @pytest.mark.quick
    def test_a_redirect_to_a_path_of_the_route_stays_in_the_project(self) -> None:
        def sent(path: str, location: str, headers: dict | None = None) -> str:
            response = {"statusCode": 307, "headers": {"Location": location}}
            return self.hit(path, json.dumps(response).encode(), headers).headers["Location"]

        self.handler("respond")
        self.do("route add POST /* --code respond")
        self.do("route add POST /exact --code respond")
        base, full = f"{self.node.url}/r/{self.project}", f"https://{self.node.http}/new?a=/"
        for path, location in [("", full), ("/", full), ("/a/", "/new?a=/"), ("/a/b/c?d=/", full)]:
            self.assertEqual(urljoin(base + path, sent(path, location)), f"{base}/new?a=/")
        for other in ["//shop.test/a", f"{self.node.url}0/a", f"{base}/a", f"{self.v1}/tasks"]:
            self.assertEqual(sent("/a", other), other)
        self.assertEqual(sent("/exact", "/new"), "/new")
        self.assertEqual(sent("/a", full, {"X-Forwarded-Proto": "http"}), full)

    def test_a_fixed_reply_replaces_only_the_202(self) -> None:
        self.put_code("fail", "exit 1")
        for body, options, kind in [
            ('{"text": "soon"}', [], "application/json"),
            ("", [], "text/plain; charset=utf-8"),
            ("<a/>", ["--reply-content-type", "text/xml"], "text/xml"),
        ]:
            self.do("route add POST /a --code fail --pool none --wait-ms 0 --reply", body, *options)
            self.assertEqual(self.get("/routes")["routes"][0]["reply"], body)
            reply = self.hit("/a")
            self.assertEqual((reply.status, reply.body.decode()), (200, body))
            self.assertEqual(reply.headers["Content-Type"], kind)
        self.do("route add POST /a --code fail --reply soon")
        self.assertEqual(self.hit("/a").status, 502)

    def test_a_schedule_gives_its_payload_or_the_scheduled_event(self) -> None:
        self.handler("echo")
        self.do("schedule create echo")
        task = self.first_task()
        event = self.result(task)
        planned = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(task["slot_at_ms"] // 1000))
        self.assertEqual((event["detail-type"], event["time"]), ("Scheduled Event", planned))
        self.assertEqual(self.result(self.ended(self.do("task retry", task["id"]).strip())), event)
        self.do('schedule create echo {"a":1}')
        (task,) = wait_until("a third task", 60, lambda: self.tasks()[2:])
        self.assertEqual(self.result(self.ended(task["id"])), {"a": 1})

    def test_a_dedicated_runner_gets_the_largest_event_and_returns_responses(self) -> None:
        token, directory = self.directory / "token", self.directory / "runner"
        token.write_text(self.cli("pool", "token", "far", status=0).stdout)
        self.spawn_runner(nodes=self.node.http, pools="far", token_file=token, dir=directory)
        self.set_quota("--webhook-bytes-max", str(3 << 20))
        self.handler("size")
        self.do("route add POST /a --code size --pool far")
        reply = self.hit("/a", b'"' * (3 << 20))
        self.assertEqual((reply.status, reply.json()), (201, 3 << 20))
        self.handler("partial")
        self.do("queue post q a bad")
        self.do("queue create q --worker partial --worker-pool far --batch 2")
        task = wait_until("a batch", 60, lambda: self.tasks()[1:])[0]
        self.assertEqual(self.ended(task["id"])["batch"], {"messages": 2, "failed": 1})
        self.do("queue create q --no-worker")
