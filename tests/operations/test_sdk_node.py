"""The Node SDK. Most assertions are in sdk/node/test."""

import json
import shutil
import tomllib
import unittest

import pytest

import sdk_support
from testkit import ProjectTest, binary
from testkit.cli import ROOT, execute
from worker_command_support import WorkerTest

SDK = ROOT / "sdk/node"


class WithoutCluster(unittest.TestCase):
    def test_input(self):
        execute("node", SDK / "test/input.test.mjs")

    def test_arguments(self):
        execute("node", SDK / "test/arguments.test.mjs")

    def test_long_jobs(self):
        execute("node", SDK / "test/long-jobs.test.mjs")

    def test_batches(self):
        execute("node", SDK / "test/batches.test.mjs")

    def test_streams(self):
        execute("node", SDK / "test/streams.test.mjs")

    @pytest.mark.nightly("long-sdks")
    def test_memory_is_bounded_on_resuming(self):
        execute("node", "--expose-gc", SDK / "test/large-steps.test.mjs")

    def test_eager(self):
        execute("node", SDK / "test/eager.test.mjs")

    def test_failover(self):
        execute("node", SDK / "test/failover.test.mjs")

    def test_limits(self):
        execute("node", SDK / "test/limits.test.mjs")

    def test_results(self):
        execute("node", SDK / "test/results.test.mjs")

    def test_steps(self):
        execute("node", SDK / "test/steps.test.mjs")

    def test_transport(self):
        execute("node", SDK / "test/transport.test.mjs")

    def test_it_has_the_version_of_the_server(self):
        workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
        package = json.loads((SDK / "package.json").read_text())
        self.assertEqual(package["version"], workspace["package"]["version"])


@pytest.mark.slow
class Deployed(ProjectTest):
    @classmethod
    def launch(cls, owner):
        return cls.launch_dev({})

    def test_an_application_with_the_packed_sdk(self):
        shutil.copytree(SDK / "test/app", self.work, dirs_exist_ok=True)
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        self.bessemer("deploy")
        limits = self.ok(self.call("GET", f"{self.v1}/codes/echo"))["limits"]
        self.assertEqual(limits, {"key_concurrency": 2, "rate": "1000/s"})

        self.execute("node", "cluster.mjs")

        self.assertEqual(json.loads(self.output("code", "invoke", "echo", "Ada")), ["Ada"])
        program = 'require("bessemer").remote("halve").invoke(8).then(console.log)'
        development = {"BESSEMER_DIR": str(self.directory / "cluster")}
        self.assertEqual(
            execute("node", "-e", program, cwd=self.work, env=development).stdout, "4\n"
        )


class Steps(WorkerTest):
    config = {"runner_slots": 1}

    def prepare(self) -> None:
        self.use_node()
        shutil.copytree(SDK / "test/steps", self.work, dirs_exist_ok=True)
        self.write_manifest()

    def test_in_a_worker(self) -> None:
        self.prepare()
        self.start().ready()
        self.execute("node", "cluster.mjs")

        id, others = -(2**63) + 1, [f'\\" {2**63}', 2**53, 1e21, 0.1234567890123456]
        task = self.submit("exact", id, others)
        self.bessemer("task", "signal", task, "id", json.dumps({"id": id}))
        self.assertEqual(self.result(task), [[str(id + 1)] * 3, others])

    @pytest.mark.nightly("long-sdks")
    def test_deployed(self) -> None:
        self.prepare()
        (self.work / "node_modules/bessemer").unlink()
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        self.bessemer("deploy")
        self.execute("node", "cluster.mjs")


@pytest.mark.nightly("long-sdks")
class Pipeline(WorkerTest):
    """Streams, batches and large steps, in each kind of process."""

    config = {"runner_slots": 4}

    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copytree(SDK / "test/pipeline", self.work, dirs_exist_ok=True)

    def test_in_a_worker(self) -> None:
        self.start("--processes", "2").ready()
        self.execute("node", "cluster.mjs")

    def test_served(self) -> None:
        self.start("--processes", "2", "--", "node", "serve.mjs").ready()
        self.execute("node", "cluster.mjs")

    def test_deployed(self) -> None:
        (self.work / "node_modules/bessemer").unlink()
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        self.bessemer("deploy")
        self.execute("node", "cluster.mjs")


@pytest.mark.nightly("long-sdks")
class LongJobs(WorkerTest):
    """Superseding, hooks, costs, aliases, edits and erasure, in each kind of process."""

    config = {"runner_slots": 2}

    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copytree(SDK / "test/long", self.work, dirs_exist_ok=True)

    def check(self) -> None:
        self.assertEqual(self.code("summarize")["limits"]["limit"], "requests,tokens")
        self.assertIn("1000000/s", self.output("limit", "show", "tokens", "--json"))
        self.execute("node", "cluster.mjs")

    @pytest.mark.quick
    def test_in_a_worker(self) -> None:
        self.start().ready()
        self.check()

    def test_served(self) -> None:
        self.start("--", "node", "serve.mjs").ready()
        self.check()

    def test_deployed(self) -> None:
        (self.work / "node_modules/bessemer").unlink()
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        self.bessemer("deploy")
        self.check()

    def test_a_start_warns_of_jobs_that_a_schema_refuses(self) -> None:
        shutil.copy(SDK / "test/schemas.mjs", self.work)
        source = """
            import { task, waitSignal } from "bessemer";
            import { upload } from "./schemas.mjs";
            export const wait = task("wait", SETTINGS, (_file) => waitSignal("go"));
        """
        (self.work / "hooks.mjs").write_text(source.replace("SETTINGS", "{}"))
        worker = self.start().ready()
        self.submit("wait", {"id": 1})
        worker.stop()
        (self.work / "hooks.mjs").write_text(source.replace("SETTINGS", "{ args: [upload] }"))
        self.start().prints("not fit")

    def test_a_test_starts_its_own_worker(self) -> None:
        (self.work / "bessemer.app.toml").unlink()
        execute("node", "own-worker.mjs", cwd=self.work, env={"BESSEMER_BINARY": str(binary())})


@pytest.mark.slow
class Failover(sdk_support.LeaderKill):
    def test_no_task_is_lost_or_doubled_by_a_leader_kill(self):
        self.submit_through_leader_kill(["node", SDK / "test/leader-kill.mjs"])
