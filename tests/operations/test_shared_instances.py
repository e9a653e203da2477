"""The life of an instance with concurrent tasks: AWS's client, logs, draining and restarts."""

import signal
import sys

import pytest

from test_handlers import APP, HandlerTest
from testkit import wait_until

SHARED = ("--instance-concurrency", "4")


class SharedTest(HandlerTest):
    def hold(self, gate="go", value="INSTANCE"):
        return self.start(f"wait_for('{self.work / gate}') or {value}")

    def release(self, gate="go"):
        (self.work / gate).touch()

    def attempts(self, *tasks):
        return [len(self.ended(task)["attempts"]) for task in tasks]


@pytest.mark.nightly("long-workers")
class OneSlot(SharedTest):
    config = {"runner_slots": 1, "handler_tasks_max": 6}

    def test_a_stuck_task_of_awslambdaric_ends_with_its_drained_instance(self):
        client = ("--warm", "--", sys.executable, "-m", "awslambdaric", "app.handler")
        (self.work / "app.py").write_text(APP)
        self.bessemer("code", "upload", "app", "app.py", *SHARED, *client)
        name = "context.log_stream_name"
        neighbor, stuck = self.hold(value=name), self.hold("never")
        token = "context.client_context.custom['BESSEMER_TOKEN']"
        instance = self.value(f"print('<' + {token} + '>') or {name}")
        self.ok(self.call("POST", f"{self.v1}/tasks/{stuck}/cancel"))
        wait_until("it drains", 60, lambda: "did not stop" in self.output("task", "logs", stuck))
        self.assertNotEqual(self.value(name), instance)
        self.assertNotIn("instance ended", self.output("task", "logs", stuck))
        self.release()
        self.assertEqual((self.result(neighbor), self.attempts(neighbor)), (instance, [1]))
        self.assertRegex(self.log_of(neighbor), r"\[instance\] .*<\*\*\*>")
        wait_until("it ends", 60, lambda: "instance ended" in self.output("task", "logs", stuck))
        self.assertEqual(self.ended(stuck)["state"], "cancelled")

    @pytest.mark.nightly("long-python")
    def test_a_stuck_task_is_killed_although_its_neighbor_still_runs(self):
        self.upload(*SHARED)
        neighbor, stuck = self.hold(), self.submit("os.system('sleep 1000')", timeout_ms=1000)
        self.assertIn("exceeded its timeout", self.ended(stuck)["message"])
        self.release()
        self.assertTrue(self.result(neighbor))
        self.assertEqual(self.attempts(neighbor), [2])

    def test_a_long_task_does_not_delay_recycling(self):
        self.upload(*SHARED)
        long = self.hold()
        instances = [self.value("INSTANCE") for _ in range(7)]
        self.assertEqual([instances.index(one) for one in instances], [0] * 5 + [5] * 2)
        self.release()
        self.assertEqual(self.result(long), instances[0])
        wait_until("the first instance is gone", 60, lambda: len(self.processes()) == 1)

    @pytest.mark.slow
    def test_long_logs_are_separate_and_bounded(self):
        self.upload(*SHARED)
        quiet = self.hold()
        medium = self.hold(value="print('x' * 50_000, context.token)")
        huge = self.submit("print('y' * 3_000_000, 'end')")
        self.assertTrue((log := self.log_of(huge)).endswith("y" * 500_000 + " end\n"))
        self.assertLess(len(log), 2_000_000)
        self.release()
        self.assertEqual(self.log_of(medium), f"started\n{'x' * 50_000} ***\n")
        # The instance's pipe and the task's stream have no common order. `print` writes its line
        # end separately, which becomes an empty line if the other source comes in between.
        lines = [one for one in self.log_of(quiet).splitlines() if one not in ("", "[instance] ")]
        self.assertCountEqual(lines, ["[instance] imported", "started"])

    def test_a_failed_import_fails_every_task(self):
        self.upload(*SHARED, source="import absent")
        for task in [self.submit("") for _ in range(3)]:
            self.assertIn("No module named 'absent'", self.ended(task)["message"])


@pytest.mark.slow
class Outages(SharedTest):
    def test_running_and_ended_tasks_survive_restarts_of_their_runner(self):
        self.cli("cluster", "settings", "--lease-ms", "60000", status=0)
        self.upload(*SHARED)
        instance = self.value("INSTANCE")
        done = self.work / "done"
        first = self.hold("first", f"os.mkdir('{done}') or INSTANCE")
        second, third = self.hold("second"), self.hold(value="print('late') or INSTANCE")
        self.node.kill()
        self.release("first")
        wait_until("the first returns", 60, done.exists)
        self.node.start()
        self.wait_ready()
        self.release("second")
        self.assertEqual([self.result(first), self.result(second)], [instance] * 2)
        self.node.kill()
        self.release()
        wait_until("no instance is left", 60, lambda: not self.processes())
        self.node.start()
        self.wait_ready()
        self.assertEqual((self.result(third), self.log_of(third)), (instance, "started\nlate\n"))
        self.assertEqual(self.attempts(first, second, third), [1] * 3)

    @pytest.mark.nightly("long-python")
    def test_all_tasks_end_with_the_lease(self):
        self.upload(*SHARED, "--disconnect-grace-secs", "0")
        tasks = [self.hold(), self.hold()]
        self.node.process.send_signal(signal.SIGSTOP)
        try:
            wait_until("no instance is left", 60, lambda: not self.processes())
        finally:
            self.node.process.send_signal(signal.SIGCONT)
        self.release()
        self.assertTrue(all(self.result(task) for task in tasks))
        self.assertNotIn(1, self.attempts(*tasks))
