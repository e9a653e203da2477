"""A forked task process never reads a response on a connection of its parent."""

import os
import socket
import socketserver
import sys
import threading
from typing import Any

import pytest

from testkit import wait_until
from testkit.databases import Postgres
from worker_command_support import Worker, WorkerTest

CAUSE = r"(?s)connection to 127\.0\.0\.1:{}.* before the process was forked.*on_start"
ENGINES = """
import asyncio, gc, os
import bessemer
from sqlalchemy import StaticPool, create_engine, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

SESSION = text("SELECT pg_backend_pid()")
engine = create_engine(os.environ["URL"].replace("://", "+psycopg://"))
async_engine = create_async_engine(os.environ["URL"].replace("://", "+asyncpg://"))
memory = create_engine("sqlite://", poolclass=StaticPool)

def session():
    with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as connection:
        return connection.scalar(SESSION)

async def async_session():
    async with async_engine.connect() as connection:
        return await connection.scalar(SESSION)

with memory.begin() as connection:
    connection.execute(text("CREATE TABLE rates AS SELECT 7 AS rate"))
unfinished = scoped_session(sessionmaker(engine), scopefunc=int)
at_import = [unfinished.scalar(SESSION), session(), asyncio.run(async_session())]
gc.freeze()

@bessemer.task(retries=0)
async def sessions():
    with memory.connect() as connection:
        assert connection.scalar(text("SELECT rate FROM rates")) == 7
    return [*at_import, unfinished.scalar(SESSION), session(), await async_session()]
"""
DRIVERS = """
import asyncio, os
import asyncpg, bessemer, psycopg

url = os.environ["URL"]
shared = psycopg.connect(url, autocommit=True)
async_shared = asyncio.new_event_loop().run_until_complete(asyncpg.connect(url))

def reconnect():
    global renewed
    renewed = psycopg.connect(url, autocommit=True)

os.register_at_fork(after_in_child=reconnect)

@bessemer.hooks.on_start
def start():
    if "USES_IT_AT_START" in os.environ:
        shared.execute("SELECT 1")

@bessemer.task(retries=0)
def query(name):
    return globals()[name].execute("SELECT 1").fetchone()[0]

@bessemer.task(retries=0)
async def async_query():
    return await async_shared.fetchval("SELECT 1")
"""
CELERY = """
import os
import bessemer.celery, psycopg
from celery import Celery, signals
from sqlalchemy import create_engine, text

app = Celery("shop")
bessemer.celery.install(app)
url = os.environ["URL"]
engine = create_engine(url.replace("://", "+psycopg://"))
shared, renewed = (psycopg.connect(url, autocommit=True) for _ in range(2))

@signals.worker_before_create_process.connect
def create_late_engine(**_):
    global late
    late = create_engine(engine.url)
    sessions.at_fork = sessions()

@signals.worker_process_init.connect
def reconnect(**_):
    global renewed
    renewed.close()
    renewed = psycopg.connect(url, autocommit=True)

@app.task
def sessions():
    with engine.connect() as first, late.connect() as second:
        return [one.scalar(text("SELECT pg_backend_pid()")) for one in (first, second)]

@app.task
def check():
    assert not set(sessions()) & set(sessions.at_fork)
    renewed.execute("SELECT 1")

@app.task
def query():
    shared.execute("SELECT 1")
"""
SOCKETS = """
import logging.handlers, multiprocessing, os, socket, threading
import bessemer

socket.setdefaulttimeout(60)
address = "127.0.0.1", int(os.environ["PORT"])
silent, greeted = socket.create_connection(address), socket.create_connection(address)
metrics = socket.socket(type=socket.SOCK_DGRAM)
metrics.connect(("127.0.0.1", int(os.environ["UDP_PORT"])))
log = logging.Logger("syslog")
log.addHandler(logging.handlers.SysLogHandler(address, socktype=socket.SOCK_STREAM))
ours, theirs = multiprocessing.Pipe()
threading.Thread(target=lambda: print(ours.recv()), daemon=True).start()

@bessemer.task(retries=0)
def port_of(name):
    globals()[name].sendall(b"port\\n")
    return int(globals()[name].recv(9))

port_of("greeted")

@bessemer.task(retries=0)
def write():
    metrics.send(b"count")
    log.warning("logged\\n")
    theirs.send("sent through the pair")

@bessemer.task(retries=0)
def decline():
    raise ValueError("declined")
"""


class ConnectionTest(WorkerTest):
    def serve(self, source: str, *flags: str, **variables: str) -> Worker:
        (self.work / "tasks.py").write_text(source)
        return self.start(*flags, f"--python={sys.executable}", **variables)

    def failure(self, name: str, *args: object) -> str:
        task = self.ended(self.submit(name, *args))
        self.assertEqual(task["state"], "error")
        return str(task["message"])


@pytest.mark.nightly("long-celery")
class Databases(ConnectionTest):
    postgres: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        cls.postgres = cls.enterClassContext(Postgres())
        super().setUpClass()

    def setUp(self) -> None:
        super().setUp()
        self.environment["URL"] = self.postgres.url()
        self.environment["PATH"] = f"{os.path.dirname(sys.executable)}:{self.environment['PATH']}"
        self.cause = CAUSE.format(self.postgres.port)

    @pytest.mark.quick
    def test_each_process_has_its_own_connections_of_sqlalchemy(self) -> None:
        self.serve(ENGINES, "tasks", "--preload", "--max-tasks-per-child=1").ready()
        first, second = (self.result(self.submit("sessions")) for _ in range(2))
        self.assertEqual(len({*first, *second}), 9)

    def test_the_use_of_a_drivers_connection_fails_with_its_cause(self) -> None:
        self.serve(DRIVERS, "tasks", "--preload").ready()
        for _ in range(2):
            self.assertRegex(self.failure("query", "shared"), self.cause)
        self.assertRegex(self.failure("async_query"), self.cause)
        self.assertEqual(self.result(self.submit("query", "renewed")), 1)
        self.assertNotIn("forked", self.failure("query", "misspelled"))

    def test_a_start_hook_gets_the_cause_too(self) -> None:
        worker = self.serve(DRIVERS, "tasks", "--preload", USES_IT_AT_START="1")
        self.assertRegex(worker.prints("did not start").output(), self.cause)

    def test_celerys_processes_follow_the_same_rules(self) -> None:
        self.serve(CELERY, "--celery=tasks").ready()
        self.assertEqual(self.ended(self.submit("tasks.check"))["state"], "complete")
        self.assertRegex(self.failure("tasks.query"), self.cause)


class PortServer(socketserver.ThreadingTCPServer):
    """Responds to the line `port` with the client's port, and records every other line."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.lines: list[bytes] = []

    def finish_request(self, request: Any, client_address: Any) -> None:
        for line in request.makefile("rb"):
            if line == b"port\n":
                request.sendall(b"%d" % client_address[1])
            else:
                self.lines.append(line)


class Sockets(ConnectionTest):
    def test_only_sockets_that_cannot_mix_responses_stay_usable(self) -> None:
        server = self.enterContext(PortServer())
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        metrics = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        metrics.bind(("127.0.0.1", 0))
        port, udp_port = str(server.server_address[1]), str(metrics.getsockname()[1])
        flags = "tasks", "--preload", "--max-tasks-per-child=1"
        worker = self.serve(SOCKETS, *flags, PORT=port, UDP_PORT=udp_port).ready()

        self.assertEqual(len({self.result(self.submit("port_of", "silent")) for _ in "ab"}), 2)
        self.assertRegex(self.failure("port_of", "greeted"), CAUSE.format(port))
        self.assertNotIn("forked", self.failure("decline"))
        self.result(self.submit("write"))
        self.assertEqual(metrics.recv(9, socket.MSG_DONTWAIT), b"count")
        wait_until("the record arrives", 60, lambda: b"logged" in b"".join(server.lines))
        worker.prints("sent through the pair")
