"""`bessemer app history` and `app rollback`. The engine's tests cover bounds and targets."""

import json
import os

import pytest

from testkit import ClusterTest, ProjectTest, wait_until

JOB = 'code.job.file = "job.sh"\ncode.job.revision = "pinned"\n'


class Rollback(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list:
        keys = cls.directory / "keys"
        keys.write_text(os.urandom(32).hex())
        keys.chmod(0o600)
        return owner.start_cluster(1, encryption_key_file=str(keys))

    def deploy(self, script: str, text: str = JOB, *flags: str) -> dict:
        (self.work / "job.sh").write_text(script)
        (self.work / "bessemer.app.toml").write_text(f'name = "shop"\n{text}')
        return json.loads(self.output("deploy", "--json", *flags))

    def roll_back(self, *flags: str, **options: object) -> dict:
        return json.loads(self.output("app", "rollback", "--json", *flags, **options))

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def history(self) -> list[dict]:
        return self.get("applications/shop/history")["deployments"]

    def submit(self) -> str:
        body = {"tasks": [{"code": "job"}]}
        return self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"][0]

    def scoped(self, *permissions: str) -> str:
        body = {"name": "scoped", "allow": permissions}
        return self.ok(self.call("POST", f"{self.v1}/tokens", body))["token"]

    def test_code_limits_backlog_and_failures_are_restored(self) -> None:
        good = JOB + 'code.job.env.KEY = "value-one"\ncode.job.max_concurrency = 4\n'
        bad = JOB + 'code.job.env.KEY = "value-two"\ncode.job.rate = "90/s"\nqueues.q = {}\n'
        self.deploy("echo good", good)
        self.assertIn("no earlier deployment", self.run_cli("app", "rollback").stderr)
        for _ in range(2):
            self.deploy("exit 1", bad)
        self.assertEqual(self.ended(self.submit())["state"], "error")
        self.bessemer("code", "pause", "job")
        self.submit()
        self.assertEqual([one["tasks_failed"] for one in self.history()], [1, 0])
        self.assertIn('max_concurrency 4 -> none, package, rate none -> "90/s"', self.shown())

        for script, flags, counts in (
            ("exit 1", [], (0, 0)),
            ("true", ["--move-waiting"], (1, 0)),
            ("true", [], (0, 1)),
        ):
            plan = self.deploy(script, bad.replace("90/s", "9/s"), "--dry-run", *flags)
            self.assertEqual((plan["moved"], plan["waiting_on_older_revisions"]), counts)
        self.assertIn("1 task of job would wait", self.bessemer("deploy", "--dry-run").stderr)

        planned = self.roll_back("--dry-run")
        self.assertEqual(self.roll_back(), {**planned, "deployment": 3})
        self.assertEqual([one["name"] for one in planned["left"]], ["q"])
        self.assertEqual(planned["waiting_on_older_revisions"], 1)
        for count in (1, 0):
            again = self.roll_back("--move-waiting", "--retry-failed")
            self.assertEqual(
                (again["changes"], again["moved"], again["retried"]), ([], count, count)
            )
        self.bessemer("code", "resume", "job")
        states = sorted(self.ended(task["id"])["state"] for task in self.get("tasks")["tasks"])
        self.assertEqual(states, ["complete", "complete", "error"])

        self.assertEqual([one["restored"] for one in self.history()], [1, 0, 0])
        self.assertNotIn("value-", json.dumps(self.history()))
        self.assertIn("rollback_application", json.dumps(self.get("audit")))
        self.assertEqual(self.get("codes/job")["application"], "shop")
        self.assertEqual(self.deploy("echo good", good)["changes"], [])
        self.assertEqual(len(self.deploy("exit 1", bad, "--dry-run")["changes"]), 1)
        self.roll_back("--to=2")
        self.assertEqual(self.deploy("exit 1", bad)["changes"], [])

    def test_the_remaining_steps_are_named(self) -> None:
        text = JOB + 'queues.q.worker.code = "job"\n'
        text += 'queues.q.dead_letter = { queue = "dead", max_reservations = 1 }\n'
        self.deploy("true", text + 'code.gone.file = "job.sh"')
        self.deploy("false", text.replace("pinned", "latest"), "--prune", "--yes")
        self.bessemer("queue", "post", "q", "body")
        self.ended(wait_until("the delivery", 60, lambda: self.get("tasks")["tasks"])[0]["id"])
        group = {"name": "album", "seal": True, "tasks": [{"code": "job"}]}
        self.ok(self.call("POST", f"{self.v1}/task-groups", group))
        wait_until("the group", 60, lambda: self.get("task-groups/album")["state"] == "complete")
        self.bessemer("code", "pause", "job")

        done = self.run_cli("app", "rollback", "--retry-failed")
        self.assertIn('revision "latest" -> "pinned"', done.stdout)
        for step in ("code resume job", "task group retry album", "queue redrive", "task retry"):
            self.assertIn(f"`bessemer {step}", done.stderr)
        again = self.run_cli("app", "rollback", "--retry-failed", token=self.scoped("deploy:*"))
        self.assertIn("shop is unchanged", again.stdout)
        self.assertIn("cannot retry all failed tasks: This operation requires", again.stderr)

    def shown(self) -> str:
        return self.output("app", "history")

    def test_changes_by_hand_are_named_and_can_be_restored(self) -> None:
        text = JOB + 'code.job.rate = "90/s"\n'
        self.deploy("true", text)
        self.bessemer("code", "limits", "job", "--rate=1/s")
        self.assertIn("changed by hand: update code job: rate", self.shown())
        [change] = self.deploy("true", text + "code.job.key_concurrency = 2")["changes"]
        expected = ["key_concurrency none -> 2", 'rate "1/s" (changed by hand) -> "90/s"']
        self.assertEqual(change["details"], expected)
        self.roll_back()
        job = self.get("codes/job")
        self.assertEqual((job["limits"], job["revision"]), ({"rate": "1/s"}, 1))

        self.deploy("echo good", text)
        good = self.history()[0]["number"]
        self.bessemer("code", "limits", "job", "--rate=2/s")
        self.assertEqual(self.roll_back("--dry-run")["restored"], good - 1)
        self.bessemer("code", "upload", "job", "--command", "false")
        uploaded = self.get("codes/job")["changed_at_ms"]
        self.assertIn("changed by hand: update code job: revision_number 2 -> 3", self.shown())
        self.assertEqual(self.get("applications/shop/history")["rollback_to"], good)
        for entry in (good + 1, 0):
            done = self.roll_back()
            self.assertEqual(
                (done["restored"], done["deployment"], done["failed_since_ms"]),
                (good, entry, uploaded),
            )
        self.assertEqual(self.deploy("echo good", text)["changes"], [])

    def test_the_lock_and_permissions_are_checked_before_any_change(self) -> None:
        text = JOB + 'code.other.file = "job.sh"\n'
        self.deploy("true", text)
        self.deploy("false", text + "code.other.retries = 7")
        narrow, wide = self.scoped("deploy:shop", "deploy:job"), self.scoped("deploy:*")
        self.assertIn("deploy:other", self.run_cli("app", "rollback", token=narrow).stderr)
        refused = self.run_cli("app", "rollback", "--move-waiting", token=wide)
        self.assertIn("permission manage", refused.stderr)
        self.assertNotIn("retries", self.output("app", "history", token=self.scoped("read:shop")))
        path, lock = f"{self.v1}/applications/shop", {"lock_id": "a", "holder": "ann's laptop"}
        self.ok(self.call("PATCH", path, {**lock, "lock_ms": 60_000}))
        self.assertIn("laptop", self.run_cli("app", "rollback", "--lock-wait-secs=0").stderr)
        self.ok(self.call("PATCH", path, lock))
        self.assertEqual((len(self.history()), self.get("codes/job")["revision"]), (2, 2))
        self.assertEqual(self.roll_back(token=wide)["codes"], ["job", "other"])
        self.assertEqual(self.history()[0]["actor_name"], "scoped")

    def test_a_rollback_that_stopped_half_way_can_be_repeated(self) -> None:
        text = JOB + 'code.next.file = "job.sh"\ncode.slow.file = "job.sh"\n'
        good = text + 'code.job.on_success = "code:next"\ncode.slow.timeout = 900\n'
        good += 'code.slow.secrets = ["KEY"]'
        self.bessemer("secret", "set", "KEY", stdin="one")
        self.deploy("true", good)
        self.deploy("false", text + 'code.next.on_success = "code:job"')
        self.set_quota("--run-time-ms-max=60000")
        self.assertNotEqual(self.run_cli("app", "rollback").returncode, 0)
        self.assertEqual([code["revision"] for code in self.get("codes")["codes"]], [3, 3, 2])
        self.assertIn("[incomplete]", self.shown())
        self.set_quota("--run-time-ms-max=900000")
        self.bessemer("secret", "delete", "KEY")
        self.assertIn("deleted secret KEY", self.roll_back(status=1)["left"][0]["reason"])
        self.bessemer("secret", "set", "KEY", stdin="two")
        self.assertIn("leave secret KEY", self.output("app", "rollback"))
        self.assertEqual(self.deploy("true", good)["changes"], [])

    @pytest.mark.nightly("long-operations")
    def test_move_waiting_works_when_tasks_keep_every_revision(self) -> None:
        def fill(revisions: int) -> None:
            self.submit()
            for _ in range(revisions):
                self.put_code("job", "false", revision_policy="pinned")
                self.submit()

        self.deploy("echo good")
        self.bessemer("code", "pause", "job")
        self.submit()
        self.assertEqual(self.deploy("exit 1")["waiting_on_older_revisions"], 1)
        fill(98)
        self.assertIn("--move-waiting", self.run_cli("app", "rollback").stderr)
        self.assertEqual(len(self.history()), 2)
        self.assertEqual(self.roll_back("--move-waiting")["moved"], 100)
        fill(99)
        self.assertIn("--move-waiting", self.run_cli("deploy").stderr)
        self.assertEqual(self.deploy("echo fixed", JOB, "--move-waiting")["moved"], 200)
