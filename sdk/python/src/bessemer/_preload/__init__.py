"""Keeps the process of `describe` alive, as the parent from which a worker's processes are forked.

The worker's side is crates/worker/src/parent.rs, and that of the guards is
crates/shim/src/forked.rs. Only `bessemer worker` uses this package, so it may depend on Linux.
"""

from __future__ import annotations

import json
import os
import sys

from .. import _releases
from .._config import DESCRIBING
from .parent import Lifecycle, Parent

VARIABLE = "_BESSEMER_PRELOAD"

# The worker's offer to keep this process. It is None if its descriptors were not inherited.
offered: Parent | None = None
is_selected = False


def receive_offer(modules: list[str]) -> None:
    """Call it before the application is imported."""
    global offered
    offer = json.loads(os.environ.pop(VARIABLE))
    try:
        offered = Parent(offer["guards"], offer["output"])
    except OSError as error:
        if offer["is_required"]:
            sys.exit(f"--preload needs an interpreter that inherits open files: {error}")
        return
    vars(sys)["_bessemer_modules"] = modules  # The loader sets the same attribute.
    if offer["is_required"]:
        from .._runtime.loader import configure_logging

        configure_logging()
        select()


def select(lifecycle: Lifecycle | None = None) -> None:
    """Accepts the offer, so that this process is the only one that imports the application."""
    global is_selected
    assert offered
    is_selected, offered.lifecycle = True, lifecycle or offered.lifecycle
    if os.environ.pop(DESCRIBING, None):
        _releases.start_watching()


def serve_if_selected() -> None:
    """Call it when the description is complete. It returns only if this process is no parent."""
    if offered and is_selected:
        offered.serve()
