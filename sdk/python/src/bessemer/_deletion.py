"""Deletes the finished tasks that match a filter."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypedDict

from . import _operations as operations
from ._client import Client
from ._context import default_client
from ._functions import Function
from ._io import ASYNCIO, BLOCKING, Io, run

if TYPE_CHECKING:
    from typing_extensions import Unpack

PAGE_TASKS_MAX = 100


class Filters(TypedDict, total=False):
    function: Function[..., Any, Any] | str
    """Only the tasks of this function, or of the function with this name."""
    key: str | int
    """Only the tasks with this key."""
    label: str
    """Only the tasks with this label."""


@dataclass
class Deletion:
    """The outcome of `delete_tasks`."""

    deleted: int = 0
    """The number of deleted jobs. A task and its retries count as one."""
    kept: dict[str, str] = field(default_factory=dict)
    """The matching tasks that could not be deleted, because they, a retry or their group have not
    ended. It maps each id to the reason. Cancel them or wait for them, and then call `delete_tasks`
    again."""


def delete_tasks(*, client: Client | None = None, **filters: Unpack[Filters]) -> Deletion:
    """Deletes the finished jobs that match all of the filters, as `TaskHandle.delete` does.

    The token needs the permissions `erase` and `read`. The call is not atomic, and is safe to
    repeat after an error.

    Raises:
        TypeError: No filter is given.
        ValueError: A filter is empty or `None`. Ignoring it would widen the deletion.
    """
    return run(delete_matches(BLOCKING, query_of(filters), client or default_client()))


async def adelete_tasks(*, client: Client | None = None, **filters: Unpack[Filters]) -> Deletion:
    """Deletes the finished jobs that match all of the filters, as `TaskHandle.delete` does.

    The token needs the permissions `erase` and `read`. The call is not atomic, and is safe to
    repeat after an error.

    Raises:
        TypeError: No filter is given.
        ValueError: A filter is empty or `None`. Ignoring it would widen the deletion.
    """
    return await delete_matches(ASYNCIO, query_of(filters), client or default_client())


def query_of(filters: Filters) -> dict[str, Any]:
    """An empty value is an error, because ignoring it would delete more than was meant."""
    if not filters:
        raise TypeError("delete_tasks needs a function, a key or a label.")
    query = {}
    for name, value in filters.items():
        if name not in Filters.__annotations__:
            raise TypeError(f"Unknown filter {name!r}. The filters are function, key, label.")
        if name == "function" and isinstance(value, Function):
            value = value.name
        elif name == "key" and value is not None:
            value = str(value)
        if not (isinstance(value, str) and value):
            raise ValueError(f"The filter {name} cannot be {value!r}.")
        query["code" if name == "function" else name] = value
    return query


async def delete_matches(io: Io, query: dict[str, Any], client: Client) -> Deletion:
    outcome, previous = Deletion(), None
    while True:
        # Unfinished tasks match too, so that their data is not left behind unnoticed.
        request = operations.list_tasks(previous=previous, per_page=PAGE_TASKS_MAX, **query)
        page = await client._call(io, request)
        ids = [task["id"] for task in page["tasks"]]
        while ids:
            done = await client._call(io, operations.bulk_delete_tasks({"tasks": ids}))
            outcome.deleted += done["deleted"]
            outcome.kept.update((one["task"], one["reason"]) for one in done["kept"])
            ids = done["remaining"]
        if not (previous := page.get("next")):
            return outcome
