"""Trace contexts and the export of spans, on three nodes with a collector on loopback.

Spans are decoded with OpenTelemetry's own definitions. `results_support.py` checks the worker's
variables on remote runners and in reused containers.
"""

import json
import secrets
import subprocess

import pytest

import grpc
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status
from testkit import ClusterTest, Node, ProjectTest, wait_until
from testkit.http import fetch
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply, hang

CALLER = "00f067aa0ba902b7"
STATE = "vendor=a b,other=1"
TRACES = "/v1/traces"
API_KEY = "collector-api-key"
SHOW = 'printf %s "$TRACEPARENT|$TRACESTATE" | tee "$RESULT_FILE"'
ONE = {"messages": [{"body": "a"}]}


def new_trace(flags: str = "01") -> str:
    return f"00-{secrets.token_hex(16)}-{CALLER}-{flags}"


def context(found: dict) -> tuple[str | None, str | None]:
    return found.get("traceparent"), found.get("tracestate")


def attributes(of: Span) -> dict[str, str | int]:
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in of.attributes}


def field(number: int, value: bytes) -> bytes:
    """A protobuf field of less than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


class TracingTest(ProjectTest):
    collector: Receiver

    def setUp(self) -> None:
        super().setUp()
        self.trace = new_trace()
        self.headers = {"traceparent": self.trace, "tracestate": STATE}

    def post(self, path: str, body: object, status: int = 0, **headers: str) -> dict:
        """Sends the test's trace context, unless `headers` replaces it."""
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers = {"Content-Type": "application/json", **self.headers, **headers}
        reply = fetch(self.node.url, "POST", path, json.dumps(body).encode(), headers, self.token)
        self.assertIn(reply.status, [status] if status else range(200, 300), reply.body)
        return reply.json()

    def submit(self, code: str, **task: object) -> str:
        return self.post(f"{self.v1}/tasks", {"tasks": [{"code": code, **task}]})["ids"][0]

    def messages(self, queue: str = "q") -> list[dict]:
        reply = self.call("GET", f"{self.v1}/queues/{queue}/messages?count=100")
        return [] if reply.status == 404 else self.ok(reply)["messages"]

    def contexts(self, queue: str = "q") -> list[tuple[str | None, str | None]]:
        return [context(message) for message in self.messages(queue)]

    def exported(self) -> list[Span]:
        requests = self.collector.requests(TRACES)
        batches = (ExportTraceServiceRequest.FromString(request.body) for request in requests)
        resources = (resource for batch in batches for resource in batch.resource_spans)
        return [span for it in resources for scope in it.scope_spans for span in scope.spans]

    def spans(self, count: int) -> list[Span]:
        """Those of the test's trace, once there are at least `count`."""

        def look() -> list[Span] | None:
            found = [span for span in self.exported() if span.trace_id.hex() in self.trace]
            return found if len(found) >= count else None

        return wait_until(f"{count} spans", 60, look)


class Cluster(TracingTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.collector = cls.enterClassContext(Receiver())
        export = {"otlp_endpoint": cls.collector.url(), "otlp_service_name": "jobs"}
        cls.nodes = owner.create_nodes(3, **export, **ALLOW_LOOPBACK)
        (headers := owner.directory / "headers").write_text(f"X-Api-Key={API_KEY}\n")
        for node in cls.nodes:
            node.config["otlp_headers_file"] = str(headers)
        return owner.launcher.start().nodes

    def cli_with(self, traceparent: str, *arguments: str) -> subprocess.CompletedProcess:
        env = {"TRACEPARENT": traceparent, "TRACESTATE": STATE}
        return self.run_cli(*arguments, env=env, stdin="line\n")

    def test_every_way_to_post_reaches_consumers(self) -> None:
        own, queue = new_trace("00"), f"{self.v1}/queues/q"
        two = {"messages": [{"body": "a"}, {"body": "b", "traceparent": own}]}
        self.post(f"{queue}/messages", two)
        self.post(f"{self.v3}/queues/q/messages", two)
        self.post(f"{self.v1}/transactions", {"commands": [{"post": {"queue": "q", **two}}]})
        self.post(f"{self.v3}/queues/q/webhook", "a")
        self.output("route", "add", "post", "/in", "--queue", "q")
        self.post(f"/r/{self.project}/in", "a")

        options = [("grpc.enable_http_proxy", 0)]
        channel = self.enterContext(grpc.insecure_channel(self.node.http, options))
        metadata = [("authorization", f"Bearer {self.token}"), *self.headers.items()]
        call = {"metadata": metadata, "timeout": 30}
        posting = field(1, self.project.encode()) + field(2, b"q") + field(3, field(1, b"a"))
        channel.unary_unary("/bessemer.v1.QueueService/PostMessages")(posting, **call)
        frames = [posting, field(3, field(7, b"invalid")), field(3, field(7, own.encode()))]
        produce = channel.stream_stream("/bessemer.v1.StreamService/Produce")
        self.assertIn(b"traceparent is invalid", b"".join(produce(iter(frames), **call)))

        header, other = (self.trace, STATE), (own, None)
        expected = [header, other] * 3 + [header] * 4 + [other]
        self.assertEqual(self.contexts(), expected)
        iron = self.post(f"{self.v3}/queues/q/reservations", {"n": 2})["messages"]
        native = self.post(f"{queue}/reservations", {"count": 2})["messages"]
        streamed = self.output("queue", "follow", "q", "-n", "7", "--json").splitlines()
        self.assertEqual(list(map(context, [*iron, *native, *map(json.loads, streamed)])), expected)

    def test_invalid_input_and_retries(self) -> None:
        path = f"{self.v1}/queues/q/messages"
        self.post(path, ONE, traceparent=self.trace.upper())
        self.post(path, ONE, tracestate="not a list")
        first = self.post(path, ONE, idempotency_key="k")
        self.assertEqual(self.post(path, ONE, idempotency_key="k", traceparent=new_trace()), first)
        again = {"messages": [{"body": "a", "traceparent": new_trace()}]}
        self.assertEqual(self.post(path, again, idempotency_key="k"), first)
        self.assertEqual(self.contexts(), [(None, None), (self.trace, None), (self.trace, STATE)])

        self.put_code("show", SHOW)
        for where, body in [
            (f"{self.v1}/tasks", {"tasks": [{"code": "show"}]}),
            (f"{self.v1}/codes/show/webhook", "a"),
        ]:
            first = self.post(where, body, idempotency_key=where)
            retry = self.post(where, body, idempotency_key=where, traceparent=new_trace())
            self.assertEqual(retry, first)
        for bad, text in [
            ({"traceparent": "00-1-2-01"}, "traceparent is invalid"),
            ({"traceparent": self.trace, "tracestate": "a=\n"}, "tracestate is invalid"),
            ({"tracestate": STATE}, "requires a traceparent"),
        ]:
            for where, body in [
                (path, {"messages": [{"body": "a", **bad}]}),
                (f"{self.v3}/queues/q/messages", {"messages": [{"body": "a", **bad}]}),
                (f"{self.v1}/tasks", {"tasks": [{"code": "show", **bad}]}),
                (f"{self.v2}/tasks", {"tasks": [{"code_name": "show", **bad}]}),
            ]:
                self.assertIn(text, json.dumps(self.post(where, body, 400)))
        schedule = {"task": {"code": "show", "traceparent": self.trace}, "every_ms": 60_000}
        refused = self.post(f"{self.v1}/schedules", {"schedules": [schedule]}, 400)
        self.assertIn("cannot have traceparent", refused["detail"])

    def test_subscribers_and_error_queues_get_it(self) -> None:
        receiver = self.enterContext(Receiver())
        self.put_code("show", SHOW)
        other = self.create_project("other")
        urls = {
            "http": receiver.script("/", 500, 200),
            "queue": "ironmq:///copy",
            "project": f"ironmq://other:{other}@/q",
            "worker": "ironworker:///show",
        }
        subscribers = [f"--subscriber={name}={url}" for name, url in urls.items()]
        self.output("queue", "create", "q", *subscribers, "--retries=0", "--error-queue=failed")
        self.post(f"{self.v1}/queues/q/messages", ONE)
        for queue in ("copy", "failed"):
            wait_until(f"a message in {queue}", 60, lambda queue=queue: self.messages(queue))
            self.assertEqual(self.contexts(queue), [(self.trace, STATE)])
        copied = self.node.call("GET", "/v1/projects/other/queues/q/messages").body["messages"]
        self.assertEqual(list(map(context, copied)), [(self.trace, STATE)])
        self.output("queue", "redrive", "failed")
        for request in receiver.wait("/", 2):
            self.assertEqual(context(request.headers), (self.trace, STATE))
        self.assertEqual([span.name for span in self.spans(2)], ["wait show", "run show"])

        own = {"body": "a", "push_headers": {"Traceparent": "own"}}
        self.post(f"{self.v1}/queues/q/messages", {"messages": [own]})
        self.assertEqual(context(receiver.wait("/", 3)[2].headers), ("own", None))

    def test_every_way_to_start_a_task_has_spans_once(self) -> None:
        self.put_code("show", SHOW)
        self.output("route", "add", "post", "/run", "--code", "show")
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"worker": {"code": "show"}}))
        self.submit("show")
        self.post(f"{self.v2}/tasks", {"tasks": [{"code_name": "show"}]})
        self.post(f"{self.v2}/tasks/webhook?code_name=show", "a")
        self.post(f"{self.v1}/codes/show/webhook", "a")
        [message] = self.post(f"{self.v1}/queues/q/messages", ONE)["ids"]
        for path in (f"{self.v1}/codes/show/invoke", f"/r/{self.project}/run"):
            fetch(self.node.url, "POST", path, b"", self.headers, self.token)

        self.spans(14)
        for task in self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]:
            self.assertEqual(context(task), (self.trace, STATE))
            log = self.log_of(task["id"])
            wait, run = (s for s in self.spans(14) if task["id"] in attributes(s).values())
            self.assertEqual(log, f"{self.trace.replace(CALLER, run.span_id.hex())}|{STATE}")
            self.assertEqual(
                (wait.kind, run.kind), (Span.SPAN_KIND_INTERNAL, Span.SPAN_KIND_CONSUMER)
            )
            self.assertLessEqual(wait.start_time_unix_nano, task["created_at_ms"] * 10**6)
            self.assertEqual(wait.end_time_unix_nano, run.start_time_unix_nano)
            self.assertEqual(run.events[0].time_unix_nano, task["started_at_ms"] * 10**6)
            self.assertEqual(run.end_time_unix_nano, task["ended_at_ms"] * 10**6)
            self.assertEqual(attributes(run)["bessemer.task.outcome"], "complete")
        spans = self.spans(14)
        self.assertEqual((len(spans), len({span.span_id for span in spans})), (14, 14))
        common = {(s.parent_span_id.hex(), s.trace_state, s.flags, s.status.code) for s in spans}
        self.assertEqual(common, {(CALLER, STATE, 0x301, Status.STATUS_CODE_UNSET)})
        self.assertIn(message, [attributes(span).get("messaging.message.id") for span in spans])

        request = self.collector.requests(TRACES)[-1]
        self.assertEqual(request.headers["X-Api-Key"], API_KEY)
        self.assertEqual(request.headers["Content-Type"], "application/x-protobuf")
        [resource] = ExportTraceServiceRequest.FromString(request.body).resource_spans
        self.assertEqual(attributes(resource.resource)["service.name"], "jobs")

    def test_failures_retries_chains_and_sampling(self) -> None:
        self.put_code("show", SHOW, on_success={"queue": "done"})
        failing = "echo private >&2; exit 1"
        self.put_code("fail", failing, retries=1, retry_delay_ms=0, on_failure={"code": "show"})
        unsampled = new_trace("00")
        self.assertEqual(self.log_of(self.submit("show", traceparent=unsampled)), f"{unsampled}|")
        self.assertEqual(self.output("code", "invoke", "show", "--traceparent", ""), "|")
        self.submit("fail")
        self.post(f"{self.v1}/tasks/{self.submit('show', delay_ms=600_000)}/cancel", {})

        def summary(span: Span) -> tuple:
            found = attributes(span)
            outcome, error = found.get("bessemer.task.outcome", ""), found.get("error.type")
            return span.name, found["bessemer.task.retry"], outcome, error, span.status.code

        failed = ("error", "error", Status.STATUS_CODE_ERROR)
        expected = [("run fail", retry, *failed) for retry in (0, 1)]
        expected += [("wait fail", retry, "", None, 0) for retry in (0, 1)]
        expected += [("wait show", 0, outcome, None, 0) for outcome in ("", "cancelled")]
        expected += [("run show", 0, "complete", None, 0)]
        self.assertCountEqual(map(summary, self.spans(7)), expected)
        self.assertEqual(
            self.contexts("done"), [(unsampled, None), (None, None), (self.trace, STATE)]
        )
        own = [span for span in self.exported() if self.project in attributes(span).values()]
        self.assertEqual(len(own), 7)
        self.assertNotIn("private", str(own))

    def test_the_cli_continues_a_trace(self) -> None:
        own = new_trace("00")
        for variable, arguments in [
            (self.trace, ("post", "q", "a")),
            (self.trace, ("feed", "q")),
            (self.trace, ("post", "q", "a", "--traceparent", own)),
            ("invalid", ("post", "q", "a")),
        ]:
            self.assertEqual(self.cli_with(variable, "queue", *arguments).returncode, 0)
        self.assertEqual(self.contexts(), [(self.trace, STATE)] * 2 + [(own, None), (None, None)])
        self.assertIn(self.trace, self.output("queue", "peek", "q", "--long"))
        refused = self.run_cli("queue", "post", "q", "a", "--traceparent", "invalid")
        self.assertEqual(refused.returncode, 2)
        self.assertIn("--traceparent is invalid", refused.stderr)

        self.put_code("show", SHOW)
        task = self.cli_with(own, "task", "submit", "show").stdout.strip()
        self.assertIn(own, self.output("task", "info", task))
        for arguments in [("code", "invoke", "show"), ("run", "--", "sh", "-c", SHOW)]:
            self.assertEqual(self.cli_with(own, *arguments).stdout, f"{own}|{STATE}")


@pytest.mark.nightly("long-operations")
class OneNode(TracingTest):
    """It starts without a collector, and is restarted with other settings."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.collector = cls.enterClassContext(Receiver())
        [cls.node] = cls.nodes = owner.create_nodes(1)
        cls.node.environment["OTEL_EXPORTER_OTLP_ENDPOINT"] = cls.collector.url()
        return owner.launcher.start().nodes

    def wait_for_metric(self, name: str, value: int) -> None:
        wait_until(f"{name} is {value}", 60, lambda: self.node.metric(name) == value)

    def test_from_no_collector_to_a_failing_collector(self) -> None:
        self.put_code("show", SHOW)
        self.assertEqual(self.log_of(self.submit("show")), f"{self.trace}|{STATE}")
        self.node.stop()
        self.assertEqual(self.collector.connections, 0)

        self.node.config["otlp_endpoint"] = self.collector.url(TRACES)
        self.node.environment["BESSEMER_OTLP_HEADERS"] = f"X-Api-Key={API_KEY}"
        self.node.start()
        self.wait_ready()
        # A stopping node sends the spans of the attempt that it gives up.
        self.put_code("slow", '[ "$TASK_ATTEMPT" = 2 ] || sleep 100')
        path = f"{self.v1}/tasks/{self.submit('slow')}"
        wait_until("it runs", 60, lambda: self.call("GET", path).body["state"] == "running")
        self.node.stop()
        self.node.start()
        self.wait_ready()
        _, lost, wait, run = self.spans(4)
        self.assertEqual(attributes(lost)["error.type"], "lost")
        self.assertEqual(wait.start_time_unix_nano, lost.end_time_unix_nano)
        self.assertEqual((attributes(run)["bessemer.task.attempt"], run.status.code), (2, 0))

        before = len(self.collector.requests(TRACES))
        self.collector.script(TRACES, 503, 200, Reply(401, body=API_KEY.encode()), hang)
        self.submit("show")
        self.wait_for_metric("bessemer_spans_exported_total", 4)
        first, retry = self.collector.requests(TRACES)[before:]
        self.assertEqual((retry.body, retry.headers["X-Api-Key"]), (first.body, API_KEY))
        self.submit("show")
        self.wait_for_metric('bessemer_spans_dropped_total{reason="export_failed"}', 2)

        # A collector that never responds holds up neither tasks nor the node's exit.
        self.submit("show")
        self.collector.wait(TRACES, before + 4)
        self.log_of(self.submit("show"))
        self.assertEqual(self.node.stop(), 0)
        self.assertIn("status 401", self.node.log())
        self.assertNotIn(API_KEY, self.node.log())
