"""Helpers for tests of `bessemer cluster init` and of clusters that use TLS."""

import json
import pathlib
import ssl
import tempfile

from testkit import ClusterTest, Node, binary, execute, request


def trusting(ca_file):
    """A strict TLS context that trusts only the CAs that `ca_file` has now."""
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


class GeneratedNode(Node):
    """A node that starts from the files that `cluster init` or `add-node` wrote, unchanged."""

    def __init__(self, directory, report, written, ops_port):
        super().__init__(directory, written["id"], ops_port)
        self.url, self.ops = written["http"], f"{written['host']}:{ops_port}"
        self.file = written["config"]
        self.trust = trusting(report["ca_file"])
        self.admin_token = pathlib.Path(report["admin_token_file"]).read_text().strip()

    def write_config(self):
        return self.file

    def call(self, method, path, body=None, token=None):
        return request(self.url, method, path, token or self.admin_token, body, trust=self.trust)


class GeneratingTest(ClusterTest):
    """A test with an empty directory `work`, in which `out` is the default of `cluster init`."""

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.out = self.work / "bessemer-cluster"

    def run_program(self, *words, status=0, env=None, **options):
        """Runs a program in `work` and checks its exit status."""
        env = {"HOME": str(self.work), "no_proxy": "*", **(env or {})}
        return execute(*words, status=status, env=env, cwd=self.work, **options)

    def generate(self, *words, **options):
        """The JSON of `bessemer cluster WORDS`."""
        return json.loads(self.run_program(binary(), "cluster", *words, "--json", **options).stdout)
