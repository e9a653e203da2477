"""Node's `serve`, under a real worker and attached to one."""

import json
import os
import shutil
import signal
from typing import Any

import pytest

import readme
from testkit import (
    ROOT,
    ClusterTest,
    Node,
    ProjectTest,
    execute,
    free_ports,
    spawn,
    temporary_directory,
    wait_until,
)
from worker_command_support import Worker, WorkerTest

SDK = ROOT / "sdk/node"
MANIFEST = 'name = "shop"\n[functions.painted.env]\nCOLOR = "red"\n'


def test_against_a_scripted_worker() -> None:
    execute("node", SDK / "test/serve.test.mjs")


class ServeTest(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copy(SDK / "test/serve/main.mjs", self.work)
        (self.work / "bessemer.app.toml").write_text(MANIFEST)
        (self.work / "events").touch()

    def events(self) -> list[str]:
        return (self.work / "events").read_text().splitlines()

    def run_task(self, code: str, *args: object) -> Any:
        return self.result(self.submit(code, *args))

    def submit_with_timeout(self, code: str, *args: object) -> str:
        tasks = [{"code": code, "payload": json.dumps({"args": args}), "timeout_ms": 1000}]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"][0]

    def check_bound_steps(self) -> None:
        tasks = {name: self.submit("charge", name) for name in ("first", "second")}
        for name, task in tasks.items():
            self.assertEqual(self.log_of(task), f"charging {name}\n")
            steps = self.ok(self.call("GET", f"{self.v1}/tasks/{task}/steps"))["steps"]
            self.assertEqual([step["name"] for step in steps], [name])


@pytest.mark.nightly("long-sdks")
class UnderWorker(ServeTest):
    def serve(self) -> Worker:
        return self.start("--", "node", "main.mjs").ready()

    @pytest.mark.quick
    def test_it_announces_and_runs_functions_and_defers_sigterm(self) -> None:
        worker = self.serve()
        code = self.code("look")
        expected = {"retries": 2, "timeout_ms": 90_500, "retry_delay_max_ms": 600_000}
        self.assertEqual({key: code[key] for key in expected}, expected)
        self.assertEqual(code["limits"], {"key_concurrency": 3})
        self.assertEqual(self.run_task("painted"), "red")
        facts = self.run_task("look")
        self.assertEqual((facts["starts"], facts["color"]), (1, None))
        self.check_bound_steps()

        task = self.submit("hold", "gate")
        worker.prints("holding gate")
        os.kill(facts["pid"], signal.SIGTERM)
        worker.process.terminate()
        worker.prints("waiting for running tasks")
        (self.work / "gate").touch()
        self.assertEqual(self.result(task), facts["pid"])
        self.assertEqual(worker.process.wait(60), 0)
        self.assertEqual(self.events(), ["released gate", "SIGTERM", f"closed {facts['pid']}"])

    def test_the_process_survives_a_timeout_a_cancellation_and_a_handled_error(self) -> None:
        worker = self.serve()
        pid = self.run_task("forget")
        self.assertEqual(self.ended(self.submit_with_timeout("alone", "a"))["state"], "timed_out")
        task = self.submit("alone", "b")
        worker.prints("holding b")
        self.bessemer("task", "cancel", task)
        self.assertEqual(self.run_task("parent")[0]["pid"], pid)
        self.assertEqual(self.events(), ["uncaught forgotten", "released a", "released b"])

    def test_its_signal_drains_the_process_which_is_replaced(self) -> None:
        worker = self.serve()
        task = self.submit("hold", "gate")
        worker.prints("holding gate")
        self.run_task("drain")
        (self.work / "gate").touch()
        pid = self.result(task)
        self.assertNotEqual(self.run_task("look")["pid"], pid)
        wait_until("main continues", 60, lambda: f"closed {pid}" in self.events())
        self.assertEqual(self.events(), ["released gate", f"closed {pid}"])

    def test_a_blocked_event_loop_logs_its_stack_and_is_stopped(self) -> None:
        main = self.work / "main.mjs"
        # A blocked process cannot run this listener, so it would only be killed after 30 seconds.
        main.write_text(main.read_text().replace('process.on("SIGTERM"', 'process.on("SIGHUP"'))
        self.start("--threads=1", "--", "node", "main.mjs").ready()
        task = self.submit_with_timeout("spin")
        self.assertEqual(self.ended(task)["state"], "timed_out")
        self.assertIn("at spinning", self.output("task", "logs", task))
        self.assertEqual(self.run_task("look")["starts"], 1)

    def test_as_a_module_it_says_how_to_start_it(self) -> None:
        (self.work / "bare.mjs").write_text(
            'import { serve, task } from "bessemer"; await serve([task("one", () => 1)]);'
        )
        refused = self.bessemer("worker", "bare.mjs", token=self.worker_token, status=2)
        self.assertIn("`bessemer worker -- node FILE`", refused.stderr)


@pytest.mark.nightly("long-sdks")
class Attached(ServeTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.address = f"127.0.0.1:{free_ports(1)}"
        return cls.launch_dev({}, f"--attach={cls.address}")

    def create_token(self, *options: str) -> dict[str, Any]:
        """The token of a development cluster may run a worker."""
        return {"token": self.token}

    def attach(self) -> Worker:
        """The process finds the cluster and its token in the directory of `bessemer dev`."""
        env = {"BESSEMER_ATTACH": self.address, "BESSEMER_DIR": str(self.directory / "cluster")}
        log = self.enterContext(temporary_directory()) / "log"
        process = Worker(spawn("env", "-C", self.work, "node", "main.mjs", log=log, env=env), log)
        self.addCleanup(process.remove)
        return process.ready()

    def test_output_is_also_printed_and_ctrl_c_lets_a_task_finish(self) -> None:
        application = self.attach()
        pid = application.process.pid
        self.assertEqual(self.run_task("painted"), "red")
        self.assertEqual(self.run_task("look"), {"pid": pid, "starts": 1, "color": None})
        parent = self.submit("parent")
        self.assertEqual(self.result(parent)[0]["pid"], pid)
        self.check_bound_steps()

        task = self.submit("alone", "gate")
        application.prints("holding gate").process.send_signal(signal.SIGINT)
        application.prints("Press Ctrl-C again")
        (self.work / "gate").touch()
        self.assertEqual(self.log_of(task), "holding gate\n")
        self.assertEqual(application.process.wait(60), 0)
        self.assertEqual(self.events(), ["released gate", f"closed {pid}"])

    def test_a_second_ctrl_c_ends_the_process_and_its_task_runs_again(self) -> None:
        first = self.attach()
        task = self.submit("hold", "gate")
        first.prints("holding gate").process.send_signal(signal.SIGINT)
        first.prints("Press Ctrl-C again").process.send_signal(signal.SIGINT)
        self.assertEqual(first.process.wait(60), -signal.SIGINT)
        (self.work / "gate").touch()
        second = self.attach()
        self.assertEqual(self.result(task), second.process.pid)
        self.assertEqual(second.stop(), 0)
        self.assertEqual(self.events()[1:], ["SIGTERM", f"closed {second.process.pid}"])

    def test_a_wrong_token_or_address_is_explained(self) -> None:
        for address, token, message in [
            (self.address, "wrong", "refused to serve: .*token"),
            (self.node.http, self.token, "Check that `bessemer dev --attach` is running"),
        ]:
            env = {"BESSEMER_ATTACH": address}
            self.execute("node", "main.mjs", env=env, token=token, status=1)
            self.assertRegex(self.events()[-1], message)


@pytest.mark.nightly("long-sdks")
class Example(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return cls.launch_dev({})

    def test_readme(self) -> None:
        shutil.copytree(ROOT / "examples/serve-node", self.work, dirs_exist_ok=True)
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        blocks, errors = readme.parse("README.md", (self.work / "README.md").read_text())
        self.assertEqual(errors, [])
        for block, wrong in readme.follow(blocks, readme.environment(self.dev), str(self.work)):
            self.assertIsNone(wrong, block.place)
