"""Text as editors save it, numbers as languages print them, and users' text in output."""

import json

from testkit import ADMIN_TOKEN, ClusterTest, ProjectTest


class TextTest(ProjectTest):
    def take(self):
        body = {"count": 100, "delete": True}
        found = self.ok(self.call("POST", f"{self.v1}/queues/q/reservations", body))
        return [message["body"] for message in found["messages"]]

    def test_lines_are_the_same_in_every_encoding(self):
        path = self.directory / "lines.txt"
        for encoding in ["utf-8", "utf-16-le", "utf-16-be"]:
            saved = "\ufeffÅsa\r\n北京\r\n".encode(encoding)
            path.write_bytes(saved)
            self.output("queue", "feed", "q", stdin=saved)
            self.output("queue", "post", "q", "--file", str(path))
            self.output("queue", "post", "q", "-", stdin=saved)
            self.assertEqual(self.take(), ["Åsa", "北京"] * 2 + ["Åsa\r\n北京\r\n"], encoding)
        refused = self.run_cli("queue", "feed", "q", stdin="red\ngreen\n".encode("utf-16-le"))
        self.assertEqual(refused.returncode, 2)
        self.assertIn("UTF-16", refused.stderr)
        self.assertEqual(self.take(), [])

    def test_json_may_have_a_byte_order_mark_and_whole_floats(self):
        headers = [("Authorization", f"OAuth {self.token}"), ("Content-Type", "application/json")]
        for path, body in [
            (f"{self.v3}/queues/q/messages", '{"messages": [{"body": "1.0", "delay": 0.0}]}'),
            (f"{self.v1}/queues/q/messages", '{"messages": [{"body": "1.0", "delay_ms": 0e3}]}'),
        ]:
            self.assertEqual(self.send(path, body.encode("utf-8-sig"), headers)[0], 201)
            status, refused = self.send(path, body.encode("utf-16"), headers)
            self.assertEqual(status, 400)
            self.assertIn("UTF-16", json.dumps(refused))
        self.assertEqual(self.take(), ["1.0", "1.0"])
        self.put_code("noop", "true")
        tasks = {"tasks": [{"code_name": "noop", "delay": 900.0, "timeout": "45.0"}]}
        task = self.ok(self.call("POST", f"{self.v2}/tasks", tasks))["tasks"][0]["id"]
        found = self.ok(self.call("GET", f"{self.v2}/tasks/{task}"))
        self.assertEqual((found["delay"], found["timeout"]), (900, 45))
        fraction = {"messages": [{"body": "x", "delay": 1.5}]}
        self.assertEqual(self.call("POST", f"{self.v3}/queues/q/messages", fraction).status, 400)

    def test_a_token_is_trimmed_or_named_as_the_problem(self):
        for given in [f"{self.token}\r", f"\ufeff{self.token}\r\n", f"# ci\n{self.token}"]:
            self.output("queue", "list", token=given)
        refused = self.run_cli("queue", "list", token=f"{self.token}\x1b[0m")
        self.assertEqual(refused.returncode, 2)
        self.assertIn("token", refused.stderr)

    def test_tables_have_one_line_per_row(self):
        text = "first\n\x1b[31msecond\x07\u2028"
        escaped = r"first\n\x1b[31msecond\x07\u{2028}"
        self.output("queue", "post", "q", text)
        self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "reader", "name": text}))
        self.put_code("fails", 'cat "$PAYLOAD_FILE"; echo .; exit 1')
        self.ended(self.output("task", "submit", "fails", text).strip())
        for command, rows, expected in [
            ("queue peek q", 1, escaped),
            ("token list", 2, escaped),
            ("task list", 1, r"exit code 1: second\x07\u{2028}."),
        ]:
            shown = self.output(*command.split())
            self.assertEqual(len(shown.splitlines()), 1 + rows, shown)
            self.assertIn(expected, shown)
            self.assertNotIn("\x1b", shown)
        self.assertEqual(self.take(), [text])

    def test_metric_labels_are_escaped(self):
        result = self.cli("pool", "set", 'a "b"\\c\nd', "--start-within-ms", "900")
        self.assertEqual(result.returncode, 0, result.stderr)
        lines = self.node.ops_get("/metrics")[1].splitlines()
        self.assertIn(r'bessemer_pool_slots{pool="a \"b\"\\c\nd"} 0', lines)


class TokenFileTest(ClusterTest):
    def test_comments_and_byte_order_marks_are_no_part_of_a_token(self):
        (node,) = self.create_nodes(1)
        admin, runners = self.directory / "admin.txt", self.directory / "runners.txt"
        admin.write_text(f"# Rotate in June\r\n{ADMIN_TOKEN} # current\r\n", encoding="utf-8-sig")
        runners.write_text("a-token-for-runners\r\n", encoding="utf-16")
        del node.config["admin_token"]
        node.config.update(admin_token_file=str(admin), runner_tokens_file=str(runners))
        node.start()
        self.wait_ready()
        self.assertEqual(node.call("GET", "/v1/projects", token="# Rotate in June").status, 401)
        as_runner = node.call("GET", "/v1/projects", token="a-token-for-runners")
        self.assertEqual(as_runner.status, 403)
        admin.write_text("# Fill this in\n")
        refused = self.cli("config", "check", "--config", str(node.write_config()))
        self.assertEqual(refused.returncode, 2)
        self.assertIn("only comments", refused.stderr)

    def test_a_byte_order_mark_is_no_part_of_a_collector_header(self) -> None:
        (node,) = self.create_nodes(1)
        headers = self.directory / "headers.txt"
        node.config.update(otlp_endpoint="http://127.0.0.1:4318", otlp_headers_file=str(headers))
        for encoding in ["utf-8-sig", "utf-16"]:
            headers.write_text("x-api-key=abc\r\n", encoding=encoding)
            checked = self.cli("config", "check", "--config", str(node.write_config()))
            self.assertEqual(checked.returncode, 0, checked.stderr)
