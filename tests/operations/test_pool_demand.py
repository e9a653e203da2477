"""The scaling signal and restricted pools, through the API, the CLI and the metrics."""

import pytest

from testkit import ProjectTest


class PoolTest(ProjectTest):
    def listed(self, token: str | None = None) -> dict:
        pools = self.ok(self.node.call("GET", "/v1/pools", token=token))["pools"]
        return {pool["name"]: pool for pool in pools}


class Pools(PoolTest):
    def test_a_queue_worker_has_demand_without_any_runner(self) -> None:
        self.put_code("job", "true", concurrency_max=40)
        self.output("queue", "create", "q", "--worker", "job", "--worker-pool", "burst")
        self.ok(
            self.call("POST", f"{self.v1}/queues/q/messages", {"messages": [{"body": "x"}] * 96})
        )
        pool = self.listed()["burst"]
        self.assertEqual((pool["waiting"], pool["demand_slots"]), (96, 40))
        self.assertNotIn("burst", self.listed(self.token))
        for name, value in [("slots", 0), ("waiting_tasks", 96), ("demand_slots", 40)]:
            self.assertEqual(self.node.metric(f'bessemer_pool_{name}{{pool="burst"}}'), value)

        token = self.cli("pool", "token", "burst", status=0).stdout.strip()
        self.assertEqual(self.cli("pool", "demand", "burst", token=token).stdout, "40\n")
        self.assertEqual(self.node.call("GET", "/v1/pools/other/demand", token=token).status, 403)
        self.cli("pool", "demand", "", status=2)
        for verb, slots in [("pause", "0\n"), ("resume", "40\n")]:
            self.cli("cluster", verb, "--tasks", status=0)
            self.assertEqual(self.cli("pool", "demand", "burst").stdout, slots)
        self.output("code", "pause", "job")
        for name in ["burst", "unknown"]:
            demand = self.ok(self.node.call("GET", f"/v1/pools/{name}/demand"))
            self.assertEqual(demand, {"demand_slots": 0, "running": 0, "startable": 0})


@pytest.mark.nightly("long-operations")
class SeveralGroups(PoolTest):
    config = {"groups": 2, "runner_pools": ["default", "own"]}

    def test_the_busiest_group_gets_its_share_of_slots(self) -> None:
        self.put_code("job", "true")
        self.ok(
            self.call("POST", f"{self.v1}/tasks", {"tasks": [{"code": "job", "pool": "b"}] * 5})
        )
        demand = self.ok(self.node.call("GET", "/v1/pools/b/demand"))
        self.assertEqual(demand, {"demand_slots": 10, "running": 0, "startable": 5})

    def test_a_restricted_pool_runs_one_project(self) -> None:
        submit = ("task", "submit", "job", "--pool", "own")
        self.put_code("job", "true")
        self.output("code", "pause", "job")
        early, first = self.output(*submit).strip(), (self.project, self.token)
        missing = self.node.call("PUT", "/v1/pools/own", {"project_only": "shop"})
        self.assertEqual(missing.body["code"], "ProjectMissing")
        self.cli("pool", "set", "own", "--project-only", "", status=2)

        self.use_project("shop")
        done = self.cli("pool", "set", "own", "--project-only", "shop", status=0)
        self.assertIn("also serves other pools", done.stderr)
        self.cli("pool", "set", "own", "--start-within-ms", "5000", status=0)
        self.assertRegex(self.output("pool", "list"), r"own .* shop\n")
        self.put_code("job", "true")
        self.ended(self.output(*submit).strip())
        for project in "abcd":
            self.use_project(project)
            self.put_code("job", "true")
            self.assertIn("restricted to another project", self.run_cli(*submit).stderr)

        self.use_project(*first)
        self.assertNotIn("shop", self.output("pool", "list"))
        self.output("code", "resume", "job")
        self.ended(self.output("task", "submit", "job").strip())
        self.assertIn("restricted to another project", self.output("task", "explain", early))
        pool = self.listed()["own"]
        self.assertEqual((pool["waiting"], pool["demand_slots"]), (1, 0))
        self.cli("pool", "set", "own", "--all-projects", status=0)
        self.ended(early)
