"""Converts the caller's values to those of the API, with errors that name the value."""

from __future__ import annotations

import base64
import json
import math
import re
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Union

Duration = Union[float, timedelta, str]
"""Seconds, a timedelta, or text with a unit, such as "30s"."""

UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
DEPTH_MAX = 100
SURROGATE = re.compile("[\ud800-\udfff]")

encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def milliseconds(value: Duration, name: str) -> int:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, str) and (match := re.fullmatch(r"(\d+)(ms|s|m|h|d)", value)):
        return int(match[1]) * UNITS_MS[match[2]]
    if isinstance(value, (int, float)) and 0 <= value < math.inf:
        return round(value * 1000)
    raise ValueError(f'{name} must be 0 or more seconds, a timedelta, or like "30s", not {value!r}')


def find_problem(value: object, depth: int) -> tuple[str, str] | None:
    """The path to the first part that JSON cannot represent, and the reason."""
    if value is None or isinstance(value, int):
        return None
    if isinstance(value, str):
        return None if value.isascii() or not SURROGATE.search(value) else ("", "is not Unicode")
    if isinstance(value, float):
        return None if math.isfinite(value) else ("", f"is {value}")
    if not isinstance(value, (dict, list, tuple)):
        return "", f"has the type {type(value).__name__}"
    if depth == DEPTH_MAX:
        return "", f"is circular, or nested more than {DEPTH_MAX} levels deep"
    for key, item in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(value, dict) and (not isinstance(key, str) or find_problem(key, depth)):
            return "", f"has the key {key!r}, which is not a valid string"
        if problem := find_problem(item, depth + 1):
            return f"[{key!r}]{problem[0]}"[:200], problem[1]
    return None


def check_json(value: object, owner: str, name: str) -> None:
    if problem := find_problem(value, 0):
        raise TypeError(
            f"{owner}: {name}{problem[0]} {problem[1]}. Use only JSON values: "
            "dict, list, str, int, float, bool and None."
        )


def decode(data: str | bytes) -> Any:
    """The JSON value. What a producer without the SDK wrote may be text or bytes instead."""
    try:
        if isinstance(data, bytes):
            data = data.decode()
        return json.loads(data)
    except (ValueError, RecursionError):
        return data


def bytes_field(source: Mapping[str, Any], name: str) -> bytes:
    if name in source:
        return str(source[name]).encode()
    return base64.b64decode(source.get(f"{name}_base64", ""))
