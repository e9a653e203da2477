"""`task retry` after a new upload, and the errors for bad retry settings."""

import pytest

from testkit import ProjectTest


@pytest.mark.nightly("long-operations")
class ManualRetries(ProjectTest):
    def fail_then_fix(self) -> tuple[str, str]:
        """Returns a failed task and its waiting retry."""
        self.put_code("job", "false", retries=1, retry_delay_ms=600_000, timeout_ms=20_000)
        task = self.output("task", "submit", "job").strip()
        waiting = self.ended(task)["again"]
        self.put_code("job", "true", timeout_ms=30_000)
        return task, waiting

    def test_it_takes_the_place_of_a_retry_with_a_fixed_delay(self) -> None:
        task, waiting = self.fail_then_fix()
        self.assertEqual(self.output("task", "retry", task).strip(), waiting)

    def test_the_first_id_cancels_the_waiting_retry(self) -> None:
        task, waiting = self.fail_then_fix()
        self.bessemer("task", "cancel", task)
        self.assertEqual(self.ended(waiting)["state"], "cancelled")
        self.assertIn("has ended", self.bessemer("task", "cancel", task, status=1).stderr)

    def test_it_takes_the_newest_timeout(self) -> None:
        task, _ = self.fail_then_fix()
        retry = self.output("task", "retry", task).strip()
        self.assertEqual(self.ended(retry)["timeout_ms"], 30_000)

    def test_errors_name_the_range_and_the_setting(self) -> None:
        upload = ["code", "upload", "job", "--command", "true"]
        self.assertIn("0 to 100", self.run_cli(*upload, "--retries", "101").stderr)
        done = self.run_cli(*upload, "--retries-delay-secs", "10", "--retries-delay-max-secs", "2")
        self.assertIn("retry_delay_max_ms (--retries-delay-max-secs)", done.stderr)
