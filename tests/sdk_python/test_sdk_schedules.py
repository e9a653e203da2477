"""`Schedule.set` of both SDKs, as an application calls it at every start."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from unittest import mock
from zoneinfo import ZoneInfo

import pytest

import bessemer
from bessemer import _operations
from testkit import ROOT, wait_until
from worker_command_support import WorkerTest

LAUNCH = datetime(2021, 1, 1, tzinfo=UTC)
PYTHON = """
import bessemer

@bessemer.task
def report():
    pass

schedule = bessemer.Schedule("daily")
schedule.set(report.call(), cron="0 6 * * *")
schedule.pause()
if __name__ == "__main__":
    bessemer.serve([report])
"""
NODE = """
import { Schedule, serve, task } from "bessemer";

export const report = task("report", () => {});
const schedule = new Schedule("daily");
await schedule.set(report.prepare(), { cron: "0 6 * * *" });
await schedule.pause();
if (process.argv.includes("serve")) await serve([report]);
"""
NODE_REPEATS = """
const { Schedule, remote } = require("./lib/index.js");
const schedule = new Schedule("launch");
async function run(year) {
  await schedule.set(remote("mail").prepare(), { startAt: new Date(`${year}-01-01`) });
  for (;;) {
    const { id, state } = await schedule.status();
    if (state === "ended") return id;
  }
}
(async () => {
  const ids = [await run(2021), await run(2021), await run(2022)];
  await schedule.delete();
  console.log(JSON.stringify([...ids, await run(2022)]));
})();
"""


@pytest.mark.nightly("long-sdks")
class Repeating(WorkerTest):
    def setUp(self):
        super().setUp()
        self.bessemer("code", "upload", "mail", "--command", "true")
        self.mail, self.schedule = bessemer.function("mail"), self.open(self.worker_token)

    def open(self, token):
        url, project = self.environment["BESSEMER_URL"], self.environment["BESSEMER_PROJECT"]
        client = bessemer.Client(url=url, project=project, token=token)
        return bessemer.Schedule("launch", client=client)

    def finish(self, **timing):
        """Returns the id of the schedule, after its last run."""
        self.schedule.set(self.mail.call(), **timing)
        wait_until("the last run", 60, lambda: self.schedule.status()["state"] == "ended")
        return self.schedule.status()["id"]

    def test_a_finished_schedule_runs_again_only_if_it_changes(self):
        with ThreadPoolExecutor(4) as pool:
            (first,) = set(pool.map(lambda _: self.finish(start_at=LAUNCH), range(4)))
        self.assertEqual(self.finish(start_at=LAUNCH), first)
        # The cluster forgets an ended schedule after a week.
        with mock.patch.object(bessemer.Schedule, "_read", return_value=None):
            self.schedule.set(self.mail.call(), start_at=LAUNCH)
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"]), 1)
        later = LAUNCH + timedelta(days=1)
        second = self.finish(start_at=later)
        self.schedule.delete()
        self.assertEqual(len({first, second, self.finish(start_at=later)}), 3)
        counted = self.finish(cron="@every 1h", runs_max=1)
        self.assertEqual(self.finish(cron="@every 1h", runs_max=1), counted)

    def test_only_a_changed_schedule_is_updated(self):
        original = _operations.update_schedule
        with mock.patch.object(_operations, "update_schedule", wraps=original) as update:
            for mail in [self.mail.options(pool="default")] * 2 + [self.mail] * 2:
                self.schedule.set(mail.call(), cron="0 6 * * *", time_zone=ZoneInfo("Asia/Tokyo"))
        self.assertEqual(update.call_count, 1)

    def test_a_token_without_references_compares_the_definitions(self):
        allowed = [f"--allow={action}:*" for action in ("read", "manage", "invoke")]
        self.schedule = self.open(self.create_token(*allowed)["token"])
        first = self.finish(every="1h", runs_max=1)
        self.assertEqual(self.finish(every="1h", runs_max=1), first)
        self.mail = self.mail.options(priority="high", timeout=5, label="l", pool="default")
        second = self.finish(every="1h", runs_max=1)
        self.assertEqual(self.finish(every="1h", runs_max=1), second)
        self.assertNotEqual(first, second)
        self.schedule.delete()

    def test_node(self):
        ids = json.loads(self.execute("node", "-e", NODE_REPEATS, cwd=ROOT / "sdk/node").stdout)
        self.assertEqual([ids.index(id) for id in ids], [0, 0, 2, 3])


@pytest.mark.nightly("long-sdks")
class AtImport(WorkerTest):
    def check(self, *arguments):
        self.start("--app=shop", *arguments).ready()

        def states():
            listed = self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"]
            return [one["state"] for one in listed]

        wait_until("the schedule exists", 60, lambda: states() == ["paused"])

    def write_node(self):
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)

    @pytest.mark.slow
    def test_python_module(self):
        (self.work / "tasks.py").write_text(PYTHON)
        self.check("tasks")

    def test_python_command(self):
        (self.work / "tasks.py").write_text(PYTHON)
        self.check("--", sys.executable, "tasks.py")

    def test_node_module(self):
        self.write_node()
        self.check("tasks.mjs")

    def test_node_command(self):
        self.write_node()
        self.check("--", "node", "tasks.mjs", "serve")
