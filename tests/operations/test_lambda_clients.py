"""Unmodified libraries that were written for AWS Lambda, as handlers on a real node."""

import json
import os
import pathlib
import shlex
import site
import sys

import pytest

from testkit import ROOT, ProjectTest, execute, wait_until
from testkit.http import Reply, fetch

OFFICIAL_CLIENT = ["--warm", "--", sys.executable, "-m", "awslambdaric", "app.handler"]
LOADER = ["--handler", "app.handler", "--env", f"PYTHONPATH={site.getsitepackages()[0]}"]

# The same behavior as tests/clients/lambda_rust.
ECHO = """
calls = 0

def handler(event, context):
    global calls
    calls += 1
    print("call", calls)
    if event == "fail":
        # The client repeats this text in a header.
        raise LookupError("no such order" + "!" * 100_000)
    assert context.get_remaining_time_in_millis() > 0
    return {
        "event": event.hex() if isinstance(event, bytes) else event,
        "calls": calls,
        "request": context.aws_request_id,
        "function": context.function_name,
        "task": context.client_context.custom["TASK_ID"],
    }
"""

BATCH = """
from aws_lambda_powertools import Logger
from aws_lambda_powertools.utilities import batch
from aws_lambda_powertools.utilities.parser.models import SqsRecordModel

logger = Logger()
processor = batch.BatchProcessor(batch.EventType.SQS, model=SqsRecordModel)

def process(record):
    delivery = record.attributes.ApproximateReceiveCount
    logger.info(f"{record.body} {delivery} {record.messageAttributes['tag'].stringValue}")
    if record.body == "poison" or (record.body, delivery) == ("flaky", "1"):
        raise ValueError(record.body)

@logger.inject_lambda_context
def handler(event, context):
    return batch.process_partial_response(event, process, processor, context)
"""

RESOLVERS = """
from aws_lambda_powertools.event_handler import APIGatewayHttpResolver, LambdaFunctionUrlResolver
from aws_lambda_powertools.utilities.parser import models

api, url = APIGatewayHttpResolver(), LambdaFunctionUrlResolver()

@api.post("/items/<item>")
def of_api(item):
    event = api.current_event
    models.APIGatewayProxyEventV2Model(**event.raw_event)
    return [item, event.route_key, event.path_parameters, event.decoded_body]

@url.post("/url/<item>")
def of_url(item):
    models.LambdaFunctionUrlModel(**url.current_event.raw_event)
    return [item, url.current_event.decoded_body]

def handler(event, context):
    return (url if event["routeKey"] == "$default" else api).resolve(event, context)
"""

WEB = """
from fastapi import Body, FastAPI, Query, Request, Response
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import RedirectResponse
from mangum import Mangum

app = FastAPI()
app.add_middleware(CORSMiddleware, allow_origins=["https://shop.test"], allow_methods=["PUT"])

@app.put("/api/users/{name}", status_code=201)
def put_user(name: str, tag: list[str] = Query([]), age: int = Body(embed=True)):
    return {"name": name, "tags": tag, "age": age}

@app.post("/api/reverse")
async def reverse(request: Request):
    return Response((await request.body())[::-1], media_type="image/png")

@app.get("/api/old")
def old():
    response = RedirectResponse("https://shop.test/new")
    response.set_cookie("session", "1")
    return response

handler = Mangum(app)
"""


class ClientCases:
    """Mixed into a `ProjectTest`."""

    def deploy(self, source: str, options: list[str]) -> None:
        (self.work / "app.py").write_text(source)
        # The libraries can import boto3, which must not look for AWS.
        offline = shlex.split(
            f"--env AWS_EC2_METADATA_DISABLED=true --env AWS_ENDPOINT_URL={self.node.url} "
            "--env AWS_ACCESS_KEY_ID=test --env AWS_SECRET_ACCESS_KEY=test"
        )
        self.bessemer("code", "upload", "app", "app.py", *offline, *options)

    def invoke(self, payload: bytes = b"") -> Reply:
        path = f"{self.v1}/codes/app/invoke?wait_ms=100000"
        return fetch(self.node.url, "POST", path, payload, token=self.token)

    def assert_fails(self, payload: bytes, cause: str) -> Reply:
        reply = self.invoke(payload)
        self.assertEqual(reply.status, 502, reply.body)
        self.assertIn(cause, reply.json()["detail"])
        return reply

    def check_echo(self, error: str) -> None:
        """One process serves all tasks, also after an error, and each task has its own log."""
        self.assert_fails(b"fail", error)
        events = {"": {}, '{"a": ["é"]}': {"a": ["é"]}, "x" * 200_000: "x" * 200_000}
        for calls, (payload, event) in enumerate(events.items(), 2):
            reply = self.invoke(payload.encode())
            context = {"request": f"{reply.task}-1", "task": reply.task, "function": "app"}
            self.assertEqual(reply.json(), {"event": event, "calls": calls, **context})
            self.assertEqual(self.log_of(reply.task), f"call {calls}\n")


@pytest.mark.nightly("long-workers")
class PythonClients(ClientCases, ProjectTest):
    @pytest.mark.quick
    def test_awslambdaric(self) -> None:
        self.deploy(ECHO, OFFICIAL_CLIENT)
        self.check_echo("LookupError: no such order")
        self.assertEqual(self.invoke(b"\xff\x00").json()["event"], "ff00")

    def test_awslambdaric_reports_a_failed_import(self) -> None:
        self.deploy("import absent", OFFICIAL_CLIENT)
        reply = self.assert_fails(b"", "Runtime.ImportModuleError")
        self.assertIn("No module named 'absent'", self.output("task", "logs", reply.task))

    def test_powertools_fails_single_messages(self) -> None:
        self.deploy(BATCH, LOADER)
        queue, attributes = f"{self.v1}/queues/q", {"tag": {"type": "String", "value": "t"}}
        messages = [{"body": it, "attributes": attributes} for it in ("a", "flaky", "poison", "b")]
        self.ok(self.call("POST", f"{queue}/messages", {"messages": messages}))
        dead_letter = {"queue": "dead", "max_reservations": 2}
        worker = {"code": "app", "batch": 10}
        self.ok(self.call("PUT", queue, {"worker": worker, "dead_letter": dead_letter}))
        wait_until("an empty queue", 90, lambda: not self.ok(self.call("GET", queue))["size"])

        outcomes = {}
        for task in self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]:
            log = self.output("task", "logs", task["id"]).splitlines()
            lines = [json.loads(line) for line in log if line.startswith("{")]
            self.assertEqual({it["function_request_id"] for it in lines}, {f"{task['id']}-1"}, log)
            outcomes[", ".join(line["message"] for line in lines)] = task["state"]
        # Powertools raises an error if every record of a batch fails.
        retries = {"flaky 2 t": "complete", "poison 2 t": "error"}
        self.assertEqual(outcomes, {"a 1 t, flaky 1 t, poison 1 t, b 1 t": "complete", **retries})
        self.assertEqual(self.ok(self.call("GET", queue))["activity"]["acked"], 3)
        dead = self.ok(self.call("GET", f"{self.v1}/queues/dead/messages?count=9"))["messages"]
        self.assertEqual([message["body"] for message in dead], ["poison"])

    def test_fastapi_through_mangum(self) -> None:
        def request(method: str, path: str, body: bytes = b"", headers: dict | None = None):
            # With a token in its URL, a preflight request reaches the application.
            path += f"{'&' if '?' in path else '?'}oauth={token}"
            return fetch(self.node.url, method, f"/r/{self.project}/api{path}", body, headers)

        token = self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": ["invoke:app"]}))["token"]
        self.deploy(WEB, LOADER)
        self.bessemer(*"route add ANY /api/* --code app --wait-ms 60000".split())
        headers = {"Content-Type": "application/json", "Origin": "https://shop.test"}
        reply = request("PUT", "/users/Ren%C3%A9?tag=a%20b&tag=c", b'{"age": 7}', headers)
        user = {"name": "René", "tags": ["a b", "c"], "age": 7}
        self.assertEqual((reply.status, reply.json()), (201, user))
        self.assertEqual(reply.headers["Access-Control-Allow-Origin"], "https://shop.test")
        self.assertEqual(request("PUT", "/users/a", b'{"age": "old"}', headers).status, 422)
        preflight = {**headers, "Access-Control-Request-Method": "PUT"}
        reply = request("OPTIONS", "/users/a", headers=preflight)
        self.assertEqual(reply.headers["Access-Control-Allow-Methods"], "PUT")

        reply = request("POST", "/reverse", b"\xff\x00\x01")
        self.assertEqual(reply.body, b"\x01\x00\xff")
        self.assertEqual(reply.headers["Content-Type"], "image/png")
        reply = request("GET", "/old")
        self.assertEqual((reply.status, reply.headers["Location"]), (307, "https://shop.test/new"))
        self.assertNotIn("Set-Cookie", reply.headers)
        # FastAPI removes the slash with a redirect to a full URL.
        self.assertEqual(request("GET", "/old/?a=1").headers["Location"], "../../api/old?a=1")
        self.assertEqual(request("GET", "/absent").json(), {"detail": "Not Found"})

        for name in ("http-api", "function-url"):
            self.bessemer(*"route add ANY /api/{proxy+} --code app --event-format".split(), name)
            reply = request("PUT", "/users/Ren%C3%A9?tag=a%20b&tag=c", b'{"age": 7}', headers)
            self.assertEqual((reply.status, reply.json()), (201, user))
            self.assertEqual(request("POST", "/reverse", b"a=1").body, b"1=a")
            self.assertEqual(request("GET", "/old/").headers["Location"], "../../api/old")

    def test_powertools_resolvers(self) -> None:
        self.deploy(RESOLVERS, LOADER)
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        for route, name, path, expected in [
            ("/items/{id}", "http-api", "items/7", ["7", "POST /items/{id}", {"id": "7"}, "a=1"]),
            ("/url/*", "function-url", "url/7", ["7", "a=1"]),
        ]:
            add = f"route add POST {route} --code app --wait-ms 60000 --event-format {name}"
            self.bessemer(*add.split())
            url = f"/r/{self.project}/{path}"
            reply = fetch(self.node.url, "POST", url, b"a=1", form, self.token)
            self.assertEqual((reply.status, reply.json()), (200, expected))


@pytest.mark.slow
@pytest.mark.online
@pytest.mark.nightly("long-python")
class RustClient(ClientCases, ProjectTest):
    def test_lambda_runtime(self) -> None:
        cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
        target, source = cache / "bessemer/lambda-rust", ROOT / "tests/clients/lambda_rust"
        execute("cargo", "build", "--locked", "--target-dir", target, cwd=source, timeout=1200)
        self.bessemer("code", "upload", "app", target / "debug/lambda-rust", "--warm")
        self.check_echo("no such order")
        self.assert_fails(b"panic", "broken invariant")
        self.assertEqual(self.invoke(b"7").json()["event"], 7)
