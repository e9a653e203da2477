"""The options of functions, calls and messages, and their fields in the API."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any, TypedDict

from ._client import Client
from ._limits import RATE, Limit
from ._settings import LIMITS, RENAMED, SETTING_KINDS, Settings
from ._task_options import REFUSALS, TASK_OPTION_KINDS, TaskOptions, WayIn
from ._values import Duration, delay_milliseconds, milliseconds


class CallOptions(TaskOptions, total=False):
    member: str | int | None
    """Name in a group, up to 255 bytes. A group adds each name once. Default: none."""
    idempotency_key: str | None
    """For 24 hours, the same submit with this key returns the first task. Default: a generated key,
    which lasts 5 minutes."""
    immediate: bool
    """Submits at once inside a Django transaction, so that the job survives a rollback. Default:
    False."""
    client: Client | None
    """The client that submits. Default: the running task's, or the configured one."""


class MessageOptions(TypedDict, total=False):
    delay: Duration | None
    """Time until the message can be reserved, up to 7 days. Seconds, a timedelta, or text such as
    "30s". Default: the queue's."""
    expiration: Duration | None
    """Lifetime of the message, from 1 second to 30 days. Seconds, a timedelta, or text such as
    "30s". Default: the queue's."""
    ordering_key: str | int | None
    """Messages with one key are delivered in order, one at a time. Up to 128 bytes. Default:
    none."""
    deduplication_id: str | int | None
    """For 5 minutes, the queue drops further messages with this id. Default: none, unless the queue
    deduplicates by content."""
    priority: int | None
    """From 0 to 4,294,967,295. Lower numbers are delivered first. Default: 1,024."""
    attributes: Mapping[str, str] | None
    """Up to 32 named strings, with 64 KiB in total. Default: none."""
    traceparent: str | None
    """W3C trace context to continue. Default: inside a task, that task's."""
    idempotency_key: str | None
    """For 24 hours, the same post with this key returns the first ids. Default: a generated key,
    which lasts 5 minutes."""


IDENTIFIERS = ("member", "ordering_key", "deduplication_id", "idempotency_key")
OPTION_KINDS: dict[str, str | list[str]] = {
    **TASK_OPTION_KINDS,
    **dict.fromkeys(IDENTIFIERS, "identifier"),
    "expiration": "duration",
    "immediate": "flag",
    "client": "client",
    "attributes": "dict",
}
# The settings that the SDK applies itself.
LOCAL_KINDS: dict[str, str | list[str]] = {
    "codec": ["json", "typed"],
    "retry_on": "exceptions",
    "soft_timeout": "duration",
}
KINDS: dict[type, dict[str, str | list[str]]] = {
    Settings: {**SETTING_KINDS, **LOCAL_KINDS},
    # An option that overrides a setting is checked as that setting is.
    CallOptions: {**OPTION_KINDS, **SETTING_KINDS},
    MessageOptions: {**OPTION_KINDS, "priority": "count"},
}
PATTERNS = {
    "text": (".+", "a string"),
    "rate": (RATE, 'a rate such as "100/s" or "20/15m"'),
}
TYPES: dict[str, tuple[type, str]] = {
    "string": (str, "a string"),
    "flag": (bool, "True or False"),
    "client": (Client, "a bessemer.Client"),
    "dict": (Mapping, "a dict"),
}
RETRY_DELAY_MS_MAX = 600_000
COST_MAX = 1_000_000_000


def api_fields(options: Mapping[str, Any], declared: type) -> dict[str, Any]:
    """Checks the names against a TypedDict of KINDS, converts the values, and omits None."""
    fields: dict[str, Any] = {}
    for name, value in options.items():
        if name not in declared.__annotations__:
            known = ", ".join(declared.__annotations__)
            raise TypeError(f"Unknown option {name!r}. The options are {known}.")
        if value is None:
            continue
        kind = KINDS[declared][name]
        if kind == "duration":
            fields[f"{name}_ms"] = milliseconds(value, name)
        elif kind == "delay":
            fields[f"{name}_ms"] = delay_milliseconds(value, name)
        elif kind == "time":
            if not isinstance(value, datetime) or value.utcoffset() is None:
                raise ValueError(f"{name} must be a datetime with a time zone, not {value!r}")
            fields[f"{name}_ms"] = round(value.timestamp() * 1000)
        elif kind == "identifier":
            fields[name] = str(value)
        elif kind == "cost":
            fields.update(cost_fields(value))
        else:
            check_option(name, value, kind)
            fields[name] = value
    return fields


def cost_fields(cost: object) -> dict[str, Any]:
    for amount in cost.values() if isinstance(cost, Mapping) else [cost]:
        if not isinstance(amount, int) or amount is True or not 1 <= amount <= COST_MAX:
            raise ValueError(f"cost must be a whole number from 1 to {COST_MAX:,}, not {amount!r}")
    if not isinstance(cost, Mapping):
        return {"cost": cost}
    named = {limit_name(limit, "A key of cost"): amount for limit, amount in cost.items()}
    return {"limit_costs": named} if named else {}


def limit_name(limit: object, subject: str) -> str:
    name = limit.name if isinstance(limit, Limit) else limit
    if not (isinstance(name, str) and name):
        raise ValueError(f"{subject} must be a string or a bessemer.Limit, not {limit!r}")
    return name


def check_supersede(fields: Mapping[str, Any]) -> None:
    if "supersede" not in fields:
        return
    if not fields.get("unique"):
        raise ValueError("supersede needs unique, which names what the jobs work on.")
    if fields.get("replace") or fields.get("once"):
        raise ValueError("supersede replaces the older job and runs once. Omit replace and once.")


def check_way_in(way: WayIn, fields: Mapping[str, Any]) -> None:
    """Raises ValueError for the first field of a NewTask that has no meaning in this way in."""
    for field, reason in REFUSALS[way].items():
        # The number 0 is a value, although it equals False.
        if (value := fields.get(field)) is not False and value not in (None, ""):
            raise ValueError(reason)


def given_options(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The inverse of `api_fields`, with durations in seconds."""
    fields = {"cost" if name == "limit_costs" else name: value for name, value in fields.items()}
    return {
        name.removesuffix("_ms"): value / 1000 if name.endswith("_ms") else value
        for name, value in fields.items()
        if value is not None
    }


def check_option(name: str, value: object, kind: str | list[str]) -> None:
    """Checks the form. The ranges are checked by `bessemer deploy` or the cluster."""
    if isinstance(kind, list):
        expected = " or ".join(", ".join(f'"{word}"' for word in kind).rsplit(", ", 1))
        is_valid = isinstance(value, str) and value in kind
    elif kind in TYPES:
        required, expected = TYPES[kind]
        is_valid = isinstance(value, required)
    elif kind in PATTERNS:
        pattern, expected = PATTERNS[kind]
        is_valid = isinstance(value, str) and bool(re.fullmatch(pattern, value))
    elif kind == "exceptions":
        expected = "an exception class or a tuple of them"
        classes = value if isinstance(value, (list, tuple)) else [value]
        is_valid = all(isinstance(one, type) and issubclass(one, BaseException) for one in classes)
    elif kind == "list":
        expected = "a list of strings"
        is_valid = isinstance(value, (list, tuple)) and all(isinstance(one, str) for one in value)
    elif kind == "serial":
        expected = "a whole number from 0 to 2**64 - 1"
        is_valid = isinstance(value, int) and not isinstance(value, bool) and 0 <= value < 2**64
    elif kind == "number":
        expected = "a number above 0"
        is_valid = isinstance(value, (int, float)) and value is not True and 0 < value < 2**32
    else:
        expected = "a whole number of 0 or more"
        is_valid = isinstance(value, int) and not isinstance(value, bool) and value >= 0
    if not is_valid:
        raise ValueError(f"{name} must be {expected}, not {value!r}")


def limit_fields(given: object) -> dict[str, Any]:
    """For a list of limits, both fields are lists. A plain name declares nothing."""
    is_list = isinstance(given, (list, tuple))
    limits = list(given) if isinstance(given, (list, tuple)) else [given]
    if given is None or not limits:
        return {}
    names = [limit_name(one, "limit") for one in limits]
    declared = [
        {RENAMED.get(name, name): value for name, value in one._settings.items()}
        if isinstance(one, Limit)
        else None
        for one in limits
    ]
    fields: dict[str, Any] = {"limit": names if is_list else names[0]}
    if any(one is not None for one in declared):
        fields["shared_limit"] = declared if is_list else declared[0]
    return fields


def code_settings(settings: Settings) -> dict[str, Any]:
    """The fields of the PutCode operation, and what each `Limit` declares as `shared_limit`."""
    fields = api_fields({**settings, "limit": None}, Settings)
    fields.update(limit_fields(settings.get("limit")))
    for name in "name", "codec", "retry_on":
        fields.pop(name, None)
    if "batch_wait_ms" in fields and "batch" not in fields:
        raise ValueError("batch_wait needs batch. Set batch to the most items that one call gets.")
    if fields.get("batch") == 0:
        raise ValueError("batch must be 1 or more. Omit it for a function that takes one item.")
    soft_ms = fields.pop("soft_timeout_ms", None)
    if soft_ms is not None and not 0 < soft_ms < fields.get("timeout_ms", soft_ms + 1):
        raise ValueError("soft_timeout must be above 0 and below timeout")
    fields.update({field: fields.pop(name) for name, field in RENAMED.items() if name in fields})
    if fields.get("retries") and "retry_delay_ms" not in fields:
        fields.setdefault("retry_delay_max_ms", RETRY_DELAY_MS_MAX)
    if limits := {field: fields.pop(name) for name, field in LIMITS.items() if name in fields}:
        fields["limits"] = limits
    return fields


def manifest_settings(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The result of `code_settings`, with the keys and values of the manifest."""
    keys = {field: name for name, field in {**RENAMED, **LIMITS}.items()}
    settings = {}
    for field, value in {**fields, **fields.get("limits", {})}.items():
        if field.endswith("_ms"):
            settings[field.removesuffix("_ms")] = f"{value}ms"
        elif field != "limits":
            settings[keys.get(field, field)] = value
    return settings
