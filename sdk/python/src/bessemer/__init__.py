"""Tasks, groups and queues on a Bessemer cluster."""

from ._client import Client
from ._context import Attempt, configure, current
from ._errors import (
    ConfigurationError,
    Error,
    GroupFailed,
    NotApplied,
    OutcomeUnknown,
    PartlyApplied,
    PermanentError,
    Rejected,
    ResultTimeout,
    Retry,
    TaskFailed,
    Unavailable,
)
from ._functions import Function, function, task
from ._groups import Group, GroupHandle, group
from ._messages import Message
from ._queues import Queue
from ._tasks import Call, TaskHandle, asubmit_all, submit_all

__version__ = "0.4.0"
__all__ = [
    "Attempt",
    "Call",
    "Client",
    "ConfigurationError",
    "Error",
    "Function",
    "Group",
    "GroupFailed",
    "GroupHandle",
    "Message",
    "NotApplied",
    "OutcomeUnknown",
    "PartlyApplied",
    "PermanentError",
    "Queue",
    "Rejected",
    "ResultTimeout",
    "Retry",
    "TaskFailed",
    "TaskHandle",
    "Unavailable",
    "asubmit_all",
    "configure",
    "current",
    "function",
    "group",
    "submit_all",
    "task",
]
