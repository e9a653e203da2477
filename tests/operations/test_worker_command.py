"""`bessemer worker`: its processes, registration, signals and failures."""

import json
import subprocess
import time

import pytest

from testkit import ClusterTest, Node, binary, free_ports, wait_until
from worker_command_support import PYTHON, WorkerTest

SETTINGS = """
[functions.pay]
secrets = ["KEY"]
env = { COLOR = "red" }
pool = "billing"
[queues.payments]
worker = { code = "pay" }
[schedules.yearly]
code = "look"
cron = "0 0 29 2 *"
[routes."GET /pay"]
code = "pay"
"""
NEWER = PYTHON.replace("retries=0", "retries=4").replace('"version": 1', '"version": 2')
NEWER += "\n@bessemer.task\ndef added():\n    return 'new'\n"


@pytest.mark.nightly("long-workers")
class Running(WorkerTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (key := cls.directory / "key").write_text("ab" * 32)
        key.chmod(0o600)
        return owner.start_cluster(1, encryption_key_file=str(key))

    def check_environment(self) -> None:
        self.write_manifest(SETTINGS)
        self.bessemer("secret", "set", "KEY", stdin="a-payment-key")
        files = {*self.work.iterdir()}
        worker = self.start(COLOR="turquoise").ready()
        pid, *values = self.result(paid := self.submit("pay"))
        self.assertEqual(values, ["a-payment-key", "red"])
        seen = self.result(looked := self.submit("look"))
        env = seen["env"]
        self.assertEqual((seen["pid"], seen["cwd"]), (pid, str(self.work)))
        self.assertEqual((env["COLOR"], env.get("KEY")), ("turquoise", None))
        self.assertEqual((env["TMPDIR"], env["BESSEMER_WORKER"]), (str(self.tmp), "1"))
        self.assertEqual([name for name in env.keys() - self.environment if "AWS" in name], [])
        self.assertNotIn("turquoise", json.dumps(self.code("look")))
        self.assertIn("yearly", self.output("schedule", "list"))
        self.assertIn("/pay", self.output("route", "list"))
        self.bessemer("queue", "post", "payments", "1")
        worker.prints(" complete in ", 3)

        self.assertIn("exit code 3", self.ended(self.submit("crash"))["message"])
        self.assertNotEqual(self.result(self.submit("look"))["pid"], pid)
        (self.work / "exited").unlink(missing_ok=True)
        self.assertEqual(worker.stop(), 0)
        self.assertRegex(
            worker.output(), rf"\[pay {paid}\] key .*\npay {paid} complete in \d+ ms\n"
        )
        for secret in "a-payment-key", self.worker_token:
            self.assertNotIn(secret, worker.output() + self.log_of(paid) + self.log_of(looked))
        self.assertEqual({*self.work.iterdir()}, files | {self.work / "exited"})
        self.assertEqual((self.processes(), [*self.tmp.iterdir()]), ([], []))

    @pytest.mark.quick
    def test_python_functions_share_a_process_in_this_environment(self) -> None:
        self.check_environment()

    @pytest.mark.slow
    def test_node_functions_share_a_process_in_this_environment(self) -> None:
        self.use_node()
        self.check_environment()

    def test_bad_input_is_explained_and_registers_nothing(self) -> None:
        (self.work / "empty.py").write_text("")
        (self.work / "wrong.py").write_text("\n1 / 0\n")
        (self.work / "hangs.py").write_text("import os; os.system('sleep 600')")
        for words, status, message in [
            ("", 2, "no module is given"),
            ("absent", 2, "No module named 'absent'"),
            ("empty", 2, "found no function in empty"),
            ("wrong", 2, "wrong.py:2: ZeroDivisionError"),
            ("hangs --start-timeout-secs 1", 2, "still importing"),
            ("tasks --python ./absent", 2, "cannot run"),
            ("tasks --env prod", 2, "cannot read bessemer.app.toml"),
            ("tasks --project other", 6, "check BESSEMER_PROJECT"),
            ("tasks --token not-a-token", 5, "token create --worker"),
            (f"tasks --token {self.token}", 6, "--worker"),
        ]:
            done = self.bessemer("worker", *words.split(), token=self.worker_token, status=status)
            self.assertIn(message, done.stderr)
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes"))["codes"], [])
        (self.work / "broken").touch()
        self.assertEqual(self.start("tasks").prints("the database is down").process.wait(60), 1)
        self.assertEqual((self.processes(), [*self.tmp.iterdir()]), ([], []))

    @pytest.mark.slow
    def test_a_signal_drains_and_a_second_one_hands_the_task_over(self) -> None:
        listen = f"--ops-listen=127.0.0.1:{free_ports(1)}"
        first = self.start("tasks", listen).ready()
        self.bessemer("worker", "--check", listen)
        task = self.submit("hold", "gate")
        first.prints("holding").process.terminate()
        first.prints("waiting for running tasks")
        self.bessemer("worker", "--check", listen, status=1)
        self.assertEqual((first.stop(), self.processes()), (0, []))
        self.assertIn(f"hold {task} interrupted", first.output())

        second = self.start("tasks", "--json").prints("holding")
        second.process.terminate()
        second.prints("waiting for running tasks")
        (self.work / "gate").touch()
        self.assertEqual((second.process.wait(60), self.processes()), (0, []))
        for end in self.ended(task), json.loads(second.output().splitlines()[-1]):
            self.assertEqual(end["state"], "complete")

    def test_a_process_that_has_grown_too_large_exits_and_is_replaced(self) -> None:
        grow = "@bessemer.task\ndef grow(mib, kept=[]):\n    kept.append(b'x' * (mib << 20))\n"
        (self.work / "tasks.py").write_text(f"{PYTHON}{grow}    return os.getpid()\n")
        self.start("tasks", "--max-memory-per-child=100000").ready()
        pids = [self.result(self.submit("grow", mib)) for mib in (0, 100, 0)]
        self.assertEqual([pids.index(pid) for pid in pids], [0, 0, 2])
        wait_until("its exit handlers have run", 60, (self.work / "exited").exists)

    def test_reload_applies_each_save_and_survives_a_broken_one(self) -> None:
        worker = self.start("tasks", "--reload").ready()
        (self.work / "tasks.py").write_text("def (")
        worker.prints("SyntaxError")
        for starts, source, expected in (2, NEWER, (2, 4)), (3, PYTHON, (1, 0)):
            (self.work / "tasks.py").write_text(source)
            worker.ready(starts)
            version = self.result(self.submit("look"))["version"]
            self.assertEqual((version, self.code("look")["retries"]), expected)

    def test_it_works_and_drains_after_its_output_was_closed(self) -> None:
        command = [binary(), "worker", "tasks", "--processes=1", f"--token={self.worker_token}"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        worker = subprocess.Popen(command, cwd=self.work, env=self.environment, **pipes)
        self.addCleanup(worker.kill)
        with worker.stdout as output:
            self.assertTrue(any(b" is ready: " in line for line in output))
        self.result(self.submit("look"))
        worker.terminate()
        self.assertEqual(worker.wait(60), 0)

    def check_stacks(self, **expected: str) -> None:
        for code, task in [(code, self.submit(code)) for code in expected]:
            self.assertEqual((found := self.ended(task))["state"], "timed_out", found)
            self.assertRegex(self.run_cli("task", "logs", task).stdout, expected[code])

    def refused_rollback(self, to: int) -> str:
        done = self.bessemer("app", "rollback", "shop", "--to", str(to), status=1)
        return done.stdout + done.stderr

    def check_take_over_and_stacks(self, **expected: str) -> None:
        self.write_manifest()
        worker = self.start().ready()
        self.check_stacks(**expected)
        worker.stop()
        self.assertIn("--take-over", self.bessemer("deploy", status=2).stderr)
        self.bessemer("deploy", "--take-over")
        self.assertIn("workers with --apply --take-over", self.refused_rollback(1))
        self.check_stacks(**expected)
        self.assertEqual(self.start().prints("--take-over").process.wait(60), 2)
        self.start("--take-over").ready()
        self.assertIn("deploy the earlier commit with --take-over", self.refused_rollback(2))
        self.assertEqual(self.result(self.submit("look"))["cwd"], str(self.work))
        (self.work / "bessemer.app.toml").write_text('name = "shop"')
        self.assertIn("0 deleted", self.output("deploy", "--prune"))

    def test_python_logs_its_stack_at_a_timeout_also_after_a_take_over(self) -> None:
        self.check_take_over_and_stacks(spin=r"line \d+ in spin", stall=r"line \d+, in stall")

    def test_node_logs_its_stack_at_a_timeout_also_after_a_take_over(self) -> None:
        self.use_node()
        self.check_take_over_and_stacks(spin="at spinning", stall="stall was waiting.*Timeout")


@pytest.mark.slow
class Fleet(WorkerTest):
    def check_simultaneous_start(self, count: int) -> None:
        workers = [self.start("tasks") for _ in range(count)]
        output = "".join(worker.ready().output() for worker in workers)
        self.assertEqual((output.count("create code look"), self.code("look")["revision"]), (1, 1))
        self.assertNotIn("warning", output)

    @pytest.mark.nightly("long-workers")
    def test_four_workers_start_at_once(self) -> None:
        self.check_simultaneous_start(4)

    @pytest.mark.nightly("long-python")
    def test_twenty_workers_start_at_once(self) -> None:
        self.check_simultaneous_start(20)

    @pytest.mark.nightly("long-python")
    def test_300_functions_submit_each_other(self) -> None:
        function = "@bessemer.task\ndef f{}():\n    return look.submit().id\n"
        (self.work / "tasks.py").write_text(PYTHON + "".join(map(function.format, range(300))))
        self.start("tasks").prints("306 functions")
        self.assertEqual(self.result(self.result(self.submit("f299")))["version"], 1)

    @pytest.mark.nightly("long-workers")
    def test_an_old_worker_keeps_newer_settings_and_gets_only_its_functions(self) -> None:
        old = self.start("tasks").ready()
        before = self.result(self.submit("look"))["pid"]
        (self.work / "tasks.py").write_text(NEWER)
        self.start("tasks").ready().stop()
        added = self.submit("added")
        self.assertEqual(self.result(self.submit("look"))["pid"], before)
        self.assertIn("worker", self.output("task", "explain", added))
        self.assertEqual(self.code("pay")["revision"], 1)
        old.stop()
        (self.work / "tasks.py").write_text(PYTHON)
        self.assertIn("retries 4 -> 0", self.start("tasks").ready().output())
        self.assertEqual(self.code("look")["retries"], 4)
        self.start("tasks", "--apply").ready()
        self.assertEqual(self.code("look")["retries"], 0)

        (self.work / "tasks.py").write_text(NEWER)
        token = self.create_token("--allow", "work:*")
        narrow = self.start("tasks", BESSEMER_TOKEN=token["token"]).ready()
        self.assertEqual((self.result(added), len(self.ended(added)["attempts"])), ("new", 1))
        self.bessemer("token", "revoke", token["id"])
        self.assertEqual(narrow.process.wait(60), 5)

    def test_a_killed_worker_leaves_no_process_and_loses_no_task(self) -> None:
        worker = self.start("tasks").ready()
        task = self.submit("hold", "gate")
        worker.prints("holding").process.kill()
        wait_until("its processes end", 60, lambda: not self.processes())
        (self.work / "gate").touch()
        self.start("tasks").prints(f"hold {task} complete")
        self.assertEqual(len([*self.tmp.iterdir()]), 1)

    @pytest.mark.nightly("long-workers")
    def test_tasks_wait_while_no_process_can_start(self) -> None:
        listen = f"--ops-listen=127.0.0.1:{free_ports(1)}"
        worker = self.start("tasks", listen).ready()
        (self.work / "broken").touch()
        self.ended(self.submit("crash"))
        task = self.submit("look")
        worker.prints("cannot replace a process")
        wait_until("not ready", 60, lambda: self.run_cli("worker", "--check", listen).returncode, 1)
        (self.work / "broken").unlink()
        self.assertEqual(self.result(task)["version"], 1)

    def check_outage(self, seconds: int) -> None:
        self.node.kill()
        busy = self.start("tasks", "--disconnect-grace-secs=0").prints("cannot reach the cluster")
        self.node.start()
        busy.ready()
        task = self.submit("hold", "gate")
        busy.prints("holding")
        self.start("tasks").ready()
        idle = self.result(self.submit("look"))["pid"]
        self.node.kill()
        busy.prints("lease expired")
        time.sleep(seconds)
        (self.work / "gate").touch()
        self.node.start()
        self.wait_ready()
        self.assertEqual(self.ended(task)["state"], "complete")
        self.assertEqual(busy.prints("reconnected").stop(), 0)
        self.assertEqual(self.result(self.submit("look"))["pid"], idle)

    def test_it_outlasts_an_outage_at_its_start_and_one_beyond_its_lease(self) -> None:
        self.check_outage(0)

    @pytest.mark.nightly("long-python")
    def test_it_outlasts_an_outage_of_five_minutes(self) -> None:
        self.check_outage(300)
