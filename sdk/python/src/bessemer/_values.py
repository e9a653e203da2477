"""Converts the caller's values to those of the API, with errors that name the value."""

from __future__ import annotations

import base64
import contextlib
import json
import math
import re
import time
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, Union

from ._durations import parse_milliseconds

Duration = Union[float, timedelta, str]
"""A number of seconds, a `timedelta`, or text such as `"30"`, `"5m"` or `"1h30m"`."""
Delay = Union[Duration, datetime]
"""A `Duration`, or the time at which it ends: a `datetime` with a time zone, or an HTTP date.

The value of any `Retry-After` header is therefore valid. A negative delay means no delay.
"""

DEPTH_MAX = 100
SURROGATE = re.compile("[\ud800-\udfff]")

# Long text is looked for in containers of this size, down to this depth.
LONG_CHARS_MIN, SEARCHED_ITEMS_MAX, SEARCHED_DEPTH_MAX = 4096, 16, 3
CONTAINERS = dict, list, tuple

plain_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode
# The backslash is first, because the other replacements add some.
ESCAPED = '\\"' + "".join(map(chr, range(32)))
REPLACEMENTS_MAX = 5


def encode(value: Any) -> str:
    """Compact JSON."""
    parts = with_long_text(value, 0)
    return "".join(parts) if parts else plain_json(value)


def with_long_text(value: Any, depth: int) -> list[str] | None:
    """The parts of `plain_json`, which is several times slower on long text. None without any."""
    cls = type(value)
    if cls is str:
        return quoted(value) if len(value) >= LONG_CHARS_MIN else None
    if cls not in CONTAINERS or len(value) > SEARCHED_ITEMS_MAX or depth == SEARCHED_DEPTH_MAX:
        return None
    items = value.values() if cls is dict else value
    found = [with_long_text(item, depth + 1) for item in items]
    if not any(found) or (cls is dict and any(type(key) is not str for key in value)):
        return None
    parts: list[str] = []
    for key, item, own in zip(value, items, found):
        parts += [f",{plain_json(key)}:" if cls is dict else ",", *(own or [plain_json(item)])]
    start, end = "{}" if cls is dict else "[]"
    return [start, parts[0][1:], *parts[1:], end]


def quoted(text: str) -> list[str]:
    found = [char for char in ESCAPED if char in text]
    if len(found) > REPLACEMENTS_MAX:
        return [plain_json(text)]
    for char in found:
        text = text.replace(char, plain_json(char)[1:-1])
    return ['"', text, '"']


def signed_milliseconds(value: Duration) -> float:
    """NaN unless it is a duration."""
    if isinstance(value, timedelta):
        return value.total_seconds() * 1000
    if isinstance(value, str):
        return parse_milliseconds(value)
    try:
        return float(value) * 1000  # Also a Decimal, or one of NumPy's numbers.
    except (TypeError, ValueError, OverflowError):
        return math.nan


def milliseconds(value: Duration, name: str) -> int:
    if 0 <= (ms := signed_milliseconds(value)) < math.inf:
        return round(ms)
    raise ValueError(f'{name} must be 0 or more seconds, a timedelta, or like "30s", not {value!r}')


def delay_milliseconds(value: Delay, name: str) -> int:
    """Also takes both forms of a `Retry-After` header. A time that has passed means now."""
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(f"{name} is a datetime without a time zone. Give it one.")
        return max(0, math.ceil((value.timestamp() - time.time()) * 1000))
    ms = signed_milliseconds(value)
    if isinstance(value, str) and value.rstrip().endswith(" GMT"):
        from email.utils import parsedate_to_datetime  # Slow to import, and rarely needed.

        with contextlib.suppress(TypeError, ValueError, OverflowError):
            ms = (parsedate_to_datetime(value).timestamp() - time.time()) * 1000
    if math.isfinite(ms):
        return max(0, round(ms))
    raise ValueError(
        f'{name} must be seconds, a timedelta, a datetime, an HTTP date, or like "30s", '
        f"not {value!r}"
    )


def is_plain(container: Any, depth: int) -> bool:
    """A quick check for the usual types. If it is False, `find_problem` has to decide."""
    if type(container) is dict:
        for key in container:
            if type(key) is not str or (not key.isascii() and SURROGATE.search(key)):
                return False
        container = container.values()
    elif type(container) is not list and type(container) is not tuple:
        return False
    for item in container:
        cls = type(item)
        if cls is str:
            if not item.isascii() and SURROGATE.search(item):
                return False
        elif cls is float:
            if not math.isfinite(item):
                return False
        elif cls is not int and cls is not bool and item is not None:
            if depth + 1 >= DEPTH_MAX or not is_plain(item, depth + 1):
                return False
    return True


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
    if is_plain(value, depth):
        return None
    for key, item in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(value, dict) and (not isinstance(key, str) or find_problem(key, depth)):
            return "", f"has the key {key!r}, which is not a valid string"
        if problem := find_problem(item, depth + 1):
            return f"[{key!r}]{problem[0]}"[:200], problem[1]
    return None


def check_json(value: object, owner: str, name: str, remedy: str = "") -> None:
    if problem := find_problem(value, 0):
        remedy = remedy if problem[1].startswith("has the type") else ""
        raise TypeError(
            f"{owner}: {name}{problem[0]} {problem[1]}. Use only JSON values: "
            f"dict, list, str, int, float, bool and None.{remedy}"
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
