"""The backend of `django.tasks`. Each task is a function that is named after its import path."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import json
import socket
import sys
import time
import traceback
from collections.abc import Callable
from typing import Any, cast

from asgiref.sync import async_to_sync, sync_to_async
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules, import_string

from .. import Call, Function, PermanentError, _callables, current
from .._codec import envelope
from .._context import default_client
from .._eager import EagerClient
from .._functions import EXTRA_POOLS
from .._options import code_settings
from .._settings import Settings
from .._task_options import Priority
from .._values import decode
from . import _submits
from ._api import BaseTaskBackend, api_of, calling_api
from ._commits import open_connections
from ._in_outbox import find_tries
from ._results import REFERENCE_PREFIX, apply_tries, new_result, read_tries, update

# By name: the task as its decorator declared it, and its function. Django creates a backend for
# each thread.
DECLARED: dict[str, tuple[Any, Function[..., Any, Any]]] = {}


def priority_of(task: Any) -> Priority:
    return "high" if task.priority > 0 else "low" if task.priority < 0 else "medium"


def with_string_keys(value: object) -> Any:
    """Django accepts numbers, booleans and None as keys, which JSON turns into strings."""
    return json.loads(json.dumps(value))


def submit_call(function: Function[..., Any, Any], call: Call[Any]) -> str:
    is_inline = function._handler.is_async and isinstance(default_client(), EagerClient)
    if is_inline and not asyncio._get_running_loop():
        # Its queries then run in this thread, and so in the test's transaction.
        return str(async_to_sync(call.asubmit)().id)
    return call.submit().id


class Backend(BaseTaskBackend):
    """`OPTIONS` are `outbox`, `immediate`, and settings of `bessemer.task` for all tasks."""

    options: Any
    supports_async_task = supports_defer = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.api = calling_api()
        if self.task_class is BaseTaskBackend.task_class:
            self.task_class: type = self.api.base.Task
        self.options = dict(self.options)
        self.options.pop("accept_unknown", None)  # Every task waits for its function.
        outbox = self.options.pop("outbox", False)
        self.is_immediate = self.options.pop("immediate", False)
        self.outbox_alias = DEFAULT_DB_ALIAS if outbox is True else outbox
        try:
            if not isinstance(outbox, (bool, str)):
                raise ValueError(f"outbox must be True or a database's alias, not {outbox!r}")
            if not isinstance(self.is_immediate, bool) or (self.is_immediate and outbox):
                raise ValueError("immediate must be True or False, and excludes outbox")
            if fixed := sorted({"name", "pool", "priority", "codec"}.intersection(self.options)):
                raise ValueError(f"django.tasks decides {' and '.join(fixed)}. Remove the option.")
            if "batch" in self.options:
                raise ValueError("django.tasks has no batches. Use @bessemer.task(batch=...).")
            code_settings(self.options)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']: {error}") from None

    def validate_task(self, task: Any) -> None:
        """Django calls it for each declaration, and for each copy that `using` creates."""
        self.api.BaseTaskBackend.validate_task(self, task)
        name = task.module_path
        if name in DECLARED and DECLARED[name][0].func is task.func:
            return
        pools = sorted(self.queues - {"default"})
        settings = {**self.options, "name": name, "priority": priority_of(task)}
        if task.queue_name != "default":
            settings["pool"] = task.queue_name
        if pools:
            settings["allow"] = [*settings.get("allow", ()), *(f"invoke:pool:{p}" for p in pools)]
        function: Function[..., Any, Any] = Function(runner(task), cast("Settings", settings))
        function._handler.annotations = None  # Django's tasks get JSON, whatever they annotate.
        EXTRA_POOLS.update({*pools, task.queue_name} - {"default"})
        DECLARED[name] = task, function
        # `describe` and the loader find functions among the attributes of a module.
        attribute = "_bessemer_" + task.func.__qualname__.replace(".", "_")
        setattr(sys.modules[task.func.__module__], attribute, function)

    def check_served(self, task: Any) -> None:
        """An empty `QUEUES` allows any name, but a worker must know its queues when it starts."""
        if self.queues or task.queue_name in {"default", *EXTRA_POOLS}:
            return
        autodiscover_modules("tasks")  # As a worker does.
        if task.queue_name not in EXTRA_POOLS:
            exceptions = api_of(task).exceptions
            raise (getattr(exceptions, "InvalidTaskError", None) or exceptions.InvalidTask)(
                f"No worker would serve the queue {task.queue_name!r}, because no task is declared "
                f"with it. List it in TASKS[{self.alias!r}]['QUEUES']."
            )

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        self.validate_task(task)
        self.check_served(task)
        declared, function = DECLARED[task.module_path]
        result = new_result(task, "", args, kwargs)
        # What the caller did not change is left to the function's settings, and so the manifest.
        function = function.options(
            priority=priority_of(task) if task.priority != declared.priority else None,
            pool=task.queue_name if task.queue_name != declared.queue_name else None,
            delay=task.run_after.timestamp() - time.time() if task.run_after else None,
            immediate=self.is_immediate,
        )
        call = function.call(*with_string_keys(result.args), **with_string_keys(result.kwargs))

        def announce(id: str) -> None:
            update(result, "READY", id=id, enqueued_at=result.enqueued_at or timezone.now())
            api_of(task).signals.task_enqueued.send(type(self), task_result=result)

        among = _submits.followed(self.outbox_alias) if self.outbox_alias else open_connections()
        if self.is_immediate or not among:
            announce(submit_call(function, call))
            return result
        (handle,) = _submits.submit(
            [call],
            among,
            needs_outbox=bool(self.outbox_alias),
            on_commit=lambda handles: announce(handles[0].id),
        )
        update(result, "READY", id=handle.id, enqueued_at=result.enqueued_at or timezone.now())
        return result

    def get_result(self, result_id: str) -> Any:
        tries = find_tries(self.api, str(result_id), self.outbox_alias)
        name = tries[0]["code"]
        if name not in DECLARED:
            with contextlib.suppress(ImportError):
                import_string(name)
        if name not in DECLARED:
            message = f"{result_id}: {name} is not a Django task"
            raise self.api.exceptions.TaskResultDoesNotExist(message)
        args, kwargs = envelope(decode(tries[0].get("payload", "")), False) or ([], {})
        result = new_result(DECLARED[name][0], result_id, args, kwargs)
        apply_tries(result, tries)
        return result


class Run:
    """One call of a task, with Django's context and signals."""

    def __init__(self, task: Any, args: Any, kwargs: Any) -> None:
        self.sender = type(task.get_backend())
        self.api = api = api_of(task)
        reference = current().reference or ""
        id = reference if reference.startswith(REFERENCE_PREFIX) else current().original_id
        self.result = result = new_result(task, id, args, kwargs)
        self.args = args
        # The history costs requests, so only a task that asks for it gets it.
        if task.takes_context:
            self.args = [api.base.TaskContext(task_result=result), *args]
            with contextlib.suppress(api.exceptions.TaskResultDoesNotExist):
                apply_tries(result, read_tries(api, current().original_id))
        now = timezone.now()
        update(
            result,
            "RUNNING",
            started_at=result.started_at or now,
            last_attempted_at=now,
            worker_ids=result.worker_ids or [socket.gethostname()] * (current().retry + 1),
        )
        api.signals.task_started.send(self.sender, task_result=result)

    def succeed(self, value: object) -> object:
        self.finish("SUCCESSFUL", value)
        return value

    def fail(self, error: Exception) -> None:
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        text = "".join(traceback.format_exception(error))
        entry = self.api.base.TaskError(exception_class_path=path, traceback=text)
        self.result.errors.append(entry)
        self.finish("FAILED", None)

    def finish(self, status: str, value: object) -> None:
        if current().is_suspended:
            return
        update(self.result, status, finished_at=timezone.now(), _return_value=value)
        # A receiver's error must not change the outcome, which could run the task again.
        self.api.signals.task_finished.send_robust(self.sender, task_result=self.result)


def normalized(task: Any, value: object) -> object:
    try:
        return with_string_keys(api_of(task).base.normalize_json(value))
    except (TypeError, ValueError) as error:
        raise PermanentError(f"The result is not JSON: {error}") from None


def runner(task: Any) -> Callable[..., Any]:
    """A function with the arguments of `enqueue`."""

    def call(*args: Any, **kwargs: Any) -> object:
        run = Run(task, args, kwargs)
        try:
            value = normalized(task, task.func(*run.args, **kwargs))
        except Exception as error:
            run.fail(error)
            raise
        return run.succeed(value)

    async def acall(*args: Any, **kwargs: Any) -> object:
        run = await sync_to_async(Run)(task, args, kwargs)
        try:
            value = normalized(task, await task.func(*run.args, **kwargs))
        except Exception as error:
            await sync_to_async(run.fail)(error)
            raise
        return await sync_to_async(run.succeed)(value)

    function = functools.wraps(task.func)(acall if inspect.iscoroutinefunction(task.func) else call)
    # A decorator below Django's may supply arguments, so only its own signature is binding.
    signature = _callables.signature(task.func, follow_wrapped=False)
    parameters = list(signature.parameters.values())
    if task.takes_context and parameters[0].name == "context":
        del parameters[0]
    vars(function)["__signature__"] = signature.replace(parameters=parameters)
    return function
