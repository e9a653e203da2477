"""Versions of workers: their names, their history entries, their failures, and pausing one."""

import json
import subprocess

import pytest

from testkit import wait_until
from worker_command_support import WorkerTest

TASKS = """
import bessemer

@bessemer.task(retries=0)
def ship(order):
    assert order != "old", "an old bug"
    %s
    with open("shipped", "a") as file:
        print(order, file=file)

@bessemer.task(retries=0)
def fulfil(order):
    bessemer.wait_tasks("ship", [ship.call(order)])
"""
GOOD, BAD = TASKS % "pass", TASKS % "raise KeyError('carrier')"


class Base(WorkerTest):
    def release(self, source, *arguments, **variables):
        (self.work / "tasks.py").write_text(source)
        variables["PYTHONDONTWRITEBYTECODE"] = "1"
        return self.start("tasks", "--app", "shop", *arguments, **variables).ready()

    def json(self, *arguments):
        return json.loads(self.output(*arguments, "--json"))

    def finished(self, order):
        task = self.submit("ship", order)
        self.ended(task)
        return self.json("task", "info", task)

    def versions(self):
        return {one["version"]: one for one in self.json("app", "versions")["versions"]}

    def attention(self, kind):
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return next((item for item in items if item["kind"] == kind), None)


class Incident(Base):
    def test_a_release_that_changes_only_code_is_named_paused_and_retried(self):
        self.release(GOOD, "--release", "v1")
        self.assertEqual(self.finished("A")["attempts"][0]["version"], "v1")
        self.finished("old")
        self.release(BAD, BESSEMER_RELEASE="shop:v2")

        # Pausing the good version decides which worker gets the next tasks.
        self.assertEqual(self.bessemer("app", "pause-version", "v1").stderr, "")
        self.finished("old")
        self.assertEqual(self.attention("tasks_failed")["version"], "v1")
        self.finished("B")
        item = self.attention("tasks_failed")
        self.assertEqual((item["application"], item["version"]), ("shop", "shop-v2"))
        self.assertIn("first appeared in version shop-v2 of shop", item["detail"])
        causes = [
            [(one["version"], one["count"]) for one in group["versions"]]
            for group in self.json("task", "failures")["groups"]
        ]
        self.assertEqual(causes, [[("v1", 1), ("shop-v2", 1)], [("shop-v2", 1)]])
        self.assertEqual(len(self.json("task", "list", "--release", "v1")["tasks"]), 2)

        history = self.json("app", "history", "shop")
        entries = [
            (one["version"], one["tasks_completed"], one["tasks_failed"], one.get("paused", False))
            for one in history["deployments"]
        ]
        self.assertEqual(entries, [("shop-v2", 0, 2, False), ("v1", 1, 1, True)])
        self.assertNotIn("rollback target", self.output("app", "history", "shop"))

        done = self.bessemer("app", "pause-version", "shop-v2", "--retry-failed")
        self.assertIn("no other worker is left for fulfil, ship", done.stderr)
        self.assertIn("retried 2 tasks", done.stdout)
        self.assertIn("is paused, and no other worker", self.attention("no_worker")["detail"])
        self.assertIn("shop-v2 (paused)", self.output("runner", "list", "--workers"))

        self.bessemer("app", "resume-version", "v1")
        wait_until("the retry", 30, lambda: self.versions()["v1"]["tasks_completed"] == 2)
        self.assertEqual((self.work / "shipped").read_text(), "A\nB\n")
        self.assertEqual(self.versions()["shop-v2"]["tasks_failed"], 2)


@pytest.mark.slow
class LostTasks(Base):
    def test_a_version_is_not_blamed_for_a_task_that_was_lost_with_its_worker(self):
        waits = TASKS % 'open("started", "w").close(); __import__("time").sleep(600)'
        source = waits.replace("retries=0", "retries=0, at_most_once=True")
        worker = self.release(source, "--release", "v1", "--drain-secs", "0")
        task = self.submit("ship", "A")
        wait_until("the task starts", 60, (self.work / "started").exists)
        worker.stop()
        self.assertIn("Lost after it may have started", self.ended(task)["message"])
        self.assertIsNone(self.attention("tasks_failed").get("version"))
        [group] = self.json("task", "failures")["groups"]
        self.assertFalse(group.get("versions"))


@pytest.mark.nightly("long-workers")
class Parents(Base):
    def test_a_good_version_is_not_blamed_for_a_child_and_its_parent_is_retried(self):
        # Tokens decide which version runs which function.
        good = self.release(GOOD, "--release", "v1")
        self.bessemer("app", "pause-version", "v1")
        good.prints("version is paused")
        for name, source, release in ("fulfil", GOOD, "v1.1"), ("ship", BAD, "v2"):
            token = self.create_token("--allow", f"work:{name}", "--allow", "read:*")["token"]
            self.release(source, "--release", release, BESSEMER_TOKEN=token)
        self.assertEqual(self.ended(self.submit("fulfil", "A"))["state"], "error")
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        blamed = {it["subject"]: it.get("version") for it in items if it["kind"] == "tasks_failed"}
        self.assertEqual(blamed, {"fulfil": None, "ship": "v2"})

        done = self.bessemer("app", "pause-version", "v2", "--retry-failed")
        self.assertIn("retried 2 tasks", done.stdout)
        self.assertNotIn("task retry", done.stderr)
        self.bessemer("app", "resume-version", "v1")
        complete = ("task", "list", "--code", "fulfil", "--state", "complete")
        wait_until("the parent's retry", 60, lambda: self.json(*complete)["tasks"])
        self.assertEqual((self.work / "shipped").read_text(), "A\n")


@pytest.mark.nightly("long-workers")
class Names(Base):
    def git(self, *words):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        command = ["git", "-C", self.work, *identity, "-c", "commit.gpgsign=false", *words]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    def test_the_commit_names_a_version_unless_a_function_differs_from_it(self):
        (self.work / "tasks.py").write_text(GOOD)
        self.git("init")
        self.git("add", "tasks.py")
        self.git("commit", "-m", "Ship orders")
        commit = self.git("rev-parse", "HEAD")
        self.release(GOOD)
        self.finished("A")
        self.release(GOOD)
        self.assertEqual(self.versions()[commit[:7]]["workers"], 2)
        self.release(BAD)
        newest, first = self.json("app", "history", "shop")["deployments"]
        self.assertRegex(newest["version"], f"^{commit[:7]}-[0-9a-f]{{8}}$")
        self.assertEqual((first["version"], first["git_commit"][:40]), (commit[:7], commit))

    def test_a_token_that_only_works_gets_an_entry_and_cannot_pause(self):
        self.release(GOOD).stop()
        token = self.create_token("--allow", "work:*", "--allow", "read:*")["token"]
        self.release(BAD, BESSEMER_TOKEN=token)
        newest, first = self.json("app", "history", "shop")["deployments"]
        self.assertNotEqual(newest["version"], first["version"])
        self.bessemer("app", "pause-version", newest["version"], token=token, status=6)

    def test_an_unknown_version_is_not_found(self):
        self.bessemer("app", "pause-version", "v9", status=3)
        done = self.bessemer("app", "pause-version", "v9", "--app", "shop", status=3)
        self.assertIn("Application shop has no version v9", done.stderr)

    def test_too_many_functions_are_refused_before_any_change(self):
        self.release(GOOD).stop()
        one = "@bessemer.task\ndef job_{}(): pass\n"
        source = "import bessemer\n" + "".join(map(one.format, range(1000)))
        (self.work / "many.py").write_text(source)
        worker = self.start("many", "--app", "many")
        worker.prints("exceeds the project's limit of 1000 functions")
        self.assertEqual(worker.process.wait(60), 2)
        names = [code["name"] for code in self.json("code", "list")["codes"]]
        self.assertEqual(sorted(names), ["fulfil", "ship"])
