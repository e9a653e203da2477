# Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit.
# fmt: off
# ruff: noqa: E501
"""The options of a task, which every way of creating one takes."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Literal, TypedDict

from ._limits import Limit
from ._values import Duration

if TYPE_CHECKING:
    from uuid import UUID

Priority = Literal["low", "medium", "high"]
WayIn = Literal["Member", "Callback", "OneTimeSchedule", "Schedule"]


class TaskOptions(TypedDict, total=False):
    key: str | int | UUID | None
    """Key for per-key limits and fair turns, such as a customer id, up to 255 bytes. Default:
    inside a task, that task's key, but without per-key limits."""
    delay: Duration | datetime | None
    """Time until the task may start, up to 366 days. Seconds, a timedelta, or text such as
    "30s". A datetime with a time zone or an HTTP date also works. Default: 0."""
    expires: Duration | None
    """Cancels the task if it has not started this long after its creation. Seconds, a timedelta,
    or text such as "30s". Default: never."""
    unique: str | int | UUID | None
    """Uses the function's unfinished task with this value, if there is one, instead of creating
    a task. Up to 255 bytes. Default: none."""
    replace: bool | None
    """With `unique`, gives the waiting task these arguments and options (debounce). If that task
    has started, one successor runs after it."""
    supersede: int | None
    """With `unique`, a number that grows with each newer job, such as the id of an upload. A
    higher number cancels the older job and its children. A job with a lower number is
    cancelled at once, and the same number returns the newest job. Default: none."""
    cost: int | Mapping[Limit, int] | Mapping[str, int] | None
    """What each start counts as under the function's highest rate, from 1 to 1,000,000,000. It
    can also be given for single shared limits, by their names. For that, pass a dict.
    Default: 1."""
    delay_max: Duration | None
    """How long after its creation `replace` can postpone a task. Seconds, a timedelta, or text
    such as "30s". Default: 10 times the delay, from 5 minutes to 7 days."""
    reference: str | int | UUID | None
    """A name by which the task and its retries can be found, up to 255 bytes. A later task takes
    it over. `TaskHandle.find` takes it. Default: none."""
    once: str | int | UUID | None
    """Uses the function's retained task with this value, even if it has ended, instead of
    creating a task. Default: none."""
    accept_unknown: bool | None
    """If the function is not registered yet, the task waits up to 7 days for it. A task of an
    imported function always does. Default: the client's setting."""
    priority: Priority | None
    """Tasks with a higher priority start first. Default: the function's."""
    pool: str | None
    """Runner pool of the task. Default: the function's."""
    timeout: Duration | None
    """Maximum run time of an attempt, at most the project's quota (initially 24 hours). Seconds,
    a timedelta, or text such as "30s". Default: the function's, or that quota."""
    label: str | None
    """Text to filter task lists by, up to 255 bytes. Default: none."""
    traceparent: str | None
    """W3C trace context to continue. Default: inside a task, that task's."""
    tracestate: str | None
    """W3C vendor data of `traceparent`. Default: none."""


# The kind of each value, or the words that it may be.
TASK_OPTION_KINDS: dict[str, str | list[str]] = {
    "key": "identifier",
    "delay": "delay",
    "expires": "duration",
    "unique": "identifier",
    "replace": "flag",
    "supersede": "serial",
    "cost": "cost",
    "delay_max": "duration",
    "reference": "identifier",
    "once": "identifier",
    "accept_unknown": "flag",
    "priority": ["low", "medium", "high"],
    "pool": "string",
    "timeout": "duration",
    "label": "string",
    "traceparent": "string",
    "tracestate": "string",
}
# By way in, and then by field of NewTask: why the option has no meaning there.
REFUSALS: dict[WayIn, dict[str, str]] = {
    "Member": {
        "unique": "A member of a group cannot have unique: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
        "replace": "A member of a group cannot have replace: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
        "supersede": "A member of a group cannot have supersede: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
        "delay_max_ms": "A member of a group cannot have delay_max: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
        "once": "A member of a group cannot have once: it can stand for a task that others own, whereas a group counts, cancels and retries its own members. Give it a member name instead",
        "retry_of": "A member of a group cannot have retry_of: a retry belongs to the group of the task that it repeats",
    },
    "Callback": {
        "retry_of": "A group's callback cannot have retry_of: it names a task that is running now, and this task is created later",
    },
    "OneTimeSchedule": {
        "traceparent": "A schedule cannot have traceparent: a trace follows a request, and a run is started by the clock",
        "tracestate": "A schedule cannot have tracestate: a trace follows a request, and a run is started by the clock",
        "early_id": "A schedule cannot have early_id: it names one job, and many can be created",
        "retry_of": "A schedule cannot have retry_of: it names a task that is running now, and this task is created later",
    },
    "Schedule": {
        "supersede": "A schedule that repeats cannot have supersede: every run would repeat the value, so only the first would happen. Use unique",
        "once": "A schedule that repeats cannot have once: every run would repeat the value, so only the first would happen. Use unique",
        "traceparent": "A schedule that repeats cannot have traceparent: a trace follows a request, and a run is started by the clock",
        "tracestate": "A schedule that repeats cannot have tracestate: a trace follows a request, and a run is started by the clock",
        "early_id": "A schedule that repeats cannot have early_id: it names one job, and many can be created",
        "retry_of": "A schedule that repeats cannot have retry_of: it names a task that is running now, and this task is created later",
    },
}
# The options that an outbox's row may hold. `retry_of` would use the rights of the sweeper.
OUTBOX_FIELDS = {
    "key",
    "delay_ms",
    "expires_ms",
    "unique",
    "replace",
    "supersede",
    "cost",
    "delay_max_ms",
    "reference",
    "once",
    "accept_unknown",
    "priority",
    "pool",
    "timeout_ms",
    "label",
    "traceparent",
    "tracestate",
    "inherited_key",
    "early_id",
    "checked_arguments",
    "limit_costs",
}
