"""Shared limits, backoff and deletion in the SDKs. The engine's transcripts test their logic."""

import asyncio
import os
import pathlib
import shutil
import sys
from typing import Any
from unittest import mock

import pytest

import bessemer
from testkit import wait_until
from worker_command_support import WorkerTest

APP = pathlib.Path(__file__).with_name("limits_app")


class SharedLimits(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.worker_token = self.create_token("--worker", "--allow", "limit:*")["token"]
        shutil.copy(APP / "tasks.py", self.work)
        self.write_manifest()
        self.enterContext(mock.patch.dict(os.environ, self.environment))
        self.charge = bessemer.function("charge")

    def get(self, path: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def keys(self, scope: str = "limits/stripe") -> list[dict[str, Any]]:
        return self.get(f"{scope}/key-settings")["keys"]

    def check_registration(self) -> None:
        bare, stripe = self.get("limits")["limits"]
        settings = {"concurrency_max": 8, "key_concurrency": 2, "rate": "100/s"}
        self.assertEqual((stripe["settings"], bare["settings"]), (settings, {}))
        self.assertEqual(sorted(stripe["functions"]), ["charge", "upgrade"])
        retention = {"keep_successes_ms": 3_600_000, "keep_failures_ms": 30 * 86_400_000}
        expected = {"limit": "stripe", "unfinished_max": 500, **retention}
        self.assertEqual(self.code("charge")["limits"], expected)

    def check_permissions(self) -> None:
        bessemer.function("upgrade").submit("acme").result(60)
        refused = bessemer.function("meddle").submit("acme")
        self.assertRaisesRegex(bessemer.TaskFailed, "permission limit", refused.result, 60)
        self.assertEqual(self.keys(), [{"key": "acme", "concurrency": 20}])

    def rate_limited(self, only_key: bool) -> bessemer.TaskHandle[Any]:
        """Returns once the task has backed off, and is delayed."""
        task = self.charge.options(key="globex").submit("1800", only_key)
        wait_until("the task is delayed", 60, lambda: task.status()["state"] == "delayed")
        return task

    def check_backoff(self) -> None:
        self.rate_limited(only_key=True)
        held = self.charge.options(key="globex").submit()
        self.assertEqual(self.charge.options(key="acme").submit().result(60), "charged")
        (key,) = self.get("codes/charge/keys")["keys"]
        self.assertEqual((key["key"], key["limited_by"]), ("globex", "backoff"))
        bessemer.Limit("stripe").resume_key("globex")
        self.assertEqual(held.result(60), "charged")

        self.rate_limited(only_key=False)
        self.assertIn("backoff_until_ms", self.get("limits/stripe"))
        held = bessemer.function("upgrade").submit("acme")
        self.assertIn("stripe", self.output("task", "explain", held.id))
        self.bessemer("limit", "resume", "stripe")
        held.result(60)

    def check_keys(self) -> None:
        for limits, scope in (self.charge, "codes/charge"), (bessemer.Limit("bare"), "limits/bare"):
            limits.set_key(7, rate="5/m", burst=2)
            limits.set_key(7, concurrency=3)
            asyncio.run(limits.apause_key(7))
            own = {"key": "7", "concurrency": 3, "rate": "5/m", "burst": 2}
            self.assertEqual(self.keys(scope), [{**own, "paused": True}])
            limits.resume_key(7)
            self.assertEqual(self.keys(scope), [own])
            limits.reset_key(7)
            self.assertEqual(self.keys(scope), [])

    def check_deletion(self) -> None:
        # They fill more than one page of ListTasks.
        labelled = self.charge.options(label="a b", key="initech", delay="1h")
        *ended, unfinished = bessemer.submit_all(labelled.call() for _ in range(103))
        self.bessemer("task", "cancel", "--all", "--label", "a b", "--yes")
        self.assertEqual([ended[0].delete(), asyncio.run(ended[0].adelete())], [True, False])
        self.assertTrue(unfinished.delete())
        unfinished = labelled.submit()
        with self.assertRaises(bessemer.Rejected) as refused:
            unfinished.delete()
        self.assertEqual(refused.exception.code, "RunBusy")
        other = self.charge.options(key="initech").submit()
        other.result(60)
        outcome = bessemer.delete_tasks(function=self.charge, key="initech", label="a b")
        self.assertEqual((outcome.deleted, list(outcome.kept)), (101, [unfinished.id]))
        left = [task["id"] for task in self.get("tasks?key=initech")["tasks"]]
        self.assertEqual(left, [other.id, unfinished.id])

    def test_python(self) -> None:
        self.start().ready()
        self.check_registration()
        self.check_permissions()
        self.check_backoff()
        self.check_keys()
        self.check_deletion()

    def use_node(self) -> None:
        super().use_node()
        for path in APP.glob("*.mjs"):
            shutil.copy(path, self.work)

    def test_node(self) -> None:
        self.use_node()
        self.start().ready()
        self.check_registration()
        self.check_permissions()
        self.check_backoff()
        self.execute("node", "client.mjs")

    @pytest.mark.nightly("long-sdks")
    def test_node_serve(self) -> None:
        self.use_node()
        self.start("--", "node", "main.mjs").ready()
        self.check_registration()

    @pytest.mark.nightly("long-sdks")
    def test_python_serve(self) -> None:
        self.start("--", sys.executable, "tasks.py").ready()
        self.check_registration()
