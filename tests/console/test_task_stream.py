"""The stream and the batch on a task's page."""

from playwright.sync_api import Locator

from console_support import expect
from releases import Releases
from work_support import WorkTest

JOBS = """
import os
import time

import bessemer


def emit(*values):
    for value in values:
        bessemer.current().emit(value)


def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.02)


@bessemer.task(retries=1, retry_delay=0)
def answer(directory):
    bessemer.step("title", emit, "<img src=x>", "\\u202e ")
    if bessemer.current().retry:
        return emit("final", {"id": 2**63 + 1})
    emit("draft")
    bessemer.current().progress(40, "thinking")
    wait_for(f"{directory}/continue")
    emit(" goes on")
    wait_for(f"{directory}/fail")
    raise OSError("The model is overloaded.")


@bessemer.task
def flood():
    for number in range(150):
        emit(f"{number:>59999}\\n")
        bessemer.current().progress(1)  # It flushes, so that only the stream's limit drops items.


@bessemer.task(batch=3, batch_wait="1h")
def measure(texts):
    print("measuring", *texts)
"""
TITLE = "<img src=x>⟨U+202E⟩ "
# Applies events to a buffer, and returns the text or the gap of each piece that is shown.
APPLY = """async (events) => {
  const { StreamBuffer } = await import("/ui/assets/pages/tasks/stream-buffer.js");
  const buffer = new StreamBuffer();
  for (const event of events) buffer.apply(event);
  return buffer.tail().map(({ text, gap }) => gap ?? text);
}"""


class Stream(WorkTest):
    releases: Releases

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.releases = cls.enterClassContext(Releases(cls.nodes, cls.project, "answers"))
        cls.releases.commit(JOBS)
        cls.releases.start()

    def output(self) -> Locator:
        return self.page.get_by_role("log", name="Emitted items")

    def expect_state(self, text: str) -> None:
        expect(self.page.get_by_role("status", name="State of the stream")).to_have_text(text)

    def test_it_stays_text_through_a_failover_a_lost_connection_and_a_retry(self) -> None:
        directory = self.releases.directory
        (task,) = self.submit("answer", payload=f'"{directory}"')
        leader = self.leader()
        page = self.open(f"tasks/{task}", node=min(set(self.nodes.live_ids()) - {leader}))
        expect(self.output()).to_have_text(f"{TITLE}draft")
        expect(page.locator(".tasks-footer").first).to_contain_text("40% thinking")
        self.expect_state("Live")

        self.kill(leader)
        page.context.set_offline(True)
        (directory / "continue").touch()
        expect(page.locator(".tasks-footer").first).to_contain_text("Reconnecting")
        page.context.set_offline(False)
        expect(self.output()).to_have_text(f"{TITLE}draft goes on")

        (directory / "fail").touch()
        self.expect_state("Complete")
        self.assertEqual(self.output().text_content(), f'{TITLE}final\n{{"id":{2**63 + 1}}}\n')
        expect(page.get_by_text("Output replaced 1 time")).to_be_visible()
        self.check_page()

    def test_a_full_stream_shows_its_end_and_its_gap(self) -> None:
        (task,) = self.submit("flood", payload='{"args": []}')
        self.ended(task)
        self.open(f"tasks/{task}")
        self.expect_state("Complete")
        expect(self.output()).to_contain_text("Download the stream to see its earlier output")
        expect(self.output().get_by_text("The stream is full")).to_be_in_viewport()
        self.assertLess(len(self.output().text_content() or ""), 140_000)
        *lines, _, gap = self.download("Download the stream").decode().splitlines()
        self.assertEqual([int(line) for line in lines], list(range(2**23 // 60_000)))
        self.assertEqual(gap, "[The stream is full, so items are missing]")

    def test_a_gap_outlasts_a_restart_only_beside_a_saved_step(self) -> None:
        page = self.open()
        start = [{"kind": "item", "value": '"a"', "step": "s"}, {"kind": "gap", "count": 2}]
        start.append({"kind": "item", "value": '"b"'})
        self.assertEqual(page.evaluate(APPLY, start), ["a", {"count": 2}, "b"])
        self.assertEqual(page.evaluate(APPLY, [*start, {"kind": "restart"}]), [])
        kept = page.evaluate(APPLY, [*start, {"kind": "restart", "keep_steps": ["s"]}])
        self.assertEqual(kept, ["a", {"count": 2, "isUncertain": True}])
        self.assertEqual(len(page.evaluate(APPLY, start * 400)), 500)

    def test_a_task_of_a_batch_shows_the_log_of_its_call_and_no_stream(self) -> None:
        first, _, last = (self.submit("measure", payload=f'"{text}"')[0] for text in "abc")
        self.ended(last)
        page = self.new_page()
        with page.expect_response(lambda response: f"/{last}/stream" in response.url):
            page.goto(f"{self.url(f'tasks/{last}')}#token={self.token()}")
        expect(page.get_by_role("log", name="Output")).to_contain_text("measuring a b c")
        details = page.locator(".key-values > div")
        expect(details.filter(has_text="3 tasks")).to_contain_text("Batch")
        expect(self.output()).to_have_count(0)
        details.filter(has_text="First in batch").get_by_role("link").click()
        self.assertEqual(self.opened("tasks", other_than=last), first)

    def test_a_key_whose_batch_is_filling(self) -> None:
        self.submit("measure", payload='"a"', key="acme")
        page = self.open("code/measure/limits")
        expect(page.get_by_role("row").filter(has_text="acme")).to_contain_text("batch is filling")
