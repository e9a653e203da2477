"""Reads a job's stream, and applies its restarts."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from . import _operations as operations
from . import _schemas as schemas
from ._wait import Wait


@dataclass(frozen=True)
class StreamEvent:
    """An event of a job's stream, from `TaskHandle.stream`."""

    kind: Literal["item", "progress", "restart", "gap", "end"]
    """An `item` is an emitted value, and `progress` a report. At a `restart`, a new attempt
    replaces earlier items. A `gap` marks missing items, and `end` the end of a job."""
    value: Any
    """For `item`, the value that the job has emitted. Otherwise it is `None`."""
    cursor: str
    """Pass it as `after` to continue behind this event, in any process."""
    task_id: str
    """The id of the first task of the job that the event belongs to."""
    function: str
    """The name of that job's function."""
    is_child: bool
    """Whether that job is a child of the job whose stream you read."""
    at_ms: int
    """When the event was stored, in milliseconds since 1970."""
    step: str | None
    """For `item`, the step in which it was emitted, or `None`."""
    percent: int | None
    """For `progress`, a number from 0 to 100."""
    message: str | None
    """For `progress`, its message."""
    keep_steps: tuple[str, ...]
    """For `restart`, the saved steps whose items stay valid. The job's other items are replaced."""
    count: int | None
    """For `gap`, the number of missing items. It is `None` if the stream is full, so that all
    further items of the attempt are missing."""
    state: str | None
    """For `end`, one of `complete`, `error`, `timed_out` and `cancelled`."""


def event_of(fields: schemas.StreamEvent) -> StreamEvent:
    return StreamEvent(
        kind=fields["kind"],
        # Never unpacked, because a browser reads the same JSON.
        value=json.loads(fields["value"]) if "value" in fields else None,
        cursor=fields["cursor"],
        task_id=fields["task"],
        function=fields["code"],
        is_child=fields.get("child", False),
        at_ms=fields["at_ms"],
        step=fields.get("step"),
        percent=fields.get("percent"),
        message=fields.get("message"),
        keep_steps=tuple(fields.get("keep_steps", ())),
        count=fields.get("count"),
        state=fields.get("state"),
    )


class StreamOutput:
    """Collects the items of a stream, and discards those that a `restart` replaces.

    Pass it every event from the stream's start. Its other methods describe the job whose stream you
    read, or the child with the given `StreamEvent.task_id`.
    """

    def __init__(self) -> None:
        # By the id of each job. The job whose stream is read is also under None.
        self._items: dict[str | None, list[tuple[str | None, Any]]] = {}
        self._with_gap: set[str | None] = set()

    def apply(self, event: StreamEvent) -> None:
        """Adds an item, applies a restart, or notes a gap. It ignores other events."""
        items = self._items.setdefault(event.task_id, [])
        names = {event.task_id} if event.is_child else {event.task_id, None}
        self._items.update(dict.fromkeys(names, items))
        if event.kind == "item":
            items.append((event.step, event.value))
        elif event.kind == "gap":
            self._with_gap |= names
        elif event.kind == "restart":
            kept = set(event.keep_steps)
            items[:] = [item for item in items if item[0] in kept]
            if not kept:  # Otherwise the gap may be inside a step that does not run again.
                self._with_gap -= names

    def values(self, task_id: str | None = None) -> list[Any]:
        """Returns the values that are still valid, oldest first."""
        return [value for _, value in self._items.get(task_id, ())]

    def text(self, task_id: str | None = None) -> str:
        """Returns the strings among those values, joined without a separator."""
        return "".join(value for value in self.values(task_id) if isinstance(value, str))

    def has_gap(self, task_id: str | None = None) -> bool:
        """Returns whether some of those values may be missing."""
        return task_id in self._with_gap


class Reader:
    """Follows one cursor with long polls, which any node can serve."""

    def __init__(self, wait: Wait, task: str, after: str | None, children: bool) -> None:
        if not (after is None or isinstance(after, str)):
            raise TypeError(f"after must be the cursor of an event, not a {type(after).__name__}.")
        self.wait, self.task, self.after, self.children = wait, task, after or None, children
        self.has_ended = self.has_read = self.is_idle = False

    async def read(self) -> Iterator[StreamEvent]:
        wait = self.wait
        if self.is_idle or (self.has_read and time.monotonic() >= wait.deadline):
            await wait.pause(f"The stream of task {self.task} has not ended.")
        request = operations.read_stream(
            self.task, after=self.after, children=self.children or None, wait_ms=wait.poll_ms()
        )
        page = await wait.read(request)
        self.is_idle = not page["events"] and page["next"] == (self.after or "")
        self.after, self.has_ended, self.has_read = page["next"] or None, page["ended"], True
        return map(event_of, page["events"])
