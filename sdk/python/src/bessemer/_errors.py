"""The errors that the SDK raises, and the two that a task raises to control its retries."""

from __future__ import annotations

from collections.abc import Sequence

from ._values import Duration, delay_milliseconds


class Error(Exception):
    """The base class of the errors that the SDK raises."""


class ConfigurationError(Error):
    """The URL, project, token or CA is missing or invalid, or `serve` is not set up correctly."""


class Rejected(Error):
    """The cluster refused the request.

    Attributes:
        code: The error's code, such as `CodeMissing`. Look it up in docs/errors/README.md.
        status: The HTTP status of the response.
    """

    def __init__(self, message: str, code: str = "", status: int = 0) -> None:
        super().__init__(message)
        self.code, self.status = code, status


class Unavailable(Error):
    """No node served the request in time, or `serve` lost its worker.

    A read is safe to repeat. A write raises one of the subclasses `NotApplied` and
    `OutcomeUnknown`.
    """


class NotApplied(Unavailable):
    """The write was not applied and never will be, so it is safe to repeat."""


class OutcomeUnknown(Unavailable):
    """The write may have been applied. Repeat it only with the error's `idempotency_key`."""

    def __init__(self, message: str, idempotency_key: str = "") -> None:
        super().__init__(message)
        self.idempotency_key = idempotency_key
        """Pass it to `Function.options`, `submit_all`, `Queue.post` or `Group.submit`. If the SDK
        generated the key, the cluster remembers it for 5 minutes from the first request."""


class PartlyApplied(Error):
    """A batch of more than 1,000 items or 252 KiB needed several requests, and a later one failed.

    Read the reason from `__cause__`. If you gave the batch an `idempotency_key`, you can repeat the
    whole batch.
    """

    def __init__(self, message: str, ids: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.ids = list(ids)
        """The ids of what the earlier requests created."""


class TaskFailed(Error):
    """The job's last task failed, timed out or was cancelled.

    The details need the `read` permission. In a group, only the first 100 failures have a type and
    a traceback.
    """

    bessemer_cause = "child_failed"

    def __init__(self, message: str, task_id: str = "") -> None:
        super().__init__(message)
        self.task_id = task_id
        """The id of that task, with which you can read its log."""
        self.state = ""
        """How that task ended: `error`, `timed_out` or `cancelled`. Empty if it is unknown."""
        self.superseded = False
        """Whether the job was cancelled because a newer one has superseded it or its parent."""
        self.error_type = ""
        """The class name of the function's exception. Empty if it is unknown."""
        self.traceback = ""
        """That exception's traceback, with secrets masked. Empty if it is unknown."""


class GroupFailed(Error):
    """A group was cancelled, or failed without creating its callback."""

    bessemer_cause = "child_failed"


class ResultTimeout(Error, TimeoutError):
    """Your wait for the result has timed out, but the task or group continues.

    Wait again, or cancel it.
    """


class SoftTimeout(Exception):
    """Raised once inside a function that has run for its `soft_timeout`.

    The function can then clean up before its `timeout` stops it. If the task has its process to
    itself, the SDK uses `SIGALRM` for this. In an `async def` function, the exception is raised at
    an `await`.
    """


class Retry(Exception):
    """Raise it to fail this try, and to ask for a retry.

    That uses one of the function's `retries`. A function that sets none can raise it 100 times.

    Args:
        message: The message of the failed try.
        after: The delay before the retry, which may be the value of a `Retry-After` header. By
            default, the function's retry delay applies.
    """

    bessemer_cause = "retry_requested"

    def __init__(self, message: str = "retry requested", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.bessemer_retry = None if after is None else delay_milliseconds(after, "after") / 1000


class PermanentError(Exception):
    """Raise it, or a subclass, to fail the task without a retry."""

    bessemer_retry = False


def unfit(message: str) -> PermanentError:
    """The cluster lets a job that has fit some version of its function wait for another worker."""
    error = PermanentError(message)
    vars(error)["bessemer_cause"] = "unfit"
    return error


class Mismatch(TypeError):
    """The part of a value at `path` does not fit its annotation."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason, self.path = reason, path

    def __str__(self) -> str:
        return f"{self.path} {self.reason.removesuffix('.')}."

    def at(self, step: str) -> Mismatch:
        """The same error, for the value that has this one at `step`."""
        return Mismatch(self.reason, step + self.path[:200])


class StepError(Error, PermanentError):
    """A step or a wait is misused, or exceeds a limit. The task fails without a retry."""


class WaitTimeout(Error, PermanentError):
    """A durable wait reached its timeout. That outcome is saved, so a retry cannot change it."""

    bessemer_cause = "wait_timed_out"
