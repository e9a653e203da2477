"""Raw HTTP requests, and the result cases that hold on every kind of runner."""

import dataclasses
import email.message
import http.client
import json
from collections.abc import Mapping

RESULT_BYTES_MAX = 256 << 10
CONFINED = {
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}
ECHO = 'cat > "$RESULT_FILE"'


@dataclasses.dataclass
class Reply:
    status: int
    headers: email.message.Message
    body: bytes

    def json(self) -> dict:
        return json.loads(self.body)

    @property
    def task(self) -> str:
        return self.headers["Bessemer-Task-Id"]

    @property
    def is_confined(self) -> bool:
        return all(self.headers[name] == value for name, value in CONFINED.items())


def fetch(
    url: str,
    method: str,
    path: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    token: str | None = None,
) -> Reply:
    headers = {**({"Authorization": f"Bearer {token}"} if token else {}), **(headers or {})}
    connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=120)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())
    finally:
        connection.close()


class RunnerCases:
    """Mixed into a test case that has `api()`: a node's URL, a project and its owner's token."""

    def request(self, method: str, path: str, body: bytes | None = None) -> Reply:
        url, project, token = self.api()
        headers = {"Content-Type": "application/json"}
        return fetch(url, method, f"/v1/projects/{project}{path}", body, headers, token)

    def deploy(self, name: str, command: str, **settings: object) -> None:
        body = json.dumps({"command": command, **settings}).encode()
        reply = self.request("PUT", f"/codes/{name}", body)
        self.assertEqual(reply.status, 200, reply.body)

    def invoke(self, name: str, payload: bytes = b"") -> Reply:
        return self.request("POST", f"/codes/{name}/invoke?wait_ms=100000", payload)

    def check_results(self) -> None:
        # The largest result travels in one report with a full part of the log.
        response = r"""printf '\357\273\277{"status":201,"content_type":"a/b"}' > $RESPONSE_FILE"""
        self.deploy("full", f"{ECHO}; {response}; head -c 600000 /dev/zero")
        payload = bytes(range(256)) * (RESULT_BYTES_MAX // 256)
        reply = self.invoke("full", payload)
        self.assertEqual((reply.status, reply.body), (200, payload))
        self.assertEqual(reply.headers["Content-Type"], "a/b")
        self.assertEqual(reply.headers["Bessemer-Result-Status"], "201")
        reply = self.invoke("full", payload + b"x")
        self.assertEqual(reply.status, 502)
        self.assertIn("$RESULT_FILE is larger than", reply.json()["detail"])

        self.deploy("script", '. "$PAYLOAD_FILE"', reuse=True)
        for script, cause in [
            ('ln -s /etc/passwd "$RESULT_FILE"', "$RESULT_FILE is a link"),
            ('echo a > $TMPDIR/../a; ln $TMPDIR/../a "$RESULT_FILE"', "$RESULT_FILE is a link"),
            ('mkfifo "$RESULT_FILE"', "$RESULT_FILE is a link"),
            ('mkdir "$RESPONSE_FILE"', "$RESPONSE_FILE is a link"),
            ('echo 201 > "$RESPONSE_FILE"', "$RESPONSE_FILE is not a JSON object"),
        ]:
            with self.subTest(script):
                reply = self.invoke("script", f"set -e; {script}".encode())
                self.assertEqual(reply.status, 502, reply.body)
                self.assertIn(cause, reply.json()["detail"])

        # A reused container shows nothing of the task before.
        dirty = 'echo a > $RESULT_FILE; echo {} > $RESPONSE_FILE; echo b > "$ATTRIBUTES_FILE"; true'
        clean = '! test -e $RESULT_FILE -o -e $RESPONSE_FILE && cp "$ATTRIBUTES_FILE" $RESULT_FILE'
        for _ in range(2):
            self.assertEqual(self.invoke("script", dirty.encode()).body, b"a\n")
            self.assertEqual(self.invoke("script", clean.encode()).body, b"{}")

        # Nor does it keep a trace context.
        trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
        show = b'printf %s "${TRACEPARENT-unset} ${TRACESTATE-unset}" > $RESULT_FILE'
        traced = f"/codes/script/invoke?wait_ms=100000&traceparent={trace}&tracestate=a%3Db"
        for _ in range(2):
            self.assertEqual(self.request("POST", traced, show).body.decode(), f"{trace} a=b")
            self.assertEqual(self.invoke("script", show).body, b"unset unset")

        self.deploy("next", 'cp "$ATTRIBUTES_FILE" "$RESULT_FILE"')
        self.deploy("first", "true", on_success={"code": "next"})
        first = self.invoke("first").task
        second = self.request("GET", f"/tasks/{first}").json()["handed_to"]["task"]
        self.request("GET", f"/tasks/{second}?wait_ms=30000")
        attributes = self.request("GET", f"/tasks/{second}/result").json()
        self.assertEqual(attributes["bessemer.task_id"], {"type": "String", "value": first})
