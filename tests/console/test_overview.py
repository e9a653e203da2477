"""The Overview page, and what the console shows when the cluster or the connection fails."""

import re

from playwright.sync_api import Locator

from console_support import ConsoleTest, expect, segment

ODD_NAME = "<i>a/b%2F?#é\u202e</i>"


class OverviewTest(ConsoleTest):
    def post(self, queue: str, count: int) -> None:
        self.api("POST", f"queues/{segment(queue)}/messages", {"messages": [{"body": "a"}] * count})

    def tile(self, label: str) -> Locator:
        has = self.page.get_by_text(label, exact=True)
        return self.page.locator(".stat", has=has).locator(".stat-value")


class Overview(OverviewTest):
    def test_an_empty_project_fills_with_live_numbers_and_findings(self) -> None:
        page = self.open()
        expect(page.get_by_text("bessemer queue post orders hello")).to_be_visible()
        expect(page.get_by_text("Nothing needs attention")).to_be_visible()
        self.check_page()

        self.post("orders", 1000)
        self.post(ODD_NAME, 234)
        self.api("PUT", "queues/orders", {"dead_letter": {"queue": ODD_NAME}})
        (self.nodes.directory / "fail.sh").write_text("exit 3\n")
        self.cli("code", "upload", "fail", "fail.sh")
        self.api("POST", "tasks", {"tasks": [{"code": "fail"}] * 3})
        expect(self.tile("Messages")).to_have_text("1,234")
        expect(self.tile("Failed tasks")).to_have_text("3")
        expect(page.locator(".stat", has_text="Posted")).to_contain_text("1.23K in 1 hour")
        attention = page.get_by_role("region", name="Needs attention")
        expect(attention.get_by_role("link", name="Tasks failed: fail")).to_have_attribute(
            "href",
            f"/ui/p/{self.project}/tasks/failures?code=fail&not_retried=true&ended_since=24h",
        )

        backlog = page.get_by_role("group", name="Backlog in the last hour. Peak 1,234")
        backlog.press("End")
        expect(backlog).to_contain_text("Messages 1,234")
        backlog.press("Home")
        expect(backlog).to_contain_text("Messages 0")
        self.check_page()

        page.get_by_role("button", name="Last day").click()
        expect(page).to_have_url(re.compile(r"\?range=day$"))
        backlog = page.get_by_role("group", name="Backlog in the last day. Peak 1,234")
        backlog.hover()
        expect(backlog).to_contain_text("Messages 0")

        attention.get_by_role("link", name="Dead letters").click()
        page.reload()
        expect(page.get_by_role("heading", level=1)).to_have_text("<i>a/b%2F?#é⟨U+202E⟩</i>")

    def test_nodes_that_differ_lead_an_operator_to_the_cluster(self) -> None:
        item = {"kind": "nodes_differ", "subject": "task_user", "detail": "unset on node 4"}
        page = self.open(role="admin")
        page.route("**/attention", lambda route: route.fulfill(json={"items": [item]}))
        page.reload()
        link = page.get_by_role("link", name="Nodes differ in a setting: task_user")
        expect(link).to_contain_text("unset on node 4")
        expect(link).to_have_attribute("href", "/ui/cluster")


class Jobs(OverviewTest):
    def test_the_page_leads_with_what_the_project_uses(self) -> None:
        self.api("PUT", "queues/idle", {})
        for code, command, count in (("slow", "sleep 1", 1), ("fast", "true", 3)):
            self.api("PUT", f"codes/{code}", {"command": command})
            self.api("POST", "tasks", {"tasks": [{"code": code}] * count})
        self.api("PUT", "codes/mail", {"on_workers": True})
        self.api("POST", "tasks", {"tasks": [{"code": "mail"}]})
        page = self.open()
        labels, cards = page.locator(".stat-label"), page.locator(".overview-history h2")
        jobs = ["Tasks ended", "Wait time", "Run time", "Failed tasks", "Running tasks", "Workers"]
        expect(labels).to_have_text(jobs)
        expect(page.locator(".stat", has_text="Tasks ended")).to_contain_text("4 in 1 hour")
        expect(cards).to_have_text(["Tasks", "Waiting tasks", "Busiest functions"])
        expect(page.get_by_role("rowheader")).to_have_text(["fast", "slow"])
        expect(self.tile("Workers")).to_have_class(re.compile("text-bad"))
        self.check_page()

        stats = self.api("GET", "code-stats?sort=rate")
        stats["codes"][0].update(wait_ms_mean=10, run_ms_mean=100)
        stats["codes"][1].update(wait_ms_mean=50, run_ms_mean=900)
        page.route("**/code-stats?*", lambda route: route.fulfill(json=stats))
        messages = ["Messages", "Posted", "Acked"]
        for count, expected in ((5, jobs + messages), (100, messages + jobs)):
            self.post("orders", count)
            page.reload()
            expect(labels).to_have_text(expected)
        expect(self.tile("Wait time")).to_have_text("20ms")
        expect(self.tile("Run time")).to_have_text("300ms")


class Charts(OverviewTest):
    def test_counts_become_rates_and_bars(self) -> None:
        stats = self.api("GET", "stats")
        counts = {"posted": 30, "acked": 15, "dead_lettered": 1, "push_failed": 2}
        counts |= {"redelivered": 3, "expired": 4, "tasks_complete": 5, "tasks_failed": 6}
        for point in stats["points"]:
            point.update(counts, tasks_final_failures=2)
        stats["now_ms"] = stats["points"][-1]["at_ms"] + stats["step_ms"]
        stats["current"]["queues"] = 1
        page = self.new_page()
        page.route("**/stats?*", lambda route: route.fulfill(json=stats))
        page.goto(f"{self.url('?range=15m')}#token={self.token()}")
        expect(self.tile("Posted")).to_have_text("2/s")
        expect(self.tile("Acked")).to_have_text("1/s")
        for chart, text in (
            ("Throughput", "Posted 2/s Acked 1/s"),
            ("Tasks", "Complete 5 Retried 4 Failed 2"),
            ("Delivery failures", "Dead letters 1 Pushes 2 Redelivered 3 Expired 4"),
        ):
            plot = page.get_by_role("group", name=re.compile(f"^{chart} in the last 15 minutes"))
            plot.press("End")
            expect(plot).to_contain_text(text)
        page.get_by_role("button", name="Last hour").click()
        expect(page.get_by_role("group", name="Tasks in the last hour. Peak 44")).to_be_visible()


class Outages(OverviewTest):
    def test_old_numbers_are_hidden_without_a_quorum_or_a_connection(self) -> None:
        self.post("orders", 7)
        page = self.open(role="admin", node=1)
        messages, banner = self.tile("Messages"), page.get_by_role("alert")
        expect(messages).to_have_text("7")

        self.kill(2)
        expect(page.get_by_role("link", name="Node 2 is not healthy")).to_be_visible()
        self.kill(3)
        expect(banner).to_contain_text("The cluster has no quorum")
        expect(messages).to_be_hidden()
        self.check_page()
        page.get_by_role("link", name="Show the nodes").click()
        expect(page.get_by_role("table").first).to_be_visible()
        page.go_back()

        self.restart(2, 3)
        expect(messages).to_be_visible()
        expect(banner).to_have_count(0)

        self.kill(1)
        expect(banner).to_contain_text("Connection lost")
        expect(messages).to_be_hidden()
        self.leader()
        self.post("orders", 1)
        self.restart(1)
        expect(messages).to_be_visible()
        self.assertEqual(messages.text_content(), "8", "the page returns with new numbers")
        expect(banner).to_have_count(0)
