"""The waterfall of a run, and the headings that name a call."""

import json
import pathlib
import re
import shlex

from playwright.sync_api import Locator

from console_support import expect
from testkit import ROOT, binary, spawn, temporary_directory, under_load
from work_support import BINARY_BASE64, WorkTest

APPLICATION = """
import os
import time
import bessemer

@bessemer.task(retries=0)
def ship(parcel):
    assert parcel != "lost"

@bessemer.task
def notify(order):
    pass

@bessemer.task(retries=1, retry_delay=0)
def fulfil(order):
    bessemer.step("charge", time.sleep, 0.2)
    assert bessemer.current().retry, "the first try fails"
    bessemer.wait_signal("approved")
    bessemer.step("email", lambda: notify.submit(order).id)
    bessemer.wait_tasks("shipping", map(ship.call, ["box", "lost"]), return_exceptions=True)

@bessemer.task(retries=0)
def thumbnail(number):
    time.sleep(0.3)  # A shorter wait would leave no row if it were mistaken for queueing.
    assert number or os.path.exists("fixed")

@bessemer.task(retries=0)
def album():
    bessemer.wait_tasks("thumbs", map(thumbnail.call, range(2)))

@bessemer.task(retries=0)
def review():
    bessemer.wait_signal("approved", timeout=1)
"""
# Saves the steps of its payload, and then sleeps as often as its payload says.
JOURNAL = """
import json, os, sys, urllib.request
url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/tasks/{TASK_ID}/".format_map(os.environ)
headers = {"Authorization": "Bearer " + os.environ["BESSEMER_TOKEN"]}
def post(path, **body):
    request = urllib.request.Request(url + path, json.dumps(body).encode(), headers)
    return json.load(urllib.request.urlopen(request))
plan = json.load(sys.stdin)
for step in plan.get("steps", []):
    post("steps", **step)
for number in range(plan.get("sleeps", 0)):
    if post("waits", name=f"nap-{number}", kind="sleep", timeout_ms=1)["state"] == "open":
        break
"""
DIGEST = "58db76cd67e68330e65b9a35f11b6bbf"


class WaterfallTest(WorkTest):
    def span(self, title: str) -> Locator:
        return self.rows("Waterfall").filter(has=self.page.get_by_text(title, exact=True))

    def expect_heading(self, text: str) -> None:
        expect(self.page.get_by_role("heading", level=1)).to_have_text(text)
        expect(self.page).to_have_title(f"{text} · Bessemer")

    def run_journal(self, **plan: object) -> str:
        self.put_code("journal", f"python3 -c {shlex.quote(JOURNAL)}")
        (task,) = self.submit("journal", payload=json.dumps(plan))
        self.assertEqual(self.ended(task)["state"], "complete")
        return task


class OnAWorker(WaterfallTest):
    def start_worker(self) -> pathlib.Path:
        directory = self.enterContext(temporary_directory())
        (directory / "tasks.py").write_text(APPLICATION)
        (directory / "bessemer.app.toml").write_text(
            'name = "shop"\n[package]\nmodules = ["tasks"]\n'
        )
        env = {
            "BESSEMER_URL": self.nodes.url(),
            "BESSEMER_PROJECT": self.project,
            "BESSEMER_TOKEN": json.loads(self.cli("token", "create", "--worker", "--json"))[
                "token"
            ],
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
        }
        command = ["env", "-C", directory, binary(), "worker", "--processes=1", "--release=v1.4.2"]
        worker = spawn(*command, log=directory / "log", env=env)
        self.addCleanup(lambda: worker.wait(under_load(60)))
        self.addCleanup(worker.terminate)
        output = (directory / "log").read_text
        self.until(lambda: " is ready: " in output() or worker.poll() is not None, "its start")
        self.assertIsNone(worker.poll(), output())
        return directory

    def retry(self, task: str, state: str, **options: object) -> str:
        self.ended(task)
        self.api("POST", f"tasks/{task}/retry", options)
        again = self.ended(task)["again"]
        self.assertEqual(self.ended(again)["state"], state)
        return again

    def was_suspended(self, task: str) -> bool:
        parts = self.api("GET", f"tasks/{task}/explain")["parts"]
        return any(it["part"] == "suspended" for it in parts)

    def expect_outline(self, *titles: str) -> None:
        """Compares the rows' titles, without those that depend on the machine's speed."""
        skipped = re.compile("^(Queued|Attempt|Starting|Cold start|Suspended)")
        rows = self.rows("Waterfall").filter(has_not_text=skipped)
        expect(rows).to_have_text([re.compile(f"^{re.escape(title)}") for title in titles])

    def expect_true_queueing(self, *tries: str) -> None:
        """No row named Queued begins at the moment at which a try was suspended."""
        start = self.ended(tries[0])["created_at_ms"]
        total_ms = self.ended(tries[-1])["ended_at_ms"] - start
        bars = self.span("Queued").locator(".waterfall-bar")
        lefts = bars.evaluate_all("(bars) => bars.map(({style}) => parseFloat(style.left))")
        begins = [start + round(left * total_ms / 100) for left in lefts]
        self.assertIn(start, begins)
        for task in filter(self.was_suspended, tries):
            self.assertNotIn(self.ended(task)["attempts"][0]["ended_at_ms"], begins)

    def test_each_try_keeps_its_part_of_a_reopened_wait_for_tasks(self) -> None:
        directory = self.start_worker()
        (first,) = self.submit("album", payload='{"args": []}')
        second = self.retry(first, "error")
        (directory / "fixed").touch()
        group = self.api("GET", f"tasks/{second}/steps")["steps"][0]["group"]
        child = self.api("GET", f"task-groups/{group}/members")["members"][0]["task"]
        self.retry(child, "complete")
        third = self.retry(second, "complete")
        failed = ["thumbs Wait for tasks · 1 of 2 complete", "thumbnail(0) Failed", "thumbnail(1)"]
        passed = ["thumbs Wait for tasks · 2 of 2 complete", "thumbnail(0)", "thumbnail(1)"]
        page = self.open("tasks")
        for task in first, third:
            page.goto(self.url(f"tasks/{task}"))
            self.expect_outline("First try", *failed, "Retry 1", *failed, "Retry 2", *passed)
            self.expect_true_queueing(first, second, third)
        self.span("thumbs").first.get_by_role("button", name="Details").click()
        self.expect_outline("First try", failed[0], "Retry 1", *failed, "Retry 2", *passed)

    def test_a_wait_of_another_journal_is_not_queueing(self) -> None:
        directory = self.start_worker()
        (first,) = self.submit("album", payload='{"args": []}')
        self.ended(first)
        (directory / "fixed").touch()
        fresh = self.retry(first, "complete", fresh=True)
        children = ["thumbs", "thumbnail(0)", "thumbnail(1)"]
        page = self.open("tasks")
        for task in first, fresh:
            page.goto(self.url(f"tasks/{task}"))
            self.expect_outline("First try", *children, "Retry 1", *children)
            self.expect_true_queueing(first, fresh)

    def test_a_wait_that_timed_out_keeps_its_name_when_it_is_reopened(self) -> None:
        self.start_worker()
        (first,) = self.submit("review", payload='{"args": []}')
        fresh = self.retry(first, "error", fresh=True)
        last = self.retry(fresh, "error")
        self.open(f"tasks/{last}")
        # On a slow machine, the wait can time out before its task is suspended.
        earlier = ["approved Signal"] if self.was_suspended(fresh) else []
        self.expect_outline("First try", "Retry 1", *earlier, "Retry 2", "approved Signal")
        self.expect_true_queueing(first, fresh, last)

    def test_a_run_grows_across_its_retry_its_wait_and_its_children(self) -> None:
        self.start_worker()
        (first,) = self.submit("fulfil", payload='{"args": ["A-1017"]}')
        retry = self.ended(first)["again"]
        page = self.open(f"tasks/{first}", role="reader")
        self.expect_heading('fulfil("A-1017")')
        expect(page.locator(".page-description")).to_have_text(first)
        expect(self.span("First try")).to_contain_text("Error · this task")
        expect(self.span("approved")).to_contain_text(re.compile("Signal.*so far"))

        self.api("POST", f"tasks/{retry}/signals", {"name": "approved"})
        expect(self.span("Retry 1")).to_contain_text("Complete")
        order = ["First try", "charge", "Retry 1", "approved", "email", "shipping", '"box"']
        expect(self.rows("Waterfall")).to_contain_text(order)
        expect(self.span('ship("lost")')).to_contain_text("Failed")
        expect(self.span('notify("A-1017")')).to_contain_text("Child task · Complete")
        expect(page.get_by_role("region", name="Waterfall")).not_to_contain_text(
            re.compile("~|so far")
        )
        version = self.span("Attempt 1").first.get_by_role("link", name="v1.4.2")
        expect(version).to_have_attribute("href", re.compile(r"/workers\?version=v1\.4\.2$"))
        page.get_by_role("link", name="Attempts").click()
        expect(self.rows("Attempts").get_by_role("link").first).to_have_text("v1.4.2")
        self.check_page()

        self.span("shipping").get_by_role("link").click()
        self.expect_heading("shipping")
        page.get_by_label("Breadcrumb").get_by_role("link", name='fulfil("A-1017")').click()
        self.assertEqual(self.opened("tasks"), retry)


class Spans(WaterfallTest):
    def test_bars_are_on_one_time_axis_which_zooms(self) -> None:
        task = self.run_journal(steps=[{"name": "old"}, {"name": "<b>new", "run_ms": 7}])
        found = self.ended(task)
        saved = self.api("GET", f"tasks/{task}/steps")["steps"][1]["created_at_ms"]
        self.open(f"tasks/{task}")
        for rows in self.rows("Waterfall"), self.rows("Durable steps"):
            expect(rows.filter(has_text="old")).to_contain_text("~")
            expect(rows.filter(has_text="<b>new")).to_contain_text("7ms")

        def shares() -> list[float]:
            bar = self.span("<b>new").locator(".waterfall-bar")
            return bar.evaluate("({style}) => [style.left, style.width].map(parseFloat)")

        total = found["ended_at_ms"] - found["created_at_ms"]
        for share, ms in zip(shares(), (saved - 7 - found["created_at_ms"], 7), strict=True):
            self.assertAlmostEqual(share, 100 * ms / total, places=2)
        self.span("<b>new").get_by_role("button", name="7ms").click()
        expect(self.button("Reset zoom")).to_be_visible()
        self.assertEqual(shares(), [0, 100])
        self.button("Reset zoom").click()
        self.assertLess(shares()[1], 100)

    def test_a_task_that_has_not_started_is_delayed_or_queued(self) -> None:
        self.put_code("job", "true")
        (delayed,) = self.submit("job", delay_ms=3_600_000)
        (queued,) = self.submit("job", pool="nowhere")
        page = self.open(f"tasks/{delayed}")
        expect(self.rows("Waterfall")).to_have_text([re.compile("Delayed.*so far")])
        page.goto(self.url(f"tasks/{queued}"))
        expect(self.rows("Waterfall")).to_have_text([re.compile("Queued.*so far")])
        self.api("POST", f"tasks/{queued}/cancel", {})
        expect(self.rows("Waterfall")).to_have_text([re.compile(r"Queued.*\d(ms|s|m)$")])

    def test_attempts_that_are_no_longer_listed_share_a_row(self) -> None:
        task = self.run_journal(sleeps=40)
        dropped = self.ended(task)["attempts"][0]["number"] - 1
        self.open(f"tasks/{task}")
        earlier = self.rows("Waterfall").filter(has_text=f"{dropped} earlier attempts")
        expect(earlier).to_contain_text("rows, longest: nap-")
        earlier.get_by_role("button", name="Details").click()
        expect(self.rows("Waterfall").filter(has_text="Sleep")).to_have_count(40)

    def test_a_thousand_steps_start_collapsed(self) -> None:
        steps = [{"name": f"row-{at}", "run_ms": 9 if at == 700 else 1} for at in range(1000)]
        self.open(f"tasks/{self.run_journal(steps=steps)}")
        attempt = self.span("Attempt 1")
        expect(attempt).to_contain_text(re.compile(r"1,00\d rows, longest"))
        self.assertLess(self.rows("Waterfall").count(), 5)
        attempt.get_by_role("button", name="Details").press("Enter")
        expect(self.span("row-999")).to_contain_text("1ms")
        self.link("Duration").click()
        expect(self.rows("Durable steps").first).to_contain_text("row-700")
        self.check_phone()

    def test_a_thousand_children_are_listed_on_request(self) -> None:
        self.put_code("thumbnail", "true")
        start = "import os, sys, urllib.request as r; e = os.environ; r.urlopen(r.Request("
        start += "'{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/task-groups'.format_map(e), "
        start += "sys.stdin.buffer.read(), {'Authorization': 'Bearer ' + e['BESSEMER_TOKEN']}))"
        command = f"python3 -c {shlex.quote(start)}"
        self.cli("code", "upload", "album", "--command", command, "--allow=invoke:*")
        tasks = [{"code": "thumbnail", "payload": str(at), "pool": "none"} for at in range(1000)]
        self.ended(*self.submit("album", payload=json.dumps({"tasks": tasks, "seal": True})))
        self.open("tasks?code=album")
        self.rows("Tasks").get_by_role("link").first.click()
        expect(self.span("1,000 × thumbnail")).to_contain_text("0 of 1000 complete")
        members = self.rows("Waterfall").filter(has_text="Pending")
        for count in 20, 200:
            expect(members).to_have_count(count)
            self.button("Show more members").click()
        expect(members).to_have_count(1000)
        expect(self.button("Show more members")).to_have_count(0)


class Headings(WaterfallTest):
    def test_a_task_is_named_by_its_call(self) -> None:
        self.put_code("job", "true")
        celery = {"args": [1], "kwargs": {"to": "<b>"}, "task": "job", "headers": {"a": "b" * 300}}
        cases = [
            ({"payload": json.dumps(celery)}, 'job(1, to="<b>")'),
            ({"payload": '{"args": []}'}, "job()"),
            ({"payload": "order\n4711"}, "job(order 4711)"),
            ({"payload": json.dumps({"args": ["x" * 9000]})}, f'job("{"x" * 59}…)'),
            ({"payload_base64": BINARY_BASE64}, "job"),
            ({}, "job"),
        ]
        page = self.open("tasks")
        for fields, title in cases:
            (task,) = self.submit("job", pool="nowhere", **fields)
            page.goto(self.url("tasks"))
            self.link(task if title == "job" else title).click()
            self.expect_heading(title)
            expect(page.locator(".page-description")).to_have_text(task)
        expect(self.button("Copy task id")).to_be_visible()

    def test_a_group_is_named_by_its_content(self) -> None:
        for code in "thumbnail", "publish_album":
            self.put_code(code, "true")
        tasks = [{"code": "thumbnail", "pool": "nowhere"}] * 12
        group = {"name": DIGEST, "tasks": tasks, "then": {"code": "publish_album"}}
        self.api("POST", "task-groups", {**group, "seal_within_ms": 1000})
        title = "12 × thumbnail, then publish_album"
        page = self.open()
        page.get_by_role("link", name=f"Task group failed: {title}").click()
        self.expect_heading(title)
        expect(page.locator(".page-description")).to_have_text(DIGEST)
        self.link("Groups").click()
        expect(self.link(title)).to_be_visible()
