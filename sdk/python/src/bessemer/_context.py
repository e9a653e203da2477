"""The running attempt, and the client that a call uses if it names none.

The attempt is a context variable, so a thread that outlives its task never gets a later token.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping
from contextvars import ContextVar

from . import _operations as operations
from ._client import Client
from ._config import VARIABLES, refuse_while_describing
from ._io import ASYNCIO, BLOCKING, Io, run


class Attempt:
    """One run of a task. Outside a task, as in a unit test, its ids are empty."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._variables = variables
        self.task_id = variables.get("TASK_ID", "")
        self.original_id = variables.get("TASK_ORIGINAL_ID", self.task_id)
        """The same in every retry of a task, and in every delivery of a message."""
        self.attempt = int(variables.get("TASK_ATTEMPT", 1))
        """1, or higher if a runner was lost. A retry is a new task, and starts at 1."""
        self.is_retry = self.original_id != self.task_id
        self.group = variables.get("TASK_GROUP")

    @property
    def client(self) -> Client:
        """A client with this attempt's token, which stops working when the attempt ends."""
        token, traceparent = map(self._variables.get, ("BESSEMER_TOKEN", "TRACEPARENT"))
        return Client(token=token, traceparent=traceparent) if self.task_id else default_client()

    def progress(self, percent: int, message: str = "") -> None:
        """Reports progress from 0 to 100. Outside a cluster it does nothing."""
        run(self._progress(BLOCKING, percent, message))

    async def aprogress(self, percent: int, message: str = "") -> None:
        await self._progress(ASYNCIO, percent, message)

    async def _progress(self, io: Io, percent: int, message: str) -> None:
        if self.task_id and "BESSEMER_URL" in os.environ:
            await self.client._call(
                io,
                operations.set_progress(
                    self.task_id, {"percent": int(percent), "message": message}
                ),
            )


ATTEMPT: ContextVar[Attempt | None] = ContextVar("bessemer_attempt", default=None)
configured: Client | None = None


def current() -> Attempt:
    """The attempt that is running this code."""
    # A worker that is not a handler has a process of its own, with the attempt in its environment.
    is_process = "TASK_ATTEMPT" in os.environ and "PAYLOAD_FILE" in os.environ
    return ATTEMPT.get() or Attempt(os.environ if is_process else {})


def configure(client: Client | None) -> None:
    """Sets the default client outside tasks. With None, it comes from the environment again."""
    global configured
    configured = client


@functools.lru_cache(maxsize=1)
def environment_client(*_variables: str | None) -> Client:
    return Client()


def default_client() -> Client:
    if attempt := ATTEMPT.get():
        return attempt.client
    refuse_while_describing()
    return configured or environment_client(*map(os.environ.get, VARIABLES))
