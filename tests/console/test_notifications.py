"""The notifications of a project and of the cluster, and the links in their messages."""

import json
from typing import Any

from console_support import expect
from testkit.receiver import Receiver, Reply
from work_support import WorkTest


class Notifications(WorkTest):
    def setUp(self) -> None:
        self.receiver = self.enterContext(Receiver())

    def stored(self) -> dict[str, Any]:
        self.expect_no_dialog()
        return self.api("GET", "notifications")["notifications"][0]

    def test_add_filter_test_mute_and_remove(self) -> None:
        page = self.open("project/notifications", role="member")
        self.button("Add notification").click()
        self.field("Name").fill("on-call")
        self.field("URL").fill("not a URL")
        self.confirm("Save")
        self.expect_error("http")
        self.field("URL").fill(self.receiver.url("/private"))
        self.field("Format").select_option("slack")
        self.field("Heartbeat URL").fill(self.receiver.url("/beat"))
        self.field("Send only some kinds").check()
        self.confirm("Save")
        self.expect_error("at least one kind")
        self.field("Queue paused").check()
        self.check_page()
        self.confirm("Save")
        self.until(lambda: self.receiver.requests("/beat"))

        self.button("Edit on-call").click()
        self.field("Remove the heartbeat URL").check()
        self.confirm("Save")
        found = self.stored()
        self.assertEqual((found["kinds"], found["heartbeat"]), (["queue_paused"], False))
        self.assertNotIn("/private", page.content())
        self.button("Test").click()
        self.assertIn("text", json.loads(self.until(lambda: self.receiver.bodies("/private"))[0]))

        self.receiver.script("/private", 503)
        self.api("PUT", "queues/orders", {})
        self.cli("queue", "pause", "orders")
        row = self.rows("Notifications")
        expect(row).to_contain_text("503")
        self.button("Mute").click()
        self.confirm("Mute")
        expect(row).to_contain_text("Muted")
        self.check_page()
        self.button("Unmute").click()
        expect(row).not_to_contain_text("Muted")

        self.open("project/notifications", role="reader")
        expect(self.rows("Notifications")).to_have_count(1)
        expect(self.rows("Notifications").get_by_role("button")).to_have_count(0)
        self.page = page
        self.button("Remove on-call").click()
        self.confirm("Remove notification")
        expect(page.get_by_text("Nobody is notified")).to_be_visible()

    def test_the_url_selects_pagerduty_and_a_refusal_is_explained(self) -> None:
        key, path = "R0123456789abcdef0123456789abcde", "/v2/enqueue"
        page = self.open("project/notifications", role="member")
        self.button("Add notification").click()
        self.field("Name").fill("pager")
        self.field("URL").fill(self.receiver.script(path, 202))
        expect(self.field("Format")).to_have_value("pagerduty")
        self.field("Routing key").fill(key)
        self.check_page()
        self.confirm("Save")
        self.addCleanup(self.api, "DELETE", "notifications/pager")
        self.assertEqual(self.stored()["format"], "pagerduty")
        self.button("Edit pager").click()
        self.confirm("Save")
        self.expect_no_dialog()
        self.button("Test").click()
        expect(page.get_by_text("accepted the test")).to_be_visible()
        self.assertEqual(json.loads(self.receiver.bodies(path)[0])["routing_key"], key)

        self.receiver.script(path, Reply(400, body=f"Too <b>long for {key}".encode()), 202)
        self.api("PUT", "queues/invoices", {})
        self.cli("queue", "pause", "invoices")
        row = self.rows("Notifications")
        expect(row).to_contain_text("A message was refused")
        expect(row).to_contain_text("status 400: Too <b>long for ***")
        self.assertNotIn(key, page.content())
        self.check_page()

    def test_an_operator_subscribes_to_the_cluster(self) -> None:
        self.open("/ui/cluster/notifications", role="admin")
        self.button("Add notification").click()
        self.field("Name").fill("operators")
        self.field("URL").fill(self.receiver.url())
        self.field("Send only some kinds").check()
        self.field("Node down").check()
        self.confirm("Save")
        self.addCleanup(self.api, "DELETE", "/v1/cluster/notifications/operators")
        expect(self.rows("Notifications")).to_contain_text("Node down")
        self.button("Test").click()
        self.until(self.receiver.requests)
        self.check_page()

    def test_a_link_leads_to_the_view_of_its_kind(self) -> None:
        page = self.open("attention?kind=dead_letters&subject=a%2Fb", role="reader")
        expect(page).to_have_url(self.url("queues/a%2Fb/dead-letters"))
        for query in ("kind=constructor&subject=a", "kind=dead_letters"):
            page.goto(self.url(f"attention?{query}"))
            expect(page).to_have_url(self.url())
        without_view = page.evaluate(
            """async (kinds) => {
              const { describeKind } = await import("/ui/assets/pages/attention/kinds.js");
              return kinds.filter((kind) => !describeKind(kind).target);
            }""",
            self.api("GET", "notifications")["kinds"],
        )
        self.assertEqual(
            without_view, ["nodes_differ", "outbox_refused", "outbox_silent", "outbox_waiting"]
        )
