"""`bessemer cluster drill` is valid through faults, and finds mutants: `./dev nightly drill`.

With `BESSEMER_PACKAGES`, the drill and the correct nodes run from the Debian package in that
directory. `BESSEMER_MUTANTS_BINARY` names a server that was built with the feature `mutants`.
"""

import os
import pathlib
import random
import unittest

import pytest

import lab as labs
from drill_support import Drill, checks, environment
from faults import Fault, network, process
from testkit import binary, execute, request, temporary_directory, wait_until

VALID, VIOLATION = 0, 9
# Each mutant, and the check that must find it.
MUTANTS = {
    "rabbitmq-duplicate-on-retry": "Q3",
    "etcd-lock-without-fencing": "Q6",
    "limit-off-by-one": "T3",
}

pytestmark = [pytest.mark.root, pytest.mark.serial]


class DrillTest(unittest.TestCase):
    def setUp(self) -> None:
        if lacking := labs.lacking():
            self.skipTest(lacking)
        self.directory = self.enterContext(temporary_directory())
        self.program = binary()
        if packages := os.environ.get("BESSEMER_PACKAGES"):
            (package,) = pathlib.Path(packages).glob("*.deb")
            execute("dpkg-deb", "--extract", package, self.directory / "package")
            self.program = str(self.directory / "package/usr/bin/bessemer")

    def start_drill(self, lab: labs.Lab, *flags: object) -> Drill:
        env = environment(lab.urls, lab.info["admin_token"], self.directory)
        return Drill(self, self.program, env | {"BESSEMER_CA_FILE": lab.info["ca_file"]}, *flags)

    def lab(self, program: str) -> labs.Lab:
        return labs.Lab(program, self.directory / "lab", networks_only=True, tls=True)

    def test_it_is_valid_through_kills_pauses_and_partitions(self) -> None:
        lab = self.enterContext(self.lab(self.program))
        drill, chance = self.start_drill(lab, "--minutes", 30), random.Random(1)

        def tasks(node: int, state: str) -> list[dict]:
            path = f"/v1/projects/{drill.project}/tasks?per_page=100&state={state}"
            response = request(lab.url(node), "GET", path, lab.info["admin_token"])
            return response.body.get("tasks", [])

        def recover() -> None:
            lab.mend()
            done = len(tasks(1, "complete"))
            wait_until("more tasks", 90, lambda: len(tasks(1, "complete")) >= done + 3, 0.5)

        def cause(fault: Fault, seen: str) -> None:
            known = len(drill.progress())
            fault.begin()
            drill.wait_for(seen.format(*fault.nodes), known)
            fault.end()
            fault.shown()
            recover()

        recover()
        cause(process.KillLeader(lab, chance), "node {} is not healthy")
        cause(process.PauseLeader(lab, chance), "node {} is not healthy")
        cause(process.KillMajority(lab, chance), "outage: ")
        cause(process.KillAll(lab, chance), "outage: ")
        cause(network.LeaderAlone(lab, chance), "node {} is not healthy")

        # A partition outlasts the lease of a node with a running task, which then runs elsewhere.
        def attempts(node: int, task: str) -> list[dict]:
            path = f"/v1/projects/{drill.project}/tasks/{task}"
            return request(lab.url(node), "GET", path, lab.info["admin_token"]).body.get(
                "attempts", []
            )

        def runs_again() -> bool:
            task = wait_until("a running task", 60, lambda: tasks(1, "running"))[0]["id"]
            node = int(attempts(1, task)[-1]["runner"].removeprefix("node-"))
            cut, other = network.Cut(lab, chance), node % 3 + 1
            cut.ways = lambda: network.both(lab.machines[node], cut.others(lab.machines[node]))
            cut.begin()
            wait_until(
                "the task ends",
                90,
                lambda: any(it["id"] == task for it in tasks(other, "complete")),
                0.5,
            )
            cut.end()
            recover()
            return len(attempts(other, task)) > 1

        wait_until("a task runs again", 180, runs_again)
        drill.interrupt()
        report = drill.report(VALID)
        print(drill.progress())
        self.assertLessEqual(checks(report, "not_checked"), {"T4"})
        self.assertGreater(report["counts"]["task_reruns"], 0)
        self.assertGreaterEqual(len(report["outages"]), 2)
        self.assertGreaterEqual(report["counts"]["leader_changes"], 3)
        self.assertTrue(report["project_removed"])
        self.assertEqual(lab.wrongs, [])
        self.keep(drill, "faults")

    def test_it_finds_each_mutant(self) -> None:
        program = os.environ.get("BESSEMER_MUTANTS_BINARY")
        if not program:
            self.skipTest("BESSEMER_MUTANTS_BINARY is not set")
        for mutant, check in MUTANTS.items():
            lab = self.lab(program)
            lab.extra_environment = {"BESSEMER_MUTANT": mutant}
            with self.subTest(mutant), lab:
                drill = self.start_drill(lab, "--minutes", 0.3)
                report = drill.report(VIOLATION)
                self.assertIn(check, checks(report, "violated"))
                self.assertTrue(report["project_removed"])
                self.keep(drill, mutant)

    def keep(self, drill: Drill, name: str) -> None:
        """Leaves the report where a person can open it."""
        if work := os.environ.get("TEST_WORK_DIR"):
            pathlib.Path(work, f"drill-{name}.html").write_text(drill.html.read_text())
