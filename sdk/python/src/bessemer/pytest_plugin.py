"""The fixtures that pytest finds when the SDK is installed.

Those that use a real cluster share one for the session, and need the `bessemer` program, as
`testing.local_cluster` does. From the first use of such a fixture, the SDK talks to the test
cluster instead of any cluster that you have configured.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import sys
from collections.abc import Callable, Iterator

import pytest

from ._functions import DEFINED
from ._journal import uses_django
from .testing import Eager, LocalCluster, Submitted, eager, local_cluster, record

MANIFEST = "bessemer.app.toml"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("bessemer_manifest", "The manifest of bessemer_app, relative to the rootdir.")
    parser.addini("bessemer_env", "The manifest's environment that bessemer_app deploys.")
    parser.addini("bessemer_worker", "The arguments of the `bessemer worker` of bessemer_worker.")


@pytest.fixture
def bessemer_eager() -> Iterator[Eager]:
    """Runs the test in `testing.eager`, and provides its `testing.Eager`."""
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


def worker_arguments(config: pytest.Config) -> list[str]:
    if given := config.getini("bessemer_worker"):
        return shlex.split(given)
    # Without modules, the worker takes those of the manifest or of the Django project.
    if os.path.exists(MANIFEST) or uses_django():
        return []
    modules = set()
    for function in list(DEFINED.values()):
        module = sys.modules.get(function.__module__)
        values = vars(module).values() if module and module.__name__ != "__main__" else ()
        if any(type(one) is type(function) and one._handler is function._handler for one in values):
            modules.add(function.__module__)
    if not modules:
        pytest.fail("No task function is imported. Set bessemer_worker in pytest's configuration.")
    return ["--app=tests", *sorted(modules)]


@pytest.fixture(scope="session")
def _bessemer_ensure(bessemer_cluster: LocalCluster) -> Iterator[Callable[[list[str]], None]]:
    """Provides a function that keeps the last test's worker if a new one would be the same."""
    running: object = None

    def ensure(arguments: list[str]) -> None:
        nonlocal running
        environment = {**os.environ, "PYTEST_CURRENT_TEST": ""}
        if (wanted := (arguments, environment, os.getcwd(), list(sys.path))) != running:
            running = None
            stack.close()
            apply = [] if "--apply" in arguments else ["--apply"]
            stack.enter_context(bessemer_cluster.worker(*apply, *arguments))
            running = wanted

    with contextlib.ExitStack() as stack:
        yield ensure


@pytest.fixture
def bessemer_worker(
    bessemer_cluster: LocalCluster,
    _bessemer_ensure: Callable[[list[str]], None],
    pytestconfig: pytest.Config,
) -> LocalCluster:
    """Provides the cluster of `bessemer_cluster`, with a worker that has the test's environment.

    The worker has the environment variables that earlier fixtures have set, and is replaced when a
    test has other ones. It serves the modules of the manifest or of the Django project, or else the
    imported modules that define task functions. To choose its modules and options yourself, put the
    arguments of `bessemer worker` in the pytest setting `bessemer_worker`.
    """
    _bessemer_ensure(worker_arguments(pytestconfig))
    return bessemer_cluster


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
