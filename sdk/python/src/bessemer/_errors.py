"""The errors that the SDK raises, and the two that a task raises to control its retries."""

from __future__ import annotations

from collections.abc import Sequence

from ._values import Duration, delay_milliseconds


class Error(Exception):
    """The base class of the errors that the SDK raises."""


class ConfigurationError(Error):
    """The URL, project, token or CA is missing or invalid, or `serve` is not set up correctly."""


class Rejected(Error):
    """The cluster refused the request. `code`, such as `CodeMissing`, has a page in the manual."""

    def __init__(self, message: str, code: str = "", status: int = 0) -> None:
        super().__init__(message)
        self.code, self.status = code, status


class Unavailable(Error):
    """No node served the request in time, or `serve` lost its worker.

    A write raises one of the two subclasses.
    """


class NotApplied(Unavailable):
    """The write was not applied and never will be, so it is safe to repeat."""


class OutcomeUnknown(Unavailable):
    """The write may have been applied. Repeat it only with `idempotency_key`."""

    def __init__(self, message: str, idempotency_key: str = "") -> None:
        super().__init__(message)
        self.idempotency_key = idempotency_key


class PartlyApplied(Error):
    """A batch needed several requests. The first ones created `ids`; `__cause__` ended the next."""

    def __init__(self, message: str, ids: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.ids = list(ids)


class TaskFailed(Error):
    """A task's last try, `task_id`, failed, timed out or was cancelled."""

    bessemer_cause = "child_failed"

    def __init__(self, message: str, task_id: str = "") -> None:
        super().__init__(message)
        self.task_id = task_id
        self.error_type = ""
        """The class name of the function's exception. Empty if it is unknown."""
        self.traceback = ""
        """That exception's traceback, with secrets masked. Empty if it is unknown."""


class GroupFailed(Error):
    """A group was cancelled, or failed without creating its callback."""

    bessemer_cause = "child_failed"


class ResultTimeout(Error, TimeoutError):
    """The wait for a result is over. The task or group continues."""


class SoftTimeout(Exception):
    """Raised inside a function that has run for its `soft_timeout`."""


class Retry(Exception):
    """Raise it to run the task again, optionally `after` a delay.

    That uses one of the function's `retries`. A function that sets none can raise it 100 times.
    """

    bessemer_cause = "retry_requested"

    def __init__(self, message: str = "retry requested", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.bessemer_retry = None if after is None else delay_milliseconds(after, "after") / 1000


class PermanentError(Exception):
    """Raise it, or a subclass, to fail without a retry."""

    bessemer_retry = False


class StepError(Error, PermanentError):
    """A step or a wait is misused, or exceeds a limit. The task fails without a retry."""


class WaitTimeout(Error, PermanentError):
    """A durable wait reached its timeout. That outcome is saved, so a retry cannot change it."""

    bessemer_cause = "wait_timed_out"
