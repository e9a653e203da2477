"""The pytest plugin that `run.py` loads into Celery's tests: shards, outcomes and the worker.

Celery's test worker is a thread of the test process, and some tests watch its `task_received`
signal, its log and its list of successful tasks. `bessemer worker` is another process, so
`suite_app.py` forwards those three through Redis, and `replay` repeats them here.
"""

import contextlib
import json
import logging
import os
import pathlib
import pickle
import threading
import types

import pytest

import redis
from celery import signals
from celery.contrib.testing import app as testing_app
from celery.contrib.testing import worker as testing_worker
from celery.contrib.testing.manager import Manager
from celery.worker import state
from testkit import spawn, wait_until

TEST_SECONDS_MAX = 150
OUTPUT = pathlib.Path(os.environ["SUITE_OUTPUT"])
REDIS = redis.Redis.from_url(os.environ["TEST_BROKER"], socket_timeout=None)
OUTCOMES = {}
create_plain_app = testing_app.TestApp


def pytest_configure():
    Manager.wait_until_idle = wait_until_idle
    if "SUITE_BINARY" in os.environ:
        testing_app.TestApp = create_app
        testing_worker.start_worker = start_worker


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    index, count = map(int, os.environ["SUITE_SHARD"].split("/"))
    items[:] = items[index::count]
    for item in items:
        item.add_marker(pytest.mark.timeout(TEST_SECONDS_MAX), append=False)


@pytest.fixture(scope="session", autouse=True)
def running_worker(celery_session_worker):
    """Some tests rely on an earlier test to start it."""


def pytest_runtest_logreport(report):
    name = report.nodeid.split("::", 1)[1]
    if (report.when == "call" or not report.passed) and OUTCOMES.get(name) != "failed":
        OUTCOMES[name] = report.outcome
        OUTPUT.with_suffix(".json").write_text(json.dumps(OUTCOMES))


def wait_until_idle(manager):
    """Runs after each test. Celery's version waits a second for replies of further workers."""
    control = manager.app.control
    while control.purge() or any(control.inspect(limit=1, timeout=10).active().values()):
        # It runs after the active task, and after `celery.aborted` for the purged ones.
        manager.app.send_task("celery.ping").get(TEST_SECONDS_MAX)


def create_app(**options):
    import bessemer.celery

    app = create_plain_app(**options)
    # The setting still names Redis, because many tests skip themselves with any other backend.
    bessemer.celery.install(app, results=True)
    assert isinstance(app.backend, bessemer.celery._backend.Backend)
    return app


class Successes(set):
    """Celery adds an id when the task has ended. It is forwarded just before that."""

    def __contains__(self, celery_id):
        from bessemer.celery._references import get, is_unfinished

        return super().__contains__(celery_id) and not is_unfinished(get(celery_id))


@contextlib.contextmanager
def start_worker(app, **_):
    app.finalize()
    state.successful_requests = Successes()
    threading.Thread(target=replay, daemon=True).start()
    log = OUTPUT.with_suffix(".worker.log")
    target = {name: text for name, text in os.environ.items() if name.startswith("BESSEMER_")}
    flags = ["--celery", "suite_app:app", "-c", 1, "-l", "info", "--drain-secs", 1]
    with spawn(os.environ["SUITE_BINARY"], "worker", *flags, log=log, env=target) as worker:
        try:
            wait_until("the worker", 80, lambda: worker.poll() or "is ready" in log.read_text())
            assert worker.poll() is None, log.read_text()
            yield worker
        finally:
            worker.terminate()


def replay():
    while True:
        for kind, value in pickle.loads(REDIS.blpop("suite-events")[1]):
            if kind == "received":
                signals.task_received.send(sender=None, request=types.SimpleNamespace(**value))
            elif kind == "succeeded":
                state.successful_requests.add(value)
            else:
                logging.getLogger().handle(logging.makeLogRecord(value))
        REDIS.rpush("suite-replayed", "")
