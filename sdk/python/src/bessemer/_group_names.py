"""The names of the groups that a task submits without one.

A name is derived from the job and the calls, so that a second run repeats the group instead of
creating another. Equal groups of one attempt are numbered. The Node SDK has the same rules.
"""

from __future__ import annotations

import functools
import hashlib
import itertools
import threading
from collections.abc import Callable

from . import _operations as operations
from ._client import Client
from ._context import Attempt, running_attempt
from ._errors import Rejected
from ._io import Io
from ._journal import Journal

LOCK = threading.Lock()


class Claim:
    """A group's name. It is free again if its submit has failed, or was rolled back."""

    def __init__(self, name: str, key: str) -> None:
        """`key` is the idempotency key of the submit."""
        self.name, self.key = name, key
        self.is_undone: Callable[[], bool] = lambda: False


@functools.lru_cache(maxsize=1)
def process_claims(_task_id: str, _attempt: int) -> dict[str, Claim]:
    """For a script that has the attempt's process to itself."""
    return {}


async def is_of_skipped_step(io: Io, client: Client, journal: Journal, name: str) -> bool:
    """Whether a saved step has created the group, which this attempt then has not counted."""
    skipped = [row for step, row in journal.saved.rows.items() if step in journal.used]
    if not (times := [row["created_at_ms"] for row in skipped if row["kind"] == "step"]):
        return False
    try:
        group = await client._call(io, operations.get_task_group(name))
    except Rejected as error:
        if error.code not in ("TaskGroupMissing", "Forbidden"):
            raise
        return False
    return group["created_at_ms"] <= max(times)


async def claim_name(io: Io, client: Client, attempt: Attempt, base: str, key: str) -> Claim:
    """Takes the first free name. A repeated idempotency `key` gets its earlier name."""
    from ._steps import RUNNING  # That module imports this one.

    claims = attempt._group_claims
    if not running_attempt():
        claims = process_claims(attempt.task_id, attempt.attempt)

    def is_taken(name: str) -> bool:
        claim = claims.get(name)
        return claim is not None and not (claim.is_undone() or claim.key == key)

    step = RUNNING.get()
    if step and step[0].attempt.task_id == attempt.task_id:
        if await is_of_skipped_step(io, client, step[0], base) or is_taken(base):
            base += "-" + hashlib.sha256(step[1].encode()).hexdigest()[:8]
    names = itertools.chain([base], (f"{base}-{number}" for number in itertools.count(2)))
    with LOCK:
        name = next(itertools.filterfalse(is_taken, names))
        claims[name] = Claim(name, key)
        return claims[name]
