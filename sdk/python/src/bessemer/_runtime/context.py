"""The second argument of a handler, through which the SDK also finds its task."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextvars import ContextVar
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .task import Task

# The loader leaves this unset for a task that is alone, because only signals stop such a task.
CURRENT: ContextVar[Task | None] = ContextVar("task", default=None)
# Takes the output of a task that is alone, if earlier tasks have left other writers behind.
OWN_LOG: ContextVar[Callable[[bytes], bool] | None] = ContextVar("own_log", default=None)


class Context:
    """The context object of Lambda, and `task_id`, `attempt` and `token`."""

    _instance = tuple(
        os.environ.get(f"AWS_LAMBDA_{name}")
        for name in ("FUNCTION_MEMORY_SIZE", "LOG_GROUP_NAME", "LOG_STREAM_NAME")
    )

    # Runs a coroutine on the tasks' loop from synchronous code, for SDKs since 0.5.0. A plain
    # handler's context lacks it, and so can still be copied and pickled.
    _wait: Callable[[Any], Any]

    def __init__(self, request_id: str, meta: dict[str, Any]) -> None:
        variables = meta["variables"]
        self.aws_request_id = request_id
        self.invoked_function_arn = meta.get("arn")
        self.function_name = variables.get("AWS_LAMBDA_FUNCTION_NAME") or meta["function"]
        self.function_version = variables.get("AWS_LAMBDA_FUNCTION_VERSION")
        self.memory_limit_in_mb, self.log_group_name, self.log_stream_name = self._instance
        self.identity = SimpleNamespace(cognito_identity_id=None, cognito_identity_pool_id=None)
        self.client_context = SimpleNamespace(custom=variables, env=None, client=None)
        self.tenant_id = None
        self.task_id = variables["TASK_ID"]
        self.attempt = int(variables["TASK_ATTEMPT"])
        self.token = variables.get("BESSEMER_TOKEN")
        self._deadline_ms = int(meta["deadline_ms"])

    @property
    def _shared_task(self) -> Task | None:
        """All SDKs since 0.3.0 use its `soft_limit` and `interruption`, or else SIGALRM."""
        task = CURRENT.get()
        return None if task is None or task.gets_signals else task

    def get_remaining_time_in_millis(self) -> int:
        return max(0, self._deadline_ms - int(time.time() * 1000))

    def log(self, message: object) -> None:
        sys.stdout.write(str(message))
