"""Path parameters of routes, and the event formats of an HTTP API and a function URL."""

import base64
import json

import pytest

from testkit import ProjectTest
from testkit.http import Reply, fetch

HANDLER = """
import json

def handler(event, context):
    returned = event["headers"].get("x-return")
    return json.loads(returned) if returned else event
"""
MANIFEST = """
name = "shop"
code.app = { handler = "app.handler" }
[routes]
"POST /plain" = { code = "app" }
"POST /items/{id}" = { code = "app", event_format = "http_api" }
"ANY /*" = { code = "app", event_format = "http_api" }
"POST /url" = { code = "app", event_format = "function_url" }
"""
PATHS = ("/plain", "/items/1", "/url")
JSON, TEXT = "application/json", "text/plain; charset=utf-8"


@pytest.mark.nightly("long-operations")
class RouteFormats(ProjectTest):
    def hit(self, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> Reply:
        return fetch(self.node.url, "POST", f"/r/{self.project}{path}", body, headers, self.token)

    def deploy(self, manifest: str, *flags: str, status: int = 0) -> str:
        (self.work / "app.py").write_text(HANDLER)
        (self.work / "bessemer.app.toml").write_text(manifest)
        done = self.bessemer("deploy", *flags, status=status)
        return done.stdout + done.stderr

    def test_workers_and_queues_get_decoded_parameters(self) -> None:
        self.put_code("show", 'printf %s "${PATH_PARAMETERS-none}" > "$RESULT_FILE"')
        for route in ("/a/{id} --code show", "/a/new --code show", "/q/{id}/{rest+} --queue q"):
            self.bessemer("route", "add", "POST", *route.split())
        self.assertEqual(self.hit("/a/%C3%A9%2F%22%00+").json(), {"id": 'é/"\0+'})
        self.assertEqual(self.hit("/a/new").body, b"none")
        statuses = [self.hit(path).status for path in ("/a/", "/a/1/2", "/a/..%2Fb", "/q/1/b/c")]
        self.assertEqual(statuses, [404, 404, 400, 201])
        (message,) = self.ok(self.call("GET", f"{self.v1}/queues/q/messages"))["messages"]
        parameters = json.loads(message["attributes"]["http.path_parameters"]["value"])
        self.assertEqual(parameters, {"id": "1", "rest": "b/c"})
        for settings, why in [
            ({"path": "/a/{name}"}, "POST /a/{id} matches the same requests"),
            ({"path": "/a/:id"}, "written /{id}"),
            ({"path": "/{a}/{a}"}, "its own name"),
            ({"path": "/b", "event_format": "http_api"}, "has no event_format"),
            ({"path": "/b", "event_format": "rest"}, "http_api, function_url"),
        ]:
            route = {"method": "POST", "queue": "q", **settings}
            self.assertIn(why, self.call("PUT", f"{self.v1}/routes", route).body["detail"])

    def test_each_format_has_its_event(self) -> None:
        self.deploy(MANIFEST)
        token = self.output("token", "create", "--allow", "invoke:app").strip()
        credentials = {"Cookie": "session=1", "X-Copy": self.token, "X-Forwarded-For": "proxy"}
        for path, key, parameters, forwarded in [
            ("/plain", "$default", None, "proxy"),
            ("/items/a%20b", "POST /items/{id}", {"id": "a b"}, "proxy, 127.0.0.1"),
            ("/other", "$default", None, "proxy, 127.0.0.1"),
            ("/url", "$default", None, "proxy, 127.0.0.1"),
        ]:
            reply = self.hit(f"{path}?token={token}", headers=credentials)
            event = reply.json()
            self.assertEqual((event["routeKey"], event["requestContext"]["routeKey"]), (key, key))
            self.assertEqual(event.get("pathParameters"), parameters)
            self.assertEqual(event["headers"]["x-forwarded-for"], forwarded)
            self.assertFalse(event["isBase64Encoded"])
            self.assertNotRegex(reply.body.decode(), f"{self.token}|{token}|session|authorization")
        for content_type, body, encoded in [
            ("application/x-www-form-urlencoded", b"a=1", (False, True, True)),
            ("Application/LD+JSON; charset=utf-8", '"é"'.encode(), (False, False, False)),
            ("text/plain", b"\xff", (True, True, True)),
        ]:
            for path, is_base64 in zip(PATHS, encoded, strict=True):
                event = self.hit(path, body, {"Content-Type": content_type}).json()
                text = (base64.b64encode(body) if is_base64 else body).decode()
                self.assertEqual((event["isBase64Encoded"], event["body"]), (is_base64, text))

    def test_each_format_has_its_response(self) -> None:
        self.deploy(MANIFEST)
        headers = {"Set-Cookie": "a=1", "Content-Security-Policy": "", "X-Own": "1"}
        full = {"statusCode": 200, "body": "a", "cookies": ["b=2"], "headers": headers}
        script = full | {"headers": {"Content-Type": "text/javascript"}}
        for returned, responses in [
            ("a", [(JSON, b'"a"'), (JSON, b"a"), (JSON, b"a")]),
            (full, [(TEXT, b"a"), (TEXT, b"a"), (JSON, b"a")]),
            (full | {"body": "1"}, [(JSON, b"1"), (TEXT, b"1"), (JSON, b"1")]),
            (full | {"body": {"a": [1]}}, [None, None, (JSON, b'{"a":[1]}')]),
            (script, [(TEXT, b"a")] * 3),
        ]:
            for path, expected in zip(PATHS, responses, strict=True):
                reply = self.hit(path, headers={"X-Return": json.dumps(returned)})
                self.assertEqual(reply.status, 200 if expected else 502, (path, returned))
                if expected:
                    self.assertEqual((reply.headers["Content-Type"], reply.body), expected)
                self.assertIn("sandbox", reply.headers["Content-Security-Policy"])
                self.assertFalse("Set-Cookie" in reply.headers or "X-Own" in reply.headers)

    def test_deploy_renames_a_parameter_and_resets_a_format(self) -> None:
        self.deploy(MANIFEST)
        self.assertIn("5 unchanged", self.deploy(MANIFEST, "--dry-run"))
        changed = MANIFEST.replace("{id}", "{sku}").replace(', event_format = "function_url"', "")
        self.assertRegex(self.deploy(changed, status=2), "matches the same requests.*--prune")
        self.deploy(changed, "--prune")
        routes = self.ok(self.call("GET", f"{self.v1}/routes"))["routes"]
        self.assertEqual(
            {route["path"]: route.get("event_format") for route in routes},
            {"/*": "http_api", "/items/{sku}": "http_api", "/plain": None, "/url": None},
        )
