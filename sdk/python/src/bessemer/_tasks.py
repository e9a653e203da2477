"""Submits calls, and follows their tasks through retries."""

from __future__ import annotations

import contextlib
import contextvars
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from . import _metadata as metadata
from . import _operations as operations
from . import _schemas as schemas
from . import hooks
from ._batches import send_batches, split
from ._client import Client
from ._codec import envelope, is_packed, unpack
from ._context import default_client
from ._errors import Error, Rejected, TaskFailed
from ._io import ASYNCIO, BLOCKING, Io, run
from ._journal import read_steps, uses_django
from ._options import CallOptions, api_fields, check_supersede, given_options
from ._values import Duration, check_json, decode, encode, find_problem, milliseconds
from ._wait import Wait

if TYPE_CHECKING:
    from ._streams import Reader, StreamEvent

T = TypeVar("T")
V = TypeVar("V", covariant=True)

ERRORS_READ_MAX, ERRORS_SECONDS_MAX = 100, 5


def decode_result(body: bytes, may_be_typed: bool, code: str) -> Any:
    """If the function is defined in this process, its annotation converts the result."""
    from ._functions import defined  # That module imports this one.

    value = decode(body) if body else None
    value = unpack(value) if may_be_typed else value
    function = defined(code)
    return function._handler.load_result(value) if function else value


def decode_task_result(body: bytes, task: schemas.Task | dict[str, str]) -> Any:
    may_be_typed = "group" in task or metadata.is_marked(task.get("tracestate"))
    return decode_result(body, may_be_typed, task["code"])


def failure_of_task(id: str, code: str, state: str, message: str) -> TaskFailed:
    text = f"Task {id} of {code} ended in state {state}: {message}"
    failure = TaskFailed(text.removesuffix(": "), id)
    failure.state = state
    return failure


def with_error(failure: TaskFailed, task: schemas.Task) -> TaskFailed:
    if task["state"] in ("error", "timed_out", "cancelled"):
        failure.state, failure.superseded = task["state"], task.get("superseded", False)
    if error := task.get("error"):
        failure.error_type, failure.traceback = error.get("type", ""), error.get("traceback", "")
    if failure.traceback:
        vars(failure)["__notes__"] = [f"In the task:\n{failure.traceback}"]  # Printed from 3.11.
    return failure


async def read_errors(wait: Wait, results: list[Any]) -> None:
    """Adds the tracebacks to the failures among `results`, if the token may read their tasks."""
    deadline = min(wait.request_deadline(), time.monotonic() + ERRORS_SECONDS_MAX)
    with contextlib.suppress(Error):
        for failure in [one for one in results if isinstance(one, TaskFailed)][:ERRORS_READ_MAX]:
            request = operations.get_task(failure.task_id)
            with_error(failure, await wait.client._call(wait.io, request, deadline))


def next_try(task: schemas.Task) -> str | None:
    return task.get("again") if task["state"] in ("error", "timed_out") else None


class TaskHandle(Generic[V]):
    """Refers to a job, which is the submitted task together with its retries.

    Any process can build a handle from a task's id, for as long as the task is in the task history.
    """

    def __init__(self, id: str, *, client: Client | None = None) -> None:
        self.id = id
        """The id of the submitted task."""
        self.existed = False
        """Whether the submit returned an earlier task with the same `unique` or `once` value."""
        self._latest = self._missing = id
        self._client = client or default_client()

    def __repr__(self) -> str:
        return f"TaskHandle({self.id!r})"

    @staticmethod
    def find(reference: str | int, *, client: Client | None = None) -> TaskHandle[Any] | None:
        """Returns the newest task that was submitted with this reference.

        It returns `None` if no such task is retained.
        """
        return run(find_task(BLOCKING, reference, client or default_client()))

    @staticmethod
    async def afind(
        reference: str | int, *, client: Client | None = None
    ) -> TaskHandle[Any] | None:
        """Returns the newest task that was submitted with this reference.

        It returns `None` if no such task is retained.
        """
        return await find_task(ASYNCIO, reference, client or default_client())

    def result(self, timeout: Duration | None = None) -> V:
        """Waits for the result, through all retries and through outages of the cluster.

        Without a timeout, it waits indefinitely.

        Raises:
            TaskFailed: The job's last task failed, timed out or was cancelled.
            ResultTimeout: The timeout has passed. The job continues.
        """
        return run(self._result(Wait(BLOCKING, self._client, timeout)))

    async def aresult(self, timeout: Duration | None = None) -> V:
        """Waits for the result, through all retries and through outages of the cluster.

        Without a timeout, it waits indefinitely.

        Raises:
            TaskFailed: The job's last task failed, timed out or was cancelled.
            ResultTimeout: The timeout has passed. The job continues.
        """
        return await self._result(Wait(ASYNCIO, self._client, timeout))

    def stream(
        self, *, after: str | None = None, children: bool = False, timeout: Duration | None = None
    ) -> Iterator[StreamEvent]:
        """Yields the events of the job's stream, up to and including the job's `end`.

        Each stored item arrives once and in order, through retries and through outages of the
        cluster. A `restart` means that a new attempt replaces earlier items, and `StreamOutput`
        applies it for you. A job that fails raises nothing here: its `end` has the state.

        Args:
            after: The `StreamEvent.cursor` of the last event that you have. By default, the stream
                is read from its start.
            children: Includes the events of the jobs that this job has started.
            timeout: How long the whole stream may take. By default, it waits indefinitely.

        Raises:
            ResultTimeout: The timeout has passed. The job continues.
        """
        reader = self._reader(BLOCKING, after, children, timeout)
        while not reader.has_ended:
            yield from run(reader.read())

    async def astream(
        self, *, after: str | None = None, children: bool = False, timeout: Duration | None = None
    ) -> AsyncIterator[StreamEvent]:
        """Yields the events of the job's stream, up to and including the job's `end`.

        Each stored item arrives once and in order, through retries and through outages of the
        cluster. A `restart` means that a new attempt replaces earlier items, and `StreamOutput`
        applies it for you. A job that fails raises nothing here: its `end` has the state.

        Args:
            after: The `StreamEvent.cursor` of the last event that you have. By default, the stream
                is read from its start.
            children: Includes the events of the jobs that this job has started.
            timeout: How long the whole stream may take. By default, it waits indefinitely.

        Raises:
            ResultTimeout: The timeout has passed. The job continues.
        """
        reader = self._reader(ASYNCIO, after, children, timeout)
        while not reader.has_ended:
            for event in await reader.read():
                yield event

    def stream_url(
        self, *, ttl: Duration | None = None, children: bool = False, base_url: str | None = None
    ) -> str:
        """Returns a URL at which a browser's `EventSource` reads this stream, and nothing else.

        The URL needs no token and cannot be revoked, so give it only to the job's user.

        Args:
            ttl: How long the URL is valid, from 1 second to 24 hours. The default is 15 minutes.
            children: As in `TaskHandle.stream`. It needs a token that may read all tasks.
            base_url: The address at which browsers reach the cluster. The default is the client's.
        """
        return run(self._stream_url(BLOCKING, ttl, children, base_url))

    async def astream_url(
        self, *, ttl: Duration | None = None, children: bool = False, base_url: str | None = None
    ) -> str:
        """Returns a URL at which a browser's `EventSource` reads this stream, and nothing else.

        The URL needs no token and cannot be revoked, so give it only to the job's user.

        Args:
            ttl: How long the URL is valid, from 1 second to 24 hours. The default is 15 minutes.
            children: As in `TaskHandle.stream`. It needs a token that may read all tasks.
            base_url: The address at which browsers reach the cluster. The default is the client's.
        """
        return await self._stream_url(ASYNCIO, ttl, children, base_url)

    def _reader(
        self, io: Io, after: str | None, children: bool, timeout: Duration | None
    ) -> Reader:
        from ._streams import Reader

        return Reader(Wait(io, self._client, timeout), self.id, after, children)

    async def _stream_url(
        self, io: Io, ttl: Duration | None, children: bool, base_url: str | None
    ) -> str:
        body: schemas.CreateStreamUrlRequest = {"children": bool(children)}
        if ttl is not None:
            body["ttl_ms"] = milliseconds(ttl, "ttl")
        created = await self._client._call(io, operations.create_stream_url(self.id, body))
        base_url = base_url or (Client._substitute or self._client)._base_url()
        return base_url.rstrip("/") + created["path"]

    def status(self) -> schemas.Task:
        """Returns the latest try, with `state`, `percent`, `message` and the API's other fields."""
        return run(self._status(BLOCKING))

    async def astatus(self) -> schemas.Task:
        """Returns the latest try, with `state`, `percent`, `message` and the API's other fields."""
        return await self._status(ASYNCIO)

    def cancel(self) -> bool:
        """Cancels the latest try. Returns `False` if that had already completed or failed."""
        return run(self._cancel(BLOCKING))

    async def acancel(self) -> bool:
        """Cancels the latest try. Returns `False` if that had already completed or failed."""
        return await self._cancel(ASYNCIO)

    def delete(self) -> bool:
        """Deletes all tries of the finished job, with their payloads, results, logs and steps.

        It needs the owner role or the permission `erase`, and returns `False` if the task does not
        exist. A `once` value keeps returning the id of the deleted task, so a repeated submit
        creates no duplicate.

        Raises:
            Rejected: The job or its group has not ended.
        """
        return run(self._delete(BLOCKING))

    async def adelete(self) -> bool:
        """Deletes all tries of the finished job, with their payloads, results, logs and steps.

        It needs the owner role or the permission `erase`, and returns `False` if the task does not
        exist. A `once` value keeps returning the id of the deleted task, so a repeated submit
        creates no duplicate.

        Raises:
            Rejected: The job or its group has not ended.
        """
        return await self._delete(ASYNCIO)

    def retry(
        self, call: Call[V] | None = None, /, *, keep_due: bool = False, fresh: bool = False
    ) -> TaskHandle[V]:
        """Runs the latest try again if it has ended, and returns a handle for the retry.

        An unfinished try is not duplicated.

        Args:
            call: Other arguments for the job, from `Function.call` of its function. The saved steps
                stay. A try that is suspended, delayed or waiting gets them without a retry.
            keep_due: A task that was cancelled during its delay keeps its due time.
            fresh: The retry starts without the saved steps and signals.
        """
        return run(self._retry(BLOCKING, call, keep_due, fresh))

    async def aretry(
        self, call: Call[V] | None = None, /, *, keep_due: bool = False, fresh: bool = False
    ) -> TaskHandle[V]:
        """Runs the latest try again if it has ended, and returns a handle for the retry.

        An unfinished try is not duplicated.

        Args:
            call: Other arguments for the job, from `Function.call` of its function. The saved steps
                stay. A try that is suspended, delayed or waiting gets them without a retry.
            keep_due: A task that was cancelled during its delay keeps its due time.
            fresh: The retry starts without the saved steps and signals.
        """
        return await self._retry(ASYNCIO, call, keep_due, fresh)

    def signal(self, name: str, value: object = None) -> Any:
        """Sends up to 1 MiB of JSON to the task's `wait_signal`, which may come later.

        The value may also be a dataclass or a Pydantic model, which is sent as its fields.

        The first signal of a name wins. The method returns that signal's value, or `None` if the
        token may not read it.

        Raises:
            Rejected: The last try has ended, or the wait has timed out.
        """
        return run(self._signal(BLOCKING, name, value))

    async def asignal(self, name: str, value: object = None) -> Any:
        """Sends up to 1 MiB of JSON to the task's `wait_signal`, which may come later.

        The value may also be a dataclass or a Pydantic model, which is sent as its fields.

        The first signal of a name wins. The method returns that signal's value, or `None` if the
        token may not read it.

        Raises:
            Rejected: The last try has ended, or the wait has timed out.
        """
        return await self._signal(ASYNCIO, name, value)

    def steps(self) -> list[schemas.Step]:
        """Returns the saved steps, waits and signals, oldest first. Each `value` is JSON text."""
        return run(self._steps(BLOCKING))

    async def asteps(self) -> list[schemas.Step]:
        """Returns the saved steps, waits and signals, oldest first. Each `value` is JSON text."""
        return await self._steps(ASYNCIO)

    async def _steps(self, io: Io) -> list[schemas.Step]:
        return (await self._at_latest(lambda id: read_steps(io, self._client, id)))["steps"]

    async def _at_latest(self, send: Callable[[str], Awaitable[T]]) -> T:
        """Sends a request for the latest known try, or for the first if that one is gone."""
        try:
            return await send(self._latest)
        except Rejected as error:
            if error.code != "TaskMissing" or self._latest in (self.id, self._missing):
                raise
        self._missing, self._latest = self._latest, self.id
        return await send(self.id)

    async def _signal(self, io: Io, name: str, value: object) -> Any:
        if find_problem(value, 0):
            from ._models import dump_models

            value = dump_models(value, False, f"Signal {name!r}: the value")
        check_json(value, f"Signal {name!r}", "the value")
        body: schemas.SignalTaskRequest = {"name": name, "value": encode(value)}
        stored = await self._at_latest(
            lambda id: self._client._call(io, operations.signal_task(id, body))
        )
        return decode(stored.get("value", "null"))

    def latest(self) -> TaskHandle[V]:
        """Returns a handle for the job's newest task.

        You need this after a manual retry of a cancelled or complete task, because the original
        handle keeps reporting the earlier outcome.
        """
        return TaskHandle(run(self._newest(BLOCKING))["id"], client=self._client)

    async def alatest(self) -> TaskHandle[V]:
        """Returns a handle for the job's newest task.

        You need this after a manual retry of a cancelled or complete task, because the original
        handle keeps reporting the earlier outcome.
        """
        return TaskHandle((await self._newest(ASYNCIO))["id"], client=self._client)

    async def _newest(self, io: Io) -> schemas.Task:
        # A manual retry may branch off at the first try, which the history may have lost.
        try:
            task = await self._client._call(io, operations.get_task(self.id))
        except Rejected as error:
            if error.status != 404 or self._latest == self.id:
                raise
            task = await self._client._call(io, operations.get_task(self._latest))
        while again := task.get("again"):
            task = await self._client._call(io, operations.get_task(again))
        return task

    async def _retry(
        self, io: Io, call: Call[V] | None, keep_due: bool, fresh: bool
    ) -> TaskHandle[V]:
        task = await self._newest(io)
        id, existed = task["id"], True
        # The cluster decides whether an unfinished try can start afresh.
        if "ended_at_ms" in task or fresh or call is not None:
            body: schemas.RetryTaskRequest = {"keep_due": True} if keep_due else {}
            if fresh:
                body["fresh"] = True
            if call is not None:
                body["payload"] = edited_payload(call, task)
            response = await self._client._call(io, operations.retry_task(id, body))
            id, existed = response["id"], response.get("existed", False)
        handle: TaskHandle[V] = TaskHandle(id, client=self._client)
        handle.existed = existed
        return handle

    async def _result(self, wait: Wait) -> V:
        if found := await wait.quick_result(self._latest):
            return cast("V", decode_task_result(*found))
        while True:
            task = await self._at_latest(
                lambda id: wait.read(operations.get_task(id, wait_ms=wait.poll_ms()))
            )
            if task["state"] == "complete":
                request = operations.get_task_result(task["id"])
                body = await wait.read(request) if task.get("result_bytes") else b""
                return cast("V", decode_task_result(body, task))
            subject = f"Task {task['id']} of {task['code']}"
            if retry := next_try(task):
                self._latest = retry
            elif "ended_at_ms" in task:
                failure = failure_of_task(task["id"], task["code"], task["state"], task["message"])
                raise with_error(failure, task)
            else:
                kind = f"retries {task['original']} and is" if "original" in task else "is"
                await wait.pause(f"{subject} {kind} {task['state']}; see `bessemer task explain`.")

    async def _status(self, io: Io) -> schemas.Task:
        while True:
            task = await self._at_latest(lambda id: self._client._call(io, operations.get_task(id)))
            if not (retry := next_try(task)):
                return task
            self._latest = retry

    async def _delete(self, io: Io) -> bool:
        # A job with many tries loses its oldest retries, so either may be the one that is left.
        for id in dict.fromkeys([self._latest, self.id]):
            try:
                await self._client._call(io, operations.delete_task(id))
                return True
            except Rejected as error:
                if error.code != "TaskMissing":
                    raise
        return False

    async def _cancel(self, io: Io) -> bool:
        while True:
            latest = self._latest
            try:
                await self._at_latest(lambda id: self._client._call(io, operations.cancel_task(id)))
                return True
            except Rejected as error:
                if error.code != "TaskEnded":
                    raise
            if (await self._status(io))["id"] == latest:
                return False


def edited_payload(call: Call[Any], task: schemas.Task) -> str:
    from ._functions import defined  # That module imports this one.

    if not isinstance(call, Call):
        raise TypeError(f"Expected function.call(...), not {type(call).__name__}.")
    function = defined(call._code)
    if task["code"] not in (function._names() if function else [call._code]):
        raise ValueError(f"Task {task['id']} is of {task['code']}, not of {call._code}.")
    if call._fields or call._key or call._member:
        raise ValueError("A retry keeps the options of its job. Give it a call without options.")
    if is_packed(decode(call._payload)["args"]) and not metadata.is_marked(task.get("tracestate")):
        raise ValueError(f"Task {task['id']} was not submitted with the typed codec. Pass JSON.")
    return call._payload


async def find_task(io: Io, reference: str | int, client: Client) -> TaskHandle[Any] | None:
    if reference == "":
        raise ValueError("A reference cannot be empty.")
    found = await client._call(io, operations.get_reference(str(reference)))
    return TaskHandle(found["task"]["id"], client=client) if "task" in found else None


class Call(Generic[V]):
    """A function with checked arguments, from `Function.call`. Nothing has been sent yet."""

    def __init__(self, code: str, payload: str, options: dict[str, Any]) -> None:
        self._code, self._payload, self._fields = code, payload, dict(options)
        self._client: Client | None = self._fields.pop("client", None)
        self._key: str | None = self._fields.pop("idempotency_key", None)
        self._member: str | None = self._fields.pop("member", None)
        self._is_immediate: bool = self._fields.pop("immediate", False)
        self._is_typed: bool = self._fields.pop("is_typed", False)
        self._is_checked: bool = self._fields.pop("is_checked", False)
        check_supersede(self._fields)
        # What the submit hooks were given, if they have seen this call.
        self._info: hooks.SubmitInfo | None = None

    def __repr__(self) -> str:
        return f"<Call of {self._code}>"

    def submit(self) -> TaskHandle[V]:
        """Creates a task, either at once or with the commit of an open Django transaction."""
        return run(self._submit(BLOCKING))

    async def asubmit(self) -> TaskHandle[V]:
        """Creates a task, either at once or with the commit of an open Django transaction."""
        return await self._submit(ASYNCIO)

    def invoke(self, timeout: Duration | None = None) -> V:
        """Creates a task and waits for its result, in one request.

        The timeout and the errors are those of `TaskHandle.result`.
        """
        return run(self._invoke(BLOCKING, timeout))

    async def ainvoke(self, timeout: Duration | None = None) -> V:
        """Creates a task and waits for its result, in one request.

        The timeout and the errors are those of `TaskHandle.result`.
        """
        return await self._invoke(ASYNCIO, timeout)

    def _task(self) -> schemas.NewTask:
        fields: dict[str, Any] = {"code": self._code, "payload": self._payload, **self._fields}
        if self._is_checked:
            fields["checked_arguments"] = True
        return cast("schemas.NewTask", fields)

    async def _submit(self, io: Io) -> TaskHandle[V]:
        if deferred := await in_transaction(io, [self], [self], None):
            return cast("TaskHandle[V]", deferred[0])
        client = common_client([self])
        with submitting([self], client) as (call,):
            return await call._send(io, client)

    async def _send(self, io: Io, client: Client) -> TaskHandle[V]:
        request = operations.submit_tasks({"tasks": [self._task()]}, self._key)
        response = await client._call(io, request)
        report_ids([self], response["ids"])
        return handles(response, client)[0]

    async def _invoke(self, io: Io, timeout: Duration | None) -> V:
        wait = Wait(io, common_client([self]), timeout)
        with submitting([self], wait.client) as (call,):
            if Client._substitute:
                return await (await call._send(io, wait.client))._result(wait)
            try:
                body = await call._invoke_code(io, wait)
                return cast("V", decode_result(body, self._is_typed, self._code))
            except TaskFailed as failure:
                await read_errors(wait, [failure])
                raise

    async def _invoke_code(self, io: Io, wait: Wait) -> bytes:
        code, payload = self._code, self._payload.encode()
        task = {name: value for name, value in self._task().items() if name != "payload"}
        request = operations.invoke_code(
            code, payload, wait_ms=wait.poll_ms(), idempotency_key=self._key
        )
        # Nodes of earlier releases know only the options that have their own parameters.
        is_plain = self._fields.keys() <= request.query.keys()
        request.query.update(self._fields if is_plain else {"task": task})
        response = await wait.client._send(io, request, wait.request_deadline())
        report_ids([self], [response.headers.get("bessemer-task-id", "")])
        while response.status == 202:
            pending = decode(response.body)
            await wait.pause(f"Task {pending['task']} of {code} is {pending['state']}.")
            request = operations.get_invocation(code, pending["id"], wait_ms=wait.poll_ms())
            response = await wait.response(request)
        return response.body

    def _outgoing(self, stack: contextlib.ExitStack, client: Client, is_alone: bool) -> Call[V]:
        if not (hooks._submits or self._is_typed or "tracestate" in self._fields):
            return self
        fields = {**self._fields, "idempotency_key": self._key}
        headers: dict[str, str] = {}
        info = None
        if hooks._submits:
            args, kwargs = envelope(decode(self._payload), True) or ((), {})
            info = hooks.SubmitInfo(self._code, tuple(args), kwargs, given_options(fields))
            # With a shared context, each span of a batch would be a child of the one before.
            context = [] if is_alone else [contextvars.copy_context().run]
            for hook in tuple(hooks._submits):
                hooks._enter(stack, hook, info, *context)
            fields, headers = api_fields(info.options, CallOptions), info.headers
            if fields.keys() & {"client", "member", "immediate"} or (
                "idempotency_key" in fields and not is_alone
            ):
                raise ValueError(
                    "A hook cannot set client, member, immediate, or a batch's idempotency_key."
                )
        if state := metadata.write_state(fields.pop("tracestate", None), headers, self._is_typed):
            parent = fields.get("traceparent") or default_parent(client)
            fields.update(traceparent=parent, tracestate=state)
        outgoing: Call[V] = Call(self._code, self._payload, fields)
        outgoing._info, outgoing._is_checked = info, self._is_checked
        return outgoing


async def in_transaction(
    io: Io, batch: Any, calls: Sequence[Call[Any]], key: str | None
) -> list[Any] | None:
    """Adds a list of calls or a group to the open Django transaction, and returns the handles.

    Returns None if the caller must submit at once.
    """
    immediate = {call._is_immediate for call in calls}
    if len(immediate) > 1:
        raise ValueError("Either all calls of a batch or a group have immediate, or none has.")
    if True in immediate or not uses_django():
        return None
    from .django._submits import join_transaction

    return await join_transaction(io, batch, key)


def report_ids(calls: Iterable[Call[Any]], ids: Iterable[str]) -> None:
    """Gives the submit hooks the ids of their calls' tasks."""
    for call, id in zip(calls, ids):
        if call._info:
            call._info.id = id


def default_parent(client: Client) -> str:
    return client._traceparent or metadata.placeholder_parent()


@contextlib.contextmanager
def submitting(calls: Sequence[Call[V]], client: Client) -> Iterator[list[Call[V]]]:
    """Enters the submit hooks, and yields the calls with their final options and metadata."""
    with contextlib.ExitStack() as stack:
        yield [call._outgoing(stack, client, len(calls) == 1) for call in calls]


def collect(calls: Iterable[Call[V]]) -> list[Call[V]]:
    """Checks that the calls can share a request."""
    collected = []
    for call in calls:
        if not isinstance(call, Call):
            raise TypeError(f"Expected function.call(...), not {type(call).__name__}.")
        if call._key:
            raise ValueError(
                "A call in a batch cannot have an idempotency_key. "
                "Give it to submit_all, or name the group."
            )
        collected.append(call)
    return collected


def common_client(calls: Iterable[Call[object]]) -> Client:
    clients = {call._client for call in calls if call._client}
    if len(clients) > 1:
        raise ValueError("The calls of a batch or a group must use the same client.")
    return clients.pop() if clients and not Client._substitute else default_client()


def submit_all(
    calls: Iterable[Call[V]], *, idempotency_key: str | None = None
) -> list[TaskHandle[V]]:
    """Submits the calls in order, in atomic requests of up to 1,000, and returns their handles.

    Args:
        calls: They come from `Function.call`, and must use the same client.
        idempotency_key: Makes the whole batch safe to repeat. Its calls cannot have keys of their
            own.

    Raises:
        PartlyApplied: The batch needed several requests, and a later one failed.
    """
    return run(submit_batches(BLOCKING, collect(calls), idempotency_key))


async def asubmit_all(
    calls: Iterable[Call[V]], *, idempotency_key: str | None = None
) -> list[TaskHandle[V]]:
    """Submits the calls in order, in atomic requests of up to 1,000, and returns their handles.

    Args:
        calls: They come from `Function.call`, and must use the same client.
        idempotency_key: Makes the whole batch safe to repeat. Its calls cannot have keys of their
            own.

    Raises:
        PartlyApplied: The batch needed several requests, and a later one failed.
    """
    return await submit_batches(ASYNCIO, collect(calls), idempotency_key)


async def submit_batches(io: Io, calls: list[Call[V]], key: str | None) -> list[TaskHandle[V]]:
    if not calls:
        return []
    if deferred := await in_transaction(io, calls, calls, key):
        return deferred
    client = common_client(calls)
    with submitting(calls, client) as outgoing:
        batches = split([call._task() for call in outgoing])
        requests = [operations.submit_tasks({"tasks": batch}) for batch in batches]
        responses = await send_batches(io, client, requests, key)
        report_ids(outgoing, (id for response in responses for id in response["ids"]))
    return [handle for response in responses for handle in handles(response, client)]


def handles(response: schemas.SubmitTasksResponse, client: Client) -> list[TaskHandle[Any]]:
    created: list[TaskHandle[Any]] = [TaskHandle(id, client=client) for id in response["ids"]]
    for handle, existed in zip(created, response.get("existed", ())):
        handle.existed = existed
    return created
