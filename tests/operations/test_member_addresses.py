"""Workers, runners and their tasks carry on when every node that they were given is replaced."""

import signal

import pytest

from address_support import AddressTest
from testkit import wait_until
from worker_command_support import Worker

FALLS_BACK = "no configured address works"


class Replacement(AddressTest):
    def replace_all(self, functions: list[str]) -> tuple[list[Worker], Worker]:
        """Returns the workers and the runner, after tasks that ran throughout have completed."""
        workers = [self.start_worker(self.first_urls, name) for name in functions]
        runner = self.start_runner(self.first_urls)
        for worker in workers:
            worker.ready()
        gate, functions = self.work / "gate", [*functions, "on_runner"]
        running = [self.submit(name, gate) for name in functions]
        for old in list(self.nodes):
            report = self.replace(old)
            self.assertIn(f"Replace 127.0.0.{old.id}:{self.port} by ", report)
            if self.nodes[0].url in self.first_urls:
                self.assertNotIn("no remaining node", report)
                old.kill()
        self.assertRegex(report, r"(?s)no remaining node.*\nrunner +far +- .*\nworker +\S+ +p ")

        # The last of the old nodes still responds.
        for client in *workers, runner:
            client.prints(FALLS_BACK)
        old.kill()
        gate.touch()
        for task in running + [self.submit(name, gate) for name in functions]:
            self.assert_completes(task)
        self.assertEqual(self.get("queues/out")["size"], 2 * len(functions))
        return workers, runner

    @pytest.mark.slow
    def test_one_node(self) -> None:
        self.set_up_cluster(1)
        self.replace_all(["in_python"])

    @pytest.mark.nightly("long-python")
    def test_three_nodes_and_restarts_afterwards(self) -> None:
        self.set_up_cluster(3)
        file = self.work / "fallback"
        in_task = {"BESSEMER_NODE_URLS": self.first_urls, "BESSEMER_FALLBACK_URL_FILE": str(file)}
        follow = self.start(self.first_urls, "queue", "follow", "idle", **in_task)
        workers, runner = self.replace_all(["in_python", "in_node"])
        follow.prints("the cluster has been unavailable for")
        file.write_text(f"{self.nodes[0].url}\n")
        self.start(self.first_urls, "queue", "post", "idle", "through the fallback", **in_task)
        follow.prints("through the fallback").prints("the cluster is available again")

        self.assertEqual([workers[0].stop(), runner.stop()], [0, 0])
        self.start_worker(self.first_urls, "in_python").ready()
        self.start_runner(self.first_urls)
        for name in "in_python", "on_runner":
            self.assert_completes(self.submit(name, self.work / "gate"))

    @pytest.mark.nightly("long-python")
    def test_a_worker_returns_to_its_configured_address(self) -> None:
        self.set_up_cluster(3)
        leader = self.leader()
        own = next(node for node in self.nodes if node is not leader)
        self.nodes = [node for node in self.nodes if node is not own]
        worker = self.start_worker(own.url, "in_python").ready()
        task = self.submit("in_python", self.work / "gate")
        own.process.send_signal(signal.SIGSTOP)
        worker.prints(FALLS_BACK)
        (self.work / "gate").touch()
        self.assert_completes(task)

        own.process.send_signal(signal.SIGCONT)
        worker.prints("returning to the configured addresses")
        wait_until("it joins", 60, lambda: own.call("GET", "/v1/runner-addresses").body["runners"])
