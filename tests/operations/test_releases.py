"""What a release owns: its name, the triggers that it declares, and the schedules that it sets."""

import sys

import pytest

from testkit import wait_until
from worker_command_support import WorkerTest, refusal

TASKS = """
import bessemer

@bessemer.task
def report(*_):
    return "{}"
"""
BEFORE = """
[schedules.before]
code = "report"
cron = "0 3 1 1 *"
[routes."POST /old"]
queue = "events"
[queues.events.subscribers]
kept.queue = "kept"
dropped.queue = "dropped"
[queues.feed.worker]
code = "report"
[queues.plain]
"""
AFTER = """
[schedules.after]
code = "report"
cron = "0 3 1 1 *"
[queues.events.subscribers]
kept.queue = "kept"
added.queue = "added"
"""
ADDED = {"schedule after", "subscriber added"}
REMOVED = {"schedule before", "route /old", "subscriber dropped", "queue feed"}


class Base(WorkerTest):
    def get(self, path):
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def paused(self):
        found = {
            "schedule": [
                it["name"] for it in self.get("schedules")["schedules"] if it["state"] == "paused"
            ],
            "route": [it["path"] for it in self.get("routes")["routes"] if it.get("paused")],
            "subscriber": [
                it["name"]
                for it in self.get("queues/events")["push"]["subscribers"]
                if it.get("paused")
            ],
            "queue": [it for it in ("feed", "plain") if self.get(f"queues/{it}").get("paused")],
        }
        return {f"{kind} {name}" for kind, names in found.items() for name in names}


@pytest.mark.nightly("long-workers")
class Workers(Base):
    def release(self, name, manifest, *arguments):
        (self.work / "tasks.py").write_text(TASKS.format(name))
        self.write_manifest(manifest)
        return self.start("--release", name, *arguments).ready()

    def test_what_a_release_drops_is_paused_until_a_rollback(self):
        self.release("v1", BEFORE).stop()
        newer = self.release("v2", AFTER).prints("pause schedule before")
        self.assertEqual(self.paused(), REMOVED)
        self.assertEqual(self.call("POST", f"/r/{self.project}/old", {}).status, 404)
        self.output("queue", "post", "events", "new")
        for queue in "kept", "added":
            wait_until(
                queue,
                30,
                lambda q=queue: self.call("GET", f"{self.v1}/queues/{q}").body.get("total"),
            )
        self.assertFalse(self.call("GET", f"{self.v1}/queues/dropped").body.get("total"))

        older = self.release("v1", BEFORE, "--rollback-after-secs=1")
        self.assertEqual(self.paused(), REMOVED)
        newer.stop()
        older.prints("resume schedule before")
        wait_until("the rollback", 30, lambda: self.paused() == ADDED)

        older.stop()
        self.release("v2", AFTER, "--apply")
        self.assertEqual(self.paused(), REMOVED)

    def test_a_disabled_schedule_is_paused_and_a_pause_by_hand_stays(self):
        both = BEFORE + '[schedules.held]\ncode = "report"\nevery = "1h"\n'
        self.release("v1", both).stop()
        self.output("schedule", "pause", "held")
        self.release(
            "v2", both.replace("[schedules.before]", "[schedules.before]\nenabled = false")
        ).stop()
        self.assertEqual(self.paused(), {"schedule before", "schedule held"})
        self.release("v3", both)
        self.assertEqual(self.paused(), {"schedule held"})

    def test_a_worker_with_other_modules_or_without_the_manifest_pauses_nothing(self):
        self.release("v1", BEFORE).stop()
        (self.work / "other.py").write_text(TASKS.replace("report", "other"))
        self.start("other").ready().stop()
        (self.work / "bessemer.app.toml").unlink()
        self.start("tasks", "--app", "shop").ready()
        self.assertEqual(self.paused(), set())


class Deploys(Base):
    def deploy(self, manifest, *arguments):
        head = 'name = "shop"\n[code.report]\ncommand = "true"\npackage = false\n'
        (self.work / "bessemer.app.toml").write_text(head + manifest)
        return self.output("deploy", *arguments)

    def test_a_rollback_swaps_what_the_deploy_paused_and_added(self):
        self.deploy(BEFORE)
        self.assertIn("4 to pause", self.deploy(AFTER, "--dry-run"))
        self.assertEqual(self.paused(), set())
        self.deploy(AFTER)
        self.assertEqual(self.paused(), REMOVED)
        self.assertIn("0 created, 0 updated, 0 deleted, ", self.deploy(AFTER))
        for _ in range(2):
            self.output("app", "rollback", "shop")
            self.assertEqual(self.paused(), ADDED)
        self.assertIn("resume schedule after", self.deploy(AFTER))
        self.assertEqual(self.paused(), REMOVED)
        self.deploy(AFTER, "--prune")
        (application,) = self.get("applications")["applications"]
        self.assertNotIn("pause", {it["kind"] for it in application["resources"]})

    def test_waiting_tasks_follow_a_rollback_unless_they_are_pinned(self):
        for name, flags, expected in ("a", [], "good\n"), ("b", ["--revision=pinned"], "bad\n"):
            self.output("code", "upload", name, "--command", "echo good", *flags)
            self.output("code", "upload", name, "--command", "echo bad")
            self.output("code", "pause", name)
            task = self.output("task", "submit", name).strip()
            self.output("code", "rollback", name)
            self.output("code", "resume", name)
            self.assertEqual(self.log_of(task), expected)

    def test_an_upload_keeps_its_settings_but_runs_a_new_script(self):
        (self.work / "job.sh").write_text("echo script\n")
        self.output("code", "upload", "job", "--command", "echo command", "--max-concurrency=1")
        self.output("code", "upload", "job", "job.sh")
        self.assertEqual(
            (self.output_of("job"), self.code("job")["concurrency_max"]), ("script\n", 1)
        )
        self.output("code", "upload", "job", "job.sh", "--command", "sh job.sh; echo twice")
        self.output("code", "upload", "job", "job.sh", "--drop", "concurrency_max")
        self.assertEqual(self.output_of("job"), "script\ntwice\n")
        self.assertNotIn("concurrency_max", self.code("job"))


@pytest.mark.nightly("long-workers")
class Names(Base):
    def service(self, project, module, source, *arguments):
        (self.work / "pyproject.toml").write_text(
            f'[project]\nname = "{project}"\n' if project else ""
        )
        (self.work / f"{module}.py").write_text(source)
        return self.start(module, *arguments)

    def test_a_second_service_with_the_same_function_is_refused(self):
        self.service("billing", "tasks", TASKS).ready()
        self.assertEqual(self.code("report")["application"], "billing")
        for project, module in ("mail", "tasks"), ("", "mailer"):
            second = self.service(project, module, TASKS)
            self.assertEqual(second.process.wait(60), 2)
            self.assertIn("belongs to the application billing", second.output())

    def test_a_directory_tells_generic_modules_apart_unless_it_is_a_release(self):
        def start_in(directory):
            self.work = root / directory
            self.work.mkdir(parents=True)
            return self.service("", "tasks", TASKS)

        root = self.work
        start_in("billing").ready()
        start_in("v2/billing").ready()
        self.assertEqual(self.code("report")["application"], "billing")
        self.assertEqual(start_in("mail").process.wait(60), 2)
        for directory in "releases/20270105", "shop-green":
            self.assertIn("would be named tasks", refusal(start_in(directory)))

    def test_functions_of_applications_with_derived_names_call_each_other(self):
        caller = "import bessemer\n@bessemer.task\ndef ask():\n"
        caller += "    return bessemer.function('report').invoke()"
        for worker in [self.service("", "reports", TASKS), self.service("", "asks", caller)]:
            worker.ready()
        self.assertEqual(
            [it["name"] for it in self.get("applications")["applications"]], ["asks", "reports"]
        )
        self.assertEqual(self.result(self.submit("ask")), "{}")


PYTHON_SCHEDULE = TASKS + 'bessemer.Schedule("daily").set(report.call(), cron="0 {} * * *")'
NODE_SCHEDULE = """
import {{ Schedule, task }} from "bessemer";
export const report = task("report", () => "{}");
await new Schedule("daily").set(report.prepare(), {{ cron: "0 {} * * *" }});
"""


@pytest.mark.nightly("long-workers")
class SchedulesAtImport(Base):
    def release(self, name, hour, *arguments):
        (self.work / self.file).write_text(self.source.format(name, hour))
        return self.start(self.file, "--app", "shop", "--release", name, *arguments).ready()

    def hour(self):
        found = self.call("GET", f"{self.v1}/schedules/daily").body
        return int(found.get("cron", "0 0").split()[1])

    def check(self):
        first = self.release("v1", 1)
        wait_until("the schedule", 30, self.hour)
        first.stop()
        newer = self.release("v2", 2)
        older = self.release("v1", 1, "--rollback-after-secs=1")
        self.assertEqual(self.hour(), 2)
        newer.stop()
        wait_until("the rollback", 30, lambda: self.hour() == 1)
        older.stop()
        # A new release may return to an earlier definition.
        self.release("v3", 2)
        wait_until("the newest definition", 30, lambda: self.hour() == 2)

    def test_an_earlier_python_release_undoes_nothing_until_it_is_alone(self):
        self.file, self.source = "tasks.py", PYTHON_SCHEDULE
        self.check()
        (self.work / "web.py").write_text(PYTHON_SCHEDULE.format("v1", 1))
        self.execute(sys.executable, "-c", "import web")
        self.assertEqual(self.hour(), 2)

    def test_an_earlier_node_release_undoes_nothing_until_it_is_alone(self):
        self.use_node()
        self.file, self.source = "tasks.mjs", NODE_SCHEDULE
        self.check()
        (self.work / "old.mjs").write_text(NODE_SCHEDULE.format("v1", 1))
        (self.work / "web.mjs").write_text('import "./old.mjs";')
        self.execute("node", "web.mjs")
        self.assertEqual(self.hour(), 2)
        self.execute("node", "old.mjs")
        self.assertEqual(self.hour(), 1)
