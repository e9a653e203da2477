"""Scoped, operator and task tokens, and the audit log, as a user of the CLI meets them."""

import json
import signal
import urllib.parse

import pytest

from testkit import ADMIN_TOKEN, ClusterTest, ProjectTest, wait_until

UNAUTHORIZED, FORBIDDEN = 5, 6

# Prints the HTTP status of a request with the task's own token.
CALL = """call() { curl -s -o /dev/null -w '%{http_code} ' \
-H "Authorization: Bearer $BESSEMER_TOKEN" -d "$2" \
"$BESSEMER_URL/v1/projects/$BESSEMER_PROJECT$1"; }; M='{"messages":[{"body":"x"}]}'; """


class TokenTest(ProjectTest):
    def scoped(self, *permissions, options=()):
        allow = [word for one in permissions for word in ("--allow", one)]
        return self.output("token", "create", *allow, *options).strip()

    def refused(self, status, *arguments, **options):
        result = self.run_cli(*arguments, **options)
        self.assertEqual(result.returncode, status, result.stderr)
        return result.stderr

    def test_a_scoped_token_has_only_its_permissions(self):
        token = self.scoped("post:orders-*", "read:orders-eu")
        for queue in ["orders-eu", "orders-us"]:
            self.output("queue", "post", queue, "hello", token=token)
        self.assertIn(
            "post:bills", self.refused(FORBIDDEN, "queue", "post", "bills", "x", token=token)
        )
        self.refused(FORBIDDEN, "queue", "reserve", "orders-eu", token=token)
        self.refused(FORBIDDEN, "token", "create", token=token)
        self.assertEqual(self.output("queue", "list", token=token).split(), ["NAME", "orders-eu"])
        self.assertIn("post:orders-* read:orders-eu", self.output("token", "list"))

        self.assertNotIn(token, self.output("token", "revoke", token))
        self.refused(UNAUTHORIZED, "queue", "post", "orders-eu", "x", token=token)

    def test_bad_options_create_no_token(self):
        for options in [
            ["--allow", "write:a"],
            ["--allow", "post"],
            ["--allow", "post:a", "--role", "owner"],
            ["--expires", "yesterday"],
            ["--expires", "2020-01-01"],
            ["--operator"],
        ]:
            self.refused(2, "token", "create", *options)
        self.assertEqual(len(json.loads(self.output("token", "list", "--json"))["tokens"]), 1)

    def test_a_token_expires(self):
        lasting = self.scoped("read:*", options=["--expires", "90d"])
        brief = self.scoped("read:*", options=["--expires", "1s"])

        def status(token):
            return self.node.call("GET", f"{self.v1}/queues", token=token).status

        wait_until("the token has expired", 30, lambda: status(brief) == 401)
        self.assertEqual(status(lasting), 200)

    def test_a_webhook_url_starts_one_code_and_nothing_else(self):
        for name in ["a* b/c", "a1 b/c"]:
            self.output("code", "upload", name, "--command", 'cat "$PAYLOAD_FILE"')
        url = urllib.parse.urlsplit(self.output("code", "webhook", "a* b/c").strip())
        self.assertEqual(f"{url.scheme}://{url.netloc}", self.node.url)
        status, answer = self.send(f"{url.path}?{url.query}", b"payload")
        self.assertEqual(status, 201, answer)
        self.assertEqual(self.log_of(answer["id"]), "payload")

        (token,) = urllib.parse.parse_qs(url.query)["token"]
        for arguments in [
            ["task", "submit", "a1 b/c"],
            ["code", "upload", "a* b/c", "--command", "id"],
            ["task", "logs", answer["id"]],
            ["task", "retry", answer["id"]],
            ["queue", "post", "a* b/c", "x"],
        ]:
            self.refused(FORBIDDEN, *arguments, token=token)
        self.assertIn("not found", self.run_cli("code", "webhook", "missing").stderr)

    def test_another_pool_needs_its_own_permission(self):
        self.put_code("pooled", "true")
        plain = urllib.parse.urlsplit(self.output("code", "webhook", "pooled").strip())
        status, answer = self.send(f"{plain.path}?{plain.query}&pool=gpu", b"")
        self.assertEqual(status, 403, answer)
        self.assertIn("invoke:pool:gpu", answer["detail"])
        url = urllib.parse.urlsplit(
            self.output("code", "webhook", "pooled", "--pool", "gpu").strip()
        )
        status, answer = self.send(f"{url.path}?{url.query}", b"")
        self.assertEqual(status, 201, answer)
        self.assertEqual(
            self.ok(self.call("GET", f"{self.v1}/tasks/{answer['id']}"))["pool"], "gpu"
        )
        self.output("task", "cancel", answer["id"])

        token = self.scoped("invoke:pooled", "manage:pooled")
        for command in [
            ["task", "submit", "pooled"],
            ["schedule", "create", "pooled", "--cron", "@yearly"],
        ]:
            self.refused(FORBIDDEN, *command, "--pool", "gpu", token=token)
        worker = {"worker": {"code": "pooled", "pool": "gpu"}}
        self.assertEqual(
            self.node.call("PUT", f"{self.v1}/queues/pooled", worker, token).status, 403
        )

    def test_a_role_in_a_webhook_url_is_refused_and_counted(self):
        self.put_code("hook", "true")
        status, _ = self.send(f"{self.v1}/codes/hook/webhook?token={self.token}", b"")
        self.assertEqual(status, 403)
        self.assertIn("bessemer code webhook", self.node.log())
        self.assertNotIn(self.token, self.node.log())
        self.assertGreaterEqual(self.node.metric("bessemer_webhook_broad_tokens_total"), 1)

    def test_a_task_calls_the_api_until_its_attempt_ends(self):
        script = CALL + (
            """call "/tasks/$TASK_ID/progress" '{"percent":50}'; """
            """call /queues/results/messages "$M"; """
            """call /queues/other/messages "$M"; echo "$IRON_PROJECT_ID $BESSEMER_TOKEN"; """
            """echo "$BESSEMER_TOKEN" | rev"""
        )
        self.output("code", "upload", "caller", "--allow", "post:results", "--command", script)
        first, reversed_token = self.output("task", "submit", "caller", "--follow").splitlines()
        self.assertEqual(first.split(), ["200", "201", "403", self.project, "***"])
        self.refused(UNAUTHORIZED, "queue", "post", "results", "x", token=reversed_token[::-1])

        self.output("code", "upload", "caller", "--drop", "allow")
        first, _ = self.output("task", "submit", "caller", "--follow").splitlines()
        self.assertEqual(first.split(), ["200", "403", "403", "***"])

    def test_a_queue_worker_acks_its_own_message_only(self):
        ack = """'{"messages":[{"id":"'%s'","reservation_id":"'$RESERVATION_ID'"}]}'"""
        script = CALL + (
            f"call /queues/in/acks {ack % '$((MESSAGE_ID + 1))'}; "
            "call /queues/in/reservations '{}'; "
            f"call /queues/in/acks {ack % '$MESSAGE_ID'}"
        )
        self.put_code("worker", script)
        self.output("queue", "create", "in", "--worker", "worker")
        self.output("queue", "post", "in", "one")
        tasks = wait_until(
            "a task", 30, lambda: self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]
        )
        self.assertEqual(self.log_of(tasks[0]["id"]).split(), ["403", "403", "200"])

    def test_a_code_gets_no_more_than_its_uploader_has(self):
        token = self.scoped("deploy:bill", "read:bill", "post:bills-*")
        upload = ["code", "upload", "bill", "--command", "true", "--allow"]
        self.output(*upload, "post:bills-eu-*", token=token)
        self.assertIn("post:*", self.refused(FORBIDDEN, *upload, "post:*", token=token))
        self.output("code", "upload", "bill", "--keep-settings", "--retries", "1", token=token)
        self.assertEqual(
            self.ok(self.call("GET", f"{self.v1}/codes/bill"))["allow"], ["post:bills-eu-*"]
        )

    def test_a_project_name_leaves_no_failure_in_the_audit_log(self):
        self.output("project", "create", "named", token=ADMIN_TOKEN)
        member = self.output("token", "create", "--project", "named", token=ADMIN_TOKEN).strip()
        for token in [ADMIN_TOKEN, member]:
            self.output("queue", "create", "by-name", "--project", "named", token=token)
        records = self.ok(self.node.call("GET", "/v1/audit"))["records"]
        self.assertEqual(
            [one["result"] for one in records if one["target"] == "by-name"], ["ok", "ok"]
        )

    def test_a_task_that_cannot_be_followed_is_reported_as_submitted(self):
        self.put_code("blind", "true")
        error = self.refused(
            FORBIDDEN, "task", "submit", "blind", "--wait", token=self.scoped("invoke:blind")
        )
        self.assertIn("was submitted", error)

    def test_the_audit_log_says_who_changed_what(self):
        name = "ci\x1b[2J\nforged"
        token = self.scoped("manage:a", options=["--name", name])
        self.output("queue", "create", "a", token=token)
        self.output("queue", "post", "a", "not administrative")
        self.refused(FORBIDDEN, "queue", "delete", "b", token=token)
        records = json.loads(self.output("audit", "list", "--json"))["records"]
        seen = [(one["action"], one["target"], one["result"]) for one in records[:3]]
        token_id = token.split("_")[1]
        expected = [
            ("delete_queue", "b", "Forbidden"),
            ("put_queue", "a", "ok"),
            ("create_token", token_id, "ok"),
        ]
        self.assertEqual(seen, expected)
        who = [records[1][key] for key in ["actor", "actor_name", "address", "project"]]
        self.assertEqual(who, [f"token:{token_id}", name, "127.0.0.1", self.project])
        self.assertEqual({one["project"] for one in records}, {self.project})

        table = self.output("audit", "list")
        self.assertEqual(len(table.splitlines()), 1 + len(records))
        self.assertNotIn("\x1b", table)
        self.refused(FORBIDDEN, "audit", "list", token=token)

    def test_failed_authentication_is_counted_and_logged_at_a_bounded_rate(self):
        metric = 'bessemer_auth_failures_total{reason="invalid"}'
        count, lines = self.node.metric(metric), self.node.log().count("authentication failed")
        for _ in range(50):
            self.assertEqual(
                self.node.call("GET", f"{self.v1}/queues", token="wrong-guess").status, 401
            )
        self.assertEqual(self.node.metric(metric), count + 50)
        log = self.node.log()
        self.assertIn("authentication failed", log)
        self.assertLess(log.count("authentication failed") - lines, 10)
        self.assertNotIn("wrong-guess", log)


class OperatorTest(ClusterTest):
    def output(self, *arguments, **options):
        result = self.cli(*arguments, **options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout.strip()

    @pytest.mark.slow
    def test_operator_tokens_and_their_records_survive_failures(self):
        self.start_cluster(groups=2, runner_slots=0)
        alice = self.output("token", "create", "--operator", "--name", "alice")
        bob = self.output("token", "create", "--operator", "--name", "bob", token=alice)
        for project in "abcd":
            self.ok(
                self.nodes[1].call("POST", "/v1/projects", {"id": project, "name": project}, bob)
            )
        self.output("token", "revoke", bob, token=alice)
        for node in self.nodes:
            self.assertEqual(node.call("GET", "/v1/projects", token=bob).status, 401)
        self.assertNotIn("bob", self.output("token", "list", "--operator", token=alice))

        leader = self.leader()
        leader.kill()
        first, second = (node for node in self.nodes if node is not leader)
        self.wait_ready([first, second])
        records, page = [], {"next": ""}
        while "next" in page:
            page = self.ok(
                first.call("GET", f"/v1/audit?per_page=2&previous={page['next']}", token=alice)
            )
            records += page["records"]
        expected = [("", "create_operator_token"), ("alice", "create_operator_token")]
        expected += [("bob", "create_project")] * 4 + [("alice", "revoke_operator_token")]
        self.assertCountEqual([(one["actor_name"], one["action"]) for one in records], expected)
        self.assertNotIn(ADMIN_TOKEN, json.dumps(records))

        # Without a quorum, the status is what an operator needs.
        second.stop(signal.SIGKILL)
        self.assertEqual(first.call("GET", "/v1/cluster", token=alice).status, 200)
        self.assertEqual(first.call("GET", "/v1/cluster", token=bob).status, 503)
