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
from ._errors import Error, Retry, StepError
from ._io import ASYNCIO, BLOCKING, Io, run
from ._masking import masked
from ._metadata import real_parent
from ._outlet import PROCESS_OUTLET, Outlet
from ._values import Delay, delay_milliseconds

if TYPE_CHECKING:
    from ._batch_handler import BatchItem
    from ._group_names import Claim
    from ._journal import Journal
    from ._loops import LoopWait

PROGRESS_BYTES_MAX = 1024
REPORT_SECONDS_MAX = 10
BACKOFF_MS_DEFAULT, BACKOFF_MS_MAX = 5000, 3_600_000


class Attempt:
    """Describes the running attempt of a task. `bessemer.current()` returns it.

    Outside a task, as in a unit test, its ids are empty.
    """

    def __init__(
        self, variables: Mapping[str, str], context: object = None, outlet: Outlet | None = None
    ) -> None:
        self._variables = variables
        self._outlet = outlet or Outlet()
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
        # The name of the running function, if that has `batch`.
        self._batch_function = ""
        self.items: list[BatchItem] = []
        """In a function that has `batch`, a `BatchItem` for each entry of its list, and otherwise
        empty. The other attributes, the log and the progress are then those of the first task."""
        self.is_suspended = False
        """Whether the function has reached an open wait, so that the task continues in a later
        attempt."""
        # The cluster's own id, which requests with the task's token need.
        self._id = variables.get("TASK_ID", "")
        self.task_id = self._id
        """The id of the running task. Each retry is a new task with a new id."""
        self.original_id = variables.get("TASK_ORIGINAL_ID", self.task_id)
        """The `id` of the handle whose submit created the job. It is the same in every retry of a
        job, and in every delivery of a message."""
        self.is_retry = self.original_id != self.task_id
        """Whether the task is a retry of an earlier task."""
        # A job that was submitted in a transaction is known by the id of the submit's handle.
        if early_id := variables.get("TASK_EARLY_ID"):
            self.original_id = early_id
            self.task_id = self.task_id if self.is_retry else early_id
        self.attempt = int(variables.get("TASK_ATTEMPT", 1))
        """The number of the attempt. It is 1, or higher after a lost runner, a wait or `back_off`.
        A retry starts at 1 again."""
        self.retry = int(variables.get("TASK_RETRY", 0))
        """It is 0 in the job's first task, 1 in its first retry, and so on. If the function is
        processing a queue's message, this is the number of earlier deliveries of the message."""
        self.retries_left: int | None = int(variables.get("TASK_RETRIES_LEFT", 0))
        """The number of the function's `retries` that remain. It is 0 if the function sets none,
        although `Retry` still runs it again. It is `None` if the function is processing a message.
        """
        self.is_eager = "BESSEMER_EAGER" in variables
        """Whether `testing.eager` is running the task inside its submit."""
        self.key = variables.get("TASK_KEY")
        """The key that the task was given, or has inherited from the task that started it, or
        `None`."""
        self.group = variables.get("TASK_GROUP")
        """The name of the task's group, or `None`."""
        self.reference = variables.get("TASK_REFERENCE")
        """The `reference` that the task was submitted with, or `None`."""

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

    def emit(self, value: object) -> None:
        """Adds a JSON value to the job's stream, which `TaskHandle.stream` reads.

        It only buffers the value, so `async def` functions call it too. The first item is sent at
        once, and later ones together every 100 ms. The SDK stores all items before it saves a step,
        waits, reports progress or ends the attempt.

        A stream holds about 8 MiB. Further items become a `gap`, as do those that exceed the buffer
        during an outage, and the job continues. Secrets are not masked. Outside a cluster, the
        method only checks the value.

        Raises:
            TypeError: The value is not JSON. The typed codec does not apply.
            ValueError: The value has more than 64 KiB of JSON.
            Error: The function has `batch`, the attempt has ended, or the call comes from another
                process or from a thread that has neither the task's context nor this object.
        """
        from ._stream_writer import emit

        emit(self, value)

    def progress(self, percent: int | float, message: str = "") -> None:
        """Reports the task's progress. Outside a cluster, it does nothing.

        The SDK tries for up to 10 seconds. If the report fails, the SDK logs the failure and raises
        nothing.

        Args:
            percent: It is clamped to the range 0 to 100.
            message: It is cut at 1 KiB. A worker masks secrets in it.
        """
        run(self._progress(BLOCKING, percent, message))

    async def aprogress(self, percent: int | float, message: str = "") -> None:
        """Reports the task's progress. Outside a cluster, it does nothing.

        The SDK tries for up to 10 seconds. If the report fails, the SDK logs the failure and raises
        nothing.

        Args:
            percent: It is clamped to the range 0 to 100.
            message: It is cut at 1 KiB. A worker masks secrets in it.
        """
        await self._progress(ASYNCIO, percent, message)

    def back_off(self, retry_after: Delay | None, *, only_key: bool = False) -> Retry:
        """Pauses the task's shared limit, or the function itself if it has no shared limit.

        It returns a `Retry` with the same delay. Raising that runs the task again, which uses no
        retry and does not count as a failure. If you do not raise it, the task continues.

        The call needs no permission, and never shortens an earlier pause. If the request fails for
        10 seconds, or if you set `only_key` in a task without a key, the SDK logs a warning and
        still returns the `Retry`.

        Args:
            retry_after: How long no task starts, up to one hour. It may be the text of a
                `Retry-After` header. `None` means 5 seconds.
            only_key: Pauses only the tasks with this task's key.
        """
        return run(self._back_off(BLOCKING, retry_after, only_key))

    async def aback_off(self, retry_after: Delay | None, *, only_key: bool = False) -> Retry:
        """Pauses the task's shared limit, or the function itself if it has no shared limit.

        It returns a `Retry` with the same delay. Raising that runs the task again, which uses no
        retry and does not count as a failure. If you do not raise it, the task continues.

        The call needs no permission, and never shortens an earlier pause. If the request fails for
        10 seconds, or if you set `only_key` in a task without a key, the SDK logs a warning and
        still returns the `Retry`.

        Args:
            retry_after: How long no task starts, up to one hour. It may be the text of a
                `Retry-After` header. `None` means 5 seconds.
            only_key: Pauses only the tasks with this task's key.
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

    def _refuse_in_batch(self, call: str) -> None:
        if self._batch_function:
            raise StepError(
                f"{call} cannot be used in {self._batch_function}(), because one call of a "
                "function that has batch serves several jobs. Move it to a function without batch."
            )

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
            deadline = time.monotonic() + REPORT_SECONDS_MAX
            await self._outlet.flush(io, deadline)  # The report follows the items in the stream.
            await self.client._call(io, request, deadline)
        except (Error, TypeError, ValueError, OverflowError) as error:
            LOG.warning("Cannot report progress: %s", error)


ATTEMPT: ContextVar[Attempt | None] = ContextVar("bessemer_attempt", default=None)
configured: Client | None = None


def running_attempt() -> Attempt | None:
    """A thread or an asyncio task that outlives its attempt still has it in its context."""
    attempt = ATTEMPT.get()
    return None if attempt is None or attempt._has_ended else attempt


def current() -> Attempt:
    """Returns the attempt that is running this code.

    In a thread that outlives its attempt, it no longer returns that attempt.
    """
    if attempt := running_attempt():
        return attempt
    # A worker that is not a handler has a process of its own, with the attempt in its environment.
    is_process = "TASK_ATTEMPT" in os.environ and "PAYLOAD_FILE" in os.environ
    return Attempt(os.environ if is_process else {}, None, PROCESS_OUTLET)


def configure(client: Client | None) -> None:
    """Replaces the default client. With `None`, the default comes from the environment again.

    Inside a task, the default client always uses the task's own token.
    """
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
