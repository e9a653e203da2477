"""The live log on a task's page."""

import re

from playwright.sync_api import Locator, Route

from console_support import expect
from work_support import WorkTest

# Feeds a log to the parser whole and one byte at a time, and returns the rows of both.
PARSE = """async (text) => {
  const { LogBuffer } = await import("/ui/assets/pages/tasks/log-buffer.js");
  const bytes = new TextEncoder().encode(text);
  return [[bytes], Array.from(bytes, (byte) => Uint8Array.of(byte))].map((pieces) => {
    const buffer = new LogBuffer();
    for (const piece of pieces) buffer.append(piece);
    buffer.flush();
    return buffer.rows.map((row) => [row.text, row.styles]);
  });
}"""


class Log(WorkTest):
    def lines(self) -> Locator:
        return self.page.get_by_role("log").locator(".tasks-log-row")

    def expect_status(self, text: str) -> None:
        expect(self.page.locator(".tasks-footer").get_by_role("status")).to_have_text(text)

    def run_and_open(self, name: str, command: str) -> str:
        self.put_code(name, command)
        (task,) = self.submit(name)
        self.ended(task)
        self.open(f"tasks/{task}")
        self.expect_status("Ended")
        return task

    def test_every_line_once_through_a_leader_kill_and_a_dropped_connection(self) -> None:
        self.put_code("count", 'for n in $(seq 1500); do echo "line $n €"; sleep 0.1; done')
        (task,) = self.submit("count")
        attempts = self.until(lambda: self.api("GET", f"tasks/{task}")["attempts"])
        runner = int(re.findall(r"\d+", attempts[0]["runner"])[-1])
        if self.leader() == runner:
            self.api("POST", "/v1/cluster/transfer", {"node": self.follower()})
            self.until(lambda: self.leader() != runner)
        page = self.open(f"tasks/{task}", node=runner)

        def expect_more_lines() -> None:
            # More than one response holds, so that some were written after the fault.
            expect(self.lines().nth(self.lines().count() + 15)).to_be_attached()

        expect_more_lines()
        self.kill(self.leader())
        self.leader()
        expect_more_lines()
        page.context.set_offline(True)
        expect(page.locator(".tasks-footer")).to_contain_text("Reconnecting")
        page.context.set_offline(False)
        self.expect_status("Live")
        expect(self.lines().last).to_be_in_viewport()

        self.button("Cancel task").click()
        self.confirm("Cancel 1 task")
        self.expect_status("Ended")
        self.assertEqual(len(self.ended(task)["attempts"]), 1)
        log = self.download("Download the log").decode().splitlines()
        self.assertEqual(log, self.cli("task", "logs", task).splitlines())
        self.assertEqual(self.lines().all_text_contents(), log)
        counted = [line for line in log if line.startswith("line")]
        self.assertEqual(counted, [f"line {n + 1} €" for n in range(len(counted))])

    def test_search_follow_and_wrap(self) -> None:
        colors = r"\033[31mred \033[32mgreen \033[33my \033[34mb \033[35mm \033[1;36mc\033[0m"
        self.run_and_open("long", f"seq 20000; printf '{colors} <b>a.c</b>\\a\\377\\n'")
        page = self.page
        expect(self.lines().last).to_have_text("red green y b m c <b>a.c</b>␇\ufffd")
        expect(self.lines().last).to_be_in_viewport()
        self.assertLess(self.lines().count(), 3000)

        current = page.locator(".tasks-log-current")
        search = page.get_by_label("Search the log")
        search.fill("1234")
        expect(page.get_by_text("1 of 12", exact=True)).to_be_visible()
        expect(current).to_have_text("1234")
        expect(current).to_be_in_viewport()
        search.press("Enter")
        expect(current).to_have_text("11234")
        self.button("Previous match").click()
        self.button("Previous match").click()
        expect(current).to_have_text("12349")
        last = int(self.lines().last.text_content() or "")
        self.button("Show later output").click()
        expect(self.lines().get_by_text(str(last + 1), exact=True)).to_be_in_viewport()
        search.fill("A.C")
        expect(page.locator("mark")).to_have_text(["a.c"])

        self.button("Follow").click()
        expect(self.button("Follow")).to_have_attribute("aria-pressed", "true")
        page.get_by_role("log").press("PageUp")
        expect(self.button("Follow")).to_have_attribute("aria-pressed", "false")

    def test_a_long_line_after_dropped_output(self) -> None:
        self.run_and_open("wide", r"head -c 1500000 /dev/zero | tr '\0' x; echo needle")
        page = self.page
        expect(self.lines().last).to_contain_text("needle")
        self.check_phone()
        overflow = "(log) => log.scrollWidth > log.clientWidth"
        self.assertFalse(page.get_by_role("log").evaluate(overflow))
        self.button("Wrap").click()
        self.assertTrue(page.get_by_role("log").evaluate(overflow))
        self.check_phone()
        page.get_by_label("Search the log").fill("xx")
        expect(page.get_by_role("log")).to_contain_text("of output dropped")
        log = self.download("Download the log")
        self.assertTrue(log.endswith(b"x" * 1_000_000 + b"needle\n"))

    def test_pieces_split_anywhere(self) -> None:
        colors = r"\033[31mr \033[32mg \033[33my \033[34mb \033[35mm \033[1;36mc\033[0m"
        self.run_and_open("colors", f"printf '{colors}\\n'")
        text = "€😀\r\n\x1b]0;title\x1b\\\x1b[2K\x1b[38;5;31ma\x1b[31mb\x1b[m\n\n5%\r9%\x1b["
        whole, split = self.page.evaluate(PARSE, text)
        self.assertEqual(split, whole)
        self.assertEqual([row[0] for row in whole], ["€😀", "ab", "", "5%", "9%\x1b["])
        self.assertEqual(whole[1][1], [[1, "tasks-ansi-red"]])

        # A second attempt needs a lost runner, which takes too long here, so the node's responses
        # are continued by hand.
        def second_attempt(route: Route) -> None:
            if "from=0" in route.request.url:
                first = route.fetch()
                headers = {**first.headers, "bessemer-log-ended": "false"}
                route.fulfill(response=first, headers=headers)
            else:
                values = {"from": "5000", "next": "5004", "attempt": "2", "ended": "true"}
                headers = {f"bessemer-log-{name}": value for name, value in values.items()}
                route.fulfill(body="two\n", headers=headers)

        self.page.route(re.compile(r"/log\?"), second_attempt)
        self.page.reload()
        rows = self.page.get_by_role("log").locator("> div")
        expect(rows).to_have_text(["r g y b m c", re.compile("dropped"), "Attempt 2", "two"])
        self.check_page()
