"""The lineage of tasks and messages, through /v1 and the CLI."""

import json
from typing import Any

from testkit import ProjectTest, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver

DEAD = {"dead_letter": {"queue": "dead", "max_reservations": 2}}


def outline(lineage: dict[str, Any]) -> list[str]:
    return [f"{s['depth']} {s['link']} {s['name']} {s['state']}" for s in lineage["steps"]]


class LineageTest(ProjectTest):
    config = ALLOW_LOOPBACK

    def api(self, method: str, path: str, body: object = None) -> Any:
        return self.ok(self.call(method, f"{self.v1}/{path}", body))

    def post(self, queue: str, *bodies: str, **fields: Any) -> list[str]:
        messages = [{"body": body, **fields} for body in bodies]
        return self.api("POST", f"queues/{queue}/messages", {"messages": messages})["ids"]

    def lineage(self, path: str, having: str = "") -> dict[str, Any]:
        def read() -> dict[str, Any] | None:
            found = self.api("GET", f"{path}/lineage")
            return found if having in "\n".join(outline(found)) else None

        return wait_until(f"the step {having}", 60, read)

    def scoped(self, *names: str) -> str:
        allow = [f"--allow=read:{name}" for name in names]
        return json.loads(self.output("token", "create", *allow, "--json"))["token"]

    def test_a_pipeline_from_each_step_before_and_after_a_redrive(self) -> None:
        self.put_code("validate", "true", on_success={"queue": "payments"})
        self.put_code("charge", "echo 'declined \u202e'; exit 1", retry_delay_ms=1)
        self.api("PUT", "queues/orders", {"worker": {"code": "validate"}})
        self.api("PUT", "queues/payments", {"worker": {"code": "charge"}, **DEAD})
        [order] = self.post("orders", "4711")
        found = self.lineage(f"queues/orders/messages/{order}", "dead ready")
        expected = [
            "0 start orders processed",
            "1 delivery validate complete",
            "1 on_success payments dead_lettered",
            "2 delivery charge error",
            "2 delivery charge error",
            "1 dead_letter dead ready",
        ]
        steps = found["steps"]
        self.assertEqual([step for step in steps if step.get("failed")], [steps[4]])
        self.assertEqual((found["partial"], found["restricted"]), (False, False))
        for index, step in enumerate(steps):
            below = "tasks" if step["kind"] == "task" else f"queues/{step['name']}/messages"
            found = self.lineage(f"{below}/{step['id']}")
            self.assertEqual(outline(found), expected)
            self.assertTrue(found["steps"][index]["requested"])
        task, letter = steps[4]["id"], steps[5]["id"]
        self.assertEqual(found["last_error"]["id"], task)
        self.assertEqual(self.api("GET", f"tasks/{task}")["message_id"], letter)
        text = self.output("queue", "lineage", "dead", letter)
        self.assertIn(f"last error: task charge {task}: exit code 1: declined", text)
        self.assertNotIn("\u202e", text)

        token = self.scoped("orders", "validate")
        seen = self.output("task", "lineage", steps[1]["id"], "--json", token=token)
        self.assertEqual(outline(json.loads(seen)), expected[:2])
        self.assertTrue(json.loads(seen)["restricted"])
        for path, status in (
            (f"tasks/{task}", 403),
            (f"queues/dead/messages/{letter}", 403),
            (f"queues/orders/messages/{letter}", 404),
        ):
            response = self.node.call("GET", f"{self.v1}/{path}/lineage", None, token)
            self.assertEqual(response.status, status, path)
        self.assertIn("typo", self.run_cli("queue", "lineage", "dead", "typo").stderr)
        seen = self.output("queue", "lineage", "dead", letter, "--json", token=self.scoped("dead"))
        self.assertNotRegex(seen, "declined|charge|payments")

        self.put_code("charge", "true")
        self.output("queue", "redrive", "dead")
        found = self.lineage(f"queues/dead/messages/{letter}", "payments processed")
        redriven = ["1 dead_letter dead redriven", "1 moved payments processed"]
        self.assertEqual(outline(found), [*expected[:5], *redriven, "2 delivery charge complete"])
        self.assertFalse(any(step.get("failed") for step in found["steps"]))

        self.use_project("another")
        self.api("PUT", "queues/dead", {})
        for path in (f"tasks/{task}", f"queues/dead/messages/{letter}"):
            self.assertEqual(self.call("GET", f"{self.v1}/{path}/lineage").status, 404)

    def test_a_redriven_message_says_so_and_keeps_its_last_error(self) -> None:
        self.put_code("charge", "echo declined; exit 1", retry_delay_ms=1)
        self.api("PUT", "queues/payments", {"worker": {"code": "charge"}, **DEAD})
        self.api("PUT", "queues/manual", {})
        [order] = self.post("payments", "4711")
        self.lineage(f"queues/payments/messages/{order}", "dead ready")
        self.output("queue", "redrive", "dead", "--to", "manual")
        text = self.output("queue", "lineage", "manual", order)
        self.assertIn("It was redriven to this queue", text)
        self.assertRegex(text, "last error: task charge .*: declined")

    def test_a_group_lists_its_failed_member_with_its_retry(self) -> None:
        self.put_code("thumb", "! grep -q bad", retries=1)
        self.put_code("publish", "true")
        tasks = [{"code": "thumb", "payload": name} for name in ["good"] * 12 + ["bad"]]
        group = {"name": "album", "tasks": tasks, "then": {"code": "publish"}, "seal": True}
        first = self.api("POST", "task-groups", group)["ids"][0]
        found = self.lineage(f"tasks/{first}", "publish complete")
        end = ["1 member thumb error", "1 retry thumb error", "0 callback publish complete"]
        self.assertEqual(outline(found)[-3:], end)
        root = found["steps"][0]
        self.assertEqual((root["omitted"], root["detail"]), (3, "12 of 13 complete; 1 failed"))
        self.assertEqual(outline(self.lineage(f"tasks/{found['steps'][-1]['id']}")), outline(found))

    def test_a_failed_push_and_its_report_lead_to_each_other(self) -> None:
        receiver = self.enterContext(Receiver())
        self.put_code("audit", "true")
        subscribers = [
            {"name": "log", "url": "ironworker:///audit"},
            {"name": "erp", "url": receiver.script("/erp", 500)},
        ]
        push = {"subscribers": subscribers, "retries": 0, "error_queue": "dead"}
        self.api("PUT", "queues/events", {"push": push})
        [event] = self.post("events", "x")
        found = self.lineage(f"queues/events/messages/{event}", "audit complete\n0 dead_letter")
        pushes = ["0 start events failed", "1 delivery erp failed", "1 delivery log delivered"]
        self.assertEqual(outline(found)[:3], pushes)
        report = f"queues/dead/messages/{found['last_error']['id']}"
        for path in (report, f"tasks/{found['steps'][3]['id']}"):
            self.assertEqual(outline(self.lineage(path)), outline(found))
        self.api("DELETE", "queues/events")
        self.assertIn("Push to erp failed: HTTP 500", self.lineage(report)["last_error"]["detail"])

    def test_an_attribute_alone_does_not_link_a_message_to_a_task(self) -> None:
        self.put_code("job", "true")
        task = self.output("task", "submit", "job").strip()
        [copy] = self.post("q", "x", attributes={"bessemer.task_id": {"value": task}})
        self.assertEqual(outline(self.lineage(f"queues/q/messages/{copy}")), ["0 start q ready"])
