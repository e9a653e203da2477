"""`bessemer cluster drill` on real clusters. `jepsen/drill_nightly.py` adds faults and mutants."""

import itertools
import pathlib
import signal

import pytest

from drill_support import Drill, checks, environment
from testkit import (
    ADMIN_TOKEN,
    ClusterTest,
    Node,
    binary,
    engine,
    free_ports,
    until_applied,
    wait_until,
)
from testkit.balancer import Balancer
from tls_support import GeneratedNode, GeneratingTest

VALID, UNKNOWN = 0, 4
TASK_CHECKS = {"T1", "T2", "T3", "T4"}


def projects(node: Node) -> set[str]:
    return {
        it["id"] for it in until_applied(lambda: node.call("GET", "/v1/projects")).body["projects"]
    }


def wait_for_traffic(node: Node, drill: Drill, tasks: int) -> None:
    def get(path: str) -> dict:
        return node.call("GET", f"/v1/projects/{drill.project}/{path}").body

    def is_enough() -> bool:
        acked = get("queues/plain").get("activity", {}).get("acked", 0)
        return acked >= 70 and len(get("tasks?state=complete").get("tasks", [])) >= tasks

    wait_until("enough traffic for a verdict", 90, is_enough, 0.2)


@pytest.mark.root
class GeneratedClusterTest(GeneratingTest):
    def test_an_interrupted_drill_is_valid_on_a_cluster_with_default_settings(self) -> None:
        port = free_ports(3)
        ports = ("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2)
        files = self.generate("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", *ports)
        self.nodes = [GeneratedNode(self.work, files, node, port + 2) for node in files["nodes"]]
        for node in self.nodes:
            self.addCleanup(node.kill)
            node.start()
        self.wait_ready()
        node = self.nodes[0]
        env = environment([it.url for it in self.nodes], node.admin_token, self.work)
        drill = Drill(self, binary(), env | {"BESSEMER_CA_FILE": files["ca_file"]})
        wait_for_traffic(node, drill, tasks=1)
        drill.interrupt()
        report = drill.report(VALID)
        self.assertLessEqual(checks(report, "not_checked"), {"T4"})
        self.assertEqual(report["counts"]["messages_acked"], report["counts"]["messages_posted"])
        self.assertEqual(report["counts"]["leader_transfers"], 0)
        self.assertIn("<strong>valid</strong>", drill.html.read_text())
        self.assertEqual(projects(node), set())
        self.assertEqual(list(self.work.glob("*.lock")), [])


class DrillTest(ClusterTest):
    def drill(
        self, *flags: object, urls: list[str] | None = None, temporary: pathlib.Path | None = None
    ) -> Drill:
        urls = urls or [node.url for node in self.nodes]
        env = environment(urls, ADMIN_TOKEN, temporary or self.directory)
        return Drill(self, binary(), env, *flags)

    def test_it_refuses_wrong_options_and_removes_only_abandoned_projects(self) -> None:
        (node,) = self.start_cluster(1, runner_slots=0)
        owner = self.create_project("bessemer-drill-0123456789abcdef")
        for flags, token, status, message in [
            (["--report", self.directory / "missing/a.html"], ADMIN_TOKEN, 2, "cannot write the"),
            (["--report", self.directory], ADMIN_TOKEN, 2, "cannot write the report"),
            (["--transfer-leader"], ADMIN_TOKEN, 2, "only one voter"),
            (["--pool", "gpu"], ADMIN_TOKEN, 2, 'pool "gpu" has no active runner'),
            (["--image", "i" * 100_000], ADMIN_TOKEN, 2, "cannot prepare the drill's project"),
            (["--report", self.directory / "a.html"], owner, 6, "needs an operator token"),
        ]:
            done = self.cli("cluster", "drill", *flags, token=token, status=status, timeout=30)
            self.assertIn(message, done.stderr)
        self.assertFalse((self.directory / "a.html").exists())
        others = projects(node)
        self.assertEqual(len(others), 1)

        (other_machine := self.directory / "other").mkdir()
        running, remote = self.drill(), self.drill(temporary=other_machine)
        killed = self.drill()
        killed.kill()
        name = "Temporary project of a drill, until 2020-01-01T00:00:00Z"
        self.ok(
            node.call("POST", "/v1/projects", {"id": "bessemer-drill-" + "a" * 16, "name": name})
        )
        report = self.drill("--minutes", 0.005).report(UNKNOWN)
        self.assertIn("Run a longer drill", report["why_unknown"][0])
        self.assertEqual(projects(node), others | {running.project, remote.project})

        self.ok(node.call("DELETE", f"/v1/projects/{remote.project}"))
        self.assertIn("was deleted", remote.report(UNKNOWN)["why_unknown"][0])
        running.process.send_signal(signal.SIGTERM)
        running.interrupt()
        running.process.wait(60)
        self.assertEqual(projects(node), others)

    @pytest.mark.nightly("long-python")
    def test_without_runners_it_checks_messages_and_transfers_through_a_balancer(self) -> None:
        nodes = self.start_cluster(runner_slots=0)
        turns = itertools.cycle([node.http for node in nodes])
        balancer = Balancer(lambda: next(turns))
        self.addCleanup(balancer.close)
        report = self.drill("--minutes", 0.4, "--transfer-leader", urls=[balancer.url]).report(
            VALID
        )
        self.assertEqual(checks(report, "not_checked"), TASK_CHECKS)
        self.assertIn("no active runner", report["tasks_not_checked"])
        self.assertGreater(report["counts"]["leader_transfers"], 0)
        self.assertGreater(report["counts"]["leader_changes"], 0)

    @pytest.mark.nightly("long-python")
    def test_a_cluster_that_stays_down_is_unknown_and_the_next_drill_cleans_up(self) -> None:
        (node,) = self.start_cluster(1)
        drill = self.drill()
        wait_for_traffic(node, drill, tasks=1)
        node.kill()
        drill.wait_for("outage: ")
        drill.interrupt()
        report = drill.report(UNKNOWN)
        self.assertFalse(report["project_removed"] or report["outages"][-1]["has_ended"])
        self.assertIn(f"bessemer project delete {drill.project}", drill.progress())
        node.start()
        self.wait_ready()
        self.drill("--minutes", 0.005).report(UNKNOWN)
        self.assertEqual(projects(node), set())


@pytest.mark.nightly("long-python")
@pytest.mark.docker
class ContainerTest(ClusterTest):
    def test_tasks_run_in_a_given_image_and_a_missing_image_is_unknown(self) -> None:
        socket = str(self.enterContext(engine.engine_or_skip()).socket)
        (node,) = self.start_cluster(1, container_engine=socket, runner_slots=3)
        env = environment([node.url], ADMIN_TOKEN, self.directory)
        # The engine has no `bessemer/sh`, and a runner never pulls an image of that name.
        report = Drill(self, binary(), env, "--minutes", 0.2).report(UNKNOWN)
        self.assertIn("--image", " ".join(report["why_unknown"]))
        drill = Drill(self, binary(), env, "--image", engine.IMAGE)
        wait_for_traffic(node, drill, tasks=4)
        drill.interrupt()
        self.assertEqual(checks(drill.report(VALID), "not_checked"), {"T4"})
