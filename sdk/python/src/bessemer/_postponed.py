"""Changes to a schedule that wait until the worker has registered the schedule's function.

A worker imports the application before it can register its functions, so a schedule that is set at
import may name a function that the cluster does not have yet.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any

from . import _releases
from ._client import LOG, Client
from ._config import DESCRIBING, setting
from ._context import ATTEMPT
from ._errors import Error, Rejected, Unavailable
from ._functions import DEFINED
from ._io import BLOCKING, Io, run

Change = Callable[[Io], Coroutine[Any, Any, None]]

WAIT_SECONDS_MAX = 300
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.05, 1.0
LOCK = threading.Lock()
# By the schedule's name, in the order of the calls.
WAITING: dict[str, list[Change]] = {}

if hasattr(os, "register_at_fork"):
    # The parent applies its changes, and a child has no thread that would.
    os.register_at_fork(after_in_child=WAITING.clear)
    os.register_at_fork(
        before=LOCK.acquire, after_in_parent=LOCK.release, after_in_child=LOCK.release
    )


def will_register(code: str) -> bool:
    is_worker = setting("WORKER") == "1" or bool(setting("ATTACH"))
    return is_worker and code in DEFINED and not (ATTEMPT.get() or Client._substitute)


def follow(name: str, change: Change) -> bool:
    """Queues the change if an earlier one is waiting, and returns whether it did."""
    with LOCK:
        if is_waiting := name in WAITING and not ATTEMPT.get():
            WAITING[name].append(change)
        return is_waiting


def begin(name: str, change: Change) -> None:
    with LOCK:
        is_first = name not in WAITING
        WAITING.setdefault(name, []).append(change)
    # After `describe`, the worker's processes import the application again, and repeat the calls.
    if is_first and DESCRIBING not in os.environ:
        threading.Thread(target=apply_all, args=[name], daemon=True).start()


def resume() -> None:
    """Applies the changes of a `describe` that has turned out to be the only import."""
    _releases.start_watching()
    for name in list(WAITING):
        threading.Thread(target=apply_all, args=[name], daemon=True).start()


def apply_all(name: str) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while True:
        with LOCK:
            if not WAITING[name]:
                del WAITING[name]
                return
            change = WAITING[name].pop(0)
        try:
            apply(change, deadline)
        except Error as error:
            LOG.error("Cannot change the schedule %s: %s", name, error)


def apply(change: Change, deadline: float) -> None:
    seconds = POLL_SECONDS_MIN
    while True:
        try:
            return run(change(BLOCKING))
        except Unavailable:
            pass  # The change must outlast an outage, as the worker does.
        except Rejected as error:
            if error.code != "CodeMissing" or time.monotonic() > deadline:
                raise
        time.sleep(seconds)
        seconds = min(2 * seconds, POLL_SECONDS_MAX)
