"""A bad deploy from its notification to its rollback, and the Applications page."""

import contextlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from console_support import expect
from testkit import temporary_directory
from testkit.receiver import Receiver
from work_support import WorkTest

DAY_MS = 86_400_000
LOAD_TASKS_MAX = 60


class ApplicationTest(WorkTest):
    def setUp(self) -> None:
        self.source = self.enterContext(temporary_directory())

    def deploy(self, script: str, settings: str = "") -> None:
        (self.source / "charge.sh").write_text(script)
        manifest = f'name = "shop"\n[code.charge]\nfile = "charge.sh"\n{settings}\n'
        (self.source / "bessemer.app.toml").write_text(manifest)
        self.cli("deploy", "--move-waiting", "--token", self.token("member"), cwd=self.source)

    def last_try(self, task: str) -> dict[str, Any]:
        found = self.ended(task)
        return self.last_try(found["again"]) if "again" in found else found


class Incident(ApplicationTest):
    @contextlib.contextmanager
    def load(self, tasks: list[str]) -> Iterator[None]:
        stop = threading.Event()

        def submit() -> None:
            while not stop.wait(0.3) and len(tasks) < LOAD_TASKS_MAX:
                # A backlog on the good revision would use up the bad one's burst without failing.
                code = self.api("GET", "codes/charge")
                if code["revision"] > 1 or not code["waiting"]:
                    tasks.extend(self.submit("charge"))

        with ThreadPoolExecutor(1) as pool:
            submitting = pool.submit(submit)
            try:
                yield
            finally:
                stop.set()
                submitting.result()

    def test_a_bad_deploy_is_reported_and_undone_within_five_clicks(self) -> None:
        receiver = self.enterContext(Receiver())

        def messages() -> list[dict[str, Any]]:
            # Delivery is at least once, and a repeat has the same id.
            bodies = {one.headers["webhook-id"]: one.body for one in receiver.requests()}
            return [json.loads(body) for body in bodies.values()]

        self.cli("notify", "add", "on-call", "--url", receiver.url())
        self.addCleanup(self.api, "DELETE", "notifications/on-call")
        self.deploy("echo charged")
        tasks = self.submit("charge", 3)
        with self.load(tasks):
            self.ended(tasks[0])
            # Two typos: one fails every task, and the other builds up a backlog.
            self.deploy("ecoh charged", 'rate = "1/h"\nburst = 8')
            tasks.extend(self.submit("charge", 30))
            (later,) = self.submit("charge", delay_ms=DAY_MS)
            due = self.api("GET", f"tasks/{later}")["delayed_until_ms"]
            (item,) = self.until(messages, "the notification")[0]["appeared"]
            self.assertEqual((item["kind"], item["subject"]), ("tasks_failed", "charge"))

            page = self.new_page()
            page.goto(item["link"])
            with self.counting_clicks(5):
                page.get_by_label("Token").fill(self.token("member"))
                page.keyboard.press("Enter")
                expect(self.rows("Failures by cause")).to_contain_text(["ecoh"])
                expect(page.locator(".notice")).to_contain_text("by test-member")
                self.check_page()
                self.link("Open application").click()
                expect(self.rows("Changes of deployment 2")).to_contain_text(["none → 1/h"])
                expect(page.get_by_text("1 function has unresolved failures")).to_be_visible()
                self.check_page()
                self.button("Roll back").click()
                expect(self.rows("Changes of the rollback")).to_contain_text(["1/h → none"])
                self.check_page()
                self.confirm("Roll back to #1")
                expect(self.dialog().get_by_role("status")).to_have_text(
                    "Deployment #1 is restored."
                )

        self.assertEqual({self.last_try(task)["state"] for task in tasks}, {"complete"})
        found = self.api("GET", f"tasks/{later}")
        self.assertEqual((found["revision"], found["delayed_until_ms"]), (3, due))
        self.until(lambda: messages()[-1]["cleared"], "the notice that it cleared")
        _, last = messages()
        self.assertEqual([one["subject"] for one in last["cleared"]], ["charge"])
        self.confirm("Close")
        expect(page.get_by_role("heading", name="#3 Rollback to #1")).to_contain_text("Current")
        expect(page.get_by_role("main").locator(".tone-bad, .text-bad")).to_have_count(0)


class NothingToRestore(ApplicationTest):
    def test_a_rollback_without_effect_is_not_reported_as_done(self) -> None:
        self.deploy("true")
        self.deploy("false")
        page = self.open("applications/shop", role="member")
        self.button("Roll back").click()
        expect(self.rows("Changes of the rollback")).to_contain_text(["charge"])
        self.api("DELETE", "codes/charge")
        self.confirm("Roll back to #1")
        expect(self.dialog().get_by_role("status")).to_have_text("Nothing was restored.")
        expect(self.dialog()).not_to_contain_text("Rolled back")

        page.reload()
        self.button("Roll back").click()
        expect(self.dialog()).to_contain_text("can restore nothing")
        expect(self.dialog().locator(".notice")).to_contain_text("charge")
        expect(self.dialog().get_by_role("button", name="Roll back to #1")).to_be_disabled()


class History(ApplicationTest):
    def test_a_rollback_names_what_it_leaves_and_follows_running_tasks(self) -> None:
        gate = self.source / "gate"
        pinned = 'revision = "pinned"\nmax_concurrency = 8\n'
        self.deploy("true", pinned)
        self.deploy(
            f"for _ in $(seq 3000); do [ -e {gate} ] && break; sleep 0.1; done; exit 1",
            pinned + 'env = { KEY = "not for history" }\n[queues.receipts]',
        )
        self.cli("code", "limits", "charge", "--max-concurrency", 2)
        self.submit("charge", 2, delay_ms=DAY_MS)
        (running,) = self.submit("charge")
        self.until(lambda: self.api("GET", f"tasks/{running}")["state"] == "running")

        page = self.open("applications", role="reader")
        expect(self.rows("Applications")).to_contain_text(["by test-member"])
        self.check_page()
        self.link("shop").click()
        expect(self.rows("Changes by hand")).to_contain_text(["8 → 2"])
        expect(page.get_by_role("main")).not_to_contain_text("not for history")
        expect(page.get_by_role("button", name="Roll back")).to_have_count(0)
        page.get_by_role("link", name="Resources").click()
        expect(self.link("receipts")).to_be_visible()
        self.check_page()

        page = self.open("code/charge", role="member")
        self.link("shop").click()
        self.button("Roll back to #1").click()
        expect(self.dialog().locator(".notice")).to_contain_text("queue receipts")
        self.field("Move 2 waiting tasks to the restored code").uncheck()
        self.check_page()
        self.confirm("Roll back to #1")
        status = self.dialog().get_by_role("status")
        expect(status).to_contain_text("Waiting for 1 task")
        gate.touch()
        expect(status).to_have_text("Deployment #1 is restored.")
        self.assertEqual(self.last_try(running)["state"], "complete")
        self.check_page()
        self.confirm("Close")

        self.button("Move to newest").click()
        self.confirm("Move 2 tasks")
        expect(page.get_by_text("tasks wait on older revisions")).to_have_count(0)
        self.assertNotIn("waiting_on_older_revisions", self.api("GET", "codes/charge"))

        self.cli("code", "upload", "charge", "--command", "false")
        self.cli("code", "pause", "charge")
        page.reload()
        expect(self.rows("Changes by hand")).to_contain_text(["3 → 4"])
        self.button("Roll back").click()
        expect(self.dialog()).to_contain_text("charge starts no tasks until you resume it")
        self.check_page()
        self.confirm("Roll back to #3")
        expect(status).to_have_text("Deployment #3 is restored.")
        expect(self.dialog()).to_contain_text("Still paused")
