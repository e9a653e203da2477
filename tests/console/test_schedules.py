"""The Schedules page: time zones, the preview, and every action."""

import re
import time
from typing import Any

from console_support import expect
from work_support import BINARY_BASE64, HOSTILE, WorkTest

MARCH_24_2040_UTC_MS = 2_216_160_000_000
HOUR_MS = 3_600_000


class Schedules(WorkTest):
    def create(self, **definition: Any) -> str:
        return self.api("POST", "schedules", {"schedules": [definition]})["ids"][0]

    def read(self, schedule: str) -> dict[str, Any]:
        return self.api("GET", f"schedules/{schedule}")

    def expect_preview(self, *rows: str) -> None:
        preview = self.dialog().locator("tbody tr")
        expect(preview).to_have_text([re.compile(row) for row in rows])

    def test_a_schedule_is_named_and_renamed(self) -> None:
        self.put_code("report", "true")
        page = self.open("schedules", role="member")
        self.button("Create schedule").click()
        self.field("Function").fill("report")
        self.field("Name").fill("first")
        self.field("Cron expression").fill("@yearly")
        self.confirm("Create")
        self.assertEqual(self.opened("schedules"), self.read("first")["id"])
        self.button("Edit").click()
        self.field("Name").fill("second")
        self.confirm("Save")
        expect(page.get_by_role("heading", level=1)).to_have_text("second")

    def test_create_in_another_time_zone(self) -> None:
        self.put_code("report", "true")
        page = self.open("schedules", role="member", timezone_id="Asia/Tokyo")
        self.button("Create schedule").click()
        expect(self.field("Time zone")).to_have_value("Asia/Tokyo")
        self.field("Function").fill("missing")
        self.field("Cron expression").fill("61 * * * *")
        expect(self.dialog().locator(".schedules-preview .notice")).to_contain_text("61")
        self.field("Cron expression").fill("30 3 * * *")
        self.field("Time zone").fill("Mars/Olympus")
        expect(self.dialog().locator(".schedules-preview .notice")).to_contain_text("Mars/Olympus")
        self.field("Time zone").fill("Europe/Berlin")
        self.field("Start").fill("2040-03-24T09:00")
        # Berlin's clocks change on March 25, and Tokyo's never do.
        runs = ("Mar 24, 2040, 11:30.*03:30", "Mar 25, 2040, 10:30.*03:30", "Mar 26, 2040, 10:30")
        self.expect_preview(*runs)
        self.dialog().get_by_text("Label, limits and missed runs").click()
        self.field("Label").fill("nightly")
        self.field("Run limit").fill("2")
        self.field("If runs overlap").select_option("skip")
        self.field("Payload").fill("{}")
        self.expect_preview(*runs[:2])
        self.confirm("Create")
        self.expect_error("missing")
        self.check_page()
        self.field("Function").fill("report")
        self.confirm("Create")

        found = self.read(self.opened("schedules"))
        self.assertEqual(found["next_at_ms"], MARCH_24_2040_UTC_MS + HOUR_MS * 5 // 2)
        self.assertEqual(
            [found[name] for name in ("cron", "time_zone", "runs_max", "overlap")],
            ["30 3 * * *", "Europe/Berlin", 2, "skip"],
        )
        self.assertEqual((found["task"]["label"], found["task"]["payload"]), ("nightly", "{}"))
        expect(self.rows("Next runs")).to_have_text([re.compile(run) for run in runs[:2]])
        expect(page.get_by_role("columnheader", name="Your time (Asia/Tokyo)")).to_be_visible()
        self.link("Schedules").click()
        expect(self.rows("Schedules").filter(has_text="nightly")).to_contain_text("2040, 11:30")

    def test_an_edit_changes_only_what_was_edited(self) -> None:
        self.put_code("sync", "true")
        task = {
            "code": "sync",
            "payload_base64": BINARY_BASE64,
            "priority": "high",
            "label": "a\nb",
        }
        end = MARCH_24_2040_UTC_MS + 12_345
        schedule = self.create(task=task, cron="0 0 1 1 *", end_at_ms=end, runs_max=500)
        before = self.read(schedule)
        self.open(f"schedules/{schedule}", timezone_id="America/New_York")

        def save() -> dict[str, Any]:
            """Checks that the schedule's next run is the one that the preview showed."""
            previewed = self.dialog().locator("tbody time").first.get_attribute("datetime") or ""
            self.confirm("Save")
            self.expect_no_dialog()
            shown = self.rows("Next runs").locator("time").first
            expect(shown).to_have_attribute("datetime", previewed)
            return self.read(schedule)

        self.button("Edit").click()
        self.assertEqual(save(), before)

        self.button("Edit").click()
        expect(self.field("Start")).to_have_value("")
        self.field("Cron expression").fill("0 12 1 * *")
        self.expect_preview(*["12:00"] * 3)
        self.dialog().get_by_text("Label, limits and missed runs").click()
        self.field("Run limit").fill("")
        self.field("Priority").select_option("")
        found = save()
        del before["task"]["priority"]
        self.assertEqual(found["task"], before["task"])
        self.assertEqual(
            [found.get(name) for name in ("cron", "time_zone", "end_at_ms", "runs_max")],
            ["0 12 1 * *", "UTC", end, None],
        )

        self.button("Edit").click()
        self.field("Runs").select_option("interval")
        self.field("Interval").fill("9s")
        self.confirm("Save")
        self.expect_error("at least 10s")
        self.field("Interval").fill("1h30m")
        self.field("Start").fill("2039-01-01T08:00")
        self.expect_preview("2039, 08:00", "09:30", "11:00")
        found = save()
        self.assertEqual((found["every_ms"], found.get("cron")), (90 * 60_000, None))

        self.button("Edit").click()
        self.field("Runs").select_option("once")
        self.field("Payload").fill("text")
        self.expect_preview("2039, 08:00")
        found = save()
        self.assertEqual((found.get("every_ms"), found["task"]["payload"]), (None, "text"))

    def test_an_interval_that_has_begun_keeps_its_phase(self) -> None:
        self.put_code("tick", "true")
        start = int(time.time() * 1000) - HOUR_MS // 2
        schedule = self.create(task={"code": "tick"}, every_ms=HOUR_MS, start_at_ms=start)
        self.until(lambda: self.read(schedule)["runs"])
        self.open(f"schedules/{schedule}")
        self.button("Edit").click()
        self.field("Interval").fill("5h")
        first = self.dialog().locator("tbody time").first
        expect(first).to_contain_text("in 4h")
        previewed = first.get_attribute("datetime") or ""
        self.confirm("Save")
        expect(self.rows("Next runs").locator("time").first).to_have_attribute(
            "datetime", previewed
        )
        self.assertEqual(self.read(schedule)["runs"], 1)

    def test_run_pause_and_cancel(self) -> None:
        self.put_code(HOSTILE, "exit 1")
        schedule = self.create(task={"code": HOSTILE, "payload": HOSTILE}, cron="@yearly")
        page = self.open(f"schedules/{schedule}", role="member")
        self.button("Run now").click()
        self.confirm("Run 1 task")
        task = self.opened("tasks")
        self.assertEqual(self.ended(task)["schedule"], schedule)
        self.link(schedule).click()
        expect(self.rows("Recent tasks")).to_have_text([re.compile(f"{task}Error")])

        self.button("Pause").click()
        expect(page.get_by_text("If it is resumed now")).to_be_visible()
        self.assertEqual(self.read(schedule)["state"], "paused")
        self.check_page()
        self.button("Resume").click()
        expect(self.button("Pause")).to_be_visible()
        self.assertEqual(self.read(schedule)["state"], "active")

        self.button("Cancel schedule").click()
        self.check_page()
        self.confirm("Cancel schedule")
        expect(page.get_by_text("No more runs")).to_be_visible()
        expect(self.button("Edit")).to_have_count(0)
        self.assertEqual(self.read(schedule)["state"], "cancelled")
        self.link("All tasks").click()
        expect(self.rows("Tasks")).to_have_text([re.compile(task)])
        page.get_by_role("link", name="Schedules", exact=True).click()
        self.link("Error").click()
        self.assertEqual(self.opened("tasks"), task)

    def test_a_run_without_a_task_says_why(self) -> None:
        self.put_code("gone", "true")
        schedule = self.create(task={"code": "gone"}, start_at_ms=MARCH_24_2040_UTC_MS)
        self.create(task={"code": "gone", "label": HOSTILE}, cron="@yearly")
        self.api("POST", f"schedules/{schedule}/pause")
        self.api("PATCH", f"schedules/{schedule}", {"start_at_ms": 0})
        self.api("DELETE", "codes/gone")
        self.api("POST", f"schedules/{schedule}/resume")
        message = self.until(lambda: self.read(schedule)["message"])
        page = self.open("schedules", role="reader")
        expect(self.rows("Schedules").filter(has_text=message)).to_have_count(1)
        expect(self.button("Create schedule")).to_have_count(0)
        self.check_page()
        self.link("gone").click()
        expect(page.locator(".notice")).to_contain_text(message)
        expect(page.locator(".stat").filter(has_text="Failed to start")).to_contain_text("1")


class Skipping(WorkTest):
    def test_runs_that_are_skipped_behind_a_task_are_flagged(self) -> None:
        self.put_code("sync", "true")
        body = {"name": "stock", "task": {"code": "sync"}, "every_ms": 10_000, "overlap": "skip"}
        self.api("POST", "schedules", {"schedules": [body]})
        self.addCleanup(self.cli, "schedule", "cancel", "stock")
        self.until(lambda: self.api("GET", "schedules/stock").get("last_success_task"))
        self.api("POST", "codes/sync/pause")
        self.until(lambda: self.api("GET", "schedules/stock").get("skipped_in_a_row"))
        found = self.api("GET", "schedules/stock")
        page = self.open("schedules", role="reader")
        expect(page.locator('td[data-label="Last success"] time')).to_be_visible()
        self.check_page()
        self.rows("Schedules").get_by_role("link", name="skipped").click()
        expect(page.locator(".notice")).to_contain_text(found["running_task"])
        self.check_page()
        page.get_by_role("link", name="Last success").click()
        self.assertEqual(self.opened("tasks"), found["last_success_task"])
