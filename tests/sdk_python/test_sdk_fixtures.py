"""The SDK's pytest fixtures, in the test suites of applications."""

import pathlib
import sys

import pytest

from testkit import ROOT, binary, execute

TASKS = "import bessemer\n@bessemer.task(retries=2)\ndef double(n): return 2 * n\n"
TEST = """
import json, os, pathlib
import bessemer
from tasks import double

bessemer.configure(bessemer.Client(project="production", token="production"))

def test_double(bessemer_app):
    assert double.submit(21).result(60) == 42
    assert json.loads(bessemer_app.run("code", "info", "double", "--json"))["retries"] == 2
    pathlib.Path("directory").write_text(os.environ["BESSEMER_DIR"])
"""
GREETER = """
import os
import bessemer

GREETING = os.environ["GREETING"]

@bessemer.task
def greet(): return GREETING
"""
WORKER_TEST = """
import os
import pytest

os.environ["GREETING"] = "hello"
from greeter import greet

@pytest.fixture
def french(monkeypatch):
    monkeypatch.setenv("GREETING", "salut")

def test_the_environment_of_the_import(bessemer_worker):
    assert greet.call().invoke(60) == "hello"

def test_the_environment_of_a_fixture(french, bessemer_worker):
    assert greet.call().invoke(60) == "salut"
"""


def run_pytest(directory):
    environment = {
        "PYTHONPATH": str(ROOT / "sdk/python/src"),
        "BESSEMER_BINARY": binary(),
        "BESSEMER_URL": "http://127.0.0.1:1",
    }
    plugins = ["--disable-plugin-autoload", "-pbessemer.pytest_plugin", "-pno:cacheprovider"]
    command = [sys.executable, "-m", "pytest", *plugins]
    return execute(*command, cwd=directory, env=environment, timeout=400).stdout


def test_the_fixture_replaces_the_configured_cluster_and_removes_its_own(tmp_path):
    (tmp_path / "bessemer.app.toml").write_text('name = "app"\npackage.modules = ["tasks"]\n')
    (tmp_path / "tasks.py").write_text(TASKS)
    (tmp_path / "test_tasks.py").write_text(TEST)
    assert "1 passed" in run_pytest(tmp_path)
    assert not pathlib.Path((tmp_path / "directory").read_text()).exists()


def test_a_worker_has_the_environment_of_its_test(tmp_path):
    (tmp_path / "greeter.py").write_text(GREETER)
    (tmp_path / "test_greeter.py").write_text(WORKER_TEST)
    assert "2 passed" in run_pytest(tmp_path)


@pytest.mark.nightly("long-celery")
@pytest.mark.online
def test_the_django_example():
    assert "2 passed" in run_pytest(ROOT / "examples/django")
