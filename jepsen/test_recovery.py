"""A cluster that does not recover is a violation, not a failure of the harness."""

import contextlib
import io
import pathlib
import tempfile
import types
import unittest
from unittest import mock

import chaos
import harness
from clients import clusters


class DeadCluster(clusters.Cluster):
    """It starts, and then its node never responds."""

    wrongs = []

    def start(self):
        self.info = {"nodes": [{"id": 1}]}
        return self

    def reads(self, index):
        return False

    def wait_node(self, node_id):
        super().wait_node(node_id, seconds=0)


class Recovery(unittest.TestCase):
    def setUp(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "run"
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.cluster = DeadCluster("unused", directory)
        self.options = types.SimpleNamespace(
            binary="unused", dir=directory, nodes=1, seed=1, minutes=1, faults_max=1, fault=None,
            workload=None, each_once=False, result=None, publish=None, plaintext=False,
        )

    def test_rounds_of_faults(self):
        with self.assertRaises(SystemExit) as ended:
            harness.run_and_judge(self.options, self.cluster, None)
        self.assertEqual(ended.exception.code, 1)
        self.assertIn("no recovery: node 1 answers", self.output.getvalue())

    def test_chaos(self):
        with mock.patch.object(chaos.labs, "Lab", return_value=self.cluster):
            self.assertEqual(chaos.one_run(self.options, {}, {}, {}), "violation")
        self.assertIn("no recovery: node 1 answers", self.output.getvalue())

    def test_other_scripts(self):
        for failure, status in [(clusters.NotRecovered("x"), 1), (clusters.Failed("x"), 2)]:
            with self.assertRaises(SystemExit) as ended:
                clusters.exit_failed(failure)
            self.assertEqual(ended.exception.code, status)
