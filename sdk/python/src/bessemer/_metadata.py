"""What travels with a task outside its payload: the hooks' headers, and the codec's marker.

They are members of its `tracestate`, which older SDKs ignore, no request body can set, and no
idempotency key covers. The Node SDK's metadata.js has the same format.
"""

from __future__ import annotations

import base64
import json
import os
import re
import zlib
from collections.abc import Mapping

TYPED = "bessemer-codec=typed"
HEADER_KEYS = ("bessemer-0", "bessemer-1")
# A tracestate needs a traceparent. This parent id, "bessemer" in ASCII, marks one that is no trace.
PLACEHOLDER = "-62657373656d6572-00"
STATE_BYTES_MAX, MEMBERS_MAX, VALUE_BYTES_MAX = 512, 32, 256
MEMBER = re.compile(r"[a-z0-9][a-z0-9_*/@-]{0,255}=[ -<>-~]{1,256}")


class Expendable(str):
    """A header's value that is left out if it does not fit, because a remote caller chose it."""


def real_parent(traceparent: str | None) -> str | None:
    return None if not traceparent or traceparent.endswith(PLACEHOLDER) else traceparent


def placeholder_parent() -> str:
    return f"00-{os.urandom(16).hex()}{PLACEHOLDER}"


def is_valid_state(state: str) -> bool:
    members = [member for one in state.split(",") if (member := one.strip(" \t"))]
    keys = {one.partition("=")[0] for one in members if MEMBER.fullmatch(one)}
    return len(keys) == len(members) <= MEMBERS_MAX


def foreign_members(state: str | None) -> list[str]:
    members = map(str.strip, (state or "").split(","))
    return [one for one in members if one and not one.startswith("bessemer-")]


def is_marked(state: str | None) -> bool:
    return TYPED in (state or "").split(",")


def header_members(headers: Mapping[str, str]) -> list[str]:
    if not headers:
        return []
    data = zlib.compress(json.dumps(headers, separators=(",", ":")).encode())
    text = base64.urlsafe_b64encode(data).decode().rstrip("=")
    parts = text[:VALUE_BYTES_MAX], text[VALUE_BYTES_MAX:]
    return [f"{key}={part}" for key, part in zip(HEADER_KEYS, parts) if part]


def write_state(state: str | None, headers: Mapping[str, str], is_typed: bool) -> str:
    """Raises ValueError if the headers do not fit. Foreign members of `state` make room."""
    if not all(isinstance(one, str) for pair in headers.items() for one in pair):
        raise TypeError("The names and values of a task's headers must be strings.")
    kept, marker = dict(headers), [TYPED] if is_typed else []
    while len(",".join(own := marker + header_members(kept))) > STATE_BYTES_MAX:
        expendable = [name for name in kept if isinstance(kept[name], Expendable)]
        largest = max(expendable or kept, key=lambda name: len(name) + len(kept[name]))
        if not expendable:
            raise ValueError(
                "The headers of the submit hooks have more than 350 bytes after compression, and "
                f"the largest is {largest!r}. Pass large values as arguments."
            )
        del kept[largest]
    members = (own + foreign_members(state))[:MEMBERS_MAX]
    while len(",".join(members)) > STATE_BYTES_MAX:
        members.pop()
    return ",".join(members)


def read_headers(state: str | None) -> dict[str, str]:
    if HEADER_KEYS[0] not in (state or ""):
        return {}
    members = dict(one.partition("=")[::2] for one in (state or "").split(","))
    text = "".join(members.get(key, "") for key in HEADER_KEYS)
    try:
        found = json.loads(zlib.decompress(base64.urlsafe_b64decode(text + "==")))
        return {name: value for name, value in found.items() if isinstance(value, str)}
    except (ValueError, AttributeError, RecursionError, zlib.error):
        return {}
