"""Deletes the tasks that match a filter, and the schedules of their key."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._context import default_client
from ._io import ASYNCIO, BLOCKING, Io, run
from ._listing import Filters, Pages, queries_of
from ._schedules import LIVE, erase_schedule, read_schedules
from ._values import Duration, milliseconds

if TYPE_CHECKING:
    from typing_extensions import Unpack

REQUEST_TASKS_MAX = 1000
CANCEL_WAIT_SECONDS = 30
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 0.1, 2.0
UNFINISHED = ["delayed", "waiting", "preparing", "running"]


@dataclass
class Deletion:
    """The outcome of `delete_tasks`."""

    deleted: int = 0
    """The number of deleted jobs. A task and its retries count as one."""
    kept: dict[str, str] = field(default_factory=dict)
    """The matching tasks that could not be deleted, because they, a retry or their group have not
    ended. It maps each id to the reason. Call `delete_tasks` again, with `cancel` or later.
    Without `cancel`, it also has the key's active and paused schedules."""
    schedules: int = 0
    """The number of deleted schedules."""


def delete_tasks(
    *,
    cancel: bool = False,
    wait: Duration | None = None,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> Deletion:
    """Deletes the finished jobs that match all of the filters, as `TaskHandle.delete` does.

    The token needs the permissions `erase` and `read`. The call is not atomic, and is safe to
    repeat after an error. A `Function` as the filter also selects the tasks of its hooks.

    With `key`, it first deletes that key's schedules that match the other filters and have ended.

    Args:
        cancel: Cancels the unfinished jobs first, and deletes them too. Their hooks do not run.
            With `key`, it also deletes the active and paused schedules.
        wait: How long to wait for unfinished jobs to end. The default is 30 seconds with `cancel`,
            and otherwise 0. Jobs that have not ended by then are in `Deletion.kept`.

    Raises:
        TypeError: No filter is given.
        ValueError: A filter is empty or `None`. Ignoring it would widen the deletion.
    """
    return run(Eraser(BLOCKING, filters, cancel, client).erase(wait))


async def adelete_tasks(
    *,
    cancel: bool = False,
    wait: Duration | None = None,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> Deletion:
    """Deletes the finished jobs that match all of the filters, as `TaskHandle.delete` does.

    The token needs the permissions `erase` and `read`. The call is not atomic, and is safe to
    repeat after an error. A `Function` as the filter also selects the tasks of its hooks.

    With `key`, it first deletes that key's schedules that match the other filters and have ended.

    Args:
        cancel: Cancels the unfinished jobs first, and deletes them too. Their hooks do not run.
            With `key`, it also deletes the active and paused schedules.
        wait: How long to wait for unfinished jobs to end. The default is 30 seconds with `cancel`,
            and otherwise 0. Jobs that have not ended by then are in `Deletion.kept`.

    Raises:
        TypeError: No filter is given.
        ValueError: A filter is empty or `None`. Ignoring it would widen the deletion.
    """
    return await Eraser(ASYNCIO, filters, cancel, client).erase(wait)


class Eraser:
    def __init__(self, io: Io, filters: Filters, cancel: bool, client: Client | None) -> None:
        if not filters:
            raise TypeError("delete_tasks needs a function, a key or a label.")
        self.queries = queries_of(filters, with_hooks=True)
        self.io, self.cancel, self.client = io, cancel, client or default_client()
        self.outcome = Deletion()

    async def erase(self, wait: Duration | None) -> Deletion:
        if wait is None:
            wait = CANCEL_WAIT_SECONDS if self.cancel else 0
        deadline, pause = time.monotonic() + milliseconds(wait, "wait") / 1000, PAUSE_SECONDS_MIN
        while True:
            deleted = self.outcome.deleted
            # They go first, because a schedule could otherwise create another task.
            kept_schedules = await self.delete_schedules()
            if self.cancel:
                await self.cancel_unfinished()
            self.outcome.kept = {}
            # Unfinished tasks match too, so that their data is not left behind unnoticed.
            pages = Pages(self.io, self.client, self.queries)
            while pages.has_more:
                await self.delete([task["id"] for task in await pages.read()])
            # A job may have started another one after the list was read.
            is_clean = not (self.outcome.kept or (self.cancel and self.outcome.deleted > deleted))
            if is_clean or (left := deadline - time.monotonic()) <= 0:
                self.outcome.kept.update(kept_schedules)
                return self.outcome
            if self.outcome.kept:
                await self.io.sleep(min(pause, left))
                pause = min(2 * pause, PAUSE_SECONDS_MAX)

    async def delete_schedules(self) -> dict[str, str]:
        """Returns the reason for each matching schedule that stays."""
        key, kept = self.queries[0].get("key"), {}
        for found in await read_schedules(self.io, self.client, key) if key else ():
            task = {**found["task"], "key": key}  # The cluster also matches an inherited key.
            if not any(query.items() <= task.items() for query in self.queries):
                continue
            if found["state"] in LIVE and not self.cancel:
                name = found.get("name") or found["id"]
                kept[found["id"]] = f"The schedule {name} is {found['state']}"
            else:
                self.outcome.schedules += await erase_schedule(self.io, self.client, found)
        return kept

    async def cancel_unfinished(self) -> None:
        """Oldest first, because a parent would fail, and run its hook, if its child ended first."""
        pages, found = Pages(self.io, self.client, self.queries, state=UNFINISHED), []
        while pages.has_more:
            found += [(task.get("original", task["id"]), task["id"]) for task in await pages.read()]
        ids = [id for _, id in sorted(found)]
        for start in range(0, len(ids), REQUEST_TASKS_MAX):
            await self.delete(ids[start : start + REQUEST_TASKS_MAX])

    async def delete(self, ids: list[str]) -> None:
        while ids:
            body: schemas.BulkDeleteTasksRequest = {"tasks": ids}
            if self.cancel:
                body["cancel"] = True
            done = await self.client._call(self.io, operations.bulk_delete_tasks(body))
            self.outcome.deleted += done["deleted"]
            self.outcome.kept.update((one["task"], one["reason"]) for one in done["kept"])
            ids = done["remaining"]
