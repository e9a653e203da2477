"""`bessemer doctor --smoke` on a node with dedicated runners."""

import json
import signal

import pytest

from testkit import ADMIN_TOKEN, ClusterTest, ProjectTest, binary, engine, spawn, wait_until


class SmokeTest(ProjectTest):
    config = {"runner_slots": 2}

    def admin(self, *words):
        return self.cli(*words, status=0).stdout.strip()

    def doctor(self, *words, status):
        found = json.loads(self.cli("doctor", "--json", *words, status=status).stdout)["findings"]
        return "\n".join(f"{it['status']} {it['check']} {it['message']}" for it in found)

    def temporary(self):
        projects = json.loads(self.admin("project", "list", "--json"))["projects"]
        return {it["id"] for it in projects if it["id"].startswith("~smoke-")}

    def start_runner(self, name, pool, slots, env=None):
        token = self.directory / f"{name}.token"
        token.write_text(self.admin("pool", "token", pool))
        flags = {"name": name, "pools": pool, "slots": slots, "dir": self.directory / name}
        self.spawn_runner(env, nodes=self.nodes[0].http, token_file=token, **flags)
        wait_until(name, 60, lambda: name in self.admin("runner", "list"))

    def test_each_runner_gets_its_own_task(self):
        # Ordinary placement would give every task of the pool to the largest.
        self.start_runner("large", "media", 8)
        self.start_runner("small", "media", 1)
        self.start_runner("broken", "media", 1, {"PATH": "/nonexistent"})
        self.admin("pool", "set", "media", "--project-only", self.project)
        report = self.doctor("--smoke", status=1)
        self.assertIn("ok smoke_message", report)
        for name in ("node-1", "large", "small"):
            self.assertIn(f"ok smoke_task runner {name}: ran a task", report)
        self.assertRegex(report, r"failure smoke_task runner broken: .*\b(sh|cat)\b")
        self.assertEqual(self.temporary(), set())

        # In an ordinary project, the same code name and label choose no runner.
        self.put_code("doctor-smoke", "true")
        task = {"code": "doctor-smoke", "pool": "media", "label": "small"}
        (task,) = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": [task]}))["ids"]
        self.assertEqual(self.ended(task)["attempts"][0]["runner"], "large")
        self.cli("doctor", "--smoke", token=self.token, status=6)

    def test_a_pause_is_explained_and_an_interrupted_run_leaves_nothing(self):
        wait_until("the runner", 60, lambda: "node-1" in self.admin("runner", "list"))
        self.admin("cluster", "pause", "--tasks")
        self.addCleanup(self.admin, "cluster", "resume", "--tasks")
        report = self.doctor("--smoke", "--smoke-timeout-secs", "1", status=None)
        self.assertRegex(report, "skipped smoke_task runner node-1: not tested: .*paused")
        env = {"BESSEMER_URL": self.nodes[0].url, "BESSEMER_TOKEN": ADMIN_TOKEN}
        run = spawn(binary(), "doctor", "--smoke", log=self.directory / "doctor.log", env=env)
        self.addCleanup(run.kill)
        own = wait_until("the project", 60, self.temporary)

        # What a killed run leaves. The running one keeps its project.
        expired = {"id": "~smoke-1700000000000-ab", "name": "killed"}
        self.ok(self.nodes[0].call("POST", "/v1/projects", expired, ADMIN_TOKEN))
        wait_until("the leader deletes it", 50, lambda: self.temporary() == own)
        run.send_signal(signal.SIGINT)
        self.assertEqual((run.wait(60), self.temporary()), (1, set()))

    def test_a_cluster_whose_runners_are_all_drained_fails(self):
        wait_until("the runner", 60, lambda: "node-1" in self.admin("runner", "list"))
        self.admin("runner", "drain", "node-1")
        self.addCleanup(self.admin, "runner", "undrain", "node-1")
        self.assertIn("failure smoke_task no runner takes tasks", self.doctor("--smoke", status=1))

    def test_one_voter_and_pushes_without_a_holder(self):
        # Reserved for documentation. Nobody holds it, so nothing is sent.
        self.admin("egress", "assign", "192.0.2.1", "--project", self.project)
        self.addCleanup(self.admin, "egress", "release", "192.0.2.1", "--yes")
        queue = f"{self.v1}/queues/hooks"
        push = {"subscribers": [{"name": "a", "url": "http://127.0.0.1:9/"}]}
        self.ok(self.call("PUT", queue, {"type": "unicast", "push": push}))
        self.ok(self.call("POST", f"{queue}/messages", {"messages": [{"body": "a"}]}))
        report = self.doctor(status=1)
        self.assertRegex(report, "failure egress .*cannot push.*1 message .*hooks")
        self.assertIn("warning quorum there is only 1 voter", report)


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class ContainerSmokeTest(ClusterTest):
    def test_a_runner_with_an_image_and_one_without(self):
        socket = str(self.enterContext(engine.engine_or_skip()).socket)
        good, bad = self.create_nodes(2, container_engine=socket, runner_slots=1)
        good.config["container_images"] = f"sh={engine.IMAGE}"
        bad.config["container_images"] = "sh=bessemer/absent"
        for node in self.nodes:
            node.start()
            self.addCleanup(node.stop)
        self.wait_ready()
        wait_until("runners", 60, lambda: self.cli("runner", "list").stdout.count("active") == 2)
        report = self.cli("doctor", "--smoke", status=1).stdout
        self.assertRegex(report, "ok +smoke_task +runner node-1: ran")
        self.assertRegex(report, "failure .* runner node-2: .*absent.*\n.*container_images")
        self.assertRegex(report, "ok +images +node 1")
        self.assertRegex(report, "warning +images +node 2: .*bessemer/absent")
