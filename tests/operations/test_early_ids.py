"""Ids that a submitter chooses, and that every operation accepts in place of the task's id."""

import json

import pytest

from testkit import ProjectTest

EARLY, OTHER = "ea" + "0123456789" * 2 + "ab", "ea" + "f" * 22


@pytest.mark.nightly("long-operations")
class EarlyIds(ProjectTest):
    def submit(self, key=None, **fields):
        headers = [("Authorization", f"Bearer {self.token}")]
        headers += [("Idempotency-Key", key)] if key else []
        body = json.dumps({"tasks": [{"code": "job", **fields}]}).encode()
        status, answer = self.send(f"{self.v1}/tasks", body, headers)[:2]
        return status, json.loads(answer) if isinstance(answer, bytes | str) else answer

    def test_every_interface_finds_the_task(self):
        self.put_code("job", 'echo "$TASK_EARLY_ID"; echo done > "$RESULT_FILE"')
        self.assertEqual(self.call("GET", f"{self.v1}/tasks/{EARLY}").body["code"], "TaskMissing")
        (task,) = self.submit(early_id=EARLY)[1]["ids"]
        found = self.ended(EARLY)
        self.assertEqual((found["id"], found["early_id"]), (task, EARLY))
        self.assertEqual(self.output("task", "logs", EARLY), f"{EARLY}\n")
        self.assertEqual(self.output("task", "result", EARLY), "done\n")
        self.assertEqual(self.iron_task(EARLY)["id"], task)
        self.assertIn(task, self.output("search", EARLY))
        self.output("task", "explain", EARLY)
        self.output("task", "delete", EARLY)
        self.assertEqual(self.call("GET", f"{self.v1}/tasks/{EARLY}").status, 404)

    def test_a_merged_submit_cancels_the_task_that_stands_for_it(self):
        self.put_code("job", "true")
        (task,) = self.submit(unique="u", delay_ms=600_000)[1]["ids"]
        self.submit(unique="u", early_id=OTHER)
        self.output("task", "cancel", OTHER)
        self.assertEqual(self.ended(task)["state"], "cancelled")

    def test_a_repeat_may_lack_it(self):
        self.put_code("job", "true")
        self.assertEqual(self.submit("k", early_id=EARLY), self.submit("k"))

    def test_it_is_refused_where_it_cannot_work(self):
        self.put_code("job", "true")
        self.assertEqual(self.submit(early_id=EARLY.upper())[0], 400)
        schedule = {"task": {"code": "job", "early_id": EARLY}, "every_ms": 60_000}
        answer = self.call("POST", f"{self.v1}/schedules", {"schedules": [schedule]})
        self.assertIn("early_id", str(answer.body))
