"""The console under a path prefix, behind nginx with the configuration of the manual."""

from console_support import expect, segment
from testkit import nginx, temporary_directory
from work_support import WorkTest

QUEUE = "eu/orders 100%?"


class Prefix(WorkTest):
    def test_no_request_or_link_leaves_the_prefix(self) -> None:
        directory = self.enterContext(temporary_directory())
        node = {"10.0.0.1:8080": self.nodes.url().removeprefix("http://")}
        proxy = self.enterContext(nginx.from_manual("operate/console.md", directory, node))
        base = f"http://{proxy}/mq"
        self.other_origins = (f"{base}/",)
        self.api("POST", f"queues/{segment(QUEUE)}/messages", {"messages": [{"body": "a&b=c d"}]})

        page = self.new_page()
        for start in "/", "/ui":
            page.goto(base + start)
            expect(page).to_have_url(f"{base}/ui/")
        page.get_by_label("Token", exact=True).fill(self.token())
        page.keyboard.press("Enter")
        expect(page).to_have_url(f"{base}/ui/p/{self.project}")
        self.assertEqual([cookie["path"] for cookie in page.context.cookies()], ["/mq/ui"])

        for name in "Queues", "Tasks", "Applications", "Functions", "Schedules", "Project":
            page.get_by_role("navigation", name="Main").get_by_role("link", name=name).click()
            expect(page.locator("h1")).to_be_visible()
            expect(page.locator("a[href]:not([href^='/mq/ui/'], [href^='#'])")).to_have_count(0)
        icon = page.evaluate("document.querySelector('link[rel=icon]').href")
        self.assertEqual(icon, f"{base}/ui/assets/favicon.svg")

        page.get_by_label("Find anything").fill("&b=c d")
        page.keyboard.press("Enter")
        page.get_by_role("link", name="a&b=c d").click()
        page.reload()
        expect(page.get_by_role("main")).to_contain_text(QUEUE)
        expect(page.get_by_role("main")).to_contain_text("a&b=c d")

        page.get_by_role("button", name="Sign out").click()
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
        self.assertEqual(page.context.cookies(), [])
