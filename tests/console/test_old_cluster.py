"""The console of a node whose cluster version is too old to be served."""


import data_sample
from actions import ActionTest
from console_support import expect
from testkit import ADMIN_TOKEN, ClusterTest, execute, wait_until


class OldCluster(ActionTest):
    def test_it_names_the_upgrade_command(self) -> None:
        owner = ClusterTest()
        self.addCleanup(owner.doCleanups)
        [node] = owner.create_nodes(1, **data_sample.CONFIG)
        sample = data_sample.TESTS / "compat/format-1/data.tar.gz"
        execute("tar", "-xzf", sample, "-C", node.directory)
        node.start()
        wait_until("the node awaits its upgrade", 60, node.awaits_upgrade)
        self.other_origins = (f"{node.url}/",)
        page = self.new_page()
        page.goto(f"{node.url}/ui/#token={ADMIN_TOKEN}")
        command = page.get_by_text("bessemer cluster upgrade").first
        expect(command).to_be_visible()
        for view in "", "/queues", "/tasks", "/workers", "/project":
            page.goto(f"{node.url}/ui/p/frozen{view}")
            expect(command).to_be_visible()
        page.goto(f"{node.url}/ui/cluster")
        expect(self.stat("Cluster version")).to_have_text("1")
        expect(command).to_be_visible()
