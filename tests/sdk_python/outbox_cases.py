"""The base classes of the outbox's tests."""

import json
import os
import shutil
import sys
from unittest import mock

from outbox_support import patient_writer, submitted
from testkit import ROOT, ProjectTest, binary

TESTS = ROOT / "tests/sdk_python"


class OutboxTest(ProjectTest):
    """This process's SDK uses the test's project, which has the code package `job`."""

    def setUp(self):
        super().setUp()
        self.put_code("job", "true")
        variables = self.environment | {"BESSEMER_BINARY": binary()}
        self.enterContext(mock.patch.dict(os.environ, variables, clear=True))
        self.enterContext(patient_writer())

    def arguments(self):
        """The first argument of each task."""
        return sorted(json.loads(task["payload"])["args"][0] for task in submitted())


class AppTest(OutboxTest):
    def setUp(self):
        super().setUp()
        shutil.copytree(TESTS / "outbox_app", self.work, dirs_exist_ok=True)
        self.environment |= {
            "PYTHONPATH": f"{ROOT}/sdk/python/src:{TESTS}",
            "VIRTUAL_ENV": sys.prefix,
            "OUTBOX_BINARY": binary(),
            "OUTBOX_DATABASE": f"sqlite:///{self.work}/orders.db",
        }

    def python(self, *arguments, **env):
        return self.execute(sys.executable, *arguments, env=env).stdout
