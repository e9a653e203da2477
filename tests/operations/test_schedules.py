"""Schedules: spellings of cron expressions and times, updates, pause, run now and preview."""

import datetime
import json
import time

import pytest

from testkit import ProjectTest, wait_until

# 2041-06-03T00:00:00Z, a Monday.
START_MS = 2_253_830_400_000


def iso(ms):
    moment = datetime.datetime.fromtimestamp(ms / 1000, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


@pytest.mark.nightly("long-operations")
class ScheduleTest(ProjectTest):
    def setUp(self):
        super().setUp()
        self.put_code("report", 'cat "$PAYLOAD_FILE"')

    def create(self, **fields):
        schedule = {"task": {"code": "report"}, **fields}
        return self.call("POST", f"{self.v1}/schedules", {"schedules": [schedule]})

    def create_iron(self, **fields):
        schedule = {"code_name": "report", **fields}
        return self.call("POST", f"{self.v2}/schedules", {"schedules": [schedule]})

    def info(self, schedule):
        return self.ok(self.call("GET", f"{self.v1}/schedules/{schedule}"))

    def minutes(self, schedule):
        """The next three runs, in minutes after START_MS."""
        runs = self.ok(self.call("GET", f"{self.v1}/schedules/{schedule}/preview?count=3"))["runs"]
        return [(run["at_ms"] - START_MS) // 60_000 for run in runs]

    @pytest.mark.quick
    def test_spellings_with_one_meaning_run_at_that_meaning_on_both_apis(self):
        for cron, expected in [
            ("10/20 * * * *", [10, 30, 50]),
            ("@midnight", [0, 1440, 2880]),
            ("@every 2h30m", [0, 150, 300]),
            ("CRON_TZ=Asia/Kolkata 0 6 * * *", [30, 1470, 2910]),
        ]:
            native = self.ok(self.create(cron=cron, start_at_ms=START_MS))["ids"][0]
            iron = self.ok(self.create_iron(cron=cron, start_at=iso(START_MS), colour="red"))
            for schedule in [native, iron["schedules"][0]["id"]]:
                self.assertEqual(self.minutes(schedule), expected, cron)

    def test_what_would_run_at_other_times_is_refused_with_the_form_to_use(self):
        for create in [self.create, self.create_iron]:
            for cron, advice in [
                ("*/75 * * * *", "every_ms"),
                ("0 */48 * * *", "every_ms"),
                ("0 0 12 * * ?", "Omit seconds"),
            ]:
                refused = create(cron=cron)
                self.assertEqual(refused.status, 400, cron)
                self.assertIn(advice, json.dumps(refused.body))
        for field in ["start_at_ms", "end_at_ms"]:
            refused = self.create(**{field: START_MS // 1000})
            self.assertEqual(refused.status, 400)
            self.assertIn("looks like seconds", refused.body["detail"])
        refused = self.create_iron(start_at="2041-06-03T00:00:00")
        self.assertIn("offset", refused.body["msg"])
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"], [])

    def test_times_with_an_offset_are_read_by_the_api_and_the_cli(self):
        for text in [
            "2041-06-03T02:00:00+0200",
            "2041-06-02 19:00:00 -0500",
            "2041-06-03 00:00:00 UTC",
        ]:
            iron = self.ok(self.create_iron(start_at=text))["schedules"][0]["id"]
            by_cli = self.output("schedule", "create", "report", "--start-at", text).strip()
            for schedule in [iron, by_cli]:
                self.assertEqual(self.info(schedule)["next_at_ms"], START_MS, text)

    @pytest.mark.quick
    def test_an_update_keeps_what_is_not_given(self):
        options = "--time-zone Asia/Kolkata --overlap skip --times 9 --label l --priority high"
        created = ["schedule", "create", "report", "old", "--cron", "0 6 * * *", *options.split()]
        schedule = self.output(
            *created, "--timeout-secs", "7200", "--start-at", iso(START_MS)
        ).strip()
        expected = self.info(schedule)
        self.output("schedule", "update", schedule, "report", "new")
        expected["task"]["payload"] = "new"
        self.assertEqual(self.info(schedule), expected)
        self.output("schedule", "update", schedule, "--cron", "0 7 * * *")
        self.assertEqual(self.minutes(schedule), [90, 1530, 2970])
        self.output(
            "schedule", "update", schedule, "--time-zone", "UTC", "--clear", "times,priority"
        )
        found = self.info(schedule)
        self.assertEqual((found["cron"], found["task"]["payload"]), ("0 7 * * *", "new"))
        self.assertNotIn("runs_max", found)
        self.assertNotIn("priority", found["task"])
        self.ok(self.call("PUT", f"{self.v2}/schedules/{schedule}", {"payload": "iron"}))
        self.assertEqual(self.minutes(schedule), [420, 1860, 3300])
        self.output("schedule", "update", schedule, "--clear", "repeat")
        self.assertEqual(self.minutes(schedule), [420])

    @pytest.mark.quick
    def test_the_cli_gives_triggers_options_and_erases_a_customers_schedule(self):
        options = ["--key", "acme", "--unique", "sync", "--cost", "5", "--expires-secs", "60"]
        when = ["--every-secs", "3600", "--start-at", iso(START_MS)]
        own = self.output("schedule", "create", "report", *when, *options).strip()
        other = self.output("schedule", "create", "report", *when, "--key", "zeta").strip()
        self.output("schedule", "update", own, "--replace", "--clear", "cost")
        task = self.info(own)["task"]
        found = [task.get(field) for field in ["unique", "replace", "expires_ms", "cost"]]
        self.assertEqual(found, ["sync", True, 60_000, None])

        self.output("route", "add", "POST", "/a", "--function", "report", "--key", "acme")
        [route] = self.ok(self.call("GET", f"{self.v1}/routes"))["routes"]
        self.assertEqual(route["task"]["key"], "acme")
        unique = ["route", "add", "POST", "/b", "--function", "report", "--unique", "a"]
        self.assertIn("each input needs its own task", self.run_cli(*unique).stderr)

        self.output("task", "delete", "--all", "--key", "acme", "--cancel")
        left = self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"]
        self.assertEqual([schedule["id"] for schedule in left], [other])

    def test_a_new_expression_does_not_wait_for_the_first_run_of_the_old_one(self):
        schedule = self.ok(self.create(cron="0 0 29 2 *"))["ids"][0]
        self.output("schedule", "update", schedule, "--cron", "@hourly")
        found = self.info(schedule)
        self.assertLessEqual(found["next_at_ms"], found["created_at_ms"] + 2 * 3_600_000)

    def test_a_schedule_without_a_start_shows_its_creation_time(self):
        schedule = self.ok(self.create(cron="0 0 29 2 *"))["ids"][0]
        self.output("schedule", "update", schedule, "--every-secs", "86400")
        shown = self.ok(self.call("GET", f"{self.v2}/schedules/{schedule}"))
        self.assertEqual(shown["start_at"], shown["created_at"])

    def test_a_new_expression_keeps_the_start_that_was_requested(self):
        start = int(time.time() + 3 * 86_400) * 1000
        never = 2**53 - 1
        made = self.create(cron="0 0 29 2 *", start_at_ms=start, end_at_ms=never)
        schedule = self.ok(made)["ids"][0]
        for expression in ("@hourly", "* * * * *"):
            self.output("schedule", "update", schedule, "--cron", expression)
        self.assertIn(self.info(schedule)["next_at_ms"], range(start, start + 60_000))
        self.output("schedule", "update", schedule, "--every-secs", "60.0")
        self.assertGreaterEqual(self.info(schedule)["next_at_ms"], start)

    @pytest.mark.quick
    def test_a_paused_schedule_runs_only_by_hand_until_it_is_resumed(self):
        schedule = self.ok(self.create(start_at_ms=START_MS))["ids"][0]
        self.assertEqual(self.output("schedule", "pause", schedule), "paused\n")
        self.output("schedule", "update", schedule, "report", "due", "--start-at", iso(0))
        self.assertEqual(self.output("schedule", "run", schedule, "--wait"), "due")
        found = self.info(schedule)
        self.assertEqual((found["state"], found["runs"]), ("paused", 0))
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]), 1)
        self.output("schedule", "resume", schedule)
        wait_until("the held run", 30, lambda: self.info(schedule)["runs"] == 1)
        self.assertEqual(self.info(schedule)["state"], "ended")

    @pytest.mark.quick
    def test_run_now_respects_the_overlap_rule_and_the_role(self):
        self.ok(self.call("POST", f"{self.v1}/codes/report/pause", {}))
        schedule = self.ok(self.create(cron="@yearly", overlap="skip"))["ids"][0]
        task = self.output("schedule", "run-now", schedule).strip()
        refused = self.call("POST", f"{self.v1}/schedules/{schedule}/run", {})
        self.assertEqual((refused.status, refused.body["code"]), (409, "ScheduleBusy"))
        self.assertIn(task, refused.body["detail"])
        reader = self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "reader"}))["token"]
        for command in ["pause", "resume", "run", "update"]:
            result = self.run_cli("schedule", command, schedule, token=reader)
            self.assertEqual(result.returncode, 6, command)
            self.assertIn("requires the member role", result.stderr)
        self.assertIn(
            "-01-01T00:00:00Z", self.output("schedule", "preview", schedule, token=reader)
        )

    def test_a_preview_stores_nothing_and_ends_where_the_schedule_would(self):
        times = ["--every-secs", "600", "--start-at", iso(START_MS)]
        for more, count in [([], 5), (["--times", "2"], 2), (["--end-at", iso(START_MS + 1)], 1)]:
            runs = json.loads(self.output("schedule", "preview", "--json", *times, *more))["runs"]
            self.assertEqual(
                [run["at_ms"] for run in runs], [START_MS + n * 600_000 for n in range(count)]
            )
        self.assertIn("never", self.run_cli("schedule", "preview", "--cron", "0 0 30 2 *").stderr)
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"], [])

    def test_the_number_of_schedules_is_a_quota(self):
        project = self.ok(self.call("GET", self.v1))
        self.assertEqual(project["quota"]["schedules_max"], 10_000)
        self.set_quota("--schedules-max", "100")
        many = {"schedules": [{"task": {"code": "report"}, "start_at_ms": START_MS}] * 100}
        self.ok(self.call("POST", f"{self.v1}/schedules", many))
        refused = self.create(start_at_ms=START_MS)
        self.assertEqual(refused.status, 403)
        self.assertRegex(refused.body["detail"], "100 schedules.*schedules_max")
        self.set_quota("--schedules-max", "101")
        self.ok(self.create(start_at_ms=START_MS))
