"""A shared dead-letter queue in the console: lists, counts and redrives by source."""


from actions import ActionTest
from console_support import expect


class DeadLetters(ActionTest):
    def size(self, queue: str) -> int:
        return self.api("GET", f"queues/{queue}")["size"]

    def dead_letters(self, source: str, count: int, dead: str = "dead") -> list[str]:
        path = f"queues/{source}"
        self.api("PUT", path, {"dead_letter": {"queue": dead, "max_reservations": 1}})
        messages = [{"body": f"<b>{source}</b> {number}"} for number in range(count)]
        ids = self.api("POST", f"{path}/messages", {"messages": messages})["ids"]

        def all_dead() -> bool:
            self.api("POST", f"{path}/reservations", {"count": 100, "timeout_ms": 1000})
            return self.size(source) == 0

        self.until(all_dead, "all messages are dead letters")
        return ids

    def test_redrive_by_source(self) -> None:
        self.dead_letters("mail", 3)
        ids = self.dead_letters("orders", 200)
        self.api("POST", "queues/dead/messages", {"messages": [{"body": "stray"}]})
        page = self.open("queues/orders/dead-letters", role="member")
        letters, newest = self.rows("Dead letters"), self.rows("Redrives").first
        expect(page.get_by_text("200 messages from orders")).to_be_visible()
        expect(page.locator(".tabs [aria-current] .tab-count")).to_have_text("200")
        expect(page.get_by_text("also holds 3 dead letters of other queues")).to_be_visible()
        expect(letters.first).to_contain_text("<b>orders</b> 0")
        expect(letters.first).to_contain_text("Not acknowledged after 1 delivery")
        self.press("Next")
        for message in ids[25:27]:
            page.get_by_label(f"Select message {message}").press("Space")
        self.press("Redrive 2 selected")
        expect(self.dialog()).to_contain_text("2 will move to orders")
        self.assertEqual(self.size("orders"), 0, "the dry run moved messages")
        self.submit("Redrive 2 messages")
        expect(self.dialog()).to_contain_text("Moved 2 messages")
        self.submit("Close")
        moved = self.api("GET", "queues/orders/messages?count=10")["messages"]
        self.assertEqual([message["id"] for message in moved], ids[25:27])

        self.press("Redrive all")
        expect(self.dialog()).to_contain_text("198 will move to orders")
        self.submit("Start redrive", Messages_per_second="1")
        self.closed()
        page.reload()
        expect(newest.get_by_role("meter")).to_be_visible()
        self.check_page()
        self.press("Cancel redrive")
        expect(newest).to_contain_text("Cancelled")
        self.press("Redrive all")
        self.submit("Start redrive")
        expect(newest).to_contain_text("Completed")
        self.assertEqual([self.size(name) for name in ("orders", "mail", "dead")], [200, 0, 4])

        page.get_by_role("link", name="Show all sources").click()
        expect(self.rows("Sources")).to_contain_text(["mail3", "No recorded source1"])
        self.check_page()
        self.rows("Sources").get_by_role("link", name="mail").click()
        expect(letters).to_have_count(3)
        page.go_back()
        expect(letters).to_have_count(4)
        self.press("Redrive all")
        self.submit("Start redrive")
        expect(newest).to_contain_text("Moved 3 messages1 skipped: no recorded source")
        self.press("Redrive all")
        expect(self.dialog()).to_contain_text("1 will be skipped")
        expect(self.dialog().get_by_role("button", name="Start redrive")).to_be_disabled()
        self.submit("Start redrive", Target_queue="mail")
        expect(page.get_by_text("No dead letters", exact=True)).to_be_visible()
        self.assertEqual(self.size("mail"), 4)

    def test_a_letter_behind_many_others_is_found(self) -> None:
        for _ in range(6):
            self.api("POST", "queues/long/messages", {"messages": [{"body": "x"}] * 1000})
        self.dead_letters("rare", 1, dead="long")
        page = self.open("queues/rare/dead-letters", role="reader")
        expect(self.rows("Dead letters")).to_contain_text("<b>rare</b> 0")
        expect(page.get_by_text("1 message from rare.", exact=True)).to_be_visible()
        expect(page.get_by_role("button", name="Redrive")).to_have_count(0)
        page.goto(self.url("queues/long/dead-letters"))
        expect(page.get_by_text("No dead letters among the oldest")).to_be_visible()
        page.get_by_role("link", name="Examine all messages").click()
        expect(self.rows("Sources")).to_contain_text(["rare1", "No recorded source6,000"])
