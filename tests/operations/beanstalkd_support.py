"""A node that serves the beanstalkd protocol."""

from testkit import ClusterTest, Node, ProjectTest, free_ports
from testkit.beanstalkd import Connection


def enable_beanstalkd(nodes: list[Node]) -> None:
    base = free_ports(len(nodes))
    for index, node in enumerate(nodes):
        node.config["beanstalkd_listen"] = f"127.0.0.1:{base + index}"


class BeanstalkdTest(ProjectTest):
    """One node that requires the login job, for all tests of a class; a project for each test."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        enable_beanstalkd(owner.create_nodes(1, runner_slots=0, **cls.config))
        cls.address = owner.nodes[0].config["beanstalkd_listen"]
        return owner.launcher.start().nodes

    def connect(self, token: str | None = None) -> Connection:
        connection = self.enterContext(Connection(self.address))
        self.assertEqual(connection.log_in(token or self.token, self.project), "INSERTED 0")
        return connection

    def http(self, method: str, path: str, body: object = None) -> dict:
        return self.ok(self.node.call(method, path, body, self.token))
