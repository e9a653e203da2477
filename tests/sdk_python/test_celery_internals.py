"""The private names of Celery that the SDK uses are in one file, and exist in each version."""

import ast
import importlib
import os
import pathlib
import subprocess
import sys
from typing import Any

import pytest

import bessemer.celery
import celery
from celery.backends.base import KeyValueStoreBackend
from celery.fixups.django import DjangoWorkerFixup
from celery.worker.request import Request

PACKAGE = pathlib.Path(bessemer.celery.__file__).parent
# tests/requirements.txt has the newest supported version.
OLDEST = ["celery==5.6.3", "kombu==5.6.2"]
# These private attributes belong to the SDK's own objects.
OWN = {"_bessemer_options", "_call", "_id", "_job_id", "_outlet", "_shared"}
# These are public names in modules that Celery does not document as its API.
UNDOCUMENTED = [
    "billiard.einfo:ExceptionInfo",
    "billiard.einfo:ExceptionWithTraceback",
    "celery.app.base:uuid",
    "celery.app.trace:LOG_RECEIVED",
    "celery.app.trace:build_tracer",
    "celery.app.trace:setup_worker_optimizations",
    "celery.canvas:uuid",
    "celery.worker.state:task_ready",
]


def private_names(path: pathlib.Path) -> set[str]:
    """Returns the private attributes, methods and imports from other packages in a file."""
    names: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Attribute) and ast.unparse(node.value) not in ("os", "sys"):
            names.add(node.attr)
        elif isinstance(node, ast.ClassDef):
            names.update(one.name for one in node.body if isinstance(one, ast.FunctionDef))
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names.update(alias.name for alias in node.names)
    return {name for name in names - OWN if name.startswith("_") and not name.endswith("__")}


def owners() -> list[tuple[Any, str]]:
    """Returns objects of an application without Bessemer, each with its private names."""
    app = celery.Celery(broker="memory://", set_as_current=False, fixups=[])
    return [
        (app, "_backend_cache _connection _fixups _get_backend _local _pool _tasks"),
        (app, "_ensure_after_fork"),
        (app.amqp, "_producer_pool"),
        (app.connection().channel(), "_lookup"),
        (app.AsyncResult("id"), "_cache _maybe_set_cache _parents"),
        (app.task(owners, shared=False, lazy=False), "__header__ __trace__"),
        (celery.current_app, "_get_current_object"),
        (celery.group, "_apply_tasks"),
        (importlib.import_module("celery._state"), "_get_active_apps _set_task_join_will_block"),
        (DjangoWorkerFixup, "_close_database"),
        (KeyValueStoreBackend, "_ensure_not_eager _get_result_meta"),
        (KeyValueStoreBackend, "_forget _get_task_meta_for _store_result"),
        (Request, "_announce_revoked _context"),
    ]


def test_only_one_file_uses_private_names() -> None:
    users = {path.name: names for path in PACKAGE.glob("*.py") if (names := private_names(path))}
    listed = {name for _, names in owners() for name in names.split() if not name.endswith("__")}
    assert users == {"_internals.py": listed}


def test_the_private_names_exist() -> None:
    pairs = [(owner, name) for owner, names in owners() for name in names.split()]
    for entry in UNDOCUMENTED:
        module, name = entry.split(":")
        pairs.append((importlib.import_module(module), name))
    assert [(owner, name) for owner, name in pairs if not hasattr(owner, name)] == []


@pytest.mark.nightly("long-celery")
@pytest.mark.online
def test_the_private_names_exist_in_the_oldest_celery(tmp_path: pathlib.Path) -> None:
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target"]
    subprocess.run([*pip, tmp_path, *OLDEST], check=True, timeout=600)
    source = (
        "import test_celery_internals as tests; tests.test_the_private_names_exist(); "
        "print(f'celery=={tests.celery.__version__}')"
    )
    paths = tmp_path, pathlib.Path(__file__).parent, PACKAGE.parents[1]
    env = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, paths))}
    output = subprocess.check_output([sys.executable, "-Bc", source], env=env, timeout=120)
    assert output.decode().strip() == OLDEST[0]
