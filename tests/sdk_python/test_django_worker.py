"""Django 6 and PostgreSQL on `bessemer worker`, from the wheels, through faults and a deploy."""

import contextlib
import json
import os
import shutil
import sys

import pytest

from frameworks_support import start, write_files
from testkit import ROOT, Cluster, ClusterTest, binary, execute, temporary_directory, wait_until
from testkit.databases import Postgres

PYTHON = "python=3.12"
LIBRARIES = [
    "Django==6.1.4",
    "asgiref==3.14.0",
    "sqlparse==0.6.1",
    "psycopg[binary]==3.3.11",
    "django-tasks==0.12.0",
]
SLOTS, BATCH = 4, 20
BUILD_WHEELS = """
import pathlib, sys, build, release, sdks
prefix = pathlib.Path(sys.argv[1])
built = release.Release.of(prefix / "bin/bessemer")
sdks.sdk_wheel(built, release.ROOT / "sdk/python", prefix)
build.wheel(built, prefix, prefix)
"""
# `TASKS` is all that the application knows of Bessemer.
SETTINGS = """
INSTALLED_APPS = ["shop"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None}
}
TASKS = {"default": {"BACKEND": "bessemer.django.Backend", "OPTIONS": {"retries": 8}}}
"""
MODELS = """
from django.db import models

class Receipt(models.Model):
    order = models.IntegerField(primary_key=True)
"""
TASKS = """
import os, pathlib, time
from asgiref.sync import sync_to_async
from django.db import transaction
from django.tasks import task
from shop.models import Receipt

@transaction.atomic
def record(order):
    Receipt.objects.get_or_create(order=order)
    gate = pathlib.Path(os.environ["SHOP_GATE"])
    (gate / f"process-{os.getpid()}").touch()
    while (gate / "closed").exists():
        time.sleep(0.02)
    return [order, pathlib.Path.cwd().name]

@task
def bill(order):
    return record(order)

@task
async def abill(order):
    return await sync_to_async(record)(order)
"""
REFUND = "\n@task\ndef refund(order):\n    return record(order)\n"
RESULTS = """
import time
from django.tasks import default_task_backend
out = []
for result in map(default_task_backend.get_result, {ids}):
    while not result.is_finished:
        time.sleep(0.1)
        result.refresh()
    assert result.status == "SUCCESSFUL", result
    out.append([*result.return_value, result.attempts])
"""


@pytest.mark.nightly("long-celery")
@pytest.mark.online
class DjangoWorker(ClusterTest):
    def setUp(self):
        if sys.version_info < (3, 12) and not shutil.which("micromamba"):
            self.skipTest("Django 6 needs Python 3.12, or micromamba to install it")
        self.home = self.enterContext(temporary_directory())
        self.gate = self.enterContext(temporary_directory())
        self.database = self.enterContext(Postgres())
        self.env = {
            "PATH": f"{self.home}/venv/bin:{os.environ['PATH']}",
            "VIRTUAL_ENV": str(self.home / "venv"),
            "PYTHONPATH": "",
            "PYTHONDONTWRITEBYTECODE": "",
            "BESSEMER_DIR": str(self.home / "cluster"),
            "SHOP_GATE": str(self.gate),
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.database.port),
            "PGUSER": self.database.user,
        }
        self.ids, self.workers_started = [], 0
        self.install()
        cluster = Cluster(self.home / "venv/bin/bessemer", self.home / "cluster", stable=True)
        self.cluster = self.enterContext(cluster)

    def install(self):
        prefix, venv = self.home / "prefix", self.home / "venv"
        # Listing the licenses needs cargo; tests/deploy checks them.
        legal = dict.fromkeys(["LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"], "")
        write_files(prefix / "share/doc/bessemer", legal)
        (prefix / "bin").mkdir()
        execute("strip", "-o", prefix / "bin/bessemer", binary())
        build = [sys.executable, "-Bc", BUILD_WHEELS, prefix]
        execute(*build, cwd=ROOT / "deploy/packaging")
        python = sys.executable
        if sys.version_info < (3, 12):
            python = self.home / "python/bin/python"
            options = ["--yes", "--quiet", "--no-pyc", "--override-channels", "-c", "conda-forge"]
            create = ["micromamba", "create", "--prefix", self.home / "python", *options, PYTHON]
            execute(*create, env={"MAMBA_REGISTER_ENVS": "false"})
        execute(python, "-m", "venv", "--without-pip", venv)
        pip = [sys.executable, "-m", "pip", "--python", venv, "install", "--no-compile"]
        execute(*pip, *prefix.glob("*.whl"), *LIBRARIES)

    def release(self, name, tasks):
        self.app = self.home / name
        files = {"__init__.py": "", "settings.py": SETTINGS, "models.py": MODELS, "tasks.py": tasks}
        write_files(self.app / "shop", files)
        shutil.copy(ROOT / "examples/django/manage.py", self.app)

    def start_worker(self, processes=SLOTS // 2):
        self.workers_started += 1
        log = self.home / f"worker-{self.workers_started}.log"
        command = ["bessemer", "worker", f"--processes={processes}"]
        return start(self, log, " is ready: ", command, self.env, cwd=self.app)

    def python(self, *arguments):
        return execute("python", *arguments, env=self.env, cwd=self.app).stdout

    def shell(self, code):
        """The value that the code gives to `out`."""
        code = f"import json\nfrom shop.tasks import *\n{code}\nprint(json.dumps(out))"
        return json.loads(self.python("manage.py", "shell", "--no-imports", "-c", code))

    def enqueue(self, task="bill"):
        orders = range(len(self.ids), len(self.ids) + BATCH)
        self.ids += self.shell(f"out = [{task}.enqueue(order).id for order in {orders}]")

    def results(self, batches):
        """Waits for the latest tasks. Returns the releases that ran them, and the most attempts."""
        found = self.shell(RESULTS.format(ids=self.ids[-batches * BATCH :]))
        orders, releases, attempts = zip(*found, strict=True)
        self.assertEqual(orders, tuple(range(len(self.ids) - batches * BATCH, len(self.ids))))
        return set(releases), max(attempts)

    def wait_busy(self, count):
        wait_until(f"{count} processes are busy", 180, lambda: len(os.listdir(self.gate)) > count)

    @contextlib.contextmanager
    def busy(self, task="bill"):
        """Every process is inside a transaction, and more tasks wait."""
        for mark in self.gate.iterdir():
            mark.unlink()
        (self.gate / "closed").touch()
        self.enqueue(task)
        self.wait_busy(SLOTS)
        yield
        (self.gate / "closed").unlink()

    def test_no_job_is_lost(self):
        self.release("v1", TASKS)
        self.python("manage.py", "migrate", "--run-syncdb")
        old = [self.start_worker(), self.start_worker()]

        with self.busy():
            self.assertIsNotNone(self.cluster.kill(self.cluster.wait_leader()))
            self.enqueue()
        self.results(2)

        # The coroutines' transactions fail, and the other thread's idle connections are dropped.
        with self.busy("abill"):
            self.database.stop()
            self.database.start()
        self.assertEqual(self.results(1), ({"v1"}, 2))
        self.enqueue()
        self.assertEqual(self.results(1), ({"v1"}, 1))

        self.release("v2", TASKS + REFUND)
        for worker in old:
            with self.busy():
                worker.terminate()
                self.start_worker()
                self.wait_busy(SLOTS + SLOTS // 2)
            self.assertEqual(worker.wait(60), 0)
            self.assertEqual(self.results(1), ({"v1", "v2"}, 1))
            self.enqueue("refund")
            self.assertEqual(self.results(1), ({"v2"}, 1))

        receipts = self.shell("out = sorted(Receipt.objects.values_list('order', flat=True))")
        self.assertEqual(receipts, list(range(len(self.ids))))

        # The rest of the backend, which test_sdk_frameworks.py can check only on the backport.
        self.app = shutil.copytree(ROOT / "tests/sdk_python/frameworks_app", self.home / "other")
        self.start_worker(processes=1)
        self.python("-m", "unittest", "check_django")
