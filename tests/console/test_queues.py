"""The Queues page: each action is driven in the browser, and its effect is read from the API."""

import base64
from typing import Any

from actions import ActionTest
from console_support import expect, segment

HOSTILE = "<img src=x onerror=alert(1)>/\x1b[2J\u202e" + "w" * 190
SHOWN = "<img src=x onerror=alert(1)>/␛[2J⟨U+202E⟩www"
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


class QueuesTest(ActionTest):
    def post(self, queue: str, *messages: dict[str, Any]) -> list[str]:
        return self.api("POST", f"queues/{segment(queue)}/messages", {"messages": messages})["ids"]

    def queue(self, name: str) -> dict[str, Any]:
        return self.api("GET", f"queues/{segment(name)}")


class List(QueuesTest):
    def test_empty_state_paging_and_search(self) -> None:
        page = self.open("queues", role="reader")
        expect(page.get_by_text("bessemer queue post orders hello")).to_be_visible()
        expect(page.get_by_role("button", name="Create queue")).to_have_count(0)

        puts = [{"put_queue": {"queue": f"q-{n:02}", "settings": {}}} for n in range(55)]
        self.api("POST", "transactions", {"commands": puts})
        self.post("q-52", *[{"body": "now"}] * 6, *[{"body": "later", "delay_ms": 600_000}] * 2)
        self.api("POST", "queues/q-52/reservations", {"timeout_ms": 600_000})
        self.post(HOSTILE, {"body": "x"})
        requested: set[str] = set()
        page.on("request", lambda request: requested.add(request.url))
        page.reload()
        expect(self.rows("Queues")).to_have_count(50)
        self.assertEqual(len([url for url in requested if "/queues" in url and "/api/" in url]), 1)
        expect(self.rows("Queues").first).to_contain_text(SHOWN)

        self.press("Next")
        expect(self.rows("Queues")).to_have_count(6)
        cells = self.rows("Queues", "q-52").get_by_role("cell")
        self.assertEqual(cells.all_inner_texts()[:4], ["Pull", "5", "1", "2"])
        self.assertRegex(cells.nth(4).inner_text(), r"\ds$|\dms$|\dm$")
        self.assertRegex(cells.nth(5).inner_text(), r"^0(\.\d+)?/s$")

        page.get_by_role("searchbox").fill("<img")
        expect(self.rows("Queues")).to_have_count(1)
        self.assertTrue(page.url.endswith("/queues?prefix=%3Cimg"), page.url)
        self.check_page()
        self.rows("Queues").get_by_role("link").press("Enter")
        expect(page.get_by_role("heading", level=1)).to_contain_text(SHOWN)
        expect(self.rows("Messages")).to_have_count(1)
        self.check_phone()
        page.go_back()
        page.get_by_role("searchbox").fill("none")
        expect(page.get_by_text("No queue matches")).to_be_visible()


class Options(QueuesTest):
    def test_fifo_priority_kick_pause_and_tags(self) -> None:
        page = self.open("queues")
        self.press("Create queue")
        self.dialog().get_by_label("Type").select_option("fifo")
        self.dialog().get_by_label("Deduplicate messages").check()
        self.submit("Create", Queue_name="jobs")
        self.press("Post message")
        self.submit("Post", Body="urgent", Priority="5", Ordering_key="k")
        expect(self.rows("Messages").get_by_role("cell", name="5", exact=True)).to_be_visible()
        created = self.queue("jobs")
        self.assertTrue(created["fifo"] and created["content_based_deduplication"], created)

        (held,) = self.api("POST", "queues/jobs/reservations", {})["messages"]
        reservation = {"reservation_id": held["reservation_id"]}
        self.api("POST", f"queues/jobs/messages/{held['id']}/bury", reservation)
        self.tab("Buried")
        self.press("Pause")
        self.submit("Pause")
        expect(page.get_by_text("until it is resumed")).to_be_visible()
        expect(self.rows("Buried messages", "urgent")).to_have_count(1)
        self.check_page()
        self.press("Kick")
        expect(page.get_by_text("No buried messages")).to_be_visible()
        self.press("Resume")
        expect(page.get_by_text("This queue is paused")).to_have_count(0)
        self.assertEqual(self.queue("jobs")["ready"], 1)

        self.tab("Settings")
        self.press("Set tag")
        self.submit("Save", Name="team", Value="<b>billing")
        expect(self.rows("Tags")).to_contain_text("<b>billing")
        self.press("Remove tag team")
        expect(page.get_by_text("No tags")).to_be_visible()
        self.assertNotIn("tags", self.queue("jobs"))


class Queue(QueuesTest):
    def test_create_configure_clear_and_delete(self) -> None:
        self.api("PUT", "queues/taken", {"message_timeout_ms": 5000})
        page = self.open("queues")
        self.press("Create queue")
        self.submit("Create", Queue_name="taken")
        self.refused("already exists")
        self.assertEqual(self.queue("taken")["message_timeout_ms"], 5000)
        self.submit("Create", Queue_name="jobs", Reservation_timeout="soon")
        self.refused("must be a duration")
        self.check_page()
        self.submit("Create", Reservation_timeout="90s", Dead_letter_queue="jobs-dead")
        expect(page.get_by_text("bessemer queue post jobs hello")).to_be_visible()
        created = self.queue("jobs")
        self.assertEqual((created["message_timeout_ms"], created["never_expire"]), (90_000, True))
        self.assertEqual(created["dead_letter"], {"queue": "jobs-dead", "max_reservations": 10})

        (self.nodes.directory / "resize.sh").write_text("true")
        self.cli("code", "upload", "resize", "resize.sh")
        self.tab("Settings")
        self.press("Edit settings")
        self.api("PUT", "queues/jobs", {"message_timeout_ms": 120_000})
        self.submit("Save", Retention="2d", Dead_letter_queue="", Function="resize", Pool="gpu")
        expect(page.get_by_role("link", name="resize")).to_be_visible()
        changed = self.queue("jobs")
        self.assertEqual(changed["message_timeout_ms"], 120_000, "an unedited field was sent")
        self.assertEqual(changed["message_expiration_ms"], 172_800_000)
        self.assertEqual((changed["worker"]["code"], changed["worker"]["pool"]), ("resize", "gpu"))
        self.assertNotIn("dead_letter", changed)
        self.check_page()
        self.api("PUT", "queues/jobs", {"dead_letter": {"queue": "two\nlines"}})
        page.reload()
        self.press("Edit settings")
        self.submit("Save", Function="")
        self.closed()
        self.assertEqual(self.queue("jobs")["dead_letter"]["queue"], "two\nlines")
        self.assertNotIn("worker", self.queue("jobs"))

        self.post("jobs", {"body": "a"}, {"body": "b"}, {"body": "c", "delay_ms": 600_000})
        self.press("Clear queue")
        expect(self.dialog()).to_contain_text("2 ready, 0 reserved and 1 delayed")
        problem = {"code": "Overloaded", "detail": "Too many requests."}
        page.route("**/api/**/queues/jobs", lambda route: route.fulfill(status=503, json=problem))
        expect(self.dialog().get_by_role("button", name="Delete messages")).to_be_disabled()
        page.unroute("**/api/**/queues/jobs")
        self.submit("Delete 3 messages")
        self.closed()
        self.assertEqual(self.queue("jobs")["size"], 0)

        self.post("jobs", {"body": "d"})
        self.press("Delete queue")
        confirm = self.dialog().get_by_role("button", name="Delete queue and 1 message")
        expect(confirm).to_be_disabled()
        self.check_page()
        self.dialog().get_by_role("textbox").fill("jobs")
        confirm.click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Queues")
        self.assertEqual(self.api("GET", "queues?prefix=jobs")["queues"], [])
        page.go_back()
        expect(page.get_by_text("This queue does not exist")).to_be_visible()

    def test_post_inspect_and_delete_messages(self) -> None:
        traced = {"body": '{"order":17}', "traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}
        long = {"body": "<script>alert(1)</script>\x00" + "x" * 200_000}
        first, second = self.post("mail", traced, long)
        page = self.open("queues/mail", role="member")
        self.press("Post message")
        self.dialog().get_by_label("Encoding").select_option("Base64")
        self.submit("Post", Body="not base64!")
        self.refused("base64")
        self.press("Add attribute")
        self.dialog().get_by_label("Type").select_option("Number")
        self.check_page()
        binary = base64.b64encode(b"\xff\x00\xfe").decode()
        self.submit("Post", Body=binary, Ordering_key="k", Name="total", Value="19.90")
        expect(self.rows("Messages")).to_have_count(3)
        posted = self.api("GET", "queues/mail/messages?count=3")["messages"][2]
        self.assertEqual(posted["body_base64"], binary)
        self.assertEqual(posted["attributes"], {"total": {"type": "Number", "value": "19.90"}})
        expect(self.rows("Messages").nth(1)).to_contain_text("<script>alert(1)</script>␀xxx")
        expect(self.rows("Messages").nth(2)).to_contain_text("Binary, 3 B")

        self.press("Post message")
        self.submit("Post", Body="later", Delay="1h")
        expect(self.stat("Delayed")).to_have_text("1")
        self.check_page()

        page.get_by_role("link", name=second).click()
        expect(page.get_by_role("group", name="Body")).to_contain_text("<script>")
        self.check_phone()
        self.press("Delete message")
        self.submit("Delete 1 message")
        expect(self.rows("Messages")).to_have_count(3)
        page.get_by_role("link", name=first).click()
        expect(page.get_by_text(TRACE, exact=True)).to_be_visible()
        page.go_back()
        self.press(f"Delete message {first}")
        self.submit("Delete 1 message")
        expect(self.rows("Messages")).to_have_count(2)
        self.assertEqual(self.queue("mail")["size"], 2)

        # The ordering key holds back a later message with the same key.
        self.post("mail", {"body": "next", "ordering_key": "k"})
        reserved = self.api("POST", "queues/mail/reservations", {"count": 10})["messages"]
        self.assertEqual([message["id"] for message in reserved], [posted["id"]])
        for typed, shown in ((first, "is not in the queue"), (posted["id"], "ff 00 fe")):
            page.goto(self.url(f"queues/mail/messages/{typed}"))
            expect(page.get_by_text(shown)).to_be_visible()
        expect(self.rows("Attributes")).to_contain_text("19.90")
        self.check_page()
        self.press("Delete message")
        self.submit("Delete 1 message")
        self.refused("reserv")
        self.assertEqual(self.queue("mail")["reserved"], 1)

    def test_push_queue(self) -> None:
        page = self.open("queues", role="member")
        self.press("Create queue")
        self.dialog().get_by_label("Type").select_option("multicast")
        self.submit(
            "Create",
            Queue_name="events",
            Subscriber_name="copy",
            URL="ironmq:///events-copy",
            Error_queue="events-failed",
        )
        self.tab("Settings")
        self.press("Edit settings")
        self.check_page()
        self.submit("Save", Retries="0")
        self.closed()
        push = self.queue("events")["push"]
        self.assertEqual((push["retries"], push["error_queue"]), (0, "events-failed"))

        self.tab("Subscribers")
        self.press("Add subscriber")
        # The node has no such route, so each delivery fails.
        self.submit("Add", Name="copy", URL=f"{self.nodes.url()}/hook")
        self.refused("already exists")
        self.submit("Add", Name="<b>/crm", Headers="no colon")
        self.refused("Name: value")
        self.check_page()
        self.submit("Add", Headers="X-Team: a:b", Concurrent_requests="4")
        expect(self.rows("Subscribers")).to_have_count(2)

        [message] = self.post("events", {"body": "signup"})
        self.until(lambda: self.queue("events")["activity"]["dead_lettered"], "the push fails")
        page.reload()
        expect(self.rows("Subscribers", "<b>/crm")).to_contain_text("HTTP 404")
        self.check_page()
        self.tab("Dead letters")
        expect(self.rows("Dead letters")).to_contain_text("Push failed for <b>/crm")
        self.rows("Dead letters").get_by_role("link").first.click()
        page.get_by_role("link", name=message).click()
        expect(self.rows("Delivery status")).to_contain_text(["Delivered", "Failed"])
        self.check_page()

        page.go_back()
        self.press("Redrive")
        self.submit("Redrive 1 message")
        expect(self.dialog()).to_contain_text("1 moved to events")
        self.submit("Close")
        self.until(lambda: self.queue("events")["activity"]["dead_lettered"] == 2, "a second push")

        page.goto(self.url("queues/events/subscribers"))
        self.press("Edit <b>/crm")
        self.submit("Save", Attempts_per_second="5")
        self.closed()
        edited = self.queue("events")["push"]["subscribers"][1]
        self.assertEqual(
            (edited["headers"], edited["concurrency"], edited["rate_per_s"]),
            ({"X-Team": "a:b"}, 4, 5),
        )
        self.press("Remove <b>/crm")
        expect(self.dialog()).to_contain_text("0 waiting deliveries")
        self.submit("Remove subscriber")
        expect(self.rows("Subscribers")).to_have_count(1)
        self.assertEqual([s["name"] for s in self.queue("events")["push"]["subscribers"]], ["copy"])

    def test_a_scoped_token_is_offered_only_its_actions(self) -> None:
        self.post("shop-eu", {"body": "a"})
        self.post("payroll", {"body": "b"})
        token = self.api("POST", "tokens", {"allow": ["read:shop-*", "post:shop-eu"]})["token"]
        page = self.open("queues", token=token)
        expect(self.rows("Queues")).to_have_count(1)
        page.get_by_role("link", name="shop-eu").click()
        expect(self.rows("Messages")).to_have_count(1)
        expect(page.get_by_role("button", name="Post message")).to_be_visible()
        expect(page.get_by_role("button", name="Delete")).to_have_count(0)
        self.tab("Settings")
        expect(page.get_by_text("Reservation timeout")).to_be_visible()
        expect(page.get_by_role("button", name="Edit settings")).to_have_count(0)
        page.goto(self.url("queues/payroll"))
        expect(page.get_by_text("Your token does not allow this")).to_be_visible()


class FailedPushes(QueuesTest):
    def test_a_new_push_queue_keeps_a_failed_message_for_a_redrive(self) -> None:
        page = self.open("queues", role="member")
        self.press("Create queue")
        self.dialog().get_by_label("Type").select_option("multicast")
        self.submit("Create", Queue_name="hooks", Subscriber_name="job", URL="ironworker:///none")
        self.tab("Failed")
        created = self.queue("hooks")
        self.assertEqual((created["never_expire"], created["push"]["retries"]), (True, 77))
        self.api("PUT", "queues/hooks", {"push": {"retries": 0}})
        self.post("hooks", {"body": "signup"})
        self.until(lambda: self.queue("hooks").get("failed"), "the push fails")
        page.reload()
        expect(self.rows("Failed messages")).to_contain_text("signup")
        self.check_page()
        self.press("Redrive")
        self.submit("Redrive 1 message")
        expect(self.dialog()).to_contain_text("1 moved to hooks")
