"""Listing and draining runners, and the cluster-wide pause, on real nodes and runners."""

import json
import signal
import subprocess

import pytest

from testkit import ClusterTest, Node, until_applied, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver

RUNNER_TOKEN = "operations-test-runner-token"
# Runs until the test calls `release`.
BLOCKED = 'until [ -e "$TASK_DIR/go" ]; do sleep 0.05; done'
PROJECT = "/v1/projects/p"


class FleetTest(ClusterTest):
    def start(self, count: int, **config: object) -> None:
        nodes = self.create_nodes(count, **config)
        self.token_file = self.directory / "runner.token"
        self.token_file.write_text(RUNNER_TOKEN)
        for node in nodes:
            node.config["runner_tokens_file"] = str(self.token_file)
            self.addCleanup(node.stop)
            node.start()
        self.wait_ready()
        self.token = self.create_project()
        # A busy machine must not lose a runner.
        self.output("cluster", "settings", "--lease-ms", "120000")

    def start_runner(self, name: str, pool: str) -> subprocess.Popen:
        nodes = ",".join(node.http for node in self.nodes)
        flags = {"nodes": nodes, "token-file": self.token_file, "name": name, "pools": pool}
        flags |= {"slots": 4, "dir": self.directory / "runner"}
        return self.spawn_runner(**flags)

    def output(self, *arguments: str) -> str:
        return self.cli(*arguments, status=0).stdout

    def call(self, method: str, path: str, body: object = None) -> dict:
        node = self.nodes[0]
        return self.ok(until_applied(lambda: node.call(method, PROJECT + path, body, self.token)))

    def runners(self) -> dict[str, dict]:
        listed = json.loads(self.output("runner", "list", "--json"))["runners"]
        return {runner["name"]: runner for runner in listed}

    def wait_runner(self, name: str, **fields: object) -> dict:
        def find():
            runner = self.runners().get(name, {})
            return runner if fields.items() <= runner.items() else None

        return wait_until(f"runner {name} has {fields}", 60, find)

    def submit(self, code: str, pool: str = "default") -> str:
        return self.call("POST", "/tasks", {"tasks": [{"code": code, "pool": pool}]})["ids"][0]

    def task(self, task: str) -> dict:
        return self.call("GET", f"/tasks/{task}")

    def wait_task(self, task: str, state: str) -> None:
        wait_until(f"task {task} is {state}", 60, lambda: self.task(task)["state"] == state)

    def explain(self, task: str) -> str:
        return self.output("task", "explain", task, "--project", "p")

    def release(self, task: str) -> None:
        (directory,) = self.directory.glob(f"**/attempts/{task}-*/mnt/task")
        (directory / "go").touch()

    def kill_leader(self) -> Node:
        leader = self.leader()
        leader.kill()
        self.nodes = [node for node in self.nodes if node is not leader]
        self.wait_ready()
        return leader

    @pytest.mark.slow
    def test_a_drain_outlasts_a_restart_of_the_runner_and_the_leader(self):
        self.start(3, groups=2)
        runner = self.start_runner("worker/1", "far")
        listed = self.wait_runner("worker/1", state="active", slots=4, used=0, pools=["far"])
        version = self.output("--version").split()[1]
        self.assertEqual(listed["program_version"], version)
        self.assertLess(listed["last_contact_ms"], 120_000)
        self.wait_runner("node-3", state="active", program_version=version)
        self.assertRegex(self.output("runner", "list"), r"\nworker/1 +active +0 +4 +far +")

        self.call("PUT", "/codes/blocked", {"command": BLOCKED})
        self.call("PUT", "/codes/quick", {"command": "true"})
        running = self.submit("blocked", "far")
        self.wait_task(running, "running")
        drained = self.output("runner", "drain", "worker/1")
        self.assertEqual(drained, "runner worker/1 is draining, with 1 task\n")
        waiting = self.submit("quick", "far")
        self.call("PUT", "/queues/jobs", {"worker": {"code": "quick", "pool": "far"}})
        self.call("POST", "/queues/jobs/messages", {"messages": [{"body": "a"}]})
        self.assertIn("Every runner of pool far is drained", self.explain(waiting))
        late = self.cli("runner", "drain", "worker/1", "--wait", "--timeout-secs", "0")
        self.assertEqual(late.returncode, 1)
        self.assertIn("still has 1 task", late.stderr)

        self.kill_leader()
        self.release(running)
        done = json.loads(self.output("runner", "drain", "worker/1", "--wait", "--json"))
        self.assertEqual((done["state"], done["used"]), ("drained", 0))
        finished = self.task(running)
        self.assertEqual((finished["state"], len(finished["attempts"])), ("complete", 1))

        runner.send_signal(signal.SIGTERM)
        self.assertEqual(runner.wait(60), 0)
        self.start_runner("worker/1", "farther,far")
        self.wait_runner("worker/1", state="drained", slots=4, pools=["farther", "far"])
        for node in {1, 2, 3} - {self.nodes[1].id}:
            self.output("runner", "drain", f"node-{node}")
        # Once this has ended, the leader has tried to place the earlier task too.
        other = self.submit("quick")
        self.wait_task(other, "complete")
        self.assertEqual(self.task(other)["attempts"][0]["runner"], f"node-{self.nodes[1].id}")
        self.assertEqual(self.task(waiting)["state"], "waiting")
        (message,) = self.call("GET", "/queues/jobs/messages")["messages"]
        self.assertEqual(message["reserved_count"], 0)

        self.assertIn("is active", self.output("runner", "undrain", "worker/1"))
        self.wait_task(waiting, "complete")
        wait_until("the message is done", 60, lambda: self.call("GET", "/queues/jobs")["size"] == 0)
        audit = json.loads(self.output("audit", "list", "--json"))["records"]
        self.assertEqual((audit[0]["action"], audit[0]["target"]), ("undrain_runner", "worker/1"))

    def test_a_pause_holds_tasks_and_pushes_across_a_restart_and_loses_nothing(self):
        receiver = self.enterContext(Receiver())
        self.start(1, **ALLOW_LOOPBACK)
        (node,) = self.nodes
        self.call("PUT", "/codes/quick", {"command": "true"})
        subscribers = [{"name": "a", "url": receiver.url("/hook")}]
        self.call("PUT", "/queues/hooks", {"push": {"subscribers": subscribers, "retries": 0}})
        self.call("PUT", "/queues/jobs", {"worker": {"code": "quick"}})

        self.assertEqual(self.output("cluster", "pause"), "tasks_paused true\npushes_paused true\n")
        task = self.submit("quick")
        for queue in "hooks", "jobs":
            self.call("POST", f"/queues/{queue}/messages", {"messages": [{"body": queue}]})
        self.output("schedule", "create", "quick", "--project", "p")
        wait_until("a scheduled task", 60, lambda: len(self.call("GET", "/tasks")["tasks"]) == 2)
        node.stop()
        node.start()
        self.wait_ready()
        self.wait_runner("node-1", state="active")
        status = self.cli("cluster", "status")
        self.assertEqual(status.returncode, 0)
        self.assertRegex(status.stdout, r"tasks_paused +true\npushes_paused +true\n")
        self.assertIn("run `bessemer cluster resume --pushes`", status.stderr)
        self.assertIn("Task starts are paused", self.explain(task))
        self.assertEqual(node.metric("bessemer_tasks_paused"), 1)
        self.assertEqual({one["state"] for one in self.call("GET", "/tasks")["tasks"]}, {"waiting"})

        resumed = json.loads(self.output("cluster", "resume", "--tasks", "--json"))
        self.assertEqual(resumed, {"tasks_paused": False, "pushes_paused": True})
        self.assertEqual(node.metric("bessemer_tasks_paused"), 0)
        self.assertEqual(node.metric("bessemer_pushes_paused"), 1)

        def states():
            return [one["state"] for one in self.call("GET", "/tasks")["tasks"]]

        wait_until("three tasks are complete", 60, lambda: states() == ["complete"] * 3)
        (message,) = self.call("GET", "/queues/hooks/messages")["messages"]
        self.assertEqual(message["reserved_count"], 0)
        self.assertIn("are paused", self.call("GET", "/queues/hooks/subscribers")["hint"])
        self.output("cluster", "resume")
        (delivery,) = receiver.wait("/hook", 1)
        self.assertEqual(delivery.text, "hooks")

    @pytest.mark.nightly("long-operations")
    def test_bad_requests_are_refused(self):
        self.start(1)
        missing = self.cli("runner", "drain", "nobody")
        self.assertEqual(missing.returncode, 3)
        self.assertIn("Runner nobody is not known", missing.stderr)
        self.assertNotIn("nobody", self.runners())
        for arguments in ("runner", "list"), ("runner", "drain", "node-1"), ("cluster", "pause"):
            self.assertEqual(self.cli(*arguments, token=self.token).returncode, 6, arguments)
        self.assertEqual(self.nodes[0].call("POST", "/v1/cluster/pause", {}).status, 400)
        self.assertEqual(self.cli("runner", "--slots", "2", "list").returncode, 2)
        # `bessemer runner` has a flag of the same name.
        url = f"--url=https://{self.nodes[0].http}"
        unreadable = self.cli("runner", "list", "--ca-file=/nonexistent", url)
        self.assertEqual(unreadable.returncode, 2, unreadable.stderr)
