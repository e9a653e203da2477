"""The bodies of the frames `response` and `error`."""

from __future__ import annotations

import importlib
import json
import os
import sys
from typing import Any

from .stacks import format_error, printable

# These limits apply to the `error` frame. The task's log has the whole text.
TRACE_END_LENGTH = 32_768
MESSAGE_LENGTH_MAX = 40_000
LAMBDA_COMPAT = os.environ.get("_BESSEMER_LAMBDA_COMPAT") == "1"
LONG_CHARS_MIN, FIELDS_MAX, REPLACEMENTS_MAX = 4096, 16, 5
# The backslash is first, because the other replacements add some.
ESCAPED = '\\"' + "".join(map(chr, range(32)))

plain_json = json.JSONEncoder(ensure_ascii=False).encode


def encode_result(result: Any) -> bytes:
    if isinstance(result, bytes):
        return result
    if result is None:
        return b"null"
    if type(result) is int:
        return b"%d" % result
    if not LAMBDA_COMPAT:
        # Several times faster, and enough for most results.
        try:
            return result_json(result).encode(errors="backslashreplace")
        except TypeError:
            pass
    return lambda_json(result).encode(errors="backslashreplace")


def result_json(result: Any) -> str:
    """As `plain_json`, which is several times slower on long text, alone or in a small dict."""
    if is_long(result):
        return f'"{escaped(result)}"'
    if type(result) is dict and len(result) <= FIELDS_MAX and any(map(is_long, result.values())):
        fields = [f"{json_key(key)}: {field_json(item)}" for key, item in result.items()]
        return "{" + ", ".join(fields) + "}"
    return plain_json(result)


def is_long(value: Any) -> bool:
    return type(value) is str and len(value) >= LONG_CHARS_MIN


def field_json(value: Any) -> str:
    return f'"{escaped(value)}"' if is_long(value) else plain_json(value)


def escaped(text: str) -> str:
    found = [char for char in ESCAPED if char in text]
    if len(found) > REPLACEMENTS_MAX:
        return plain_json(text)[1:-1]
    for char in found:
        text = text.replace(char, plain_json(char)[1:-1])
    return text


def lambda_json(value: Any) -> str:
    """As `awslambdaric`: a Decimal keeps its digits, and nested bytes are UTF-8 text."""
    if value is None or isinstance(value, (str, int, float)):
        return plain_json(value)
    if isinstance(value, bytes):
        return plain_json(value.decode())
    if hasattr(type(value), "_asdict") and (LAMBDA_COMPAT or not isinstance(value, (tuple, dict))):
        value = value._asdict()
    if isinstance(value, dict):
        fields = [f"{json_key(key)}: {lambda_json(item)}" for key, item in value.items()]
        return "{" + ", ".join(fields) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(lambda_json, value)) + "]"
    if isinstance(value, importlib.import_module("decimal").Decimal):
        return "NaN" if value.is_nan() else str(value)
    raise TypeError(f"the result has a {type(value).__name__}, which is not JSON serializable")


def json_key(key: Any) -> str:
    if isinstance(key, (str, bytes)):
        return lambda_json(key)
    if key is None or isinstance(key, (int, float)):
        return f'"{plain_json(key)}"'
    raise TypeError(f"the result has a {type(key).__name__} as a key; use a string")


def report(error: BaseException) -> bytes:
    """Prints the traceback from the user's function on, and returns the error as JSON."""
    flush_output()
    trace = printable(format_error(error))
    cause = vars(error).get("bessemer_cause", getattr(type(error), "bessemer_cause", None))
    if cause == "throttled":
        sys.stderr.write(f"Rate limited: the task runs again in {retry_hint(error)} s.\n")
    elif cause == "unfit":
        sys.stderr.write(printable(f"The arguments do not fit: {error}\n"))
    elif vars(error).get("bessemer_logged") is not True:
        sys.stderr.write(trace)
    trace = trace[:TRACE_END_LENGTH] + trace[TRACE_END_LENGTH:][-TRACE_END_LENGTH:]
    try:
        message = printable(str(error))[:MESSAGE_LENGTH_MAX]
    except Exception:
        message = "<exception str() failed>"
    fields = {"errorType": type(error).__name__, "errorMessage": message, "stackTrace": [trace]}
    hints = {"bessemerRetry": retry_hint(error), "bessemerCause": cause and str(cause)}
    return plain_json({**fields, **hints}).encode(errors="replace")


def flush_output() -> None:
    """Also replaces a stream that the task has closed."""
    for number, name in (1, "stdout"), (2, "stderr"):
        try:
            getattr(sys, name).flush()
        except ValueError:
            setattr(sys, name, os.fdopen(number, "w", 1, "utf-8", closefd=False))


def retry_hint(error: Any) -> bool | str | None:
    """`error.bessemer_retry`: False, seconds, or a timedelta."""
    try:
        hint = error.bessemer_retry
        if hint is None or isinstance(hint, bool):
            return hint
        return str(hint.total_seconds() if hasattr(hint, "total_seconds") else hint)[:64]
    except Exception:
        # A custom `__getattr__` may raise anything.
        return None
