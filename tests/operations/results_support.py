"""The result cases that hold on every kind of runner."""

import json

from testkit.http import Reply, fetch

RESULT_BYTES_MAX = 1 << 20
ECHO = 'cat > "$RESULT_FILE"'


class RunnerCases:
    """Mixed into a `ProjectTest`."""

    def request(self, method: str, path: str, body: bytes | None = None) -> Reply:
        headers = {"Content-Type": "application/json"}
        return fetch(self.node.url, method, self.v1 + path, body, headers, self.token)

    def deploy(self, name: str, command: str, **settings: object) -> None:
        body = json.dumps({"command": command, **settings}).encode()
        reply = self.request("PUT", f"/codes/{name}", body)
        self.assertEqual(reply.status, 200, reply.body)

    def invoke(self, name: str, payload: bytes = b"") -> Reply:
        return self.request("POST", f"/codes/{name}/invoke?wait_ms=100000", payload)

    def check_retry_file(self) -> None:
        command = 'cat >> "$BESSEMER_RETRY_FILE"; exit 3'
        self.deploy("hint", command, retries=1, reuse=True)
        for hint, expected in [
            (b"\xef\xbb\xbfnever\r\n", (False, True, None)),
            (b"0.01", (True, None, 10)),
            (b"soon", (True, None, None)),
        ]:
            last = self.request("GET", f"/tasks/{self.invoke('hint', hint).task}").json()
            found = ("original" in last, last.get("no_retry"), last.get("retry_after_ms"))
            self.assertEqual(found, expected, last)
        self.assertIn("exit code 3, the retry hint was ignored", last["message"])

    def check_results(self) -> None:
        self.check_retry_file()
        # The largest result travels in one report with a full part of the log.
        response = r"""printf '\357\273\277{"status":201,"content_type":"a/b"}' > $RESPONSE_FILE"""
        self.deploy("full", f"{ECHO}; {response}; head -c 600000 /dev/zero")
        payload = bytes(range(256)) * (RESULT_BYTES_MAX // 256)
        reply = self.invoke("full", payload)
        self.assertEqual((reply.status, reply.body), (200, payload))
        self.assertEqual(reply.headers["Content-Type"], "a/b")
        self.assertEqual(reply.headers["Bessemer-Result-Status"], "201")
        self.deploy("over", f'{ECHO}; echo >> "$RESULT_FILE"')
        reply = self.invoke("over", payload)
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

        reply = self.invoke("script", b"""echo '{"status": 418.0}' > $RESPONSE_FILE""")
        self.assertEqual(reply.headers["Bessemer-Result-Status"], "418")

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
