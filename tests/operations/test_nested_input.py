"""Input that is nested far beyond a parser's limit gets an error, and crashes nothing.

A stack overflow aborts a Rust process. If stored data causes it, the node crashes again after every
restart. So every parser of a user's bytes gets such input here, through the real program. The unit
tests of `crates/egress` and `crates/outbound` cover the responses of EC2 and of identity providers.
"""

import itertools
import json
from urllib.parse import urlencode

import grpc
import sqs_support
from package_build_support import BuildTest
from testkit import ClusterTest, Node, ProjectTest, wait_until
from testkit.http import Reply, fetch

DEEP = 50_000
JSON_TYPE = {"Content-Type": "application/json"}


def reparsed(levels: int) -> str:
    """JSON in which each level is a string under the key that serde_json parses again."""
    text = "0"
    for _ in range(levels):
        inner = ("[" * 120 + text + "]" * 120).replace("\\", r"\u005c").replace('"', r"\u0022")
        text = f'{{"$serde_json::private::RawValue":"{inner}"}}'
    return text


def nested_json(bytes_max: int) -> dict[str, str]:
    """Each way to nest JSON, as deep as `bytes_max` allows."""
    levels = 1
    while len(reparsed(levels * 5 // 4 + 1)) < bytes_max and levels < 200:
        levels = levels * 5 // 4 + 1
    return {
        "arrays": "[" * (bytes_max // 2) + "]" * (bytes_max // 2),
        "objects": '{"a":' * (bytes_max // 6) + "0" + "}" * (bytes_max // 6),
        "strings": reparsed(levels),
    }


LARGE, SMALL = nested_json(400_000), nested_json(30_000)
TOML = {
    "arrays": f"a = {'[' * DEEP}{']' * DEEP}\n",
    "tables": f"a = {'{a=' * DEEP}0{'}' * DEEP}\n",
    "dotted keys": f"{'a.' * DEEP}a = 0\n",
    "headers": f"[{'a.' * DEEP}a]\n",
    # The parser limits each of the two, but not their product.
    "dotted keys in tables": f"a = {('{' + 'a.' * 75 + 'a=') * 75}0{'}' * 75}\n",
}
YAML = {
    # The scanner's time grows with the square of this depth. The limit is 128.
    "flow": f"a: {'[' * 5_000}{']' * 5_000}\n",
    "block": f"a:\n  {'- ' * DEEP}0\n",
    "aliases": "a0: &a0 []\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}]\n" for n in range(5_000)),
}

# Responds with the body that it is given, or raises an error with it, without parsing it.
ECHO = r"""
import http.client, json, os

api = http.client.HTTPConnection(os.environ["AWS_LAMBDA_RUNTIME_API"])
while True:
    api.request("GET", "/2018-06-01/runtime/invocation/next")
    event = api.getresponse()
    event.read()
    path = "/2018-06-01/runtime/invocation/" + event.headers["Lambda-Runtime-Aws-Request-Id"]
    with open(os.environ["BODY_FILE"], "rb") as file:
        api.request("POST", f"{path}/{os.environ['OUTCOME']}", file.read())
    api.getresponse().read()
"""


class NestedRequests(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return sqs_support.start_nodes(owner, 1, runner_slots=4)

    def tearDown(self) -> None:
        self.assertTrue(self.node.is_ready(), self.node.log()[-2000:])

    def raw(self, method: str, path: str, body: str, token: str | None = None) -> Reply:
        return fetch(self.node.url, method, path, body.encode(), JSON_TYPE, token or self.token)

    def test_http_bodies(self) -> None:
        requests = [
            ("POST", f"{self.v1}/tasks", '{"tasks":[{"code":%s}]}'),
            ("PUT", f"{self.v1}/queues/q", '{"unknown":%s}'),
            ("POST", f"{self.v2}/tasks", '{"tasks":[{"priority":%s}]}'),
            ("POST", f"{self.v2}/schedules", '{"schedules":[{"payload":%s}]}'),
            ("POST", f"{self.v3}/queues/q/messages", '{"messages":[{"delay":%s}]}'),
            ("PUT", f"{self.v3}/queues/q", '{"queue":{"push":{"subscribers":%s}}}'),
        ]
        for method, path, body in requests:
            for kind, nested in nested_json(200_000).items():
                with self.subTest(path=path, kind=kind):
                    self.assertEqual(self.raw(method, path, body % nested).status, 400)

    def test_sqs_parameters_and_attributes(self) -> None:
        url, key = self.node.url, sqs_support.create_key(self.node, self.project)
        for kind, nested in SMALL.items():
            with self.subTest(kind=kind):
                body = f'{{"QueueName":{nested}}}'.encode()
                self.assertEqual(sqs_support.call_json(url, key, "CreateQueue", body).status, 400)
                for name in "Policy", "RedrivePolicy", "RedriveAllowPolicy":
                    create = {"QueueName": "q", "Attributes": {name: f'{{"a":{nested}}}'}}
                    reply = sqs_support.call_json(url, key, "CreateQueue", create)
                    self.assertEqual(reply.status, 400, name)
        form = urlencode({"Action": "CreateQueue", "a." * DEEP: "0"}).encode()
        self.assertEqual(sqs_support.call_query(url, key, form).code, "MalformedQueryString")

    def test_protobuf(self) -> None:
        """No message contains itself, but the decoder skips unknown groups recursively."""
        options = [("grpc.enable_http_proxy", 0)]
        channel = self.enterContext(grpc.insecure_channel(self.node.http, options))
        start_group, end_group = b"\xfb\x7f", b"\xfc\x7f"
        submit = channel.unary_unary("/bessemer.v1.TaskService/SubmitTasks")
        with self.assertRaisesRegex(grpc.RpcError, "recursion limit"):
            metadata = [("authorization", f"Bearer {self.token}")]
            submit(start_group * DEEP + end_group * DEEP, metadata=metadata, timeout=60)

    def test_stored_values_can_be_listed_and_traced(self) -> None:
        self.put_code("echo", 'cat > "$RESULT_FILE"')
        for kind, nested in LARGE.items():
            with self.subTest(kind=kind):
                task = self.output("task", "submit", "echo", "-", stdin=nested).strip()
                self.assertEqual(self.ended(task)["state"], "complete")
                self.assertEqual(self.output("task", "result", task).strip(), nested)
                for command in ["list"], ["info", task], ["lineage", task]:
                    self.assertIn(task, self.output("task", *command))

    def test_steps_signals_and_stream_items(self) -> None:
        self.put_code("hold", 'printf %s "$BESSEMER_TOKEN" | od -An -v -tx1; echo .; sleep 600')
        task = self.output("task", "submit", "hold", "").strip()

        def printed() -> str | None:
            log = fetch(self.node.url, "GET", f"{self.v1}/tasks/{task}/log", token=self.token).body
            return log.endswith(b".\n") and bytes.fromhex(log[:-2].decode()).decode() or None

        token, at = wait_until("the task's token", 60, printed), f"{self.v1}/tasks/{task}"
        for offset, (name, value) in enumerate(SMALL.items()):
            named = {"name": name, "value": value}
            self.ok(self.node.call("POST", f"{at}/steps", named, token))
            self.ok(self.call("POST", f"{at}/signals", {**named, "name": f"signal-{name}"}))
            items = {"offset": offset, "items": [{"value": value}]}
            self.ok(self.node.call("POST", f"{at}/stream", items, token))
        for flags in [], ["--json"]:
            self.assertIn("strings", self.output("task", "steps", task, *flags))
        self.bessemer("task", "cancel", task)
        for flags in [], ["--json"]:
            self.assertIn("RawValue", self.run_cli("task", "stream", task, *flags).stdout)

    def test_the_response_file_of_a_command(self) -> None:
        self.put_code("respond", 'cat > "$RESPONSE_FILE"')
        for kind, nested in nested_json(4_000).items():
            with self.subTest(kind=kind):
                body = f'{{"headers":{nested}}}'
                task = self.output("task", "submit", "respond", "-", stdin=body).strip()
                self.assertIn("is not a JSON object", self.ended(task)["message"])

    def test_secrets(self) -> None:
        """The masker looks for strings in a JSON secret."""
        for kind, nested in SMALL.items():
            with self.subTest(kind=kind):
                self.bessemer("secret", "set", "VALUE", stdin=nested)
                self.put_code("show", "echo shown", secrets=["VALUE"])
                self.assertEqual(self.output_of("show"), "shown\n")

    def test_responses_and_errors_of_handlers(self) -> None:
        for kind, nested in LARGE.items():
            (self.work / kind).write_text(nested)
        (self.work / "echo.py").write_text(ECHO)
        for outcome, kind in itertools.product(("response", "error"), LARGE):
            with self.subTest(outcome=outcome, kind=kind):
                name = f"{outcome}-{kind}"
                settings = ["--warm", "--env", f"OUTCOME={outcome}", "--env", f"BODY_FILE={kind}"]
                self.bessemer("code", "upload", name, ".", "--command=python3 echo.py", *settings)
                self.bessemer("route", "add", "POST", f"/{name}", "--code", name)
                reply = self.raw("POST", f"/r/{self.project}/{name}", "{}")
                if outcome == "response":
                    self.assertTrue(reply.body == LARGE[kind].encode(), reply.body[:300])
                self.assertEqual(reply.status, 200 if outcome == "response" else 502)
                self.assertIn("ended_at_ms", self.ended(reply.task))


class NestedFiles(BuildTest):
    def refuses(self, name: str, texts: dict[str, str], *command: str) -> None:
        """The command exits with an error that names the file, and not by a signal or a panic."""
        for kind, text in texts.items():
            with self.subTest(file=name, kind=kind):
                self.write({name: text})
                done = self.run_cli(*command)
                self.assertIn(done.returncode, (1, 2), done.stderr[-500:])
                self.assertIn(name.rpartition("/")[2], done.stderr[:2000])
        (self.work / name).unlink()

    def test_toml(self) -> None:
        self.refuses("bessemer.app.toml", TOML, "deploy")
        self.refuses("node.toml", TOML, "config", "check", "--config", "node.toml")
        self.environment["XDG_CONFIG_HOME"] = str(self.work)
        self.refuses("bessemer/contexts.toml", TOML, "context", "list")
        self.manifest(language="python")
        self.refuses("pyproject.toml", TOML, "deploy")

    def test_json_and_yaml_of_node_projects(self) -> None:
        self.manifest(language="node")
        self.refuses("package.json", LARGE, "deploy")
        self.write({"package.json": json.dumps({"dependencies": {"leaf": "1.0.0"}})})
        for name in "pnpm-workspace.yaml", "pnpm-lock.yaml":
            self.refuses(name, YAML, "deploy")

    def test_patterns(self) -> None:
        self.manifest()
        self.refuses(".bessemerignore", {"braces": "{a," * DEEP + "}" * DEEP}, "deploy")
        self.manifest(language="node")
        self.write({"package.json": json.dumps({"workspaces": ["a/" * DEEP + "b"]})})
        self.bessemer("deploy", "--dry-run")
