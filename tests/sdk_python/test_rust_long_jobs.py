"""Supersede, hooks, costs, aliases and unfit arguments of the Rust client, on a real server.

`crates/client/tests/client/hooks.rs` tests the rules of hooks without a cluster.
"""

import json
from typing import Any

import pytest

import test_rust_serve as rust
from testkit import wait_until

pytestmark = pytest.mark.rust_examples


class LongJobs(rust.RustWorkerTest):
    def hook(self, upload: int) -> Any:
        """Returns what the hook of an upload got."""
        path = self.work / f"hook-{upload}"
        wait_until(f"the hook of upload {upload}", 60, path.exists)
        return json.loads(path.read_text())

    def test_jobs_are_replaced_charged_and_cleaned_up(self) -> None:
        program = rust.example("test_app")
        self.bessemer("limit", "set", "requests", "--rate", "100/s")
        self.bessemer("limit", "set", "tokens", "--rate", "100000/s")
        self.start("--app", "library", "--", str(program), "long-jobs").ready()
        self.check_settings()
        for scenario in ("supersede", "costs", "unfit"):
            self.execute(program, scenario)

        how, kind, superseded, error = self.hook(1)
        self.assertEqual((how, kind, superseded), ("wait", "", True))
        self.assertRegex(error, "of import was cancelled: Superseded by a newer job$")
        task = self.failure("ingest", 4, "fail")
        error = f"Task {task['id']} of ingest failed: {task['message']}"
        self.assertEqual(self.hook(4), ["fail", "Unreadable", False, error])

    def check_settings(self) -> None:
        hook = self.code("ingest.on_failure")
        self.assertEqual(self.code("ingest")["limits"]["limit"], "requests,tokens")
        self.assertNotIn("limit", hook.get("limits", {}))
        self.assertEqual((hook["retries"], hook["aliases"]), (5, ["import.on_failure"]))
        self.assertIn("post:results", hook["allow"])
