"""The sweeper of deployed code, which `bessemer deploy` schedules.

An instance has neither a token nor a process between its tasks, so it cannot sweep in a thread.
"""

from __future__ import annotations

import importlib

from .._functions import task
from .._runtime.handlers import listed_modules
from ._outbox import SWEPT

for module in listed_modules():
    importlib.import_module(module)


@task(name="bessemer.outbox.sweep")
def sweep() -> int:
    """Returns the number of rows sent. One outbox's error does not keep the others waiting."""
    sent, errors = 0, []
    for outbox in SWEPT:
        try:
            sent += outbox.sweep() if outbox._is_used() else 0
        except Exception as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return sent
