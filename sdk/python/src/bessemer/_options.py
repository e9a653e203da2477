"""The options of functions, calls and messages, and their fields in the API."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Literal, TypedDict

from ._client import Client
from ._settings import LIMITS, RENAMED, SETTING_KINDS, Settings
from ._values import Duration, milliseconds

Priority = Literal["low", "medium", "high"]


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


IDENTIFIERS = ("key", "unique", "member", "ordering_key", "deduplication_id", "idempotency_key")
OPTION_KINDS: dict[str, str | list[str]] = {
    **dict.fromkeys(IDENTIFIERS, "identifier"),
    **dict.fromkeys(("delay", "delay_max", "expiration"), "duration"),
    "label": "string",
    "traceparent": "string",
    "replace": "flag",
    "client": "client",
    "attributes": "dict",
}
KINDS: dict[type, dict[str, str | list[str]]] = {
    Settings: SETTING_KINDS,
    CallOptions: {**SETTING_KINDS, **OPTION_KINDS},
    MessageOptions: {**OPTION_KINDS, "priority": "count"},
}
PATTERNS = {
    "text": (".+", "a string"),
    "rate": (r"[1-9]\d*/\d*[a-z]+", 'a rate such as "100/s" or "20/15m"'),
}
TYPES: dict[str, tuple[type, str]] = {
    "string": (str, "a string"),
    "flag": (bool, "True or False"),
    "client": (Client, "a bessemer.Client"),
    "dict": (Mapping, "a dict"),
}
RETRY_DELAY_MS_MAX = 600_000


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
        elif kind == "identifier":
            fields[name] = str(value)
        else:
            check_option(name, value, kind)
            fields[name] = value
    return fields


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
    elif kind == "list":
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
    fields.update({field: fields.pop(name) for name, field in RENAMED.items() if name in fields})
    if fields.get("retries") and "retry_delay_ms" not in fields:
        fields.setdefault("retry_delay_max_ms", RETRY_DELAY_MS_MAX)
    if limits := {field: fields.pop(name) for name, field in LIMITS.items() if name in fields}:
        fields["limits"] = limits
    return fields
