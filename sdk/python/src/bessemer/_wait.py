"""The caller's timeout for a result, across long polls and outages."""

from __future__ import annotations

import math
import time
from typing import Any, TypeVar, cast
from urllib.parse import unquote

from . import _operations as operations
from ._client import Client
from ._errors import Rejected, ResultTimeout, Unavailable
from ._http import Response
from ._io import Io
from ._request import Request
from ._values import Duration, milliseconds

T = TypeVar("T")

POLL_SECONDS_MAX = 20
# For the last response, so that a timeout of 0 still gets a result that is ready.
GRACE_SECONDS = 2
PAUSE_SECONDS = 0.1
# A node that has lost its leader would not see the end of the task.
LOCAL_POLL_MS = 1000
SOURCE_HEADERS = {name: f"bessemer-task-{name}" for name in ("code", "group", "tracestate")}


class Wait:
    def __init__(self, io: Io, client: Client, timeout: Duration | None) -> None:
        self.io, self.client = io, client
        self.seconds = math.inf if timeout is None else milliseconds(timeout, "timeout") / 1000
        self.deadline = time.monotonic() + self.seconds

    def poll_ms(self) -> int:
        return math.ceil(1000 * max(0, min(POLL_SECONDS_MAX, self.deadline - time.monotonic())))

    def request_deadline(self) -> float:
        return max(self.deadline, time.monotonic()) + GRACE_SECONDS

    async def pause(self, status: str) -> None:
        """Call it between polls, which a draining node ends at once. Raises ResultTimeout."""
        if time.monotonic() >= self.deadline:
            raise ResultTimeout(f"No result after {self.seconds:g} s. {status}")
        await self.io.sleep(PAUSE_SECONDS)

    async def response(self, request: Request[Any]) -> Response:
        while True:
            try:
                return await self.client._send(self.io, request, self.request_deadline())
            except Unavailable as error:
                if self.deadline == math.inf and not self.client._cluster.is_known():
                    raise
                await self.pause(str(error))

    async def read(self, request: Request[T]) -> T:
        return cast("T", (await self.response(request)).value)

    async def quick_result(self, id: str) -> tuple[bytes, dict[str, str]] | None:
        """The result of a task that completes soon, and the task's fields that decode it.

        It takes one request. Success is final, so a node reports it without a round trip to the
        leader.
        """
        if Client._substitute:
            return None
        wait_ms = min(LOCAL_POLL_MS, self.poll_ms())
        try:
            found = await self.response(operations.get_task_result(id, stale=True, wait_ms=wait_ms))
        except Rejected as error:
            if error.status != 404:
                raise
            return None
        headers = found.headers
        if headers.get("bessemer-task-state") != "complete":
            return None
        given = SOURCE_HEADERS.items()
        return found.body, {name: unquote(headers[key]) for name, key in given if key in headers}
