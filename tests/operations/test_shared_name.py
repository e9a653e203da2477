"""One name with the addresses of all nodes, in a hosts file that only the clients see."""

import signal
import sys

import pytest

from address_support import NAME, AddressTest
from testkit import binary

MOUNT = 'mount --bind "$0" /etc/hosts && exec "$@"'
PYTHON = "import bessemer; bessemer.Queue('out').post('from python')"
NODE = "new (require('bessemer').Queue)('out').post('from node')"


@pytest.mark.root
@pytest.mark.nightly("long-python")
class SharedName(AddressTest):
    def publish(self) -> None:
        """The first address has no node."""
        numbers = [99, *(node.id for node in self.nodes)]
        (self.work / "hosts").write_text("".join(f"127.0.0.{n} {NAME}\n" for n in numbers))

    def test_clients_pass_a_failed_node_and_follow_the_name(self) -> None:
        self.set_up_cluster(3)
        self.publish()
        url, gate = f"https://{NAME}:{self.port}", self.work / "gate"
        inside = ["unshare", "--mount", "sh", "-c", MOUNT, self.work / "hosts"]
        follow = self.start(url, "queue", "follow", "out", before=inside)
        self.start_worker(url, "in_python", inside).ready()
        task = self.submit("in_python", gate)

        # The resolver may reorder the addresses, so each node hangs in turn.
        modules = self.write_application("in_node") / "node_modules"
        env = self.variables | {"BESSEMER_URL": url, "NODE_PATH": str(modules)}
        commands = [sys.executable, "-c", PYTHON], ["node", "-e", NODE]
        for count, node in enumerate(self.nodes, 1):
            node.process.send_signal(signal.SIGSTOP)
            for command in *commands, [binary(), "queue", "post", "out", "from the CLI"]:
                self.run_program(*inside, *command, env=env)
            for text in "from python", "from node", "from the CLI":
                follow.prints(text, count)
            node.process.send_signal(signal.SIGCONT)
            self.wait_ready()

        for old in list(self.nodes):
            self.replace(old)
            old.kill()
        follow.prints("the cluster has been unavailable for")
        ends = follow.output().count("the cluster is available again")
        self.publish()
        follow.prints("the cluster is available again", ends + 1)
        gate.touch()
        self.assert_completes(task)
        follow.prints("in_python")
