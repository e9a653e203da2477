"""What an application's outbox reports to the cluster."""

import pytest

from testkit import ProjectTest

KEYS = [f"bessemer-outbox:{number}" for number in range(3)]


@pytest.mark.nightly("long-operations")
class OutboxReports(ProjectTest):
    def report(self, **body):
        return self.call("POST", f"{self.v1}/outbox/reports", body)

    def items(self):
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return [(one["kind"], one["subject"], one["count"], one.get("error")) for one in items]

    def test_attention_shows_refused_and_old_rows_until_the_outbox_is_empty(self):
        status = {"name": "shop", "waiting": 7, "refused": 2, "error": "é" * 600}
        self.ok(self.report(status=status))
        refused = ("outbox_refused", "shop", 2, "é" * 512)
        self.assertEqual(self.items(), [refused])
        self.ok(self.report(status=status | {"oldest_age_ms": 300_000}))
        self.assertEqual(self.items(), [refused, ("outbox_waiting", "shop", 7, None)])
        self.assertIn("outbox_refused", self.output("attention"))
        self.ok(self.report(status={"name": "shop"}))
        self.assertEqual(self.items(), [])

    def test_its_keys_need_none_of_the_quota_and_outlast_their_release(self):
        self.put_code("job", "true")
        self.set_quota("--retry-keys-max", "0")

        def submit(key):
            headers = [("Authorization", f"Bearer {self.token}"), ("Idempotency-Key", key)]
            return self.send(f"{self.v1}/tasks", b'{"tasks": [{"code": "job"}]}', headers)

        self.assertEqual(submit("own")[0], 429)
        first = submit("bessemer-outbox:1")
        self.assertLess(first[0], 300, first)
        self.ok(self.report(deleted_keys=["bessemer-outbox:1"]))
        self.assertEqual(submit("bessemer-outbox:1"), first)
        self.assertEqual(self.ok(self.call("GET", self.v1))["usage"]["outbox_keys"], 1)

    def test_a_batch_applies_each_valid_submit_once_and_shares_keys_with_single_submits(self):
        self.put_code("job", "true")
        headers = [("Authorization", f"Bearer {self.token}"), ("Idempotency-Key", KEYS[0])]
        alone = self.send(f"{self.v1}/tasks", b'{"tasks": [{"code": "job"}]}', headers)
        self.assertLess(alone[0], 300, alone)
        submits = [
            {"key": key, "tasks": [{"code": code}]}
            for key, code in zip(KEYS, ("job", "missing", "job"), strict=True)
        ]
        for _ in range(2):
            answer = self.ok(self.call("POST", f"{self.v1}/outbox/submits", {"submits": submits}))
            self.assertEqual(answer["applied"], [KEYS[0], KEYS[2]])
            self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]), 2)
        for bad in [], [submits[0] | {"key": "own"}], submits[:1] * 251:
            answer = self.call("POST", f"{self.v1}/outbox/submits", {"submits": bad})
            self.assertEqual(answer.status, 400, answer)

    def test_a_batch_may_be_as_large_as_a_submit(self):
        self.put_code("job", "true")
        tasks = [{"code": "job", "payload": "x" * 60_000, "delay_ms": 600_000}] * 20
        body = {"submits": [{"key": key, "tasks": tasks} for key in KEYS]}
        answer = self.ok(self.call("POST", f"{self.v1}/outbox/submits", body))
        self.assertEqual(answer["applied"], KEYS)

    def test_a_bad_report_is_refused(self):
        for body in {"deleted_keys": ["own"]}, {"status": {"name": ""}}, {"status": {"name": "\n"}}:
            self.assertEqual(self.report(**body).body["code"], "SettingInvalid", body)
