"""What earlier attempts have saved, with a bounded part of its values in memory."""

from __future__ import annotations

import sys

from . import _operations as operations
from . import _schemas as schemas
from ._context import Attempt
from ._io import Io

HELD_BYTES_MAX = 8 << 20
# A preview ends with it if its value was cut. No JSON text does.
CUT = "…"


class SavedSteps:
    """Invariant: only one caller at a time is inside `load`, `take` or `take_held`."""

    def __init__(self, attempt: Attempt) -> None:
        self.attempt = attempt
        self.rows: dict[str, schemas.Step] = {}
        """Every saved step and wait, without its value."""
        self.pages: dict[str, str | None] = {}
        """The cursor of the page of each value that has not been taken."""
        self.values: dict[str, str] = {}
        """Some of those values, in the order in which they were read."""
        self.held_bytes = 0

    async def read(self, io: Io, cursor: str | None, preview: bool) -> schemas.ListStepsResponse:
        # A stale read has the steps of earlier attempts. A script also needs those of its own
        # attempt, which an earlier process may have saved.
        stale = True if self.attempt._journal else None
        request = operations.list_steps(
            self.attempt._id, previous=cursor, preview=preview or None, stale=stale
        )
        return await self.attempt.client._call(io, request)

    async def load(self, io: Io) -> str:
        """Returns the id of the run. It keeps the first values, which a replay needs first."""
        cursor = None
        while True:
            page = await self.read(io, cursor, preview=self.held_bytes >= HELD_BYTES_MAX)
            for step in page["steps"]:
                self.rows[step["name"]] = step
                if "value" in step:
                    self.pages[step["name"]] = cursor
                    self.hold(step)
                    del step["value"]
            if not (cursor := page.get("next")):
                return page["run"]

    def hold(self, step: schemas.Step) -> None:
        name = step["name"]
        if name in self.pages and name not in self.values and not step["value"].endswith(CUT):
            self.values[name] = step["value"]
            self.held_bytes += sys.getsizeof(step["value"])

    def drop(self, name: str) -> str:
        value = self.values.pop(name)
        self.held_bytes -= sys.getsizeof(value)
        return value

    async def take(self, io: Io, name: str) -> str:
        """Returns a value of `pages`, and forgets it."""
        cursor = self.pages[name]
        # A page ends earlier than it did if one of its waits has got a value since.
        while name not in self.values:
            while self.held_bytes > HELD_BYTES_MAX:
                self.drop(next(iter(self.values)))
            page = await self.read(io, cursor, preview=False)
            for step in page["steps"]:
                self.hold(step)
            cursor = page.get("next")
            assert cursor or name in self.values, "a journal keeps its steps while its job runs"
        return self.take_held(name)

    def take_held(self, name: str) -> str:
        """The same for one of `values`."""
        del self.pages[name]
        return self.drop(name)
