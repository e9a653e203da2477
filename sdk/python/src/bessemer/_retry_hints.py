"""Decides on a retry from a function's error, by way of two of its attributes.

`bessemer_retry` is False or a delay, and `bessemer_cause` says what the error means to the cluster.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from ._errors import Rejected

# The retries that a function can ask for if it sets no `retries`.
REQUESTED_RETRIES_MAX = 100


def hint_of(error: BaseException) -> Any:
    hint = getattr(error, "bessemer_retry", None) if "bessemer_retry" in dir(error) else None
    return hint.total_seconds() if isinstance(hint, timedelta) else hint


def cause_of(error: BaseException) -> str | None:
    return getattr(error, "bessemer_cause", None) if "bessemer_cause" in dir(error) else None


def asks_for_retry(error: BaseException) -> bool:
    hint = hint_of(error)
    has_delay = type(hint) in (int, float)
    return hint is not False and (has_delay or cause_of(error) == "retry_requested")


def retry_hint(error: BaseException) -> dict[str, bool | str]:
    """The fields of a `batchItemFailures` item. Seconds are text, because JSON has no NaN."""
    hint = hint_of(error)
    if hint is None:
        return {}
    cause = {"bessemerCause": "throttled"} if cause_of(error) == "throttled" else {}
    return {"bessemerRetry": hint if isinstance(hint, bool) else str(hint)[:64], **cause}


def with_members(error: Any) -> Iterator[BaseException]:
    """Yields the error, and all errors inside it unless it has a hint of its own."""
    yield error
    # The name also matches the class of the package `exceptiongroup`, for Python before 3.11.
    is_group = any(one.__name__ == "BaseExceptionGroup" for one in type(error).__mro__)
    if is_group and "bessemer_retry" not in dir(error):
        for member in error.exceptions:
            yield from with_members(member)


def decide_retry(error: BaseException, retry_on: Any) -> None:
    """Gives the error a hint, if `retry_on` or the errors inside it call for one."""
    if "bessemer_retry" in dir(error):
        return
    errors = list(with_members(error))
    hints = [hint_of(one) for one in errors if "bessemer_retry" in dir(one)]
    causes = {cause_of(one) for one in errors if len(list(with_members(one))) == 1}
    if len(errors) > 1 and (len(causes) == 1 or "retry_requested" in causes):
        vars(error)["bessemer_cause"] = causes.pop() if len(causes) == 1 else "retry_requested"
    is_listed = retry_on is None or any(isinstance(one, retry_on) for one in errors)
    is_refused = any(isinstance(one, Rejected) and one.code == "Forbidden" for one in errors)
    # One permanent error or missing permission is enough, because a retry would raise it again.
    if is_refused or any(hint is False for hint in hints) or not (is_listed or hints):
        vars(error)["bessemer_retry"] = False
    elif delays := [hint for hint in hints if type(hint) in (int, float)]:
        vars(error)["bessemer_retry"] = max(delays)
