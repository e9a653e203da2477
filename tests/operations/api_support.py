"""One node for all tests of a class, with a project of its own for each test."""

import http.client
import json
import subprocess

from support import ClusterTest, binary, own_environment, wait_until


class ProjectTest(ClusterTest):
    """Set `config` for the node's settings."""

    config = {}

    @classmethod
    def setUpClass(cls):
        cluster = ClusterTest()
        cls.addClassCleanup(cluster.doCleanups)
        cls.nodes = cluster.start_cluster(1, **cls.config)
        cls.node, cls.directory = cls.nodes[0], cluster.directory

    def setUp(self):
        self.project = self._testMethodName[-60:]
        self.token = self.create_project(self.project)
        self.v1, self.v2, self.v3 = (f"/{api}/projects/{self.project}" for api in ("v1", 2, 3))

    def call(self, method, path, body=None):
        return self.node.call(method, path, body, self.token)

    def send(self, path, body, headers=()):
        """Posts bytes with exactly these headers; returns the status and the JSON body."""
        connection = http.client.HTTPConnection(self.node.http, timeout=30)
        self.addCleanup(connection.close)
        connection.putrequest("POST", path, skip_accept_encoding=True)
        for name, value in [*headers, ("Content-Length", len(body))]:
            connection.putheader(name, value)
        connection.endheaders(body)
        response = connection.getresponse()
        return response.status, json.loads(response.read())

    def run_cli(self, *arguments, stdin=b"", token=None):
        """Runs the command line client in this project; output is text."""
        environment = {
            **own_environment(),
            "BESSEMER_URL": self.node.url,
            "BESSEMER_TOKEN": token or self.token,
            "BESSEMER_PROJECT": self.project,
        }
        result = subprocess.run(
            [binary(), *arguments], env=environment, input=stdin, capture_output=True, timeout=90
        )
        result.stdout, result.stderr = result.stdout.decode(), result.stderr.decode()
        return result

    def output(self, *arguments, **options):
        result = self.run_cli(*arguments, **options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def put_code(self, name, command, **settings):
        return self.ok(
            self.call("PUT", f"{self.v1}/codes/{name}", {"command": command, **settings})
        )

    def ended(self, task):
        def look():
            found = self.ok(self.call("GET", f"{self.v1}/tasks/{task}?wait_ms=5000"))
            return found if "ended_at_ms" in found else None

        return wait_until(f"the end of task {task}", 60, look)

    def log_of(self, task):
        self.assertEqual((found := self.ended(task))["state"], "complete", found)
        return self.output("task", "logs", task)

    def set_quota(self, *options):
        result = self.cli("project", "quota", self.project, *options)
        self.assertEqual(result.returncode, 0, result.stderr)
