"""Shared limits, backoff and deletion in the Python SDK, without a cluster."""

from __future__ import annotations

import asyncio
import time
from datetime import timedelta
from email.utils import formatdate
from typing import Any
from unittest import mock

import pytest

import bessemer
from bessemer import testing

stripe = bessemer.Limit("stripe", rate="100/s", key_concurrency=2)


@bessemer.task(limit=stripe, retries=1, keep_successes=timedelta(hours=1))
async def pay_on_retry() -> int:
    attempt = bessemer.current()
    if attempt.attempt < 4:
        raise await attempt.aback_off("120", only_key=True)
    if not attempt.retry:
        raise ValueError("the only failure")
    return attempt.retry


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("120", 120),
        (timedelta(hours=2), 7200),
        (formatdate(1_000_090, usegmt=True), 90),
        (formatdate(0, usegmt=True), 0),
        (None, 5),
        ("", 5),
        ("soon", 5),
    ],
)
def test_back_off_returns_a_retry_after_the_same_time(header: Any, seconds: int) -> None:
    with mock.patch.object(time, "time", return_value=1_000_000):
        assert bessemer.current().back_off(header).bessemer_retry == seconds


def test_a_failed_backoff_is_only_logged(caplog: pytest.LogCaptureFixture) -> None:
    attempt = bessemer.Attempt({"TASK_ID": "unknown", "BESSEMER_EAGER": "1"})
    with testing.eager():
        assert attempt.back_off(30).bessemer_retry == 30
    assert "Cannot pause the task's limit" in caplog.text


def test_eager_mode_ignores_limits_and_deletes_tasks(caplog: pytest.LogCaptureFixture) -> None:
    with testing.eager():
        for limits in stripe, pay_on_retry:
            limits.set_key("acme", concurrency=20)
            limits.pause_key("acme")
        first = pay_on_retry.options(key="acme", once="a", reference="r").submit()
        second, other = (pay_on_retry.options(key=key).submit() for key in ("acme", "globex"))
        assert first.result() == 1
        assert not caplog.records
        assert [first.delete(), first.delete()] == [True, False]
        assert bessemer.TaskHandle.find("r") is None
        assert pay_on_retry.options(once="a").submit().id == first.id
        assert asyncio.run(bessemer.adelete_tasks(key="acme")) == bessemer.Deletion(1, {})
        with pytest.raises(bessemer.Rejected, match="does not exist"):
            second.result()
        assert other.result() == 1
    with testing.record():
        waiting = pay_on_retry.submit()
        assert list(bessemer.delete_tasks(function=pay_on_retry).kept) == [waiting.id]


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda: bessemer.Limit("none"), "'none' is invalid"),
        (lambda: bessemer.Limit("a/b"), "'a/b' is invalid"),
        (lambda: bessemer.Limit("a", rate=100), "rate must be a rate"),
        (lambda: bessemer.Limit("a", rate="1/s", key_burst=2), "key_burst needs key_rate"),
        (lambda: bessemer.task(limit=7), "limit must be"),
        (lambda: stripe.set_key("acme", concurrency=0), "1 or more"),
        (lambda: stripe.set_key("acme"), "use reset_key"),
        (lambda: stripe.pause_key(None), "cannot be None"),
        (lambda: bessemer.current().back_off([30]), "retry_after must be"),
        (lambda: bessemer.delete_tasks(), "needs a function, a key or a label"),
        (lambda: bessemer.delete_tasks(function="f", key=None), "key cannot be None"),
        (lambda: bessemer.delete_tasks(function="f", label=""), "label cannot be ''"),
        (lambda: bessemer.delete_tasks(state="error"), "Unknown filter"),
    ],
)
def test_mistakes_are_refused(mistake: Any, message: str) -> None:
    with testing.record(), pytest.raises((TypeError, ValueError), match=message):
        mistake()
