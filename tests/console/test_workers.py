"""A bad release of worker code from its notification to its pause, and the Workers page."""

import json
import re
from typing import Any

from console_support import expect
from releases import Releases
from testkit.receiver import Receiver
from work_support import WorkTest

GOOD = """
import os
import time

import bessemer

CURRENCY = "EUR"

@bessemer.task(retries=0)
def charge(order, gate=None):
    while gate and not os.path.exists(f"../{gate}"):
        time.sleep(0.05)
    rate = {"EUR": 1}[CURRENCY]
    with open("../ledger", "a") as ledger:
        print(order * rate, file=ledger)
"""
BAD = GOOD.replace('CURRENCY = "EUR"', 'CURRENCY = "EURO"')


class WorkersTest(WorkTest):
    def setUp(self) -> None:
        self.releases = self.enterContext(Releases(self.nodes, self.project, "shop"))

    def charge(self, *args: object) -> str:
        return self.submit("charge", payload=json.dumps({"args": args}))[0]

    def hold(self, order: int, gate: str) -> str:
        """Occupies a worker's process until `release`."""
        task = self.charge(order, gate)
        self.until(lambda: self.api("GET", f"tasks/{task}")["state"] == "running")
        return task

    def release(self, gate: str) -> None:
        (self.releases.directory / gate).touch()

    def ledger(self) -> list[int]:
        return sorted(map(int, (self.releases.directory / "ledger").read_text().split()))

    def outcome(self, task: str) -> tuple[str, str]:
        """The state in which a task ends, and the version that ran it."""
        found = self.ended(task)
        return found["state"], found["attempts"][-1]["version"]

    def retry_of(self, task: str) -> str:
        return self.api("GET", f"tasks/{task}")["again"]


class Incident(WorkersTest):
    def test_a_bad_release_is_named_paused_and_retried_within_four_clicks(self) -> None:
        receiver = self.enterContext(Receiver())

        def messages() -> list[dict[str, Any]]:
            # Delivery is at least once, and a repeat has the same id.
            bodies = {one.headers["webhook-id"]: one.body for one in receiver.requests()}
            return [json.loads(body) for body in bodies.values()]

        self.cli("notify", "add", "on-call", "--url", receiver.url())
        self.addCleanup(self.api, "DELETE", "notifications/on-call")
        good = self.releases.commit(GOOD)[:7]
        self.releases.start()
        # The good worker is busy, so the next tasks are certain to go to the new one.
        held = self.hold(0, "gate")
        bad = self.releases.commit(BAD)[:7]
        self.releases.start()
        failed = [self.charge(order) for order in range(1, 6)]
        self.assertEqual({self.outcome(task) for task in failed}, {("error", bad)})
        self.release("gate")
        self.assertEqual(self.outcome(held), ("complete", good))

        (item,) = self.until(messages, "the notification")[0]["appeared"]
        self.assertEqual((item["kind"], item["subject"]), ("tasks_failed", "charge"))
        self.assertIn(f"first appeared in version {bad} of shop", item["detail"])
        self.assertNotIn(good, item["detail"])

        page = self.new_page()
        page.goto(item["link"])
        with self.counting_clicks(4):
            page.get_by_label("Token").fill(self.token("member"))
            page.keyboard.press("Enter")
            expect(self.rows("Failures by cause")).to_contain_text([re.compile(f"KeyError.*{bad}")])
            expect(page.locator(".notice")).to_contain_text(f"first appeared in version {bad}")
            expect(page.get_by_role("main")).not_to_contain_text(re.compile(f"{good}|deployed"))
            self.button("Pause version").click()
            expect(self.dialog()).to_contain_text(f"{good} on 1 worker")
            expect(self.field("Retry 5 failed tasks")).to_be_checked()
            self.confirm("Pause version")
            status = self.dialog().get_by_role("status")
            expect(status).to_have_text("No new task starts on this version.")

        # The bad worker is idle and the good one is busy, but only the good one gets the tasks.
        retries = [self.retry_of(task) for task in failed]
        later = [self.hold(6, "second"), self.charge(7), self.charge(8)]
        self.release("second")
        self.assertEqual({self.outcome(task) for task in retries + later}, {("complete", good)})
        self.assertEqual(self.ledger(), list(range(9)))
        self.until(lambda: messages()[-1]["cleared"], "the notice that it cleared")
        self.assertEqual([len(message["appeared"]) for message in messages()], [1, 0])


class Pausing(WorkersTest):
    def test_the_last_version_is_paused_after_a_warning_and_resumed(self) -> None:
        commit = self.releases.commit(GOOD)
        self.releases.start("--release", "v1")
        held = self.hold(1, "gate")
        page = self.open("workers", role="member")
        expect(self.rows("Versions")).to_contain_text([re.compile(f"v1.*{commit[:12]}")])
        expect(self.rows("Workers")).to_contain_text([re.compile("v1.*Active.*1 of 1 busy")])
        self.check_page()
        self.rows("Workers").get_by_role("link").first.click()
        running = self.rows("Running tasks").get_by_role("link").first
        expect(running).to_have_attribute("href", re.compile(f"/tasks/{held}$"))
        expect(page.get_by_role("region", name="Functions")).to_contain_text("charge")
        self.check_page()

        self.button("Pause version").click()
        warning = self.dialog().locator(".notice")
        expect(warning).to_contain_text("No other worker is left for 1 function")
        expect(warning).to_contain_text("charge")
        self.field("Retry any failed tasks").uncheck()
        self.check_page()
        self.confirm("Pause version")
        expect(self.dialog().get_by_role("status")).to_contain_text("No new task starts")
        self.confirm("Close")
        expect(page.locator(".page-title")).to_contain_text("Paused")
        self.release("gate")
        self.assertEqual(self.outcome(held), ("complete", "v1"))
        waiting = self.charge(2)

        page.goto(self.url())
        expect(page.locator(".stat", has_text="Workers")).to_contain_text("1 paused")
        page.get_by_role("link", name="No worker: charge").click()
        self.assertEqual(self.api("GET", f"tasks/{waiting}")["state"], "waiting")
        self.button("Resume").click()
        self.confirm("Resume version")
        self.assertEqual(self.outcome(waiting), ("complete", "v1"))
        expect(self.rows("Versions")).to_contain_text(["On 1 worker"])


class History(WorkersTest):
    def test_each_version_has_its_counts_and_a_late_failure_is_retried(self) -> None:
        self.releases.commit(GOOD)
        self.releases.start("--release", "v1")
        first = self.hold(1, "first")
        commit = self.releases.commit(BAD)
        self.releases.start("--release", "v2")
        early = self.charge(2)
        self.assertEqual(self.outcome(early), ("error", "v2"))
        late = self.hold(3, "late")
        self.release("first")
        self.ended(first)

        page = self.open("applications/shop", role="reader")
        old, new = (page.get_by_role("region", name=f"Version {name}") for name in ("v1", "v2"))
        expect(old).to_contain_text("1 task complete, 0 failed")
        expect(new).to_contain_text("0 tasks complete, 1 failed")
        expect(new).to_contain_text(commit[:12])
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
        new.get_by_role("link", name="v2").click()
        expect(self.rows("Workers")).to_contain_text(["v2"])
        expect(self.rows("Workers")).to_have_count(1)
        expect(self.button("Pause")).to_have_count(0)

        page = self.open("applications/shop", role="member")
        new = page.get_by_role("region", name="Version v2")
        expect(new).to_contain_text("On 1 worker")
        expect(page.get_by_role("main")).not_to_contain_text(re.compile("Roll back|Current"))
        self.check_page()
        new.get_by_role("button", name="Pause version").click()
        self.confirm("Pause version")
        status = self.dialog().get_by_role("status")
        expect(status).to_contain_text("Waiting for 1 task")
        self.release("late")
        expect(status).to_have_text("No new task starts on this version.")
        for task in early, late:
            self.assertEqual(self.outcome(self.retry_of(task)), ("complete", "v1"))
        self.assertEqual(self.ledger(), [1, 2, 3])
        self.confirm("Close")
        expect(new).to_contain_text("Paused")


class Origin(WorkersTest):
    def test_a_filter_does_not_blame_a_later_version(self) -> None:
        self.releases.commit(BAD)
        worker = self.releases.start("--release", "v1")
        early = self.charge(1)
        self.assertEqual(self.outcome(early), ("error", "v1"))
        worker.terminate()
        worker.wait()
        self.releases.commit(BAD + "\n# Not a fix.\n")
        self.releases.start("--release", "v2")
        self.cli("task", "retry", early)
        self.assertEqual(self.outcome(self.retry_of(early)), ("error", "v2"))

        page = self.open("tasks/failures?code=charge&not_retried=true")
        expect(self.rows("Failures by cause")).to_contain_text(["v1also in v2"])
        expect(page.locator(".notice strong")).to_have_text("1 task failed on version v2 of shop")
        self.check_page()

        # This token may pause the version, but not list the workers or retry.
        token = self.api("POST", "tokens", {"allow": ["read:charge", "deploy:shop"]})["token"]
        self.open("tasks/failures", token=token)
        self.button("Pause version").click()
        expect(self.dialog()).to_contain_text("could not check whether another worker is left")
        expect(self.dialog().get_by_role("checkbox")).to_have_count(0)
        self.confirm("Pause version")
        expect(self.dialog()).to_contain_text("No other worker is left for 1 function")


class WithoutVersions(WorkersTest):
    def test_a_worker_of_an_older_release_is_listed_and_blames_no_deploy(self) -> None:
        self.releases.commit(BAD)
        self.releases.start()
        self.ended(self.charge(1))
        added = {"version", "versions", "application", "function_count", "functions", "threads"}

        def as_before(route: Any) -> None:
            def strip(fields: dict[str, Any]) -> dict[str, Any]:
                return {name: value for name, value in fields.items() if name not in added}

            route.fulfill(json=json.loads(route.fetch().body(), object_hook=strip))

        page = self.new_page()
        page.route(re.compile(r"/v1/projects/.*/(workers|task-failures|history)\b"), as_before)
        page.goto(f"{self.url('workers')}#token={self.token()}")
        expect(self.rows("Workers")).to_contain_text(["Not reported"])
        self.rows("Workers").get_by_role("link").click()
        expect(page.get_by_text("This worker is running no task.")).to_be_visible()
        expect(self.button("Pause version")).to_have_count(0)

        page.goto(self.url("tasks/failures"))
        expect(page.locator(".notice")).to_contain_text("They report no version")
        self.link("Open application").click()
        expect(page.get_by_role("region", name="Registration")).to_contain_text("have no entry")
        expect(page.get_by_role("main")).not_to_contain_text(re.compile("Roll back|Current"))
        page.unroute_all(behavior="ignoreErrors")


class NoWorkers(WorkTest):
    def test_the_page_shows_the_waiting_pools(self) -> None:
        self.api("PUT", "codes/mail", {"on_workers": True})
        self.submit("mail", 3, pool="emails")
        page = self.open("workers")
        expect(page.get_by_text("No workers")).to_be_visible()
        expect(self.rows("Pools")).to_contain_text([re.compile("emails.*3")])
        self.check_page()
        page.goto(self.url("workers/gone"))
        expect(page.get_by_text("This worker is not connected")).to_be_visible()
