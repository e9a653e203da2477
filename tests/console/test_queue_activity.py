"""A queue's charts and consumers, and the last use of tokens."""

from console_support import ConsoleTest, expect

NAME = "<b>billing</b>"


class Activity(ConsoleTest):
    def test_a_poll_shows_on_the_queue_and_on_its_token(self) -> None:
        self.cli("queue", "post", "orders", "a", "b")
        token = self.api("POST", "tokens", {"name": NAME, "role": "member"})["token"]
        self.api("POST", "tokens", {"name": "spare", "role": "reader"})
        page = self.open("queues/orders/activity")
        expect(page.get_by_text("No client has asked for messages since")).to_be_visible()

        self.api("POST", "queues/orders/reservations", {}, token)
        page.get_by_role("button", name="Last day").click()
        expect(page.get_by_label("Backlog in the last day")).to_be_visible()
        row = page.get_by_role("row").filter(has_text=NAME)
        for text in ("HTTP /v1", "127.0.0.1", "Active"):
            expect(row).to_contain_text(text)
        self.check_page()

        page.goto(self.url("project/tokens"))
        expect(row.locator("time")).to_have_count(2)
        expect(page.get_by_role("row").filter(has_text="spare")).to_contain_text("Never used")
