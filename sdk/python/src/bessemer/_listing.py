"""Lists the jobs that match a filter."""

from __future__ import annotations

import math
import typing
from collections import deque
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


class Source:
    """The tasks of one query that have been read, and not yet returned."""

    def __init__(self, query: dict[str, Any]) -> None:
        self.query, self.has_next = query, True
        self.tasks: deque[schemas.Task] = deque()

    @property
    def needs_page(self) -> bool:
        return self.has_next and not self.tasks


class Pages:
    """Merges the tasks of several queries, newest first, so that one cursor continues them all."""

    def __init__(
        self,
        io: Io,
        client: Client,
        queries: Sequence[dict[str, Any]],
        limit: float = math.inf,
        **common: Any,
    ) -> None:
        self.io, self.client, self.left = io, client, limit
        self.sources = [Source({**query, **common}) for query in queries]

    @property
    def has_more(self) -> bool:
        return self.left > 0 and any(one.has_next or one.tasks for one in self.sources)

    async def read(self) -> list[schemas.Task]:
        """The result may be empty although more tasks follow."""
        count = int(min(PAGE_TASKS_MAX, self.left))
        for source in self.sources:
            if source.needs_page:
                await self.fill(source, count)
        tasks: list[schemas.Task] = []
        while len(tasks) < count and not any(one.needs_page for one in self.sources):
            if not (heads := [one.tasks for one in self.sources if one.tasks]):
                break
            tasks.append(max(heads, key=lambda it: (it[0]["created_at_ms"], it[0]["id"])).popleft())
        self.left -= len(tasks)
        return tasks

    async def fill(self, source: Source, count: int) -> None:
        request = operations.list_tasks(**source.query, per_page=count)
        try:
            page = await self.client._call(self.io, request)
        except Rejected as error:
            # No worker may have registered an alias or a hook yet.
            if source is self.sources[0] or error.code != "CodeMissing":
                raise
            page = {"tasks": []}
        source.tasks.extend(page["tasks"])
        source.query["previous"], source.has_next = page.get("next"), bool(page.get("next"))


def selection(limit: int | None, after: str | None, children: bool) -> dict[str, Any]:
    """The arguments of `Pages` for a list of jobs."""
    if not (limit is None or (isinstance(limit, int) and limit is not True and limit >= 1)):
        raise ValueError(f"limit must be a whole number of 1 or more, not {limit!r}")
    if not (after is None or (isinstance(after, str) and after)):
        raise ValueError(f"after must be the id of a task, not {after!r}")
    query = {"jobs": True, "previous": after, "no_children": not children or None}
    return {**query, "limit": limit or math.inf}


def list_tasks(
    *,
    state: State | Sequence[State] | None = None,
    limit: int | None = None,
    after: str | None = None,
    children: bool = True,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> Iterator[schemas.Task]:
    """Yields the latest try of each job that matches all of the filters, newest first.

    Each is a `dict` like that of `TaskHandle.status`, and `TaskHandle(task["id"])` refers to its
    job. The token needs the permission `read`.

    Args:
        state: One state or several. `delayed` includes `suspended`, because a suspended task has
            the `state` `delayed`, and the field `wait`.
        limit: The maximum number of jobs. By default, it yields all of them.
        after: The `id` of the last job of the previous page. Only older jobs follow.
        children: With `False`, it leaves out hooks, and the jobs that other jobs have started.

    Raises:
        ValueError: A filter is empty or `None`. Ignoring it would list the jobs of other keys.
    """
    queries, common = queries_of(filters), state_filter(state) | selection(limit, after, children)
    pages = Pages(BLOCKING, client or default_client(), queries, **common)

    def tasks() -> Iterator[schemas.Task]:
        while pages.has_more:
            yield from run(pages.read())

    return tasks()


async def alist_tasks(
    *,
    state: State | Sequence[State] | None = None,
    limit: int | None = None,
    after: str | None = None,
    children: bool = True,
    client: Client | None = None,
    **filters: Unpack[Filters],
) -> AsyncIterator[schemas.Task]:
    """Yields the latest try of each job that matches all of the filters, newest first.

    Each is a `dict` like that of `TaskHandle.status`, and `TaskHandle(task["id"])` refers to its
    job. The token needs the permission `read`.

    Args:
        state: One state or several. `delayed` includes `suspended`, because a suspended task has
            the `state` `delayed`, and the field `wait`.
        limit: The maximum number of jobs. By default, it yields all of them.
        after: The `id` of the last job of the previous page. Only older jobs follow.
        children: With `False`, it leaves out hooks, and the jobs that other jobs have started.

    Raises:
        ValueError: A filter is empty or `None`. Ignoring it would list the jobs of other keys.
    """
    queries, common = queries_of(filters), state_filter(state) | selection(limit, after, children)
    pages = Pages(ASYNCIO, client or default_client(), queries, **common)
    while pages.has_more:
        for task in await pages.read():
            yield task
