"""Returns the next task of a chain inside the running task's result, instead of submitting it.

The cluster then creates the successor in the log entry that ends its predecessor, which saves a
request and a commit. If it rejects the successor, `celery.aborted` submits that as usual.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._metadata import real_parent
from .._values import encode
from . import _state

PREFIX = b"\0bessemer-successor\n"
# The cluster's limit for the request. With a result of the same size, both fit into any result.
BYTES_MAX = 128 << 10


def is_offered(variables: Mapping[str, str]) -> bool:
    return "BESSEMER_SUCCESSOR" in variables and "BESSEMER_TOKEN" in variables


def allow(call: _state.Call, task: Any) -> None:
    """Call it when the body has returned. Nothing may see the success before the task has ended."""
    can_wait = getattr(task.backend, "can_wait_for_task_end", None)
    if call.offer and call.is_referenced and not call.is_in_replacement and can_wait:
        call.takes_successor = not call.is_superseded and can_wait(task.request)


def take(app: Any, task: dict[str, Any]) -> bool:
    """Whether the running call keeps the task for its result. It keeps only one."""
    call = _state.CURRENT.get()
    if not (call and call.offer and call.takes_successor):
        return False
    if "unique" in task:
        return False
    carried = {**task, "accept_unknown": True}
    if traceparent := real_parent(call.offer.get("TRACEPARENT")):
        carried.setdefault("traceparent", traceparent)
    request = encode({"tasks": [carried]}).encode()
    if len(request) > BYTES_MAX:
        return False
    call.takes_successor, call.successor = False, _state.Successor(app, task, request)
    return True


def result_of(call: _state.Call) -> Any:
    """What the handler of a successful call returns."""
    if not (call.offer and call.successor):
        return call.result
    token = call.offer["BESSEMER_TOKEN"].encode()
    return b"%b%b\n%b\n%b" % (PREFIX, token, call.successor.request, call.result or b"null")
