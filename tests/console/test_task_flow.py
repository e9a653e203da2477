"""Task groups, limits and keys, and that forms keep a code package's defaults."""

import re

from console_support import expect, segment
from work_support import HOSTILE, WorkTest

NAME = "<img src=x> a/b?c#d %2F " + "w" * 120


class Groups(WorkTest):
    def test_progress_failures_callback_and_cancel(self) -> None:
        self.put_code("thumb", "if grep -q bad; then echo '<b>corrupt'; exit 1; fi")
        self.put_code("publish", "true")
        sealed = {"then": {"code": "publish"}, "seal": True}
        photos = [{"code": "thumb", "payload": name, "name": name} for name in ("good", "bad")]
        _, bad = self.api("POST", "task-groups", {"name": NAME, "tasks": photos, **sealed})["ids"]
        stuck = [{"code": "thumb", "pool": "elsewhere"}] * 52
        self.api("POST", "task-groups", {"name": "stuck", "tasks": stuck, "seal_within_ms": 1000})
        callback = self.api("GET", f"task-groups/{segment(NAME)}?wait_ms=30000")["callback"]["task"]

        page = self.open("tasks", role="member")
        self.link("Groups").click()
        expect(self.rows("Task groups")).to_contain_text(["0 of 52 ended", "2 of 2 ended"])
        self.check_page()
        page.get_by_label("State").select_option("complete")
        expect(self.rows("Task groups")).to_have_count(1)
        page.get_by_role("link", name="<img src=x>").click()
        self.link("Failed 1").click()
        expect(self.rows("Members")).to_have_text([re.compile(f"bad.*{bad}.*<b>corrupt")])
        expect(self.button("Cancel group")).to_have_count(0)
        self.check_page()
        self.link(bad).click()
        hint = self.api("GET", f"tasks/{bad}/explain")["group_hint"]
        expect(page.get_by_text(hint)).to_be_visible()
        page.get_by_role("link", name="Group <img src=x>").click()
        page.get_by_title(callback).click()
        expect(page.get_by_text("Callback of", exact=True)).to_be_visible()

        page.goto(self.url("tasks/groups/stuck"))
        expect(page.get_by_text("The group failed")).to_be_visible()
        self.button("Next").click()
        expect(self.rows("Members")).to_have_count(2)
        self.button("Cancel group").click()
        self.confirm("Cancel group and 52 tasks")
        self.until(lambda: self.api("GET", "task-groups/stuck")["cancelled"] == 52)
        expect(self.button("Cancel group")).to_have_count(0)


class Reader(WorkTest):
    def test_a_failed_group_needs_attention_and_nothing_is_offered(self) -> None:
        self.put_code("job", "true")
        self.api("POST", "task-groups", {"name": "forgotten", "seal_within_ms": 1000})
        self.api("POST", "task-groups", {"name": "filling"})
        page = self.open("tasks/groups/filling", role="reader")
        expect(page.get_by_text("The group is not sealed")).to_be_visible()
        expect(self.button("Cancel group")).to_have_count(0)
        page.goto(self.url("code/job/limits"))
        expect(page.get_by_text("No task with a key")).to_be_visible()
        expect(self.button("Edit limits")).to_have_count(0)
        message = self.api("GET", "task-groups/forgotten?wait_ms=30000")["message"]
        page.goto(self.url())
        page.get_by_role("link", name="Task group failed: forgotten").click()
        expect(page.locator(".notice")).to_contain_text(message)


class Limits(WorkTest):
    def test_busiest_keys_and_changing_limits(self) -> None:
        self.put_code("sms", "true", limits={"key_rate": "1/h", "rate": "100/s"})
        first, _, last = self.submit("sms", 3, key=NAME)
        self.ended(first)
        self.ended(self.submit("sms", 2, key="small")[0])
        page = self.open("code/sms/limits", role="member")
        expected = [re.compile("<img.*20Rate per key"), re.compile("small10Rate per key")]
        expect(self.rows("Busiest keys")).to_have_text(expected)
        self.check_page()
        page.get_by_role("link", name="<img src=x>").click()
        expect(self.rows("Tasks")).to_have_count(3)
        self.link(last).click()
        expect(page.locator(".notice")).to_contain_text("1/h")
        self.check_phone()

        page.goto(self.url("code/sms/limits"))
        self.button("Edit limits").click()
        self.field("Rate").fill("fast")
        self.confirm("Save")
        self.expect_error("rate")
        self.check_page()
        self.field("Rate").fill("500/s")
        self.field("Rate per key").fill("")
        self.field("Concurrency").fill("7")
        self.field("Concurrency per key").fill("2")
        self.confirm("Save")
        expect(page.get_by_text("At most 2")).to_be_visible()
        self.assertEqual(self.ended(last)["state"], "complete")
        limits = {"concurrency_max": 7, "key_concurrency": 2, "rate": "500/s"}
        code = self.api("GET", "codes/sms")
        self.assertEqual((code["revision"], code["limits"]), (1, limits))

        self.button("New revision").click()
        self.confirm("Create revision")
        expect(page.get_by_text("Revision 2", exact=True)).to_be_visible()
        self.assertEqual(self.api("GET", "codes/sms")["limits"], limits)


class Defaults(WorkTest):
    def values(self, path: str, *names: str) -> list[object]:
        found = self.api("GET", path)
        return [found.get(name) for name in names]

    def test_a_revision_keeps_changes_and_removes_them(self) -> None:
        settings = {"pool": "default", "timeout_ms": 90_000, "memory_mib": 64}
        settings |= {"retries": 50, "retry_delay_max_ms": 60_000}
        self.put_code("kept", "true", **settings)
        page = self.open("code/kept/settings")
        expect(page.get_by_text("64 MiB")).to_be_visible()
        expect(page.get_by_text("doubling up to")).to_be_visible()
        self.button("New revision").click()
        self.confirm("Create revision")
        expect(page.get_by_text("Revision 2", exact=True)).to_be_visible()
        self.assertEqual(self.values("codes/kept", *settings), list(settings.values()))
        self.button("New revision").click()
        self.dialog().get_by_text("Retries, limits and environment").click()
        for label in ("Default pool", "Default timeout", "Back off up to"):
            self.field(label).fill("")
        self.field("Memory in MiB").fill("128")
        self.confirm("Create revision")
        expect(page.get_by_text("128 MiB")).to_be_visible()
        self.assertEqual(self.values("codes/kept", *settings), [None, None, 128, 50, None])

    def test_run_edit_and_retry(self) -> None:
        self.put_code("big", "true", pool="large", timeout_ms=90_000)
        allow = ["read:big", "invoke:big", "manage:big"]
        page = self.open("code/big", token=self.api("POST", "tokens", {"allow": allow})["token"])
        self.button("Run").click()
        self.field("Key").fill("acme")
        self.confirm("Run task")
        names, expected = ("pool", "timeout_ms", "key"), ["large", 90_000, "acme"]
        self.assertEqual(self.values(f"tasks/{self.opened('tasks')}", *names), expected)

        (task,) = self.submit("big", key="acme", unique="digest", label=HOSTILE)
        self.api("POST", f"tasks/{task}/cancel")
        page.goto(self.url(f"tasks/{task}"))
        expect(page.get_by_text("digest", exact=True)).to_be_visible()

        def edit() -> None:
            self.button("Edit and retry").click()
            self.field("Payload").fill("edited")
            self.field("Label").fill("another job")
            self.confirm("Run task")

        edit()
        edited = self.opened("tasks", other_than=task)
        self.assertEqual(self.values(f"tasks/{edited}", *names, "unique"), [*expected, "digest"])
        page.go_back()
        edit()
        self.expect_error(f"Task {edited} has the same unique value")
        page.keyboard.press("Escape")

        self.api("POST", f"tasks/{edited}/cancel")
        self.button("Retry").click()
        self.field("Pool").fill("default")
        self.confirm("Retry 1 task")
        self.assertEqual(self.ended(self.opened("tasks", other_than=task))["state"], "complete")

    def test_an_edit_keeps_the_job_and_does_not_revive_a_superseded_one(self) -> None:
        self.put_code("draft", "true", pool="nowhere")
        (old,) = self.submit("draft", payload="1", unique="doc", supersede=1, reference="doc")
        (new,) = self.submit("draft", payload="2", unique="doc", supersede=2, reference="doc")
        self.api("POST", f"tasks/{new}/cancel")
        page = self.open(f"tasks/{old}")
        self.button("Edit and retry").click()
        self.field("Payload").fill("outdated")
        self.confirm("Run task")
        self.assertEqual(self.opened("tasks", other_than=old), new)
        expect(page.get_by_text(f"the newer task {new} stands for it")).to_be_visible()

        expect(page.get_by_role("heading", level=1)).to_contain_text("2")
        self.button("Edit and retry").click()
        self.field("Payload").fill("edited")
        self.field("Label").fill("another job")
        self.confirm("Run task")
        self.expect_error("A newer job can supersede this one")
        self.field("Label").fill("")
        self.confirm("Run task")
        edited = f"tasks/{self.opened('tasks', other_than=new)}"
        self.assertEqual(self.values(edited, "payload", "supersede"), ["edited", 2])

    def test_saving_keeps_the_options_of_a_worker_and_a_subscriber(self) -> None:
        self.put_code("kept", "true", pool="nowhere")
        task = {"code": "kept", "label": "blue"}
        self.api("PUT", "queues/pulled", {"worker": {"code": "kept", "task": task}})
        subscribers = [{"name": "one", "url": "ironworker:///kept", "task": task}]
        self.api("PUT", "queues/pushed", {"type": "unicast", "push": {"subscribers": subscribers}})
        page = self.open("queues/pulled/settings")
        self.button("Edit settings").click()
        self.field("Batch size").fill("5")
        self.confirm("Save")
        self.expect_no_dialog()
        page.goto(self.url("queues/pushed/subscribers"))
        self.button("Edit one").click()
        self.confirm("Save")
        self.expect_no_dialog()
        (subscriber,) = self.api("GET", "queues/pushed/subscribers")["subscribers"]
        for saved in self.api("GET", "queues/pulled")["worker"], subscriber:
            self.assertEqual(saved["task"]["label"], "blue")

    def test_a_schedule_has_every_option_that_applies(self) -> None:
        self.put_code("sync", "true")
        task = {"code": "sync", "unique": "acme", "replace": True, "reference": "r", "cost": 3}
        schedules = [{"task": task, "cron": "0 0 29 2 *"}]
        (schedule,) = self.api("POST", "schedules", {"schedules": schedules})["ids"]
        self.open(f"schedules/{schedule}")
        self.button("Edit").click()
        self.dialog().get_by_text("Label, limits and missed runs").click()
        expect(self.field("Unique")).to_have_value("acme")
        expect(self.field("Once")).to_have_count(0)
        self.field("Replace").uncheck()
        self.field("Cost").fill("tokens=5")
        self.confirm("Save")
        self.expect_no_dialog()
        saved = self.api("GET", f"schedules/{schedule}")["task"]
        names = "unique", "replace", "reference", "cost", "limit_costs"
        self.assertEqual(
            [saved.get(name) for name in names], ["acme", None, "r", None, {"tokens": 5}]
        )

    def test_a_queue_worker_follows_later_defaults(self) -> None:
        self.put_code("worker", "true")
        page = self.open("queues")
        self.button("Create queue").first.click()
        self.field("Queue name").fill("jobs")
        self.field("Function").fill("worker")
        self.confirm("Create")
        self.link("Settings").click()
        self.button("Edit settings").click()
        self.field("Batch size").fill("5")
        self.confirm("Save")
        self.expect_no_dialog()
        self.put_code("worker", "true", pool="large", timeout_ms=90_000)
        worker = self.api("GET", "queues/jobs")["worker"]
        self.assertEqual(worker, {"code": "worker", "pool": "", "batch": 5})
        page.reload()
        expect(page.get_by_text("Function's default")).to_be_visible()

    def test_a_schedule_returns_to_them(self) -> None:
        self.put_code("yearly", "true", pool="large", timeout_ms=90_000)
        task = {"code": "yearly", "pool": "own", "timeout_ms": 5000, "key": "acme"}
        schedules = [{"task": task, "cron": "0 0 29 2 *"}]
        (schedule,) = self.api("POST", "schedules", {"schedules": schedules})["ids"]
        page = self.open(f"schedules/{schedule}")
        for changes, key in (({"Pool": "", "Timeout": ""}, "acme"), ({"Key": "other"}, "other")):
            self.button("Edit").click()
            self.dialog().get_by_text("Label, limits and missed runs").click()
            for label, value in changes.items():
                self.field(label).fill(value)
            self.confirm("Save")
            self.expect_no_dialog()
            expect(page.get_by_text(key, exact=True)).to_be_visible()
            expect(page.get_by_text("Function's default")).to_have_count(2)
