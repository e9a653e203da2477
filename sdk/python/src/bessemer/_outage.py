"""Logs that a cluster is unavailable, once that has outlasted an election, and that it is back."""

from __future__ import annotations

import logging
import time

LOG = logging.getLogger("bessemer")
REPORT_AFTER_SECONDS = 5
REPEAT_SECONDS = 60


class Outage:
    """It takes no lock, because a forked child could inherit it locked. A race repeats a line."""

    def __init__(self) -> None:
        self.since: float | None = None
        self.failed_at = 0.0
        self.reported_at: float | None = None

    def record_failure(self, error: Exception) -> None:
        now, since, reported_at = time.monotonic(), self.since, self.reported_at
        if since is None or (reported_at is None and now - self.failed_at > REPEAT_SECONDS):
            since = self.since = now
        self.failed_at = now
        due = since + REPORT_AFTER_SECONDS if reported_at is None else reported_at + REPEAT_SECONDS
        if now >= due:
            self.reported_at = now
            LOG.warning("The cluster has been unavailable for %.0f s: %s", now - since, error)

    def end(self) -> None:
        since, reported_at = self.since, self.reported_at
        self.since = self.reported_at = None
        if since is not None and reported_at is not None:
            # Without a configured handler, only warnings are shown.
            LOG.warning("The cluster is available again after %.0f s", time.monotonic() - since)
