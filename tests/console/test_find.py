"""The search box and its results."""

import re

from playwright.sync_api import Route

from console_support import expect
from work_support import HOSTILE, WorkTest

NO_MESSAGE = "No stored message contains this text"


class FindTest(WorkTest):
    def post(self, queue: str, bodies: list[str]) -> list[str]:
        messages = [{"body": body} for body in bodies]
        return self.api("POST", f"queues/{queue}/messages", {"messages": messages})["ids"]

    def find(self, text: str) -> None:
        box = self.page.get_by_label("Find anything")
        box.click()
        box.fill(text)
        box.press("Enter")


class OneOrder(FindTest):
    def test_order_4711_is_found_among_100_000_in_five_clicks(self) -> None:
        self.addCleanup(self.api, "DELETE", "queues/orders")
        # Descending, so that it is near the end of the queue.
        for start in range(100_000, 0, -1000):
            self.post("orders", [f'{{"order":"A-{n}"}}' for n in range(start, start - 1000, -1)])
        with self.clicks_at_most(5, role="reader") as page:
            self.find("4711")
            page.get_by_role("link", name=re.compile('"A- ?4711 ?"')).click()
            expect(page).to_have_url(re.compile(r"/queues/orders/messages/\d+$"))
            expect(page.get_by_role("main")).to_contain_text('"order": "A-4711"')


class Results(FindTest):
    def test_ids_of_every_form_and_names(self) -> None:
        (message,) = self.post("invoices", ["a"])
        self.put_code("send-invoice", "true")
        (task,) = self.submit("send-invoice")
        self.api("POST", "task-groups", {"name": "march/eu"})
        self.api("PUT", "queues/worked", {"worker": {"code": "send-invoice"}})
        (processed,) = self.post("worked", ["b"])
        self.until(lambda: self.api("GET", "queues/worked")["size"] == 0)
        page = self.open(role="reader")
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        page.keyboard.press("/")
        expect(page.get_by_label("Find anything")).to_be_focused()
        for text, expected in {
            f" {message} ": [f"{message}MessageinvoicesReady"],
            task: [f"{task}Tasksend-invoice"],
            f"0{message[:7]}-0000-4000-8000-{message[7:]}": [message],
            "INVOICE": ["invoicesQueue", "send-invoiceFunction"],
            str((int(message) - 10**18) % 2**50): [f"{message}Message with this beanstalkd job id"],
            "march/eu": ["Task group"],
            processed: ["MessageworkedProcessed"],
        }.items():
            self.find(text)
            expect(self.rows("Ids and names")).to_contain_text(expected)
        self.find("..")
        expect(page.get_by_text("No id or name matches")).to_be_visible()
        self.find("é" * 129)
        expect(page.get_by_text("This text is too long")).to_be_visible()

    def test_text_stays_text_and_within_the_tokens_scope(self) -> None:
        for name in "open", "payroll":
            self.post(name, [HOSTILE])
            self.put_code(name, "true")
            self.submit(name, payload=HOSTILE)
        page = self.open(token=self.api("POST", "tokens", {"allow": ["read:open"]})["token"])
        self.find(HOSTILE)
        for table in "Messages", "Tasks":
            expect(self.rows(table)).to_contain_text(["<img src=x onerror=alert(1)> ⟨U+202E⟩"])
        expect(page.get_by_text("No id or name matches")).to_be_visible()
        self.check_page()
        expect(page.get_by_role("main")).not_to_contain_text("payroll")
        expect(page.locator("main img")).to_have_count(0)

    def test_queues_take_turns_and_an_unfinished_search_says_so(self) -> None:
        self.post("a-many", ["parcel"] * 30)
        self.post("z-one", ["parcel"])
        page = self.open()
        self.find("parcel")
        expect(self.rows("Messages")).to_have_count(25)
        expect(self.link("z-one")).to_be_visible()
        self.button("Next").click()
        expect(self.rows("Messages")).to_have_count(6)
        expect(self.button("Next")).to_be_disabled()

        held: list[Route] = []
        page.route("**/queues/z-one/search?*", lambda route: held.append(route), times=1)
        self.find("pallet")
        self.until(lambda: held)
        expect(page.get_by_text("No id or name matches")).to_be_visible()
        self.button("Stop").click()
        expect(page.get_by_text("More may match")).to_be_visible()
        expect(page.get_by_text(NO_MESSAGE)).to_have_count(0)
        held[0].abort()
        self.button("Continue").click()
        expect(page.get_by_text(NO_MESSAGE)).to_be_visible()
        self.post("z-one", ["pallet"])
        self.find("pallet")
        expect(self.rows("Messages")).to_have_count(1)


class ManyFunctions(FindTest):
    def test_a_reference_and_a_function_beyond_the_first_page_are_found(self) -> None:
        for number in range(101):
            self.put_code(f"shop.f{number:03}", "true")
        self.api("PUT", "codes/shop.last", {"command": "true", "on_abort": "shop.f000"})
        self.api("POST", "tasks", {"tasks": [{"code": "shop.last", "reference": "<b>a/7"}]})
        page = self.open("code", role="reader")
        page.get_by_label("Filter by name").fill("LAST")
        expect(self.rows("Functions")).to_have_count(1)
        self.check_page()
        self.link("shop.last").click()
        self.link("Settings").click()
        expect(self.link("shop.f000")).to_be_visible()
        page.goto(self.url("tasks"))
        page.get_by_label("Function", exact=True).select_option("shop.last")
        self.find("<b>a/7")
        self.rows("Ids and names").get_by_role("link", name="<b>a/7").click()
        expect(self.button("Copy reference")).to_be_visible()
