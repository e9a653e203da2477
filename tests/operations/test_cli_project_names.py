"""`--project NAME` when the first node fails during the request."""

import socketserver
import subprocess
import threading

import pytest

from testkit import ProjectTest
from testkit.node import ADMIN_TOKEN


class FailingNode(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        self.request.recv(1 << 16)


@pytest.mark.nightly("long-operations")
class ProjectNames(ProjectTest):
    def through_failover(self, line: str, token: str) -> subprocess.CompletedProcess:
        with socketserver.TCPServer(("127.0.0.1", 0), FailingNode) as failing:
            threading.Thread(target=failing.serve_forever, args=[0.01], daemon=True).start()
            urls = f"http://127.0.0.1:{failing.server_address[1]},{self.node.url}"
            done = self.run_cli(*line.split(), token=token, env={"BESSEMER_URL": urls})
            failing.shutdown()
        return done

    def test_a_name_is_looked_up_after_a_lost_attempt(self) -> None:
        self.ok(self.node.call("POST", "/v1/projects", {"id": "p1", "name": "shop"}))
        own = self.ok(self.node.call("POST", "/v1/projects/p1/tokens", {"role": "member"}))["token"]
        for line, token, status in [
            ("queue post q a --project shop", ADMIN_TOKEN, 0),
            ("queue post q a --project shop", own, 0),
            ("project share shop --weight 5", ADMIN_TOKEN, 0),
            ("queue post q a --project none", ADMIN_TOKEN, 3),
            # A refusal of the id itself says nothing about the lost attempt.
            ("queue delete q --yes --project p1", own, 4),
        ]:
            done = self.through_failover(line, token)
            self.assertEqual(done.returncode, status, (line, done.stderr))
        self.assertEqual(self.ok(self.node.call("GET", "/v1/projects/p1/queues/q"))["size"], 2)
