"""The fixtures that pytest finds when the SDK is installed."""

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
    """Runs the test's tasks inside their submits, and lists them."""
    with eager() as calls:
        yield calls


@pytest.fixture
def bessemer_record() -> Iterator[list[Submitted]]:
    """Lists the test's tasks, and runs none."""
    with record() as calls:
        yield calls


@pytest.fixture(scope="session")
def bessemer_cluster() -> Iterator[LocalCluster]:
    """An empty one-node cluster, which the SDK uses for the rest of the session."""
    with local_cluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def bessemer_secrets() -> dict[str, str]:
    """Override it to give `bessemer_app` the values of the application's secrets."""
    return {}


@pytest.fixture(scope="session")
def bessemer_app(
    bessemer_cluster: LocalCluster, bessemer_secrets: dict[str, str], pytestconfig: pytest.Config
) -> LocalCluster:
    """The cluster, after `bessemer deploy`."""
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
