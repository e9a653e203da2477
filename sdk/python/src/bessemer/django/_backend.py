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
from django.db import DEFAULT_DB_ALIAS, connection, transaction
from django.utils import timezone
from django.utils.module_loading import import_string

from .. import Call, Function, PermanentError, Rejected, _callables, current
from .._client import LOG
from .._codec import envelope
from .._context import default_client
from .._eager import EagerClient
from .._functions import EXTRA_POOLS
from .._options import Priority, code_settings
from .._settings import Settings
from .._values import decode
from . import _in_outbox
from ._api import BaseTaskBackend, api_of, calling_api
from ._results import (
    EARLY_ID_PREFIX,
    apply_tries,
    new_early_id,
    new_result,
    postpone_id,
    read_tries,
    take_early_id,
    update,
)

# By name: the task as its decorator declared it, and its function. Django creates a backend for
# each thread.
DECLARED: dict[str, tuple[Any, Function[..., Any, Any]]] = {}
QUEUE_NOT_SERVED = (
    "No task is declared with the queue %r, and the backend's QUEUES is empty, so a worker serves "
    "that queue only if --pools names it. List it in QUEUES."
)
ID_NOT_STORED = (
    "get_result will not find the id %s, which was read before the commit; the task's id is %s. "
    "Give the token the permission reference:%s*."
)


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


def submit_with_reference(function: Function[..., Any, Any], call: Call[Any], id: str) -> None:
    """The transaction has committed, so a token without that permission must not lose the task."""
    try:
        submit_call(function, Call(call._code, call._payload, {**call._fields, "reference": id}))
    except Rejected as error:
        if error.code != "Forbidden":
            raise
        task = submit_call(function, call)
        LOG.warning(ID_NOT_STORED, id, task, EARLY_ID_PREFIX)


class Backend(BaseTaskBackend):
    """`OPTIONS` are `outbox`, and settings of `bessemer.task` for all tasks."""

    options: Any
    supports_async_task = supports_defer = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.api = calling_api()
        if self.task_class is BaseTaskBackend.task_class:
            self.task_class: type = self.api.base.Task
        self.unserved_queues: set[str] = set()
        self.waits_for_commit = bool(params.get("ENQUEUE_ON_COMMIT"))
        self.options = dict(self.options)
        self.options.pop("accept_unknown", None)  # Every task waits for its function.
        outbox = self.options.pop("outbox", False)
        self.outbox_alias = DEFAULT_DB_ALIAS if outbox is True else outbox
        try:
            if not isinstance(outbox, (bool, str)):
                raise ValueError(f"outbox must be True or a database's alias, not {outbox!r}")
            if fixed := sorted({"name", "pool", "priority", "codec"}.intersection(self.options)):
                raise ValueError(f"django.tasks decides {' and '.join(fixed)}. Remove the option.")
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
        EXTRA_POOLS.update({*pools, task.queue_name} - {"default"})
        DECLARED[name] = task, function
        # `describe` and the loader find functions among the attributes of a module.
        attribute = "_bessemer_" + task.func.__qualname__.replace(".", "_")
        setattr(sys.modules[task.func.__module__], attribute, function)

    def warn_if_unserved(self, queue: str) -> None:
        """An empty `QUEUES` allows any name, but a worker must know its queues when it starts."""
        if not self.queues and queue not in {"default", *EXTRA_POOLS, *self.unserved_queues}:
            self.unserved_queues.add(queue)
            LOG.warning(QUEUE_NOT_SERVED, queue)

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        self.validate_task(task)
        self.warn_if_unserved(task.queue_name)
        declared, function = DECLARED[task.module_path]
        result = new_result(task, "", args, kwargs)
        # What the caller did not change is left to the function's settings, and so the manifest.
        function = function.options(
            priority=priority_of(task) if task.priority != declared.priority else None,
            pool=task.queue_name if task.queue_name != declared.queue_name else None,
            delay=task.run_after.timestamp() - time.time() if task.run_after else None,
        )
        call = function.call(*with_string_keys(result.args), **with_string_keys(result.kwargs))

        def submit() -> None:
            if id := take_early_id(result):
                submit_with_reference(function, call, id)
            else:
                id = submit_call(function, call)
            update(result, "READY", id=id, enqueued_at=timezone.now())
            api_of(task).signals.task_enqueued.send(type(self), task_result=result)

        if self.outbox_alias:
            self.enqueue_in_outbox(call, result)
        elif self.waits_for_commit and connection.in_atomic_block:
            postpone_id(result)
            transaction.on_commit(submit)
        else:
            submit()
        return result

    def enqueue_in_outbox(self, call: Call[Any], result: Any) -> None:
        id = new_early_id()
        _in_outbox.write(self.outbox_alias, call, id)
        update(result, "READY", id=id, enqueued_at=timezone.now())
        enqueued = api_of(result.task).signals.task_enqueued
        transaction.on_commit(
            lambda: enqueued.send(type(self), task_result=result), self.outbox_alias
        )

    def get_result(self, result_id: str) -> Any:
        # In this order, a row that is being sent is found in one of the two places.
        unsent = _in_outbox.find(self.outbox_alias, str(result_id)) if self.outbox_alias else []
        tries = unsent or read_tries(self.api, str(result_id))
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
        id = reference if reference.startswith(EARLY_ID_PREFIX) else current().original_id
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
