"""The cluster's fixed limits, which are checked while a transaction can still be rolled back."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from .._batches import batch_key
from .._client import header_value
from .._metadata import is_valid_state
from .._request import Request
from ._format import KEY_PREFIX

BYTES_MAX = {
    **dict.fromkeys(("code", "key", "label", "unique", "once", "reference", "name"), 255),
    "pool": 64,
    "payload": 1 << 20,
}
DELAY_MS_MAX, TIMEOUT_MS_MIN = 366 * 86_400_000, 1000
GROUP_MEMBERS_MAX, GROUP_CODES_MAX = 1_000_000, 100
IDEMPOTENCY_KEY_BYTES_MAX = 255
CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
TRACE_IDS = r"-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}"
TRACEPARENT = re.compile(rf"00{TRACE_IDS}|(?!00|ff)[0-9a-f]{{2}}{TRACE_IDS}(-.*)?")


def require(is_valid: object, name: str, rule: str) -> None:
    if not is_valid:
        raise ValueError(f"The cluster would refuse this submit: {name} {rule}.")


def check_trace(parent: str, state: str) -> None:
    require(parent or not state, "tracestate", "needs a traceparent")
    is_valid = not parent or bool(TRACEPARENT.fullmatch(parent.strip(" \t")))
    require(is_valid, "traceparent", "must have the W3C format")
    require(is_valid_state(state), "tracestate", "must have the W3C format")


def check_task(task: dict[str, Any]) -> None:
    require(task["code"], "code", "must not be empty")
    for field, limit in BYTES_MAX.items():
        size, name = len((task.get(field) or "").encode()), "member" if field == "name" else field
        require(size <= limit, name, f"has {size:,} bytes, and the limit is {limit:,}")
    require(not CONTROL.search(task.get("key", "")), "key", "must have no control character")
    require("\0" not in task.get("reference", ""), "reference", "must have no NUL character")
    timeout, delay = task.get("timeout_ms", TIMEOUT_MS_MIN), task.get("delay_ms", 0)
    require(timeout >= TIMEOUT_MS_MIN, "timeout", "must be at least 1 second")
    require(delay <= DELAY_MS_MAX, "delay", "must be at most 366 days")
    is_valid = delay < task.get("expires_ms", delay + 1) <= delay + DELAY_MS_MAX
    require(is_valid, "expires", "must exceed the delay, by at most 366 days")
    require(task.get("unique") or not task.get("replace"), "replace", "needs unique")
    if "delay_max_ms" in task:
        require(task.get("replace"), "delay_max", "needs replace")
        is_valid = delay <= task["delay_max_ms"] <= DELAY_MS_MAX
        require(is_valid, "delay_max", "must be between the delay and 366 days")
    check_trace(task.get("traceparent") or "", task.get("tracestate") or "")


def check_group(head: dict[str, Any], members: Sequence[dict[str, Any]]) -> None:
    name, subject = head["name"], "the group's name"
    require(len(name.encode()) <= BYTES_MAX["name"], subject, "must have at most 255 bytes")
    require(not CONTROL.search(name), subject, "must have no control character")
    is_valid = name not in (".", "..") and not name.startswith("@")
    require(is_valid, subject, "must not start with @, or be . or ..")
    if callback := head.get("then"):
        check_task({**callback.get("task", callback), "payload": head["then_payload"]})
    require(len(members) <= GROUP_MEMBERS_MAX, "a group", "can have at most 1,000,000 members")
    codes = {member["code"] for member in members}
    require(len(codes) <= GROUP_CODES_MAX, "a group", "can have at most 100 functions")


def check_limits(requests: Sequence[Request[Any]], key: str | None = None) -> None:
    """Raises ValueError, which names the option. `key` is the caller's idempotency key."""
    if key:
        size = len(longest := header_value(batch_key(key, len(requests) - 1)))
        rule = f"has {size:,} bytes, and the limit is {IDEMPOTENCY_KEY_BYTES_MAX}"
        require(size <= IDEMPOTENCY_KEY_BYTES_MAX, "idempotency_key", rule)
        is_reserved = longest.startswith(KEY_PREFIX)
        require(not is_reserved, "idempotency_key", f"must not start with {KEY_PREFIX}")
    tasks = [task for request in requests for task in request.tasks()]
    for task in tasks:
        check_task(task)
    if requests[0].path == "/task-groups":
        check_group(requests[0].body, tasks)
