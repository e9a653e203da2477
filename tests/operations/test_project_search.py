"""`bessemer search`."""

import json
from typing import Any

from testkit import ProjectTest, wait_until


class ProjectSearch(ProjectTest):
    def create(self, path: str, **body: Any) -> Any:
        return self.ok(self.call("POST", f"{self.v1}/{path}", body))

    def post(self, queue: str, body: str, count: int = 1) -> str:
        return self.create(f"queues/{queue}/messages", messages=[{"body": body}] * count)["ids"][0]

    def found(self, *arguments: str, complete: bool = True, **options: Any) -> list[str]:
        result = json.loads(self.output("search", "--json", *arguments, **options))
        self.assertEqual(result["complete"], complete)
        return ["{kind} {name} {field}".format(**one) for one in result["matches"]]

    def test_ids_names_and_text_within_the_scope(self) -> None:
        message = self.post("orders", "Order \x1b[2J")
        self.put_code("reorder", "true")
        (task,) = self.create("tasks", tasks=[{"code": "reorder", "payload": "an order"}])["ids"]
        self.create(
            "schedules",
            schedules=[{"task": {"code": "reorder"}, "cron": "@yearly", "name": "order-all"}],
        )
        self.create("task-groups", name="order")
        visible = ["queue orders name", "message orders body"]
        others = [
            "code reorder name",
            "schedule order-all name",
            "task_group order name",
            "task reorder payload",
        ]
        self.assertCountEqual(self.found("order"), visible + others)
        self.assertIn(r"Order \x1b[2J", self.output("search", "order"))
        self.assertEqual(self.found(task), ["task reorder id"])
        for form in message, f" {message} ", f"0{message[:7]}-0000-4000-8000-{message[7:]}":
            self.assertEqual(self.found(form), ["message orders id"])
        self.assertIn("message orders job_id", self.found(str((int(message) - 10**18) % 2**50)))

        token = self.create("tokens", allow=["read:orders"])["token"]
        self.assertEqual(self.found("order", token=token), visible)
        self.assertEqual(self.found(task, token=token), [])

    def test_a_message_that_a_worker_has_processed(self) -> None:
        self.put_code("work", "true")
        for queue in "jobs", "other":
            self.ok(self.call("PUT", f"{self.v1}/queues/{queue}", {"worker": {"code": "work"}}))
        message = self.post("jobs", "a")
        wait_until("it is processed", 60, lambda: "processed" in self.output("search", message))
        self.assertEqual(self.found(message), ["message jobs id"])

    def test_limits_many_queues_and_bad_input(self) -> None:
        posts = [{"post": {"queue": f"q{n}", "messages": [{"body": "-"}]}} for n in range(100)]
        self.create("transactions", commands=posts)
        self.post("a", "parcel", 40)
        self.post("z", "parcel")
        limited = self.found("parcel", complete=False)
        self.assertEqual((len(limited), limited.count("message z body")), (30, 1))
        self.assertEqual(len(self.found("parcel", "--all")), 41)
        self.assertIn("more may match", self.bessemer("search", "parcel", "-n", "1").stderr)
        for text in "..", "a/b?c#%", "\t":
            self.assertEqual(self.found(text), [])
        for text in "", "é" * 129:
            self.assertIn("1 to 256 bytes", self.bessemer("search", text, status=2).stderr)
        self.assertEqual(self.output("search", "parcel", token="wrong", status=5), "")
