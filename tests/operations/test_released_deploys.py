"""Applications with a released SDK work with the current node, worker program and SDKs.

`released_binary.py` has the cases that need the released program.
"""

import pytest

from released_deploys import Installation, RollingDeployTest
from released_support import CURRENT, RELEASE
from testkit import binary


@pytest.mark.slow
class RollingDeploy(RollingDeployTest):
    def workers(self) -> list[Installation]:
        return [Installation(binary(), sdk) for sdk in (RELEASE, CURRENT)]

    def test_python(self) -> None:
        self.deploy_functions("python", *self.workers())

    def test_node(self) -> None:
        self.deploy_functions("node", *self.workers())

    def test_celery(self) -> None:
        self.deploy_celery(*self.workers())
