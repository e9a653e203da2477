"""The Cluster page: each action is driven in the browser, and its effect is read from the API."""

from typing import Any
from unittest import mock

import rig
from actions import ActionTest
from console_support import expect

POOL = "<b>gpu</b>" + "w" * 50


class Cluster(ActionTest):
    def status(self) -> dict[str, Any]:
        return self.api("GET", "/v1/cluster")

    def test_transfer_and_pause(self) -> None:
        page = self.open("/ui/cluster", role="admin", node=self.follower())
        expect(self.stat("Healthy nodes")).to_have_text("3 of 3")
        expect(page.get_by_role("meter", name="Disk use")).to_have_count(3)
        expect(self.stat("Largest lag")).to_have_text("0")
        status = self.status()
        expect(self.stat("Cluster version")).to_have_text(str(status["cluster_version"]))
        expect(self.rows("Nodes", status["members"][0]["program_version"])).to_have_count(3)
        self.check_page()

        target = self.follower()
        self.rows("Nodes", f"Node {target}").get_by_role("button", name="Make leader").click()
        expect(self.dialog()).to_contain_text(f"to node {target}")
        self.submit("Transfer leadership")
        expect(self.stat("Leader")).to_have_text(f"Node {target}")
        self.assertEqual(self.leader(), target)

        self.addCleanup(self.api, "POST", "/v1/cluster/resume", {"tasks": True, "pushes": True})
        self.press("Pause work")
        self.submit("Pause")
        self.refused("Choose what to pause")
        self.check_page()
        self.dialog().get_by_label("Push deliveries").check()
        self.submit("Pause")
        expect(page.get_by_text("Paused: push deliveries")).to_be_visible()
        status = self.status()
        self.assertEqual((status["tasks_paused"], status["pushes_paused"]), (False, True))
        self.press("Resume")
        self.submit("Resume")
        expect(page.get_by_text("Paused: push deliveries")).to_have_count(0)
        self.assertFalse(self.status()["pushes_paused"])

    def test_drain_and_pools(self) -> None:
        (self.nodes.directory / "wait.sh").write_text("sleep 300")
        self.cli("code", "upload", "wait", "wait.sh")
        [task] = self.api("POST", "tasks", {"tasks": [{"code": "wait"}]})["ids"]
        self.addCleanup(self.api, "DELETE", f"/v1/projects/{self.project}")
        self.addCleanup(self.api, "POST", f"tasks/{task}/cancel")
        pool = f"/v1/pools/{rig.segment(POOL)}"
        settings = {"memory_mib": 4096, "start_within_ms": 5000, "project_only": self.project}
        self.api("PUT", pool, settings)
        self.addCleanup(self.api, "DELETE", pool)
        [busy, *_] = self.until(
            lambda: [one for one in self.api("GET", "/v1/runners")["runners"] if one["used"]]
        )
        runner = f"/v1/runners/{busy['name']}"
        self.addCleanup(self.api, "POST", f"{runner}/undrain")

        operator = self.api("POST", "/v1/cluster/tokens", {"name": "on-call"})["token"]
        page = self.open("/ui/cluster/runners", token=operator)
        page.get_by_role("searchbox").fill(busy["name"])
        expect(self.rows("Runners")).to_have_count(1)
        self.press("Drain")
        expect(self.dialog()).to_contain_text("running task")
        self.check_page()
        self.submit("Drain runner")
        expect(self.rows("Runners")).to_contain_text("Draining")
        self.assertTrue(self.api("GET", runner)["drained"])
        self.check_page()
        self.press("Undrain")
        expect(self.rows("Runners")).to_contain_text("Active")
        self.assertFalse(self.api("GET", runner)["drained"])

        self.tab("Pools")
        expect(self.rows("Pools", POOL)).to_contain_text("4 GiB of memory per task")
        expect(self.rows("Pools", POOL)).to_contain_text(f"Only for project {self.project}")
        expect(
            self.rows("Pools", "default").get_by_role("cell", name="1", exact=True)
        ).to_be_visible()
        self.check_page()
        self.tab("Nodes")
        expect(page.get_by_text("There are no scheduled backups")).to_be_visible()
        self.check_page()
        page.get_by_role("link", name="See how to schedule them").click()
        expect(page.get_by_text("bessemer backup create")).to_be_visible()


class WithoutQuorum(ActionTest):
    def test_the_page_shows_what_its_node_knows(self) -> None:
        survivor = self.follower()
        first, second = sorted({1, 2, 3} - {survivor}, key=self.leader().__eq__)
        page = self.open("/ui/cluster", role="admin", node=survivor)
        self.kill(first)
        self.kill(second)
        expect(page.get_by_text(f"This is only what node {survivor} knows")).to_be_visible()
        expect(self.rows("Nodes", "Unreachable")).to_have_count(2)
        expect(self.stat("Leader")).to_have_text("None")
        expect(page.locator(".connection")).to_have_text("No quorum")
        expect(page.get_by_role("button", name="Make leader")).to_have_count(0)
        self.check_page()
        page.goto(self.url("/ui/cluster/runners", survivor))
        expect(self.rows("Runners", f"node-{survivor}")).to_be_visible()
        expect(page.get_by_role("button", name="Drain")).to_have_count(0)

        # The nodes return with a backup schedule, which the last tab then shows.
        target = self.nodes.directory / "backups"
        target.mkdir(exist_ok=True)
        with mock.patch.dict(rig.NODE_SETTINGS, BESSEMER_BACKUP_TARGET=str(target)):
            self.restart(first, second)
        expect(page.get_by_text(f"This is only what node {survivor} knows")).to_have_count(0)
        expect(page.get_by_role("button", name="Drain").first).to_be_visible()
        expect(page.locator(".connection")).to_have_text(f"Live · node {survivor}")
        page.goto(self.url("/ui/cluster/backups", first))
        expect(page.get_by_text(f"bessemer backup verify {target}")).to_be_visible()
        expect(page.get_by_text("24 hourly and 7 daily")).to_be_visible()
        self.check_page()
