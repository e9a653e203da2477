"""Lists the jobs that match a filter."""

from __future__ import annotations

import typing
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._context import default_client
from ._errors import Rejected
from ._functions import Function
from ._io import ASYNCIO, BLOCKING, Io, run

if TYPE_CHECKING:
    from uuid import UUID

    from typing_extensions import Unpack

PAGE_TASKS_MAX = 100

State = Literal[
    "delayed",
    "suspended",
    "waiting",
    "preparing",
    "running",
    "complete",
    "error",
    "timed_out",
    "cancelled",
]


class Filters(TypedDict, total=False):
    function: Function[..., Any, Any] | str
    """Only the tasks of this function and its `aliases`, or of the function with this name."""
    key: str | int | UUID
    """Only the tasks with this key."""
    label: str
    """Only the tasks with this label."""


def queries_of(filters: Filters, *, with_hooks: bool = False) -> list[dict[str, Any]]:
    """One for each name of the function. Ignoring an empty value would select too much."""
    query: dict[str, Any] = {}
    others: list[str] = []
    for name, value in filters.items():
        if name not in Filters.__annotations__:
            raise TypeError(f"Unknown filter {name!r}. The filters are function, key, label.")
        if name == "function" and isinstance(value, Function):
            hooks = [hook for _, hook in value._hooks.values()] if with_hooks else []
            value, *others = (alias for one in (value, *hooks) for alias in one._names())
        elif name == "key" and value is not None:
            value = str(value)
        if not (isinstance(value, str) and value):
            raise ValueError(f"The filter {name} cannot be {value!r}.")
        query["code" if name == "function" else name] = value
    return [query, *({**query, "code": other} for other in others)]


def state_filter(state: State | Sequence[State] | None) -> dict[str, Any]:
    if state is None:
        return {}
    states, known = [state] if isinstance(state, str) else list(state), typing.get_args(State)
    if not states or not set(states) <= set(known):
        raise ValueError(f"state must be one or more of {', '.join(known)}, not {state!r}")
    listed = [one for one in states if one != "suspended"]
    is_suspended = "suspended" in states and "delayed" not in states
    return {"state": listed or None, "suspended": is_suspended or None}


class Pages:
    """Reads the tasks of one query after another, newest first."""

    def __init__(
        self, io: Io, client: Client, queries: Sequence[dict[str, Any]], **common: Any
    ) -> None:
        self.io, self.client = io, client
        self.queries = [{**query, **common} for query in queries]
        self.previous: str | None = None
        self.is_first = True

    @property
    def has_more(self) -> bool:
        return bool(self.queries)

    async def read(self) -> list[schemas.Task]:
        query = {**self.queries[0], "previous": self.previous, "per_page": PAGE_TASKS_MAX}
        try:
            page = await self.client._call(self.io, operations.list_tasks(**query))
        except Rejected as error:
            # No worker may have registered an alias or a hook yet.
            if self.is_first or error.code != "CodeMissing":
                raise
            page = {"tasks": []}
        self.previous = page.get("next")
        if not self.previous:
            self.queries, self.is_first = self.queries[1:], False
        return page["tasks"]


def list_tasks(
    *,
    state: State | Sequence[State] | None = None,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> Iterator[schemas.Task]:
    """Yields the latest try of each job that matches all of the filters, newest first.

    Each is a `dict` like that of `TaskHandle.status`, and `TaskHandle(task["id"])` refers to its
    job. The jobs of a function's aliases come after its own. The token needs the permission `read`.

    Args:
        state: One state or several. `delayed` includes `suspended`, because a suspended task has
            the `state` `delayed`, and the field `wait`.

    Raises:
        ValueError: A filter is empty or `None`. Ignoring it would list the jobs of other keys.
    """
    queries, states = queries_of(filters), state_filter(state)
    pages = Pages(BLOCKING, client or default_client(), queries, jobs=True, **states)

    def tasks() -> Iterator[schemas.Task]:
        while pages.has_more:
            yield from run(pages.read())

    return tasks()


async def alist_tasks(
    *,
    state: State | Sequence[State] | None = None,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> AsyncIterator[schemas.Task]:
    """Yields the latest try of each job that matches all of the filters, newest first.

    Each is a `dict` like that of `TaskHandle.status`, and `TaskHandle(task["id"])` refers to its
    job. The jobs of a function's aliases come after its own. The token needs the permission `read`.

    Args:
        state: One state or several. `delayed` includes `suspended`, because a suspended task has
            the `state` `delayed`, and the field `wait`.

    Raises:
        ValueError: A filter is empty or `None`. Ignoring it would list the jobs of other keys.
    """
    queries, states = queries_of(filters), state_filter(state)
    pages = Pages(ASYNCIO, client or default_client(), queries, jobs=True, **states)
    while pages.has_more:
        for task in await pages.read():
            yield task
