"""Keeps an earlier release from undoing a newer one's changes to schedules at its import.

`Schedule` skips a change that would restore an earlier definition. The worker creates a file for a
few seconds when its release has turned out to be the current one: `start` just after its start, and
`rollback` once no other release has had workers for ten minutes. The change is repeated then.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from ._client import LOG, Client
from ._config import DESCRIBING
from ._errors import Error
from ._functions import DEFINED

VARIABLE = "_BESSEMER_CURRENT_FILE"
POLL_SECONDS = 1
# By the schedule's name: the import's last change, and whether it was skipped.
CHANGES: dict[str, tuple[Callable[[], None], bool]] = {}
WATCHING = threading.Lock()

if hasattr(os, "register_at_fork"):
    # The parent repeats its changes, and a child has no thread that would.
    os.register_at_fork(after_in_child=CHANGES.clear)


def is_importing() -> bool:
    """Whether the caller is code that each worker of the release runs before it serves tasks."""
    if Client._substitute or "_bessemer_is_serving" in vars(sys):
        return False
    if VARIABLE in os.environ:
        return True
    frames = (frame for frame, _ in traceback.walk_stack(None))
    importing = (
        one.f_globals.get("__name__") for one in frames if one.f_code.co_name == "<module>"
    )
    module = next(importing, None)
    return module != "__main__" and any(one.__module__ == module for one in list(DEFINED.values()))


def remember(name: str, change: Callable[[], None], is_skipped: bool) -> None:
    if VARIABLE not in os.environ:
        return
    CHANGES[name] = change, is_skipped
    if DESCRIBING not in os.environ:
        start_watching()


def start_watching() -> None:
    if CHANGES and WATCHING.acquire(blocking=False):
        threading.Thread(target=watch, args=[Path(os.environ[VARIABLE])], daemon=True).start()


def watch(file: Path) -> None:
    previous = ""
    while True:
        occasion = ""
        with contextlib.suppress(OSError):
            occasion = file.read_text()
        if occasion and occasion != previous:
            for name, (change, is_skipped) in list(CHANGES.items()):
                try:
                    if is_skipped or occasion == "rollback":
                        change()
                except Error as error:
                    LOG.error("Cannot change the schedule %s: %s", name, error)
        previous = occasion
        time.sleep(POLL_SECONDS)
