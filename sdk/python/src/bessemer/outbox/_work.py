"""Turns calls and groups into the requests that their own `submit` would send."""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Union

from .. import _context
from .. import _operations as operations
from .._batches import split
from .._client import Client
from .._group_names import Claim
from .._groups import Group
from .._io import BLOCKING, run
from .._request import Request
from .._tasks import Call, report_ids, submitting
from ._format import Row
from ._limits import check_limits
from ._writer import row_of

Work = Union[Call[Any], Group[Any, Any], Iterable[Call[Any]]]
Batch = Union[Group[Any, Any], list[Call[Any]]]
EARLY_ID_PREFIX = "ea"


@dataclass
class Prepared:
    """What is to be submitted, after the hooks and the checks."""

    requests: list[Request[Any]]
    key: str | None
    """The caller's idempotency key."""
    has_own_client: bool
    group: Claim | None = None

    def row(self) -> Row:
        """Raises ValueError if no sweeper could send it as it was asked for."""
        if self.has_own_client:
            raise ValueError(
                "An outbox does not take 'client', because a sweeper sends rows with its own "
                "client. Make that client the default with bessemer.configure(), or submit the job "
                "after the commit, where a crash can lose it."
            )
        return row_of(self.requests, self.key)

    def follow(self, is_rolled_back: Callable[[], bool]) -> None:
        """After a rollback, an equal group gets this group's name."""
        if self.group:
            self.group.is_undone = is_rolled_back


def calls_of(batch: Batch) -> list[Call[Any]]:
    return batch._all_calls() if isinstance(batch, Group) else batch


def batch_of(work: Work) -> Batch:
    batch = work if isinstance(work, Group) else [*work] if isinstance(work, Iterable) else [work]
    for call in calls_of(batch):
        if not isinstance(call, Call):
            raise TypeError(
                "Expected function.call(...), a list of calls or a group, "
                f"not {type(call).__name__}."
            )
        if call._is_immediate:
            raise ValueError("A call with 'immediate' follows no transaction. Use its own submit.")
        if call._key and len(calls_of(batch)) > 1:
            raise ValueError("A call in a list cannot have an 'idempotency_key'. Write it alone.")
    return batch


def early_id(key: str | None, index: int) -> str:
    """A submit that is repeated with its idempotency key must be the same request."""
    seed = f"{index}:{key}".encode() if key else os.urandom(16)
    return EARLY_ID_PREFIX + hashlib.sha256(seed).hexdigest()[:22]


@contextlib.contextmanager
def prepare(
    batch: Batch, client: Client, key: str | None = None, *, has_early_ids: bool = False
) -> Iterator[Prepared]:
    """The submit hooks enclose the block. Raises ValueError if a fixed limit is exceeded."""
    has_own_client = any(one._client not in (None, _context.configured) for one in calls_of(batch))
    if isinstance(batch, Group):
        claim = run(batch._claim(BLOCKING, client, key))
        with batch._submitting(claim, client) as (_, requests):
            check_limits(requests, key)
            yield Prepared(requests, key, has_own_client, claim)
        return
    with submitting(batch, client) as outgoing:
        key = key or outgoing[0]._key  # A hook can set it.
        tasks: list[Any] = [call._task() for call in outgoing]
        # The early ids come afterwards, so that a direct submit with this key is split alike.
        requests = [operations.submit_tasks({"tasks": some}) for some in split(tasks)]
        for index, task in enumerate(tasks if has_early_ids else ()):
            task["early_id"] = early_id(key, index)
        check_limits(requests, key)
        yield Prepared(requests, key, has_own_client)
        report_ids(outgoing, (task.get("early_id", "") for task in tasks))
