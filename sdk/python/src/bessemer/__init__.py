"""Tasks, groups and queues on a Bessemer cluster."""

__version__ = "0.7.0"

import importlib as _importlib
import typing as _typing

from . import hooks
from ._client import Client
from ._codec import register_type
from ._context import Attempt, configure, current
from ._deletion import Deletion, adelete_tasks, delete_tasks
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
    SoftTimeout,
    StepError,
    TaskFailed,
    Unavailable,
    WaitTimeout,
)
from ._functions import Function, function, task
from ._groups import Group, GroupHandle, group
from ._limits import Limit
from ._listing import alist_tasks, list_tasks
from ._messages import Message
from ._queues import Queue
from ._schedules import Schedule, alist_schedules, list_schedules
from ._serve import serve, serve_async, serving
from ._steps import (
    asleep,
    astep,
    astep_key,
    await_signal,
    await_tasks,
    sleep,
    step,
    step_key,
    wait_signal,
    wait_tasks,
)
from ._tasks import Call, TaskHandle, asubmit_all, submit_all

if _typing.TYPE_CHECKING:
    from ._batch_handler import BatchItem
    from ._streams import StreamEvent, StreamOutput
else:
    # Every task process imports the SDK, and few of them need these modules.
    _LAZY = {"BatchItem": "_batch_handler", "StreamEvent": "_streams", "StreamOutput": "_streams"}

    def __getattr__(name):
        if name not in _LAZY:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(_importlib.import_module(f".{_LAZY[name]}", __name__), name)


__all__ = [
    "Attempt",
    "BatchItem",
    "Call",
    "Client",
    "ConfigurationError",
    "Deletion",
    "Error",
    "Function",
    "Group",
    "GroupFailed",
    "GroupHandle",
    "Limit",
    "Message",
    "NotApplied",
    "OutcomeUnknown",
    "PartlyApplied",
    "PermanentError",
    "Queue",
    "Rejected",
    "ResultTimeout",
    "Retry",
    "Schedule",
    "SoftTimeout",
    "StepError",
    "StreamEvent",
    "StreamOutput",
    "TaskFailed",
    "TaskHandle",
    "Unavailable",
    "WaitTimeout",
    "adelete_tasks",
    "alist_schedules",
    "alist_tasks",
    "asleep",
    "astep",
    "astep_key",
    "asubmit_all",
    "await_signal",
    "await_tasks",
    "configure",
    "current",
    "delete_tasks",
    "function",
    "group",
    "hooks",
    "list_schedules",
    "list_tasks",
    "register_type",
    "serve",
    "serve_async",
    "serving",
    "sleep",
    "step",
    "step_key",
    "submit_all",
    "task",
    "wait_signal",
    "wait_tasks",
]
