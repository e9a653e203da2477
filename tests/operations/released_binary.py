"""Workers, senders and nodes of the last release and of this checkout, in every combination.

These tests need the released program in `RELEASED_BINARY`, which takes too long to build for
`./dev test`. The file's name keeps pytest from collecting it, except when `./dev upgrade-test` and
`./dev nightly upgrade` name it.
"""

import json
import os
import pathlib

import test_released_sdks
from released_deploys import Installation, RollingDeployTest
from released_support import APP, CURRENT, NODE_SDK
from testkit import ClusterTest, Node, binary, execute

PROGRAM = os.path.abspath(os.environ["RELEASED_BINARY"])
RELEASE = execute(PROGRAM, "--version").stdout.split()[1]
# A deploy that upgrades both the worker's program and the SDK.
UPGRADE = Installation(PROGRAM, RELEASE), Installation(binary(), CURRENT)
# Each program has the SDK of the other release, and the deploy rolls the SDK back.
CROSSED = Installation(PROGRAM, CURRENT), Installation(binary(), RELEASE)


def start_released_node(owner: ClusterTest) -> list[Node]:
    (key := owner.directory / "encryption.key").write_text("5a" * 32)
    key.chmod(0o600)
    [node] = owner.create_nodes(1, encryption_key_file=str(key))
    node.program = [PROGRAM]
    return owner.launcher.start().nodes


class CurrentCluster(RollingDeployTest):
    def test_python_upgrade(self) -> None:
        self.deploy_functions("python", *UPGRADE)

    def test_python_crossed(self) -> None:
        self.deploy_functions("python", *CROSSED)

    def test_node_upgrade(self) -> None:
        self.deploy_functions("node", *UPGRADE)

    def test_node_crossed(self) -> None:
        self.deploy_functions("node", *CROSSED)

    def test_celery_upgrade(self) -> None:
        self.deploy_celery(*UPGRADE)

    def test_celery_crossed(self) -> None:
        self.deploy_celery(*CROSSED)


class ReleasedCluster(CurrentCluster):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return start_released_node(owner)

    # In these tests a current worker creates the functions, which otherwise a released one does.
    def test_python_rollback(self) -> None:
        self.deploy_functions("python", *reversed(UPGRADE))

    def test_node_rollback(self) -> None:
        self.deploy_functions("node", *reversed(UPGRADE))

    def test_celery_of_current_workers(self) -> None:
        self.deploy_celery(UPGRADE[1], UPGRADE[1])


class DeployToReleasedCluster(test_released_sdks.EmbeddedSdks):
    """The current CLI deploys an application with the current SDK, and a released node runs it."""

    release = CURRENT

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return start_released_node(owner)

    def sdk_version(self) -> str:
        return json.loads((NODE_SDK / "package.json").read_text())["version"]

    def application(self) -> pathlib.Path:
        return APP
