"""Shared limits, deletion and capacity quotas through the CLI, the manifest and the real placer."""

import json
from typing import Any

import pytest

from testkit import ProjectTest, wait_until
from worker_command_support import WorkerTest

FAILURE, USAGE, NOT_FOUND, FORBIDDEN = 1, 2, 3, 6
CHARGE = '[code.charge]\ncommand = "true"\n'
SECRET = "the card number of order 4711"


class LimitTest(ProjectTest):
    def do(self, line: str, *more: str, **options: Any) -> str:
        """Returns both output streams."""
        done = self.bessemer(*line.split(), *more, **options)
        return (done.stdout + done.stderr).strip()

    def get(self, path: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def submit(self, code: str, count: int = 1, **fields: object) -> list[str]:
        tasks = [{"code": code, **fields}] * count
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"]


class SharedLimits(LimitTest):
    def deploy(self, manifest: str, **options: Any) -> str:
        (self.work / "bessemer.app.toml").write_text(f'name = "shop"\n{manifest}')
        return self.do("deploy", **options)

    def test_a_manifest_creates_and_updates_a_limit_and_its_functions(self) -> None:
        options = 'limit = "stripe"\nmax_unfinished = 9\nkeep_failures = "30d"\n'
        self.assertIn("no shared limit stripe", self.deploy(CHARGE + options, status=USAGE))
        self.assertEqual(self.get("codes")["codes"], [])

        first = f'[limits.stripe]\nrate = "100/s"\nburst = 5\n{CHARGE}{options}'
        self.assertIn("create limit stripe", self.deploy(first))
        self.assertEqual(self.get("limits/stripe")["settings"], {"rate": "100/s", "burst": 5})
        limits = {"limit": "stripe", "unfinished_max": 9, "keep_failures_ms": 30 * 86_400_000}
        self.assertEqual(self.get("codes/charge")["limits"], limits)
        self.assertNotRegex(self.deploy(first), "(create|update) (limit|code)")

        second = f"[limits.stripe]\nmax_concurrency = 3\n{CHARGE}"
        self.assertIn("update limit stripe", self.deploy(second + options))
        self.assertEqual(self.get("limits/stripe")["settings"], {"concurrency_max": 3})
        self.assertIn("charge", self.do("limit delete stripe --yes", status=USAGE))

        self.deploy(CHARGE)
        self.assertNotIn("limits", self.get("codes/charge"))
        self.assertEqual(self.get("limits/stripe")["functions"], [])
        self.do("limit delete stripe --yes")
        self.do("limit show stripe", status=NOT_FOUND)

    def test_explain_and_metrics_name_the_limit_that_a_task_waits_for(self) -> None:
        self.put_code("charge", "true")
        self.do("limit set stripe --key-concurrency 2")
        self.do("code limits charge --limit stripe")
        self.do("limit pause stripe")
        (task,) = self.submit("charge", key="acme")
        self.assertRegex(self.do("task explain", task), "limit stripe.* paused")
        self.assertRegex(self.do("limit list"), "stripe.*paused")
        self.assertIn("charge", self.do("limit show stripe"))
        labels = f'project="{self.project}",limit="stripe"'
        names = [f"paused{{{labels}}}", f'tasks{{{labels},state="waiting"}}']
        wait_until(
            "the metrics",
            60,
            lambda: [self.node.metric(f"bessemer_limit_{name}") for name in names] == [1, 1],
        )
        self.do("limit key stripe acme --pause --concurrency 20")
        self.do("limit resume stripe")
        self.assertIn(
            '"acme" is paused under the shared limit stripe', self.do("task explain", task)
        )
        self.assertRegex(self.do("limit key stripe"), "acme +20")
        self.do("limit key stripe acme --reset")
        self.assertEqual(self.ended(task)["state"], "complete")
        self.assertEqual(self.get("limits/stripe/key-settings")["keys"], [])


@pytest.mark.nightly("long-operations")
class Costs(LimitTest):
    def test_a_cost_uses_up_the_highest_of_two_limits(self) -> None:
        limits = '[limits.requests]\nrate = "100/s"\n[limits.tokens]\nrate = "2000000/m"\n'
        manifest = f'name = "shop"\n{limits}{CHARGE}limit = ["requests", "tokens"]\n'
        (self.work / "bessemer.app.toml").write_text(manifest)
        self.do("deploy")
        self.assertEqual(self.get("codes/charge")["limits"], {"limit": "requests,tokens"})
        self.assertNotRegex(self.do("deploy"), "(create|update) (limit|code)")

        expensive, waiting = self.submit("charge", 2, cost=1_000_000_000)
        self.assertEqual(self.ended(expensive)["state"], "complete")
        hint = self.do("task explain", waiting)
        self.assertIn("limit tokens has a rate limit of 2000000/m", hint)
        self.do("limit set other")
        self.do("code limits charge --limit requests --limit other")
        self.assertEqual(self.ended(waiting)["state"], "complete")

    def test_a_scoped_token_needs_the_permission_for_every_limit(self) -> None:
        self.put_code("charge", "true")
        for name in "mine", "also-mine", "theirs":
            self.do(f"limit set {name}")
        allow = [f"--allow=deploy:{name}" for name in ("charge", "mine", "also-mine")]
        token = json.loads(self.output("token", "create", "--json", *allow))["token"]
        self.do("code limits charge --limit mine,theirs", token=token, status=FORBIDDEN)
        self.do("code limits charge --limit mine,also-mine", token=token)


@pytest.mark.nightly("long-operations")
class Turns(LimitTest):
    config = {"runner_slots": 4}

    def test_a_queue_worker_and_a_backlog_take_turns(self) -> None:
        self.do("limit set api --max-concurrency 1")
        self.do("limit pause api")
        for code in "bulk", "reader":
            self.put_code(code, "true")
            self.do(f"code limits {code} --limit api")
        backlog = self.submit("bulk", 8)
        self.do("queue post q a b c")
        self.do("queue create q --worker reader --batch 1")
        self.do("limit resume api")
        for task in backlog:
            self.ended(task)
        wait_until("an empty queue", 60, lambda: self.get("queues/q")["size"] == 0)
        tasks = [self.ended(task["id"]) for task in self.get("tasks")["tasks"]]
        tasks.sort(key=lambda task: (task["attempts"][0]["assigned_at_ms"], task["ended_at_ms"]))
        for earlier, later in zip(tasks, tasks[1:], strict=False):
            self.assertLessEqual(earlier["ended_at_ms"], later["attempts"][0]["assigned_at_ms"])
        self.assertEqual([task["code"] for task in tasks[:6]].count("reader"), 3)


@pytest.mark.nightly("long-operations")
class History(LimitTest):
    def test_deleting_needs_erase_is_audited_without_values_and_keeps_once(self) -> None:
        self.put_code("copy", 'cat "$PAYLOAD_FILE"')
        fields = {"payload": SECRET, "key": "customer-7", "once": "order-4711"}
        (task,) = self.submit("copy", **fields)
        self.assertIn(SECRET, self.log_of(task))

        def token(*options: str) -> str:
            return json.loads(self.output("token", "create", "--json", *options))["token"]

        for options in ["--role=member"], ["--worker"], ["--allow=erase:other", "--allow=read:*"]:
            self.do("task delete --yes", task, token=token(*options), status=FORBIDDEN)
        self.do("task delete --yes", task, token=token("--allow=erase:copy"))
        for command in "info", "logs", "delete --yes":
            self.do(f"task {command}", task, status=NOT_FOUND)
        self.assertEqual(self.submit("copy", **fields), [task])
        self.assertEqual(self.get("tasks")["tasks"], [])

        finished = self.submit("copy", 2, payload=SECRET, key="customer-7")
        (other,) = self.submit("copy", key="customer-8")
        (delayed,) = self.submit("copy", key="customer-7", delay_ms=3_600_000)
        for one in *finished, other:
            self.ended(one)
        self.do("task delete --all --yes", status=USAGE)
        self.do("task delete --all --yes --key=", status=USAGE)
        line = "task delete --all --key customer-7 --yes"
        self.assertEqual(self.do(line, "--dry-run"), "would delete 3 tasks")
        self.assertRegex(self.do(line, status=FAILURE), f"deleted 2 of 3 tasks\nkept {delayed}")
        self.assertEqual([one["id"] for one in self.get("tasks")["tasks"]], [delayed, other])

        audit = json.dumps(self.get("audit"))
        for text in '"delete_task"', '"delete_tasks"', task:
            self.assertIn(text, audit)
        for value in fields.values():
            self.assertNotIn(value, audit)

    def test_attention_reports_a_retention_that_a_quota_cuts_short(self) -> None:
        self.put_code("job", "true")
        self.do("code limits job --keep-successes 30d")
        self.set_quota("--history-tasks-max=2")
        for _ in range(3):
            self.ended(*self.submit("job"))
        wait_until("the report", 60, lambda: "retention_cut" in json.dumps(self.get("attention")))
        self.assertRegex(self.do("task history"), "job +successes +2 .*30d, cut short by a quota")

    def test_capacity_quotas_refuse_what_exceeds_them(self) -> None:
        for code in "job", "other":
            self.put_code(code, "true")
        self.set_quota("--tasks-max=3", "--task-bytes-max=10", "--key-settings-max=1")
        self.do("code limits job --max-unfinished 1")
        submit = "task submit --delay-secs 3600"

        def refused(line: str, remedy: str) -> None:
            self.assertIn(remedy, self.do(line, status=FORBIDDEN))

        self.do(submit, "job")
        refused(f"{submit} job", "max_unfinished")
        refused(f"{submit} other {'x' * 11}", "--task-bytes-max")
        self.submit("other", 2, delay_ms=3_600_000)
        refused(f"{submit} other", "--tasks-max")
        self.do("code key job a --concurrency 2")
        refused("code key job b --pause", "--key-settings-max")
        shown = self.cli("project", "quota", self.project, "--workers-max=1", status=0).stdout
        self.assertRegex(
            shown, r"\ntasks +3 +3\ntask_bytes +0 +10\nworkers +0 +1\nkey_settings +1 +1"
        )


@pytest.mark.nightly("long-operations")
class WithSdk(WorkerTest):
    def declare(self, *limits: str) -> None:
        lines = (
            f"@bessemer.task(limit=bessemer.Limit('api', {limit}))\ndef f{index}(): ...\n"
            for index, limit in enumerate(limits)
        )
        (self.work / "tasks.py").write_text(f"import bessemer\n{''.join(lines)}")

    def settings(self) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/limits/api"))["settings"]

    def test_declarations_must_agree_and_the_manifest_overrides_them(self) -> None:
        self.write_manifest('[limits.api]\nrate = "7/s"')
        self.declare("max_concurrency=1", "max_concurrency=2")
        refused = self.bessemer("deploy", status=USAGE).stderr
        self.assertIn("the shared limit api has other settings at tasks.py:2", refused)
        self.declare("", "max_concurrency=2, rate='1/s'", "")
        self.bessemer("deploy")
        self.assertEqual(self.settings(), {"concurrency_max": 2, "rate": "7/s"})

        self.write_manifest()
        self.declare("", "", "")
        self.bessemer("deploy")
        self.assertEqual(self.settings(), {"concurrency_max": 2, "rate": "7/s"})

    def test_a_worker_updates_its_limit_and_counts_towards_the_quota(self) -> None:
        self.write_manifest()
        self.declare("rate='1/s'")
        self.assertEqual(self.start().ready().stop(), 0)
        self.declare("rate='20/s'")
        self.start().ready()
        self.set_quota("--workers-max=1")
        self.assertEqual(self.settings(), {"rate": "20/s"})
        self.start().prints("workers_max")
