"""Shared limits, the settings of keys, retention, and deleting a task."""

import re

from console_support import expect
from work_support import WorkTest

KEY = "<img src=x> a/b?c#d"


class SharedLimits(WorkTest):
    def test_a_function_joins_a_limit_whose_keys_have_settings(self) -> None:
        self.api("PATCH", "limits/stripe", {"rate": "100/s"})
        self.api("PATCH", "limits/tokens", {"rate": "2000000/m"})
        self.put_code("charge", "true")
        page = self.open("code/charge/limits", role="member")
        self.button("Edit limits").click()
        self.field("Shared limits").fill("unknown")
        self.field("Unfinished tasks").fill("50")
        self.field("Keep failures for").fill("30d")
        self.confirm("Save")
        self.expect_error("unknown")
        self.check_page()
        self.field("Shared limits").fill("stripe, tokens")
        self.confirm("Save")
        expect(self.link("tokens")).to_be_visible()
        self.link("stripe").click()
        month = 30 * 86_400_000
        limits = {"limit": "stripe,tokens", "unfinished_max": 50, "keep_failures_ms": month}
        self.assertEqual(self.api("GET", "codes/charge")["limits"], limits)

        self.button("Set a key").click()
        self.field("Key").fill(KEY)
        self.field("Concurrency").fill("20")
        self.field("Paused").check()
        self.confirm("Save")
        expect(self.rows("Key settings")).to_contain_text([f"{KEY}PausedAt most 20"])
        self.button("Edit limits").click()
        self.field("Concurrency").fill("7")
        self.confirm("Save")
        self.expect_no_dialog()
        self.button("Pause").click()
        expect(self.button("Resume")).to_be_visible()
        self.check_page()
        self.link("Shared limits").click()
        expect(self.rows("Shared limits").first).to_have_text("stripePaused100/s100 of 7")
        self.check_page()
        self.link("stripe").click()
        self.button("Resume").click()
        expect(self.button("Pause")).to_be_visible()

        [task] = self.submit("charge", key=KEY)
        self.link("charge").click()
        self.link("Limits and keys").click()
        expect(self.rows("Busiest keys")).to_contain_text(["Paused under stripe or tokens"])
        self.check_page()
        self.button("Resume key").click()
        self.assertEqual(self.ended(task)["state"], "complete")
        keys = self.api("GET", "limits/stripe/key-settings")["keys"]
        self.assertEqual(keys, [{"key": KEY, "concurrency": 20}])

        self.button("Edit limits").click()
        for label in ("Shared limits", "Unfinished tasks", "Keep failures for"):
            self.field(label).fill("")
        self.confirm("Save")
        self.expect_no_dialog()
        self.assertFalse(self.api("GET", "codes/charge").get("limits"))
        page.goto(self.url("project/quotas"))
        expect(page.get_by_text("1 of 100,000")).to_be_visible()

    def test_only_an_owner_deletes_a_task(self) -> None:
        self.put_code("export", "true")
        [task] = self.submit("export")
        self.ended(task)
        self.open(f"tasks/{task}", role="member")
        expect(self.button("Retry")).to_be_visible()
        expect(self.button("Delete")).to_have_count(0)
        page = self.open("tasks/history")
        history = self.rows("Task history").filter(has_text="export")
        expect(history).to_contain_text(re.compile("The oldest ended .*1 task .*kept for 7"))
        self.check_page()
        page.goto(self.url(f"tasks/{task}"))
        self.button("Delete").click()
        self.confirm("Delete task")
        expect(page.get_by_text("No tasks match")).to_be_visible()
        self.assertEqual(self.api("GET", "tasks?code=export")["tasks"], [])
