"""The running attempt, and the client that a call uses if it names none.

The attempt is a context variable, so a thread that outlives its task never gets a later token.
"""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Awaitable, Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from . import _operations as operations
from ._client import LOG, TIMEOUT_SECONDS_MAX, Client
from ._config import VARIABLES, refuse_while_describing
from ._errors import Error, Retry
from ._io import ASYNCIO, BLOCKING, Io, run
from ._masking import masked
from ._metadata import real_parent
from ._values import Delay, delay_milliseconds

if TYPE_CHECKING:
    from ._group_names import Claim
    from ._journal import Journal
    from ._loops import LoopWait

PROGRESS_BYTES_MAX = 1024
REPORT_SECONDS_MAX = 10
BACKOFF_MS_DEFAULT, BACKOFF_MS_MAX = 5000, 3_600_000


class Attempt:
    """One run of a task. Outside a task, as in a unit test, its ids are empty."""

    def __init__(self, variables: Mapping[str, str], context: object = None) -> None:
        self._variables = variables
        # The loader's task, if it shares its process with others.
        self._shared: Any = getattr(context, "_shared_task", None)
        # What a hook must not wait for on a shared event loop. The call awaits it afterwards.
        self._cleanups: list[Awaitable[object]] = []
        # Set while a function that may use steps is running.
        self._journal: Journal | None = None
        # Set if the function is called outside the event loop.
        self._wait: LoopWait | None = None
        self._has_ended = False
        self._group_claims: dict[str, Claim] = {}
        self.is_suspended = False
        """Whether it has reached an open wait, so that the task continues in a later attempt."""
        # The cluster's own id, which requests with the task's token need.
        self._id = variables.get("TASK_ID", "")
        self.task_id = self._id
        self.original_id = variables.get("TASK_ORIGINAL_ID", self.task_id)
        """The same in every retry of a task, and in every delivery of a message."""
        self.is_retry = self.original_id != self.task_id
        # A job that was submitted in a transaction is known by the id of the submit's handle.
        if early_id := variables.get("TASK_EARLY_ID"):
            self.original_id = early_id
            self.task_id = self.task_id if self.is_retry else early_id
        self.attempt = int(variables.get("TASK_ATTEMPT", 1))
        """1, or higher after a lost runner, a wait or `back_off`. A retry starts at 1 again."""
        self.retry = int(variables.get("TASK_RETRY", 0))
        """The number of earlier tries, or of earlier deliveries of a message."""
        self.retries_left: int | None = int(variables.get("TASK_RETRIES_LEFT", 0))
        """0 in the last try. None for a message."""
        self.is_eager = "BESSEMER_EAGER" in variables
        """Whether `testing.eager` is running it in its submitter."""
        self.key = variables.get("TASK_KEY")
        """The key that the task was given, or has inherited from the task that started it."""
        self.group = variables.get("TASK_GROUP")
        self.reference = variables.get("TASK_REFERENCE")

    def __getstate__(self) -> dict[str, Any]:
        local = dict.fromkeys(("_shared", "_journal", "_wait"))
        return {**vars(self), **local, "_cleanups": [], "_group_claims": {}}

    @property
    def _job_id(self) -> str:
        """As `original_id`, but never an early id, which older SDKs do not know."""
        if "TASK_EARLY_ID" not in self._variables:
            return self.original_id
        return self._variables.get("TASK_ORIGINAL_ID", self._id)

    @property
    def client(self) -> Client:
        """A client with this attempt's token, which stops working when the attempt ends."""
        if Client._substitute or not self.task_id:
            return default_client()
        token, traceparent = map(self._variables.get, ("BESSEMER_TOKEN", "TRACEPARENT"))
        return task_client(token, real_parent(traceparent))

    def progress(self, percent: int | float, message: str = "") -> None:
        """Reports progress, clamped to 0 to 100 and 1 KiB of text. A failure is only logged.

        A worker masks secrets in the text. Outside a cluster it does nothing.
        """
        run(self._progress(BLOCKING, percent, message))

    async def aprogress(self, percent: int | float, message: str = "") -> None:
        """Reports progress, clamped to 0 to 100 and 1 KiB of text. A failure is only logged.

        A worker masks secrets in the text. Outside a cluster it does nothing.
        """
        await self._progress(ASYNCIO, percent, message)

    def back_off(self, retry_after: Delay | None, *, only_key: bool = False) -> Retry:
        """Pauses the starts under the task's shared limit, or else those of its function.

        `retry_after` may be a `Retry-After` header, and None means 5 seconds. The pause lasts an
        hour at most, and a failure is only logged. Raise the result to run the task again after
        the same time, which uses no retry and does not count as a failure.
        """
        return run(self._back_off(BLOCKING, retry_after, only_key))

    async def aback_off(self, retry_after: Delay | None, *, only_key: bool = False) -> Retry:
        """Pauses the starts under the task's shared limit, or else those of its function.

        `retry_after` may be a `Retry-After` header, and None means 5 seconds. The pause lasts an
        hour at most, and a failure is only logged. Raise the result to run the task again after
        the same time, which uses no retry and does not count as a failure.
        """
        return await self._back_off(ASYNCIO, retry_after, only_key)

    async def _back_off(self, io: Io, retry_after: Delay | None, only_key: bool) -> Retry:
        ms = BACKOFF_MS_DEFAULT
        try:
            ms = ms if retry_after is None else delay_milliseconds(retry_after, "retry_after")
        except ValueError:
            if not isinstance(retry_after, str):
                raise
            # The header comes from another server, whose mistake must not prevent the pause.
            LOG.warning("Retry-After %r is invalid, so the pause lasts 5 seconds.", retry_after)
        if ms and self._can_report():
            request = operations.back_off(
                self._id, {"duration_ms": min(ms, BACKOFF_MS_MAX), "only_key": bool(only_key)}
            )
            try:
                await self.client._call(io, request, time.monotonic() + REPORT_SECONDS_MAX)
            except Error as error:
                LOG.warning("Cannot pause the task's limit: %s", error)
        throttled = Retry("rate limited", after=ms / 1000)
        throttled.bessemer_cause = "throttled"
        return throttled

    def _can_report(self) -> bool:
        # An attached process may have found its development cluster without BESSEMER_URL.
        has_cluster = "BESSEMER_URL" in os.environ or "BESSEMER_ATTACH" in os.environ
        return bool(self.task_id) and (self.is_eager or has_cluster)

    async def _progress(self, io: Io, percent: float, message: str) -> None:
        if not self._can_report():
            return
        try:
            # A secret that the limit cuts could not be recognized afterwards.
            text = masked("" if message is None else str(message)).encode(errors="replace")
            message = text[:PROGRESS_BYTES_MAX].decode(errors="ignore")
            # In this order, NaN becomes 0.
            whole = int(min(100, max(0, float(percent))))
            request = operations.set_progress(self._id, {"percent": whole, "message": message})
            await self.client._call(io, request, time.monotonic() + REPORT_SECONDS_MAX)
        except (Error, TypeError, ValueError, OverflowError) as error:
            LOG.warning("Cannot report progress: %s", error)


ATTEMPT: ContextVar[Attempt | None] = ContextVar("bessemer_attempt", default=None)
configured: Client | None = None


def running_attempt() -> Attempt | None:
    """A thread or an asyncio task that outlives its attempt still has it in its context."""
    attempt = ATTEMPT.get()
    return None if attempt is None or attempt._has_ended else attempt


def current() -> Attempt:
    """The attempt that is running this code."""
    if attempt := running_attempt():
        return attempt
    # A worker that is not a handler has a process of its own, with the attempt in its environment.
    is_process = "TASK_ATTEMPT" in os.environ and "PAYLOAD_FILE" in os.environ
    return Attempt(os.environ if is_process else {})


def configure(client: Client | None) -> None:
    """Sets the default client outside tasks. With None, it comes from the environment again."""
    global configured
    configured = client


def task_client(token: str | None = None, traceparent: str | None = None) -> Client:
    """A task must not fail because of an outage that its lease or its grace outlasts."""
    client = Client(token=token, timeout=TIMEOUT_SECONDS_MAX, traceparent=traceparent)
    client._outlasts_outages = True
    return client


@functools.lru_cache(maxsize=1)
def environment_client(*_variables: str | None) -> Client:
    return task_client() if "TASK_ATTEMPT" in os.environ else Client()


def default_client() -> Client:
    if Client._substitute:
        return Client._substitute
    if attempt := running_attempt():
        return attempt.client
    refuse_while_describing()
    return configured or environment_client(*map(os.environ.get, [*VARIABLES, "TASK_ATTEMPT"]))
