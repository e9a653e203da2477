"""The rules of docs/reference/outbox.md, for Python's and Node's outbox on PostgreSQL.

A step of a transaction is SQL, a call with Python's options, a list of calls, or a group, which has
`members`. Each application's pool has one connection.
"""

import contextlib
import json
import os
import pathlib
import select
import shutil
import socket
import subprocess
import sys
import threading
import time
import unittest
from typing import Any

import pytest

import psycopg
from psycopg.rows import dict_row
from testkit import ROOT, die_with_parent, under_load, wait_until
from testkit.databases import Postgres
from worker_command_support import WorkerTest

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
PACKAGES = [CACHE / "bessemer/servers/usr/share/nodejs", pathlib.Path("/usr/share/nodejs")]
MIGRATION = (ROOT / "docs/reference/outbox.md").read_text().split("```sql")[1].split("```")[0]
HOUR_MS = 3_600_000
DAY = 86_400


class Raised(Exception):
    """The application has raised an error, and rolled its transaction back."""


class Proxy:
    """Forwards connections on loopback. `silence` makes the existing ones drop what they get."""

    def __init__(self, port: int) -> None:
        self.target, self.listener = port, socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.peers: dict[socket.socket, socket.socket] = {}
        self.silent: set[socket.socket] = set()
        self.is_closed = False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        while not self.is_closed:
            heard = set(self.peers) - self.silent
            for source in select.select([self.listener, *heard], [], [], 0.05)[0]:
                if source is self.listener:
                    client = self.listener.accept()[0]
                    server = socket.create_connection(("127.0.0.1", self.target))
                    self.peers |= {client: server, server: client}
                    continue
                with contextlib.suppress(OSError):
                    if data := source.recv(65536):
                        self.peers[source].sendall(data)
                        continue
                self.silent.add(source)

    def silence(self) -> None:
        self.silent.update(list(self.peers))

    def close(self) -> None:
        self.is_closed = True
        self.thread.join()
        for one in self.listener, *self.peers:
            one.close()


def submit(*tasks: dict[str, Any], path: str = "tasks", **body: object) -> dict[str, Any]:
    """A request of a row."""
    return {"path": path, "body": {"tasks": [{"code": "job"} | one for one in tasks], **body}}


class Cases:
    interpreter: str
    module: str

    @classmethod
    def setUpClass(cls) -> None:
        cls.postgres = cls.enterClassContext(Postgres())
        cls.database = cls.enterClassContext(
            psycopg.connect(cls.postgres.url(), autocommit=True, row_factory=dict_row)
        )
        super().setUpClass()

    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copy(pathlib.Path(__file__).parent / "both_outboxes" / self.module, self.work)
        self.environment |= {
            "DATABASE_URL": self.postgres.url(),
            "NODE_PATH": os.pathsep.join(map(str, PACKAGES)),
            "VIRTUAL_ENV": sys.prefix,
        }
        self.database.execute(
            "DROP SCHEMA IF EXISTS public, acme CASCADE; CREATE SCHEMA public; CREATE SCHEMA acme"
        )
        self.database.execute(MIGRATION)
        self.put_code("job", "true", pool="nowhere")
        self.process = None

    def restart(self, **variables: str) -> None:
        self.stop()
        self.process = subprocess.Popen(
            [self.interpreter, self.module, "--calls"],
            cwd=self.work,
            env=self.environment | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=die_with_parent,
        )
        self.addCleanup(self.stop)

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
        self.process = None

    def ask(self, *call: object) -> Any:
        if not self.process:
            self.restart()
        print(json.dumps(call), file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], under_load(120))[0], "it hangs"
        outcome = json.loads(self.process.stdout.readline())
        if "error" in outcome:
            raise Raised(outcome["error"])
        return outcome.get("value")

    def commit(self, *steps: object) -> None:
        self.ask("transaction", steps)

    def sweep(self) -> int:
        self.database.execute("UPDATE bessemer_outbox SET due_ms = 0")
        return self.ask("sweep")

    def drain(self) -> None:
        """The writer may be sending its own rows at the same time."""

        def is_empty() -> bool:
            self.sweep()
            rows = self.rows().values()
            self.assertEqual([row["error"] for row in rows if row["refused"]], [])
            return not rows

        wait_until("an empty outbox", 60, is_empty)

    def insert(self, *requests: object, **columns: object) -> str:
        """Writes a row as another writer would, and returns its id."""
        row = {"id": os.urandom(16).hex(), "version": 1, "project": self.project}
        row |= {"created_ms": int(time.time() * 1000), "due_ms": 0, "tries": 0, "refused": False}
        row |= {"error": "", "body": json.dumps({"requests": requests}), **columns}
        record = "json_populate_record(NULL::bessemer_outbox, %s)"
        self.database.execute(
            f"INSERT INTO bessemer_outbox SELECT * FROM {record}", [json.dumps(row)]
        )
        return row["id"]

    def rows(self, table: str = "bessemer_outbox") -> dict[str, dict[str, Any]]:
        return {row["id"]: row for row in self.database.execute(f"SELECT * FROM {table}")}

    def tasks(self) -> list[dict[str, Any]]:
        return self.ok(self.call("GET", f"{self.v1}/tasks?code=job&per_page=100"))["tasks"]

    def labels(self) -> list[str]:
        return sorted(task["label"] for task in self.tasks())

    def attention(self) -> dict[str, int]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return {one["kind"]: one["count"] for one in items if one["subject"] == "shop"}

    def test_only_a_commit_creates_tasks_and_they_keep_their_options(self) -> None:
        options = {"key": "k", "unique": "u", "reference": "r", "priority": "high", "pool": "far"}
        self.commit(
            {"label": "kept", "replace": False, **options},
            *("SAVEPOINT part", {"label": "savepoint"}, "ROLLBACK TO part"),
            [],
        )
        with self.assertRaisesRegex(Raised, "division by zero"):
            self.commit({"label": "rolled back"}, "SELECT 1 / 0")
        self.drain()
        (task,) = self.tasks()
        self.assertLessEqual((options | {"label": "kept"}).items(), task.items())

    @pytest.mark.nightly("long-celery")
    def test_a_list_and_a_group_of_several_requests(self) -> None:
        calls = [{"label": name, "args": [name * 150_000]} for name in "abc"]
        self.commit(calls, {"members": calls, "name": "a/b (é)"})
        self.drain()
        self.assertEqual(self.labels(), [*"aabbcc"])
        group = self.ok(self.call("GET", f"{self.v1}/task-groups/a%2Fb%20%28%C3%A9%29"))
        self.assertEqual((group["total"], group["state"]), (3, "sealed"))

    @pytest.mark.nightly("long-celery")
    def test_what_the_cluster_can_never_accept_raises_before_the_commit(self) -> None:
        long, parent = "é" * 128, f"00-{'1' * 32}-{'2' * 16}-01"
        cases = [
            ("key", {"key": "acme\n"}),
            *((name, [{}, {name: long}]) for name in ("key", "label", "unique", "once", "pool")),
            ("reference", {"reference": "a\0"}),
            ("code|name", {"code": long}),
            ("arguments", {"args": ["x" * 2**20]}),
            ("timeout", {"timeout": 0.5}),
            ("delay", {"delay": 367 * DAY}),
            ("expires", {"delay": 2, "expires": 2}),
            ("traceparent", {"traceparent": f"{parent}-00"}),
            ("tracestate", {"traceparent": parent, "tracestate": "A=b"}),
            ("tracestate", {"traceparent": parent, "tracestate": "a=b,a=c"}),
            *(("name", {"members": [{}], "name": name}) for name in ("@a", "..", "a\tb", long)),
            ("member|name", {"members": [{"member": long}]}),
            ("functions", {"members": [{"code": f"job{n}"} for n in range(101)]}),
            ("replace", {"replace": True}),
            ("delay.?[mM]ax", {"delay_max": 1}),
            ("idempotency.?[kK]ey", {"idempotency_key": "k" * 256}),
            ("unique", {"members": [{"unique": "u"}]}),
        ]
        for name, step in cases:
            with self.assertRaisesRegex(Raised, f"^(Value|Type)Error: .*({name})", msg=name):
                self.commit({}, step)
        self.assertEqual((self.rows(), self.tasks()), ({}, []))

        limits = {name: long[1:] + "x" for name in ("key", "label", "unique", "once", "reference")}
        self.commit(limits | {"timeout": 1, "delay": 366 * DAY, "traceparent": parent})
        self.drain()
        self.assertEqual(len(self.tasks()), 1)

    @pytest.mark.nightly("long-celery")
    def test_a_tenants_transaction_writes_where_the_sweeper_reads(self) -> None:
        self.database.execute("CREATE TABLE acme.bessemer_outbox (LIKE bessemer_outbox)")
        self.commit("SET LOCAL search_path = acme, public", {"label": "both"})
        self.commit("SET LOCAL search_path = acme", {"label": "own"})
        self.drain()
        self.assertEqual((self.labels(), self.rows("acme.bessemer_outbox")), (["both", "own"], {}))

    @pytest.mark.nightly("long-celery")
    def test_a_table_that_no_sweeper_finds_is_refused_and_a_listener_can_select_it(self) -> None:
        self.database.execute("ALTER TABLE bessemer_outbox SET SCHEMA acme")
        with self.assertRaisesRegex(Raised, "^ConfigurationError: .*bessemer_outbox"):
            self.commit({})
        with self.assertRaisesRegex(Raised, "^ConfigurationError: .*acme"):
            self.commit("SET LOCAL search_path = acme", {})

        self.restart(DATABASE_SCHEMA="acme")
        self.commit({"label": "selected"})
        self.database.execute("SET search_path = acme")
        self.addCleanup(self.database.execute, "RESET search_path")
        self.drain()
        self.assertEqual(self.labels(), ["selected"])

    def test_a_row_that_is_sent_again_creates_nothing_and_its_age_counts(self) -> None:
        written_ms = int(time.time() * 1000) - HOUR_MS
        delayed = {"label": "delayed", "delay_ms": 3 * HOUR_MS, "reference": None}
        self.insert(submit(delayed), created_ms=written_ms)
        self.insert(submit({"expires_ms": 1000}, {"label": "rest"}), created_ms=written_ms)
        self.insert(submit({"expires_ms": 1000}), created_ms=written_ms)
        self.insert(submit({"label": "member"}, path="task-groups", name="g", seal=True))
        rows = self.rows()
        self.assertEqual(self.sweep(), 4)
        # As a slower sender does, with another remaining delay.
        for row in rows.values():
            self.insert(**row | {"created_ms": 0})
        self.assertEqual((self.sweep(), self.labels()), (4, ["delayed", "member", "rest"]))
        (task,) = (task for task in self.tasks() if task["label"] == "delayed")
        self.assertEqual(round((task["delayed_until_ms"] - written_ms) / HOUR_MS), 3)

    def test_a_row_of_version_3_is_sent_unchanged_and_a_mismatch_is_refused(self) -> None:
        written_ms = int(time.time() * 1000) - HOUR_MS

        def insert(task: dict[str, Any], **origin: str) -> str:
            origin = {"written_at_us": written_ms * 1000, **origin}
            return self.insert(submit(task, outbox=origin), version=3, created_ms=written_ms)

        keyed = {"label": "keyed"}
        direct = json.dumps(submit(keyed)["body"]).encode()
        headers = {"Authorization": f"Bearer {self.token}", "Idempotency-Key": "k"}
        self.assertLess(self.send(f"{self.v1}/tasks", direct, headers.items())[0], 300)
        insert(keyed | {"accept_unknown": True}, caller_key="k")
        insert({"label": "delayed", "delay_ms": 3 * HOUR_MS})
        insert({"label": "expired", "expires_ms": 1000})
        other = insert({"label": "other"}, caller_key="k")
        self.assertEqual((self.sweep(), self.labels()), (3, ["delayed", "expired", "keyed"]))
        tasks = {task["label"]: task for task in self.tasks()}
        self.assertEqual(round((tasks["delayed"]["delayed_until_ms"] - written_ms) / HOUR_MS), 3)
        self.assertEqual(tasks["expired"]["state"], "cancelled")
        self.assertRegex(self.rows()[other]["error"], "RetryKeyMismatch")
        self.assertEqual(self.attention(), {"outbox_refused": 1})

    @pytest.mark.nightly("long-celery")
    def test_an_early_id_names_its_task(self) -> None:
        ids = [f"ea{os.urandom(11).hex()}" for _ in range(3)]
        for id in ids:
            self.insert(submit({"early_id": id, "unique": "u"}), version=2)
        self.assertEqual(self.sweep(), 3)
        found = [self.ok(self.call("GET", f"{self.v1}/tasks/{id}"))["id"] for id in ids]
        self.assertEqual(found, [task["id"] for task in self.tasks()] * 3)

    def test_a_row_can_only_submit_and_a_bad_one_blocks_no_other(self) -> None:
        own = submit(path="task-groups", name="own")
        bad = [
            ("tokens", [submit({}, path="tokens")]),
            ("tasks/../tokens", [submit({}), submit({}, path="tasks/../tokens")]),
            ("other/members", [submit({}, path="task-groups/other/members")]),
            ("other/members", [own, submit({}, path="task-groups/other/members")]),
            ("project", [submit({}, project="other")]),
            ("queue", [submit(path="task-groups", name="g", then={"queue": "q"})]),
            ("retry_of", [submit({"retry_of": "1"})]),
            ("retry_of", [submit(path="task-groups", name="g", then={"task": {"retry_of": "1"}})]),
            ("outbox", [submit({}, outbox={"written_at_us": 1})]),
            ("method", [submit({}) | {"method": "DELETE"}]),
            ("Authorization", [submit({}) | {"trace": {"Authorization": "x"}}]),
            (".", [submit({"\0": 1})]),
            ("damaged|RequestMalformed", [submit({"delay_ms": "soon"})]),
            ("damaged", [{"path": "tasks", "body": {"tasks": 7}}]),
            ("damaged", [None]),
            ("damaged", []),
        ]
        reasons = {self.insert(*requests): reason for reason, requests in bad}
        reasons |= {self.insert(body=body): "damaged" for body in ("{", "null")}
        self.insert(submit({"label": "good"}))
        self.assertEqual((self.sweep(), self.labels()), (1, ["good"]))
        rows = self.rows()
        for id, reason in reasons.items():
            self.assertEqual((rows[id]["refused"], rows[id]["tries"]), (True, 1))
            self.assertRegex(rows[id]["error"], reason)

    @pytest.mark.nightly("long-celery")
    def test_a_refusal_is_reported_and_a_senders_problem_neither_hides_nor_causes_one(self) -> None:
        late = self.insert(submit({"code": "late"}))
        self.insert(submit({}))
        self.assertEqual((self.sweep(), self.attention()), (1, {"outbox_refused": 1}))

        self.restart(BESSEMER_TOKEN="revoked")
        self.assertRaisesRegex(Raised, "Unauthorized", self.sweep)
        row = self.rows()[late]
        self.assertEqual((row["refused"], row["tries"], "CodeMissing" in row["error"]), (1, 2, 1))
        self.database.execute("UPDATE bessemer_outbox SET refused = false")
        self.assertRaisesRegex(Raised, "Unauthorized", self.sweep)
        row = self.rows()[late]
        self.assertEqual((row["refused"], "Unauthorized" in row["error"]), (False, True))

        self.put_code("late", "true", pool="nowhere")
        # It may not report.
        self.restart(BESSEMER_TOKEN=self.create_token("--allow", "invoke:late")["token"])
        self.assertEqual((self.sweep(), self.rows()), (1, {}))

    @pytest.mark.nightly("long-celery")
    def test_rows_of_another_project_or_version_are_left_alone(self) -> None:
        self.insert(submit({}), project="production", created_ms=0)
        self.insert(submit({}), version=4, refused=True)
        before = self.rows()
        self.assertEqual((self.sweep(), self.tasks(), self.rows()), (0, [], before))
        self.assertEqual(self.attention(), {"outbox_waiting": 2})

    def test_the_rows_of_format_1_are_sent(self) -> None:
        self.put_code("idle", "true", pool="nowhere")
        for line in (ROOT / "tests/compat/outbox-1/rows.jsonl").read_text().splitlines():
            self.insert(**json.loads(line) | {"project": self.project})
        self.assertEqual((self.sweep(), self.rows()), (4, {}))
        # One of the six tasks has expired.
        self.assertEqual(len(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]), 5)
        group = self.ok(self.call("GET", f"{self.v1}/task-groups/sample%2F1"))
        self.assertEqual(group["state"], "sealed")

    @pytest.mark.nightly("long-celery")
    def test_a_backlog_is_sent_in_batches(self) -> None:
        def requests() -> float:
            return self.node.metric("bessemer_http_requests_total")

        for _ in range(520):
            self.insert(submit({"payload": "x" * 1500}))
        before = requests()
        self.assertEqual((self.sweep(), self.rows()), (520, {}))
        self.assertLess(requests() - before, 20)

    @pytest.mark.nightly("long-celery")
    def test_a_workers_sweeper_reports_failures_and_outlasts_a_silent_connection(self) -> None:
        proxy = self.enterContext(contextlib.closing(Proxy(self.postgres.port)))
        url = self.postgres.url().replace(str(self.postgres.port), str(proxy.port))
        self.database.execute("DROP TABLE bessemer_outbox")
        seconds = str(round(under_load(2)))
        worker = self.start(self.module, DATABASE_URL=url, DEADLINE_SECONDS=seconds).ready()
        worker.prints("bessemer_outbox")
        self.database.execute(MIGRATION)

        # The sweeper leaves the pool's connection to the task, and each commit has its own tasks.
        steps = [{"members": [{"label": "member"}]}]
        self.result(self.submit("commit-each", [steps, steps]))
        wait_until("an empty outbox", 60, lambda: not self.rows())
        self.assertEqual(self.labels(), ["member"] * 2)

        proxy.silence()
        self.insert(submit({"label": "after"}))
        wait_until("the row is sent", 60, lambda: "after" in self.labels())


@pytest.mark.slow
class Python(Cases, WorkerTest):
    interpreter, module = sys.executable, "app.py"


@pytest.mark.slow
class Node(Cases, WorkerTest):
    interpreter, module = "node", "app.mjs"

    @classmethod
    def setUpClass(cls) -> None:
        if not any((path / "pg").exists() for path in PACKAGES):
            raise unittest.SkipTest("node-pg is not installed")
        super().setUpClass()
