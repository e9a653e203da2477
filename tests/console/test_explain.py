"""Why a queue is stuck, unblocking it, its routes, and sorted lists."""


from actions import ActionTest
from console_support import expect

KEY = "<img src=x onerror=alert(1)>`customer-17`"


class Explain(ActionTest):
    def test_unblock_a_fifo_group_in_five_clicks(self) -> None:
        self.api("PUT", "queues/orders", {"fifo": True, "dead_letter": {"queue": "failed"}})
        messages = [{"body": f"order {number}", "ordering_key": KEY} for number in range(300)]
        ids = self.api("POST", "queues/orders/messages", {"messages": messages})["ids"]
        reserve = ("POST", "queues/orders/reservations", {"timeout_ms": 3_600_000})
        self.api(*reserve)
        with self.clicks_at_most(5) as page:
            page.get_by_role("link", name="Queues", exact=True).click()
            self.rows("Queues", "299 blocked").get_by_role("link").click()
            causes = page.get_by_role("list", name="Causes of waiting")
            expect(causes).to_contain_text(
                f'{ids[0]} blocks 299 messages with ordering key "{KEY}"'
            )
            expect(self.stat("Ready")).to_have_text("0")
            expect(self.stat("Blocked")).to_have_text("299")
            self.press("Unblock")
            self.submit("Move message")
            expect(self.stat("Ready")).to_have_text("1")
        self.assertEqual(self.api(*reserve)["messages"][0]["id"], ids[1])
        self.assertEqual(self.api("GET", "queues/failed")["size"], 1)

        page = self.open("queues/orders", role="reader")
        expect(self.rows("Blocked ordering keys")).to_contain_text(ids[1])
        expect(page.get_by_role("button", name="Unblock")).to_have_count(0)
        self.check_page()
        self.tab("Routes")
        expect(self.rows("Destinations")).to_contain_text("Queue failed")

    def test_the_widest_age_fits_its_tile(self) -> None:
        self.api("PUT", "queues/orders", {"fifo": True})
        page = self.open("queues/orders")
        page.set_viewport_size({"width": 1280, "height": 800})
        height = "(node, text) => { node.firstChild.data = text; return node.offsetHeight; }"
        age = self.stat("Oldest")
        self.assertEqual(age.evaluate(height, "59m 59s"), age.evaluate(height, "1s"))


class Sorting(ActionTest):
    def create(self, numbers: range) -> None:
        for at in range(0, len(numbers), 100):
            puts = [
                {"put_queue": {"queue": f"q-{n:04}", "settings": {}}} for n in numbers[at:][:100]
            ]
            self.api("POST", "transactions", {"commands": puts})

    def test_a_sort_covers_all_pages_or_says_that_it_does_not(self) -> None:
        self.create(range(120))
        for name, count in [("q-0110", 10), ("q-0060", 9)]:
            self.api("POST", f"queues/{name}/messages", {"messages": [{"body": "x"}] * count})
        page = self.open("queues")
        header, rows = page.get_by_role("columnheader", name="Ready"), self.rows("Queues")
        header.get_by_role("link").click()
        expect(header).to_have_attribute("aria-sort", "descending")
        expect(rows.first).to_contain_text("q-0110")
        expect(rows.nth(1)).to_contain_text("q-0060")
        header.get_by_role("link").click()
        self.press("Next")
        self.press("Next")
        expect(rows).to_have_count(20)
        expect(rows.last).to_contain_text("q-0110")
        expect(page.get_by_text("are sorted")).to_have_count(0)
        self.create(range(120, 1001))
        page.reload()
        expect(page.get_by_text("Only the first 1,000 rows of the list are sorted")).to_be_visible()
