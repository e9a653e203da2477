"""A queue's Messages tab: states, paging, search, and searches that do not finish."""

from typing import Any

from actions import ActionTest
from console_support import expect

MARKUP = "<img src=x onerror=alert(1)>"


class Messages(ActionTest):
    def test_states_paging_search_and_ids(self) -> None:
        bodies = [*(f"order {number}" for number in range(29)), "x" * 900 + MARKUP]
        messages = [{"body": body, "ordering_key": "k"} for body in bodies]
        first, *_, last = self.api("POST", "queues/fifo/messages", {"messages": messages})["ids"]
        self.api("POST", "queues/fifo/reservations", {"timeout_ms": 600_000})
        page = self.open("queues/fifo", role="reader")
        rows = self.rows("Messages")
        expect(rows.first).to_contain_text("Reserved")
        page.get_by_label("State", exact=True).select_option("blocked")
        expect(rows.first).to_contain_text("order 1")
        self.press("Next")
        expect(rows).to_have_count(4)
        page.get_by_label("Search messages").fill(MARKUP.upper())
        expect(rows.locator("mark")).to_have_text(MARKUP)
        self.check_page()
        page.get_by_label("Search messages").fill(f"0{last[:7]}-0000-4000-8000-{last[7:]}")
        self.rows("Message with this id", "Blocked").get_by_role("link").first.click()
        expect(page.get_by_role("heading", name=f"Message {last}")).to_be_visible()
        expect(page.locator(".key-values").get_by_role("link", name=first)).to_be_visible()
        page.goto(page.url.replace(last, "order-17"))
        expect(page.get_by_text("is not a message id").first).to_be_visible()

    def test_an_unfinished_search_never_reads_as_none(self) -> None:
        self.api("POST", "queues/long/messages", {"messages": [{"body": "a"}]})
        page = self.open("queues/long")
        waiting = []

        def respond(route: Any) -> None:
            if "previous=c" in route.request.url:
                waiting.append(route)
            else:
                route.fulfill(json={"messages": [], "next": "c", "examined": 20, "total": 50})

        page.route("**/search?*text=*", respond)
        page.get_by_label("Search messages").fill("needle")
        expect(page.get_by_text("Searching: 20 of 50 messages")).to_be_visible()
        self.press("Stop")
        expect(page.get_by_text("More may match")).to_be_visible()
        expect(page.get_by_text("No message matches")).to_have_count(0)
        end = {"messages": [], "examined": 30, "total": 50}
        page.route("**/search?*previous=c*", lambda route: route.fulfill(json=end))
        self.press("Continue")
        expect(page.get_by_text("No message matches")).to_be_visible()
        for route in waiting:
            route.abort()
