"""Node's outbox and its other ways in, on PostgreSQL. Most assertions are in sdk/node/test."""

import json
import os
import pathlib
import shutil
import signal
import sys
import unittest
from typing import Any

import pytest

from testkit import ROOT, spawn, wait_until
from testkit.databases import PgBouncer, Postgres
from worker_command_support import WorkerTest

SDK = ROOT / "sdk/node"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
PACKAGES = [CACHE / "bessemer/servers/usr/share/nodejs", pathlib.Path("/usr/share/nodejs")]
QUERY = """
const pool = new (require("pg").Pool)();
pool.query({ text: process.argv[1], rowMode: "array" }).then(({ rows = [] }) => {
  console.log(JSON.stringify(rows.map(([first]) => first)));
  return pool.end();
});
"""
# Each of the groups takes two requests.
NODE_WRITER = """
import { group } from "bessemer";
import { collect, echo, outbox, pool, transaction } from "./app.mjs";

const call = echo.options({ label: "node", replace: false }).prepare("x".repeat(150_000));
await transaction(async (db) => {
  await outbox.submit(db, call);
  await outbox.submit(db, group([call, call], { name: "node (é)" }).callback(collect, new Date()));
});
await pool.end();
"""
PYTHON_WRITER = """
import sys
import bessemer, sqlalchemy
from bessemer.sqlalchemy import Outbox

@bessemer.task(name="echo")
def echo(value): ...

engine = sqlalchemy.create_engine(sys.argv[1])
outbox = Outbox(engine)
print("sent", outbox.sweep())
call = echo.options(label="python", replace=False).call("x" * 150_000)
# On a connection, it leaves its rows to a sweeper.
with engine.begin() as connection:
    outbox.submit(connection, call)
    outbox.submit(connection, bessemer.group([call, call], name="python (é)").then(echo))
"""


class WithPostgres(WorkerTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.packages = next((path for path in PACKAGES if (path / "pg").exists()), None)
        if not cls.packages:
            raise unittest.SkipTest("node-pg is not installed")
        cls.postgres = cls.enterClassContext(Postgres())
        super().setUpClass()

    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copytree(SDK / "test/outbox", self.work, dirs_exist_ok=True)
        self.environment |= {
            "NODE_PATH": str(self.packages),
            "PGHOST": self.postgres.host,
            "PGPORT": str(self.postgres.port),
            "PGUSER": self.postgres.user,
            "PGDATABASE": self.postgres.name,
        }
        tables = "DROP TABLE IF EXISTS bessemer_outbox, orders; CREATE TABLE orders (id INTEGER);"
        self.sql(tables + self.command("sql"))

    def sql(self, text: str) -> list[Any]:
        """The first column of the result."""
        return json.loads(self.execute("node", "-e", QUERY, text).stdout)

    def command(self, *arguments: str, status: int = 0) -> str:
        return self.execute(SDK / "lib/outbox/command.js", *arguments, status=status).stdout


class WaysIn(WithPostgres):
    def test_every_way_in_with_every_option(self) -> None:
        for name in "outbox", "ways-in":
            shutil.copytree(SDK / "test" / name, self.work / name)
        self.start("ways-in/tasks.mjs").ready()
        table = {"OPTIONS_FILE": str(ROOT / "sdk/generate/settings.json")}
        self.execute("node", "ways-in/cluster.test.mjs", env=table)


@pytest.mark.nightly("long-celery")
class NodeOutbox(WithPostgres):
    def produce(self, first: int, count: int, end: str, **variables: str) -> None:
        status = -signal.SIGKILL if end == "kill" else 0
        self.execute("node", "produce.mjs", first, count, end, status=status, env=variables)

    def assert_one_task_per_order(self, orders: int) -> None:
        wait_until("an empty outbox", 120, lambda: not self.sql("SELECT id FROM bessemer_outbox"))
        tasks = self.ok(self.call("GET", f"{self.v1}/tasks?per_page=100"))["tasks"]
        committed = self.sql("SELECT id FROM orders ORDER BY id")
        self.assertEqual(len(committed), orders)
        self.assertEqual(sorted(int(task["label"]) for task in tasks), committed)

    def attention(self) -> list[tuple[str, str, int]]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return [
            (one["kind"], one["subject"], one["count"]) for one in items if "outbox" in one["kind"]
        ]

    def test_eager_tests_and_bad_input(self) -> None:
        self.execute("node", "eager.test.mjs", env={"BESSEMER_URL": "", "BESSEMER_PROJECT": ""})

    def test_sending(self) -> None:
        self.put_code("echo", "true")
        self.execute("node", "cluster.test.mjs")

    @pytest.mark.slow
    def test_a_worker_sends_each_commit_once_through_kills_and_an_outage(self) -> None:
        self.start("app.mjs").ready()
        self.produce(1, 12, "kill")
        self.node.kill()
        self.produce(21, 12, "flush")
        self.produce(41, 12, "kill")
        self.assertGreaterEqual(len(self.sql("SELECT id FROM bessemer_outbox")), 20)
        self.postgres.kill()
        self.postgres.start()
        self.node.start()
        self.wait_ready()
        # Skips the 10 seconds for which a sweeper postpones its rows in an outage.
        self.sql("UPDATE bessemer_outbox SET due_ms = 0")
        self.assert_one_task_per_order(30)
        self.execute("node", "results.test.mjs")

    def test_serve_sweeps_until_it_resolves_also_through_pgbouncer(self) -> None:
        port = str(self.enterContext(PgBouncer(self.postgres)).port)
        worker = self.start("--", "node", "serve.mjs", PGPORT=port).ready()
        self.produce(1, 6, "kill", PGPORT=port, BESSEMER_TOKEN="")
        self.assert_one_task_per_order(5)
        self.assertEqual(worker.stop(), 0)
        self.assertIn("closed", worker.output())

    def test_deployed_code_gets_a_sweeper(self) -> None:
        self.produce(1, 2, "kill", BESSEMER_TOKEN="")
        self.sql("UPDATE bessemer_outbox SET due_ms = 0")
        (self.work / "node_modules/bessemer").unlink()
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        names = ["NODE_PATH", "PGHOST", "PGPORT", "PGUSER", "PGDATABASE"]
        variables = "".join(f'{name} = "{self.environment[name]}"\n' for name in names)
        manifest = f'name = "shop"\npackage.modules = ["app.mjs"]\n[defaults.env]\n{variables}'
        (self.work / "bessemer.app.toml").write_text(manifest)
        self.bessemer("deploy")
        self.bessemer("code", "invoke", "shop.outbox")
        self.assertEqual(self.sql("SELECT id FROM bessemer_outbox"), [])
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks?code=echo"))["tasks"]), 2)

    def test_the_command_lists_retries_and_discards_refused_rows(self) -> None:
        self.produce(1, 2, "kill", BESSEMER_TOKEN="")
        # As if they were submitted by name, to a function that the sender does not import.
        by_name = """replace(replace(body, ',"accept_unknown":true', ''), '"echo"', '"late"')"""
        self.sql(f"UPDATE bessemer_outbox SET due_ms = 0, body = {by_name}")
        self.assertEqual(self.command("send", "app.mjs", "--once", status=1), "0 sent, 2 refused\n")
        self.assertEqual(self.attention(), [("outbox_refused", self.postgres.name, 2)])
        _, second = map(json.loads, self.command("list", "app.mjs").splitlines())
        self.assertIn("CodeMissing", second["error"])

        self.command("discard", "app.mjs", status=2)
        self.assertEqual(self.command("discard", "app.mjs", second["id"]), "1 discarded\n")
        self.command("retry", "app.mjs", second["id"], status=1)
        self.put_code("late", "true")
        self.assertEqual(self.command("retry", "app.mjs", "--refused"), "1 sent, 0 refused\n")
        self.assertEqual(self.attention(), [])
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]), 1)

    @pytest.mark.nightly("long-celery")
    def test_each_sdk_sends_the_rows_of_the_other(self) -> None:
        self.put_code("echo", "true", pool="none")
        self.put_code("collect", "true")
        # Without a token, it cannot send its own rows.
        self.execute("node", "--input-type=module", "-e", NODE_WRITER, env={"BESSEMER_TOKEN": ""})
        self.sql("UPDATE bessemer_outbox SET due_ms = 0")
        (self.work / "writer.py").write_text(PYTHON_WRITER)
        written = self.execute(sys.executable, "writer.py", self.postgres.url("psycopg"))
        self.assertEqual(written.stdout, "sent 2\n")
        self.assertEqual(len(self.sql("SELECT id FROM bessemer_outbox")), 2)

        command = [SDK / "lib/outbox/command.js", "send", self.work / "app.mjs"]
        sweeper = spawn(*command, log=self.work / "log", env=self.environment)
        self.addCleanup(sweeper.wait)
        self.addCleanup(sweeper.kill)
        wait_until("an empty outbox", 120, lambda: not self.sql("SELECT id FROM bessemer_outbox"))
        for label in "node", "python":
            tasks = self.ok(self.call("GET", f"{self.v1}/tasks?label={label}"))["tasks"]
            self.assertEqual(len(tasks), 3)
