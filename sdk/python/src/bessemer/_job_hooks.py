"""The functions that `Function.on_failure` and `Function.on_cancel` register.

The cluster gives a hook's task the payload of the job, and describes its end in `BESSEMER_ENDED`.
"""

from __future__ import annotations

import contextlib
import inspect
import json
import re
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any, cast

from . import _operations as operations
from . import _schemas as schemas
from ._codec import Arguments
from ._context import Attempt
from ._discovery import place
from ._errors import PermanentError, Rejected, TaskFailed
from ._functions import Function
from ._io import Io
from ._settings import Settings
from ._tasks import failure_of_task, with_error
from ._worker import Handler

# A hook runs where its job runs, and its copy of the arguments is kept no longer than theirs.
INHERITED = (
    *("codec", "pool", "allow", "secrets", "memory_mib", "cpus", "disk_mib", "shm_mib", "volumes"),
    *("keep_successes", "keep_failures"),
)
DERIVED = ("name", "aliases", "batch", "batch_wait")


class HookHandler(Handler):
    def __init__(
        self, name: str, function: Callable[..., Any], settings: Settings, job: Handler
    ) -> None:
        super().__init__(name, function, settings)
        self.job = job

    def describe_arguments(self) -> None:
        """Its payload is that of the job, whose signature decides what fits."""

    def check_signature(self) -> None:
        if self.job.is_decorated:  # Its decorator may supply arguments.
            return
        parameters = self.job.signature.parameters.values()
        args = [one.name for one in parameters if one.kind <= one.POSITIONAL_OR_KEYWORD]
        keywords = [one.name for one in parameters if one.kind == one.KEYWORD_ONLY]
        has_rest = len(args) + len(keywords) < len(parameters)
        bind = self.inner.bind_partial if has_rest else self.bind_all
        try:
            bind(None, *args, **dict.fromkeys(keywords))
        except TypeError:
            wanted = ", ".join(["error", *args, *(["*", *keywords] if keywords else [])])
            raise TypeError(
                f"{self.name} gets the error and the arguments of {self.job.name}(). "
                f"Give it the parameters ({wanted})."
            ) from None

    def bind_all(self, /, *args: Any, **kwargs: Any) -> inspect.BoundArguments:
        return self.bind(args, kwargs)

    async def call_all(self, io: Io, event: Any, new_attempt: Callable[[], Attempt]) -> Any:
        attempt = new_attempt()
        if not (text := attempt._variables.get("BESSEMER_ENDED")):
            raise PermanentError(f"{self.name} runs when a job ends. Submit {self.job.name}.")
        ended = json.loads(text)
        error = failure_of_task(ended["task"], ended["function"], ended["state"], ended["message"])
        error.error_type, error.superseded = ended["type"], ended["superseded"]
        task = cast("schemas.Task", {})
        with contextlib.suppress(Rejected):
            task = await attempt.client._call(io, operations.get_task(error.task_id))
            with_error(error, task)
        args, kwargs = await self.job_arguments(io, event, attempt, task, error)
        return await self.call(attempt, args, kwargs, self.run_durable)

    async def job_arguments(
        self, io: Io, event: Any, attempt: Attempt, task: schemas.Task, error: TaskFailed
    ) -> Arguments:
        """Reads the payload as the job's `task` did, which may have had a schedule or a group."""
        origin = {"SCHEDULE_ID": task["schedule"]} if "schedule" in task else {}
        reader = Attempt({**attempt._variables, **origin})
        args, kwargs = await self.job.fitting(io, event, reader, task.get("group"))
        if not self.job.is_decorated:
            # The hook gets the same arguments however the caller has written them.
            bound = self.job.signature.bind(*args, **kwargs)
            bound.apply_defaults()
            args, kwargs = bound.args, bound.kwargs
        self.require_shape([error, *args], kwargs)
        return [error, *args], kwargs


def importing_module() -> dict[str, Any]:
    """The globals of the module whose import is running this code."""
    frame: FrameType = sys._getframe()
    while frame.f_code.co_name != "<module>" and frame.f_back:
        frame = frame.f_back
    return frame.f_globals


def register(
    job: Function[..., Any, Any], kind: str, function: Callable[..., Any], given: Settings
) -> None:
    if derived := [name for name in DERIVED if name in given]:
        raise TypeError(f"A hook cannot have the setting {derived[0]}.")
    if isinstance(function, Function) or not callable(function):
        raise TypeError(f"@{job.name}.{kind} takes a plain function, without @bessemer.task.")
    if (earlier := job._hooks.get(kind)) and place(earlier[1]) != place(function):
        raise TypeError(f"{job.name} already has an {kind} hook, at {place(earlier[1])}.")
    name = f"{job.name}.{kind}"
    settings: Any = {key: value for key, value in job._given.items() if key in INHERITED}
    settings.update(given, name=name)
    if aliases := job._settings.get("aliases"):
        settings["aliases"] = [f"{alias}.{kind}" for alias in aliases]
    handler = HookHandler(name, function, settings, job._handler)
    handler.check_signature()
    hook: Function[..., Any, Any] = Function(function, settings)
    hook._handler = handler
    # A process finds a function as an attribute of a module, and the decorator returns no hook.
    module, attribute = importing_module(), "_bessemer_" + re.sub(r"\W", "_", name, flags=re.ASCII)
    while getattr(module.get(attribute), "name", name) != name:
        attribute += "_"
    module[attribute] = hook
    job._hooks[kind] = f"{module.get('__name__')}.{attribute}", hook
    job._settings[kind] = f"code:{name}"
