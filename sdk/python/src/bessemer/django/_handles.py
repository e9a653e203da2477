"""The handles of a submit that is part of a transaction. They exist before their tasks do."""

from __future__ import annotations

import asyncio
import math
import time
from typing import TYPE_CHECKING, Any

from .. import _operations as operations
from .._client import Client
from .._errors import Error, Rejected, Unavailable
from .._groups import GroupHandle
from .._http import Response
from .._io import BLOCKING, Io, run
from .._request import Request
from .._tasks import TaskHandle

if TYPE_CHECKING:
    from ._submits import Submission

POLL_SECONDS = 0.5
UNCOMMITTED = (
    "The job was submitted in a transaction that has not committed, so it does not exist yet. "
    "Use its handle after the commit. To run a job at once, use invoke or options(immediate=True)."
)
ROLLED_BACK = "The job does not exist, because the transaction that submitted it was rolled back."


class WaitingClient(Client):
    """Holds each request back until the submit has reached the cluster."""

    def __init__(self, submission: Submission) -> None:
        vars(self).update(vars(submission.client))
        self.submission = submission

    async def _send(self, io: Io, request: Request[Any], until: float = math.inf) -> Response:
        submission, started = self.submission, time.monotonic()
        if submission.is_open():
            raise Error(UNCOMMITTED)
        while (outbox := submission.outbox) and (row := submission.row) and not self._substitute:
            read = outbox.unsent
            found = read(row.id) if io is BLOCKING else await asyncio.to_thread(read, row.id)
            if not found:
                submission.outbox = None
            elif found.refused:
                message = f"Outbox row {row.id} is refused, and will be tried again. {found.error}"
                code = found.error.partition(":")[0]
                raise Rejected(message, code if code.isalpha() else "")
            elif time.monotonic() + POLL_SECONDS >= min(until, started + self._timeout):
                raise Unavailable(f"The job still waits in row {row.id} of {outbox.name}.")
            else:
                await io.sleep(POLL_SECONDS)
        try:
            return await submission.client._send(io, request, until)
        except Rejected as error:
            if error.status == 404 and submission.is_rolled_back():
                raise Rejected(ROLLED_BACK, error.code, error.status) from None
            raise


class MergeableHandle(TaskHandle[Any]):
    """Only the cluster knows whether `unique` or `once` has found an earlier task."""

    def __init__(self, id: str, *, client: Client) -> None:
        super().__init__(id, client=client)
        del self.existed

    def __getattr__(self, name: str) -> bool:
        if name != "existed":
            raise AttributeError(f"'TaskHandle' object has no attribute {name!r}")
        task = run(self._client._call(BLOCKING, operations.get_task(self.id)))
        self.existed = task.get("early_id") != self.id
        return self.existed


def handles_of(submission: Submission) -> list[Any]:
    client, prepared = WaitingClient(submission), submission.prepared
    if prepared.group:
        return [GroupHandle(prepared.group.name, client=client)]
    return [
        (MergeableHandle if task.get("unique") or task.get("once") else TaskHandle)(
            task["early_id"], client=client
        )
        for request in prepared.requests
        for task in request.tasks()
    ]
