"""Planned stops, `drain_on_stop_ms`, `idle_exit_ms`, and a pool under a stand-in autoscaler."""

import fcntl
import math
import socket

import pytest

from testkit import STABLE_LEADER, ClusterTest, wait_until

POOL = "elastic"
PROJECT = "/v1/projects/p"
HOUR_MS = 3_600_000


class LifecycleCase(ClusterTest):
    def start(self, **config):
        [self.node] = self.start_cluster(1, **config)
        self.prepare()

    def prepare(self):
        self.token = self.create_project()
        self.pool_token = self.cli("pool", "token", POOL, status=0).stdout.strip()
        (self.directory / "token").write_text(self.pool_token)
        self.starts = self.directory / "starts"
        # Workers block until it is closed. Twenty that polled could starve the node of CPU.
        self.gate = self.enterContext(open(self.directory / "gate", "w"))
        fcntl.flock(self.gate, fcntl.LOCK_EX)
        self.starts.touch()
        command = (
            f'echo "$(cat "$PAYLOAD_FILE").$TASK_ATTEMPT" >> {self.starts}; '
            f"flock --shared {self.gate.name} true"
        )
        self.call("PUT", "/codes/job", {"command": command})

    def call(self, method, path, body=None):
        return self.ok(self.node.call(method, PROJECT + path, body, self.token))

    def runner(self, name, **flags):
        flags |= {"nodes": self.node.http, "token_file": self.directory / "token", "slots": 2}
        runner = self.spawn_runner(name=name, pools=POOL, dir=self.directory / name, **flags)
        # A drain must not hold up the cleanup of a failed test.
        self.addCleanup(self.gate.close)
        return runner

    def submit(self, *payloads, pool=POOL):
        tasks = [{"code": "job", "pool": pool, "payload": payload} for payload in payloads]
        return self.call("POST", "/tasks", {"tasks": tasks})["ids"]

    def started(self):
        """`PAYLOAD.ATTEMPT` of every worker that has run."""
        return sorted(self.starts.read_text().split())

    def wait_task(self, task, state):
        def find():
            found = self.call("GET", f"/tasks/{task}")
            self.assertNotEqual(found["state"], "error", found)
            return found if found["state"] == state else None

        return wait_until(f"task {task} is {state}", 60, find)

    def states(self):
        runners = self.ok(self.node.call("GET", "/v1/runners")).get("runners", [])
        return {runner["name"]: runner["state"] for runner in runners}

    def wait_runner(self, name, state):
        wait_until(f"runner {name} is {state}", 60, lambda: self.states().get(name) == state)


@pytest.mark.slow
class StopTest(LifecycleCase):
    @pytest.mark.nightly("long-workers")
    def test_planned_stops_do_not_fail_a_task(self):
        self.start()
        [task] = self.submit("a")
        # Five stops without a drain, a drain that runs out, and one that gets a second signal.
        for drain_ms in [0] * 5 + [100, HOUR_MS]:
            runner = self.runner("r", **({"drain_on_stop_ms": drain_ms} if drain_ms else {}))
            self.wait_task(task, "running")
            runner.terminate()
            if drain_ms == HOUR_MS:
                self.wait_runner("r", "draining")
                runner.terminate()
            self.assertEqual(runner.wait(60), 0)
            self.wait_task(task, "waiting")
        self.gate.close()
        self.runner("r")
        *stopped, _ = self.wait_task(task, "complete")["attempts"]
        self.assertEqual(["planned stop" in it["lost_reason"] for it in stopped], [True] * 7)
        self.assertEqual(self.started()[-1], "a.8")

    def test_a_runner_finishes_its_tasks_and_takes_no_more(self):
        self.start(groups=2)
        systemd = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(str(self.directory / "notify"))
        systemd.settimeout(60)
        env = {"NOTIFY_SOCKET": systemd.getsockname(), "BESSEMER_DRAIN_ON_STOP_MS": str(HOUR_MS)}
        runner = self.runner("r", env=env)
        [first] = self.submit("a")
        self.wait_task(first, "running")
        runner.terminate()
        self.wait_runner("r", "draining")
        wait_until("an extension", 60, lambda: b"EXTEND_TIMEOUT_USEC" in systemd.recv(4096))
        [second] = self.submit("b")
        self.gate.close()
        self.assertEqual(runner.wait(60), 0)
        self.wait_task(first, "complete")
        self.assertFalse(self.call("GET", f"/tasks/{second}").get("attempts"))
        self.assertEqual(self.started(), ["a.1"])

    @pytest.mark.nightly("long-workers")
    def test_a_task_that_outlasts_the_drain_saves_its_work_and_runs_elsewhere(self):
        self.start()
        saved = self.directory / "saved"
        # Saving takes longer than a stop that kills would. Its status 0 must not complete the task.
        command = f"""[ -e {saved} ] && exit; trap 'sleep 1; touch {saved}; exit 0' TERM
            echo ready >> {self.starts}; while sleep 0.1; do :; done"""
        self.call("PUT", "/codes/job", {"command": command})
        [task] = self.submit("a")
        runner = self.runner("r", drain_on_stop_ms=100)
        wait_until("the task is ready", 60, self.started)
        runner.terminate()
        self.assertEqual(runner.wait(60), 0)
        self.assertTrue(saved.exists())
        self.runner("other")
        stopped, last = self.wait_task(task, "complete")["attempts"]
        self.assertIn("planned stop", stopped["lost_reason"])
        self.assertEqual(last["runner"], "other")

    def test_by_default_a_node_hands_over_leadership_and_serves_until_its_tasks_finish(self):
        self.node, *others = self.create_nodes(3, **STABLE_LEADER)
        del self.node.environment["BESSEMER_DRAIN_ON_STOP_MS"]
        for node in others:
            node.config["runner_slots"] = 0
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.prepare()
        self.cli("cluster", "transfer", self.node.id, status=0)
        [task] = self.submit("a", pool="default")
        self.wait_task(task, "running")
        self.node.process.terminate()
        self.wait_runner("node-1", "unavailable")
        wait_until("another leader", 30, lambda: self.leader() in others)
        wait_until("the node is ready", 30, self.node.is_ready)
        self.gate.close()
        self.assertEqual(self.node.process.wait(60), 0)
        self.node = others[0]
        self.wait_task(task, "complete")
        self.assertEqual(self.started(), ["a.1"])

    @pytest.mark.nightly("long-workers")
    def test_a_runner_that_keeps_its_tasks_does_not_wait_for_them(self):
        self.start()
        [task] = self.submit("a")
        runner = self.runner("r", tasks_on_stop="keep", drain_on_stop_ms=HOUR_MS)
        self.wait_task(task, "running")
        runner.terminate()
        self.assertEqual(runner.wait(60), 0)
        self.runner("r")
        self.gate.close()
        self.wait_task(task, "complete")
        self.assertEqual(self.started(), ["a.1"])


@pytest.mark.nightly("long-workers")
class AutoscalerTest(LifecycleCase):
    def scale(self):
        """One round of the autoscaler. Returns the demand and the number of runner processes."""
        response = self.node.call("GET", f"/v1/pools/{POOL}/demand", token=self.pool_token)
        demand = self.ok(response)["demand_slots"]
        alive = sum(runner.poll() is None for runner in self.fleet)
        for _ in range(alive, min(10, math.ceil(demand / 2))):
            name = f"r{len(self.fleet)}"
            self.fleet.append(self.runner(name, drain_on_stop_ms=HOUR_MS, idle_exit_ms=1000))
        return demand, alive

    def test_a_pool_scales_from_zero_to_ten_and_back_and_no_task_runs_twice(self):
        self.start(runner_slots=0)
        self.fleet = []
        self.call("PUT", "/queues/jobs", {"worker": {"code": "job", "pool": POOL}})
        self.assertEqual(self.scale(), (0, 0))
        payloads = [str(number) for number in range(60)]
        tasks = self.submit(*payloads[:30])
        messages = [{"body": payload} for payload in payloads[30:]]
        self.call("POST", "/queues/jobs/messages", {"messages": messages})
        wait_until(
            "ten busy runners", 120, lambda: self.scale() == (60, 10) and len(self.started()) == 20
        )

        # Three busy machines are reclaimed. The others leave when they are idle.
        for name in [name for name, state in self.states().items() if state == "active"][:3]:
            self.fleet[int(name[1:])].terminate()
            self.wait_runner(name, "draining")
        self.gate.close()
        wait_until("an empty pool", 120, lambda: self.scale() == (0, 0))

        self.assertNotIn("lease expired", self.node.log())
        self.assertEqual({runner.returncode for runner in self.fleet}, {0})
        self.assertEqual(self.started(), sorted(f"{payload}.1" for payload in payloads))
        for task in tasks:
            self.wait_task(task, "complete")
        self.assertEqual(self.call("GET", "/queues/jobs")["size"], 0)
        wait_until("the runners are forgotten", 60, lambda: not self.states())
        self.assertNotIn("lease expired", self.node.log())
