"""The options of functions, calls and messages, and their fields in the API."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Literal, TypedDict

from ._client import Client
from ._values import Duration, milliseconds

Priority = Literal["low", "medium", "high"]


class Settings(TypedDict, total=False):
    """The settings of a function's code package, which `bessemer deploy` applies."""

    name: str
    retries: int
    retry_delay: Duration
    retry_delay_max: Duration
    timeout: Duration
    priority: Priority
    pool: str
    memory_mib: int
    warm_min: int
    max_concurrency: int
    key_concurrency: int
    rate: str
    burst: int
    key_rate: str
    key_burst: int
    secrets: list[str]
    allow: list[str]


class CallOptions(TypedDict, total=False):
    key: str | int | None
    delay: Duration | None
    unique: str | int | None
    replace: bool
    delay_max: Duration | None
    priority: Priority | None
    pool: str | None
    timeout: Duration | None
    label: str | None
    traceparent: str | None
    member: str | int | None
    idempotency_key: str | None
    client: Client | None


class MessageOptions(TypedDict, total=False):
    delay: Duration | None
    expiration: Duration | None
    ordering_key: str | int | None
    deduplication_id: str | int | None
    priority: int | None
    attributes: Mapping[str, str] | None
    traceparent: str | None
    idempotency_key: str | None


DURATIONS = {"retry_delay", "retry_delay_max", "timeout", "delay", "delay_max", "expiration"}
IDENTIFIERS = {"key", "unique", "member", "ordering_key", "deduplication_id", "idempotency_key"}
LIMITS = ("key_concurrency", "rate", "burst", "key_rate", "key_burst")
RATE = (r"[1-9]\d*/\d*[a-z]+", 'a rate such as "100/s" or "20/15m"')
TEXTS = {
    "name": (".+", "a string"),
    "pool": (".+", "a string"),
    "priority": ("low|medium|high", '"low", "medium" or "high"'),
    "rate": RATE,
    "key_rate": RATE,
}
TYPES: dict[str, tuple[type, str]] = {
    "label": (str, "a string"),
    "traceparent": (str, "a string"),
    "replace": (bool, "True or False"),
    "client": (Client, "a bessemer.Client"),
    "attributes": (Mapping, "a dict"),
}
RETRY_DELAY_MS_MAX = 600_000


def api_fields(options: Mapping[str, Any], declared: type) -> dict[str, Any]:
    """Checks the names against a TypedDict above, converts the values, and omits None."""
    fields: dict[str, Any] = {}
    for name, value in options.items():
        if name not in declared.__annotations__:
            known = ", ".join(declared.__annotations__)
            raise TypeError(f"Unknown option {name!r}. The options are {known}.")
        if value is None:
            continue
        if name in DURATIONS:
            fields[f"{name}_ms"] = milliseconds(value, name)
        elif name in IDENTIFIERS:
            fields[name] = str(value)
        else:
            check_option(name, value, declared)
            fields[name] = value
    return fields


def check_option(name: str, value: object, declared: type) -> None:
    """Checks the form. The ranges are checked by `bessemer deploy` or the cluster."""
    if name in TYPES:
        kind, expected = TYPES[name]
        is_valid = isinstance(value, kind)
    elif name in TEXTS and declared is not MessageOptions:  # A message's priority is a number.
        pattern, expected = TEXTS[name]
        is_valid = isinstance(value, str) and bool(re.fullmatch(pattern, value))
    elif name in ("secrets", "allow"):
        expected = "a list of strings"
        is_valid = isinstance(value, (list, tuple)) and all(isinstance(one, str) for one in value)
    else:
        expected = "a whole number of 0 or more"
        is_valid = isinstance(value, int) and not isinstance(value, bool) and value >= 0
    if not is_valid:
        raise ValueError(f"{name} must be {expected}, not {value!r}")


def code_settings(settings: Settings) -> dict[str, Any]:
    """The fields of the PutCode operation."""
    fields = api_fields(settings, Settings)
    fields.pop("name", None)
    if "max_concurrency" in fields:
        fields["concurrency_max"] = fields.pop("max_concurrency")
    if fields.get("retries") and "retry_delay_ms" not in fields:
        fields.setdefault("retry_delay_max_ms", RETRY_DELAY_MS_MAX)
    if limits := {name: fields.pop(name) for name in LIMITS if name in fields}:
        fields["limits"] = limits
    return fields
