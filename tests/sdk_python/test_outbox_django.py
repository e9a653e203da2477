"""The outbox in Django and on workers. Most assertions are in `outbox_app/check_*.py`."""

import json
import os
import subprocess
import sys

import pytest
import sqlalchemy as sa

import bessemer
from bessemer.sqlalchemy import Outbox, outbox_table
from frameworks_support import start, write_files
from outbox_cases import AppTest
from outbox_support import submitted
from testkit import binary, wait_until
from testkit.databases import MariaDb, PgBouncer, Postgres

MANIFEST = 'name = "sweeping"\npackage.modules = ["sweeping"]\n'
DEPLOYED = """
import threading, bessemer, sqlalchemy
from bessemer.sqlalchemy import Outbox

outbox = Outbox(sqlalchemy.create_engine(%r))

@bessemer.task
def has_sweeper():
    return "bessemer-outbox" in [one.name for one in threading.enumerate()]
"""


@pytest.mark.nightly("long-celery")
class Django(AppTest):
    def check_django(self, **env):
        self.python("-m", "unittest", "check_django", **env)

    @pytest.mark.quick
    def test_sqlite(self):
        self.check_django()

    def test_postgres(self):
        url = self.enterContext(Postgres()).url()
        self.check_django(OUTBOX_DATABASE=url, OUTBOX_HAS_SCHEMAS="1")

    def test_pgbouncer(self):
        bouncer = self.enterContext(PgBouncer(self.enterContext(Postgres())))
        self.check_django(OUTBOX_DATABASE=bouncer.url())

    def test_mariadb(self):
        self.check_django(OUTBOX_DATABASE=self.enterContext(MariaDb()).url())


@pytest.mark.nightly("long-celery")
class Sweepers(AppTest):
    """Each kind of worker sends a row that was left behind, and so does each command."""

    # Deployed functions find the libraries in this interpreter.
    config = {"runner_stacks": f"python={sys.executable}"}

    def setUp(self):
        super().setUp()
        self.engine = sa.create_engine(self.environment["OUTBOX_DATABASE"])
        self.addCleanup(self.engine.dispose)

    def migrate(self):
        self.python("manage.py", "migrate", "--run-syncdb")

    def start(self, ready, *command, **env):
        token = json.loads(self.output("token", "create", "--worker", "--json"))["token"]
        env = self.environment | {"BESSEMER_TOKEN": token} | env
        start(self, self.work / "sweeper.log", ready, command, env, cwd=self.work)

    def worker(self, *arguments, **env):
        self.start(" is ready: ", binary(), "worker", "--processes=1", *arguments, **env)

    def assert_sweeps(self):
        outbox = Outbox(self.engine, sweep=False)
        with self.engine.begin() as connection:
            outbox.submit(connection, bessemer.function("job").call(1))
        wait_until("the row is sent", 60, lambda: not outbox.status().waiting)
        self.assertEqual([task["code"] for task in submitted()].count("job"), 1)

    @pytest.mark.slow
    def test_a_django_worker(self):
        self.migrate()
        self.worker()
        self.assert_sweeps()

    def test_a_preloaded_worker(self):
        self.migrate()
        self.worker("--preload")
        self.assert_sweeps()

    def test_the_management_command(self):
        self.migrate()
        self.start("Sending the rows", sys.executable, "manage.py", "bessemer_outbox", "send")
        self.assert_sweeps()

    def test_a_celery_worker(self):
        self.migrate()
        self.worker("--celery", "celery_orders:app", OUTBOX_MODE="all")
        self.assert_sweeps()
        self.python("-m", "unittest", "check_celery", OUTBOX_MODE="all")

    def test_serve_with_an_asyncio_engine_waits_for_the_table(self):
        url = f"sqlite+aiosqlite:///{self.work}/orders.db"
        self.worker("--", sys.executable, "alchemy_orders.py", OUTBOX_DATABASE=url)
        log = self.work / "sweeper.log"
        wait_until("a warning", 60, lambda: "bessemer_outbox is missing" in log.read_text())
        outbox_table(sa.MetaData()).create(self.engine)
        self.assert_sweeps()

    def test_deployed_code_is_swept_by_a_schedule(self):
        outbox_table(sa.MetaData()).create(self.engine)
        database = self.environment["OUTBOX_DATABASE"]
        app = self.work / "deployed"
        write_files(app, {"bessemer.app.toml": MANIFEST, "sweeping.py": DEPLOYED % database})
        self.bessemer("deploy", cwd=app)
        with self.engine.begin() as connection:
            Outbox(self.engine, sweep=False).submit(connection, bessemer.function("job").call(1))
        self.assertIn("sweeping.outbox", self.output("schedule", "list"))
        bessemer.function("sweeping.outbox").call().invoke(120)
        self.assertEqual([task["code"] for task in submitted()].count("job"), 1)
        self.assertFalse(bessemer.function("has_sweeper").call().invoke(120))

    def test_a_step_may_not_write_in_the_transaction_of_a_hook(self):
        self.migrate()
        self.worker("hooked")
        with self.assertRaisesRegex(bessemer.TaskFailed, "StepError.*began before"):
            bessemer.function("place").call().invoke(120)

    def test_a_closed_pipe_ends_the_list_without_a_traceback(self):
        self.migrate()
        with self.engine.begin() as connection:
            Outbox(self.engine, sweep=False).submit(connection, bessemer.function("job").call(1))
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        options = {"cwd": self.work, "env": os.environ | self.environment, "stdout": writer}
        module = ["-m", "bessemer.outbox", "alchemy_orders:outbox"]
        for command in module, ["manage.py", "bessemer_outbox"]:
            words = [sys.executable, *command, "list"]
            done = subprocess.run(words, stderr=subprocess.PIPE, timeout=120, **options)
            self.assertEqual((done.returncode, done.stderr), (141, b""))

    def test_the_module_as_a_command(self):
        outbox_table(sa.MetaData()).create(self.engine)
        command = ["-m", "bessemer.outbox", "alchemy_orders:outbox", "send"]
        self.assertIn("orders.db: 0 sent", self.python(*command, "--once"))
        self.start("Sending the rows", sys.executable, *command)
        self.assert_sweeps()
