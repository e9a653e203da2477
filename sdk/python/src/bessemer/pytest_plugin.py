"""The fixtures that pytest finds when the SDK is installed.

Those that start a real cluster have session scope, and need the `bessemer` program, as
`testing.local_cluster` does. From the first use of such a fixture, the SDK talks to the test
cluster instead of any cluster that you have configured.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .testing import LocalCluster, Submitted, eager, local_cluster, record

MANIFEST = "bessemer.app.toml"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("bessemer_manifest", "The manifest of bessemer_app, relative to the rootdir.")
    parser.addini("bessemer_env", "The manifest's environment that bessemer_app deploys.")


@pytest.fixture
def bessemer_eager() -> Iterator[list[Submitted]]:
    """Runs the test in `testing.eager`, and provides the list of submitted tasks."""
    with eager() as calls:
        yield calls


@pytest.fixture
def bessemer_record() -> Iterator[list[Submitted]]:
    """Runs the test in `testing.record`, and provides the list of submitted tasks."""
    with record() as calls:
        yield calls


@pytest.fixture(scope="session")
def bessemer_cluster() -> Iterator[LocalCluster]:
    """Provides an empty cluster with one node, as a `testing.LocalCluster`."""
    with local_cluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def bessemer_secrets() -> dict[str, str]:
    """Provides the secrets that `bessemer_app` sets before the deploy.

    Override this fixture with one that has session scope and returns a dict.
    """
    return {}


@pytest.fixture(scope="session")
def bessemer_app(
    bessemer_cluster: LocalCluster, bessemer_secrets: dict[str, str], pytestconfig: pytest.Config
) -> LocalCluster:
    """Provides the cluster of `bessemer_cluster`, after `bessemer deploy` has deployed your code.

    The pytest settings `bessemer_manifest` and `bessemer_env` select the manifest and its
    environment.
    """
    for name, value in bessemer_secrets.items():
        bessemer_cluster.run("secret", "set", name, stdin=value)
    root, start = pytestconfig.rootpath, pytestconfig.invocation_params.dir
    if manifest := pytestconfig.getini("bessemer_manifest"):
        path = root / manifest
    else:
        candidates = [folder / MANIFEST for folder in (start, root, *root.parents)]
        path = next((one for one in candidates if one.exists()), candidates[0])
    environment = pytestconfig.getini("bessemer_env")
    options = [f"--env={environment}"] if environment else []
    bessemer_cluster.run("deploy", f"--file={path}", *options)
    return bessemer_cluster
