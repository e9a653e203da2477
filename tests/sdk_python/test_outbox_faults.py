"""Each committed transaction has one task, and no other has any, whatever is killed.

PostgreSQL and MariaDB each have three producers and a worker. Django's producers use both databases
and a plain `submit`. The workers connect through proxies, whose connections go silent once.
The orders are counted in the databases, and the tasks in a file that they write.
`./dev nightly outbox` runs the long form.
"""

import collections
import contextlib
import json
import os
import shutil
import signal
import sys
import time

import pytest
import sqlalchemy as sa

from frameworks_support import start
from testkit import ROOT, ProjectTest, binary, until_applied, wait_until
from testkit.balancer import Balancer
from testkit.databases import MariaDb, Postgres
from testkit.processes import family, signal_all

IS_LONG = os.environ.get("OUTBOX_FAULTS") == "long"
# Rounds of kills, the transactions after each kill, and the outage's length.
ROUNDS, STEP, OUTAGE_SECONDS = (10, 200, 120) if IS_LONG else (1, 50, 2)
PAUSE_SECONDS = 0.05
DRIVERS = {Postgres: ("psycopg", "asyncpg"), MariaDb: ("pymysql", "aiomysql")}


@pytest.mark.serial
class Faults(ProjectTest):
    @classmethod
    def launch(cls, owner):
        return owner.start_cluster(3)

    def setUp(self):
        self.use_project("shop")
        shutil.copytree(ROOT / "tests/sdk_python/outbox_app", self.work, dirs_exist_ok=True)
        self.environment |= {
            "BESSEMER_URL": ",".join(node.url for node in self.nodes),
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
            "VIRTUAL_ENV": sys.prefix,
        }
        self.worker_token = json.loads(self.output("token", "create", "--worker", "--json"))[
            "token"
        ]
        self.databases = [self.enterContext(kind()) for kind in DRIVERS]
        self.proxies = {
            one: self.enterContext(contextlib.closing(Balancer(f"{one.host}:{one.port}")))
            for one in self.databases
        }
        self.workers, self.producers, self.logs, self.starts = {}, [], {}, 0
        for database in self.databases:
            env = {"OUTBOX_DATABASE": database.url()}
            self.execute(sys.executable, "manage.py", "migrate", "--run-syncdb", env=env)
        for database in self.databases:
            self.start_worker(database)
            plain, asynchronous = DRIVERS[type(database)]
            for style, driver in {
                "django": plain,
                "sqlalchemy": plain,
                "asyncio": asynchronous,
            }.items():
                command = [sys.executable, "producer.py", style, str(PAUSE_SECONDS)]
                urls = {"OUTBOX_DATABASE": database.url(driver)}
                urls["OUTBOX_SECOND"] = self.other(database).url()
                self.producers.append(self.start("", command, **urls))

    def other(self, database):
        return self.databases[1 - self.databases.index(database)]

    def proxied(self, database):
        port = self.proxies[database].url.rpartition(":")[2]
        return database.url().replace(f":{database.port}/", f":{port}/")

    def start(self, ready, command, **env):
        self.starts += 1
        log = self.work / f"{self.starts}.log"
        process = start(self, log, ready, command, self.environment | env, cwd=self.work)
        self.logs[process] = log
        return process

    def start_worker(self, database):
        self.workers[database] = self.start(
            " is ready: ",
            [binary(), "worker", "recorder", "--processes=2"],
            BESSEMER_TOKEN=self.worker_token,
            OUTBOX_DATABASE=self.proxied(database),
            OUTBOX_SECOND=self.proxied(self.other(database)),
        )

    def lines(self, name):
        path = self.work / name
        return [line.split() for line in path.read_text().splitlines()] if path.exists() else []

    def column(self, database, sql):
        engine = sa.create_engine(database.url(DRIVERS[type(database)][0]), poolclass=sa.NullPool)
        with engine.connect() as connection:
            return connection.exec_driver_sql(sql).scalars().all()

    def count(self, table):
        return [self.column(one, f"SELECT COUNT(*) FROM {table}")[0] for one in self.databases]

    def continue_ordering(self):
        """Waits for further transactions, and for a commit in each database."""
        begun, orders = len(self.lines("begun")), self.count("orders_order")

        def has_progressed():
            is_enough = len(self.lines("begun")) >= begun + STEP
            return is_enough and all(map(int.__lt__, orders, self.count("orders_order")))

        wait_until("more transactions", 300, has_progressed, 0.2)

    def kill_each(self):
        for database in self.databases:
            signal_all(family(self.workers[database]), signal.SIGKILL)
            self.start_worker(database)
            self.continue_ordering()
        leader = self.leader()
        leader.kill()
        self.continue_ordering()
        leader.start()
        for database in self.databases:
            database.kill()
            database.start()
            self.continue_ordering()
        self.wait_ready()

    def interrupt_the_cluster(self):
        """It hangs for the first half of the outage, and is down for the second.

        Only a sweeper that has replaced its silent connection can send the rows of that time.
        """
        for number in signal.SIGSTOP, signal.SIGKILL:
            signal_all([node.process.pid for node in self.nodes], number)
            time.sleep(OUTAGE_SECONDS / 2)
        self.continue_ordering()
        for proxy in self.proxies.values():
            proxy.silence(0)
        waiting = self.count("bessemer_outbox")
        self.assertTrue(all(waiting), waiting)
        for node in self.nodes:
            node.kill()
            node.start()
        self.wait_ready()
        logs = [self.logs[worker] for worker in self.workers.values()]
        wait_until("warnings", 120, lambda: all("did not respond" in it.read_text() for it in logs))
        return sum(waiting)

    def tasks(self, state):
        path = f"{self.v1}/tasks?state={state}&per_page=1"
        return self.ok(until_applied(lambda: self.call("GET", path)))["tasks"]

    def test_each_committed_order_has_one_task(self):
        self.continue_ordering()
        for round in range(ROUNDS):
            self.kill_each()
            if round == ROUNDS // 2:
                waiting = self.interrupt_the_cluster()
        (self.work / "stop").touch()
        wait_until("producers stop", 60, lambda: None not in [p.poll() for p in self.producers])
        wait_until(
            "the outboxes are empty", 900, lambda: not any(self.count("bessemer_outbox")), 0.5
        )
        sql = "SELECT number FROM orders_order"
        committed = {number for one in self.databases for number in self.column(one, sql)}

        def have_run():
            if any(map(self.tasks, ["delayed", "waiting", "preparing", "running"])):
                return False
            return committed <= {int(number) for number, _ in self.lines("runs")}

        wait_until("every order's task has run", 900 if IS_LONG else 120, have_run, 0.5)
        # A task runs again after its worker was killed, but keeps its id.
        runs = set(map(tuple, self.lines("runs")))
        tasks = collections.Counter(int(number) for number, _ in runs)
        self.assertEqual(tasks, collections.Counter(committed))
        fates = {int(number): fate for number, fate in self.lines("begun")}
        self.assertEqual({fates[number] for number in committed}, {"commit"})
        self.assertEqual(set(fates.values()), {"commit", "rollback", "savepoint"})
        print(
            f"{len(fates)} transactions, {self.count('orders_order')} committed, "
            f"{len(runs)} tasks, {len(self.lines('kills'))} producers killed, "
            f"{waiting} rows after the outage"
        )
