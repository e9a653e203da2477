"""Submits calls, and follows their tasks through retries."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Generic, TypeVar, cast

from . import _operations as operations
from . import _schemas as schemas
from ._batches import send_batches, split
from ._client import Client
from ._context import default_client
from ._errors import Rejected, TaskFailed
from ._io import ASYNCIO, BLOCKING, Io, run
from ._values import Duration, decode
from ._wait import Wait

V = TypeVar("V", covariant=True)

INVOKE_OPTIONS = {"priority", "timeout_ms", "pool", "label", "key"}
LOCAL_POLL_MS = 1000


def decode_result(body: bytes) -> Any:
    return decode(body) if body else None


def next_try(task: schemas.Task) -> str | None:
    return task.get("again") if task["state"] in ("error", "timed_out") else None


class TaskHandle(Generic[V]):
    """A task and its retries. `TaskHandle(id)` finds it again, also in another process."""

    def __init__(self, id: str, *, client: Client | None = None) -> None:
        self.id = id
        self.existed = False
        """Whether `submit` returned an earlier task with the same `unique` value."""
        self._latest = id
        self._client = client or default_client()

    def __repr__(self) -> str:
        return f"TaskHandle({self.id!r})"

    def result(self, timeout: Duration | None = None) -> V:
        """Waits for the last try's return value. Raises TaskFailed or ResultTimeout."""
        return run(self._result(Wait(BLOCKING, self._client, timeout)))

    async def aresult(self, timeout: Duration | None = None) -> V:
        return await self._result(Wait(ASYNCIO, self._client, timeout))

    def status(self) -> schemas.Task:
        """The latest try, with `state`, `percent`, `message` and the API's other fields."""
        return run(self._status(BLOCKING))

    async def astatus(self) -> schemas.Task:
        return await self._status(ASYNCIO)

    def cancel(self) -> bool:
        """Cancels the latest try. Returns False if that had already completed or failed."""
        return run(self._cancel(BLOCKING))

    async def acancel(self) -> bool:
        return await self._cancel(ASYNCIO)

    async def _result(self, wait: Wait) -> V:
        # Success is final, so a node can report it without a round trip to the leader.
        try:
            wait_ms = min(LOCAL_POLL_MS, wait.poll_ms())
            task = await wait.read(operations.get_task(self._latest, wait_ms=wait_ms, stale=True))
            if task["state"] == "complete":
                return await self._value(wait, task, stale=True)
        except Rejected as error:
            if error.status != 404:
                raise
        while True:
            task = await wait.read(operations.get_task(self._latest, wait_ms=wait.poll_ms()))
            if task["state"] == "complete":
                return await self._value(wait, task, stale=False)
            subject = f"Task {task['id']} of {task['code']}"
            if retry := next_try(task):
                self._latest = retry
            elif "ended_at_ms" in task:
                message = f"{subject} ended in state {task['state']}: {task['message']}"
                raise TaskFailed(message.removesuffix(": "), task["id"])
            else:
                kind = f"retries {task['original']} and is" if "original" in task else "is"
                await wait.pause(f"{subject} {kind} {task['state']}; see `bessemer task explain`.")

    async def _value(self, wait: Wait, task: schemas.Task, *, stale: bool) -> V:
        request = operations.get_task_result(task["id"], stale=stale)
        return cast("V", decode(await wait.read(request)) if task.get("result_bytes") else None)

    async def _status(self, io: Io) -> schemas.Task:
        while True:
            task = await self._client._call(io, operations.get_task(self._latest))
            if not (retry := next_try(task)):
                return task
            self._latest = retry

    async def _cancel(self, io: Io) -> bool:
        while True:
            latest = self._latest
            try:
                await self._client._call(io, operations.cancel_task(latest))
                return True
            except Rejected as error:
                if error.code != "TaskEnded":
                    raise
            if (await self._status(io))["id"] == latest:
                return False


class Call(Generic[V]):
    """A function with checked arguments, from `Function.call`. Nothing has been sent yet."""

    def __init__(self, code: str, payload: str, options: dict[str, Any]) -> None:
        self._code, self._payload, self._fields = code, payload, dict(options)
        self._client: Client | None = self._fields.pop("client", None)
        self._key: str | None = self._fields.pop("idempotency_key", None)
        self._member: str | None = self._fields.pop("member", None)

    def __repr__(self) -> str:
        return f"<Call of {self._code}>"

    def submit(self) -> TaskHandle[V]:
        """Creates a task, and returns when it is committed."""
        return run(self._submit(BLOCKING))

    async def asubmit(self) -> TaskHandle[V]:
        return await self._submit(ASYNCIO)

    def invoke(self, timeout: Duration | None = None) -> V:
        """As `submit().result(timeout)`, in one request where the options allow it."""
        return run(self._invoke(BLOCKING, timeout))

    async def ainvoke(self, timeout: Duration | None = None) -> V:
        return await self._invoke(ASYNCIO, timeout)

    def _task(self) -> schemas.NewTask:
        fields = {"code": self._code, "payload": self._payload, **self._fields}
        return cast("schemas.NewTask", fields)

    async def _submit(self, io: Io) -> TaskHandle[V]:
        client = self._client or default_client()
        request = operations.submit_tasks({"tasks": [self._task()]}, self._key)
        return handles(await client._call(io, request), client)[0]

    async def _invoke(self, io: Io, timeout: Duration | None) -> V:
        wait = Wait(io, self._client or default_client(), timeout)
        if not self._fields.keys() <= INVOKE_OPTIONS:
            return await (await self._submit(io))._result(wait)
        code, payload = self._code, self._payload.encode()
        request = operations.invoke_code(
            code, payload, wait_ms=wait.poll_ms(), idempotency_key=self._key, **self._fields
        )
        response = await wait.client._send(io, request, wait.request_deadline())
        while response.status == 202:
            pending = decode(response.body)
            await wait.pause(f"Task {pending['task']} of {code} is {pending['state']}.")
            request = operations.get_invocation(code, pending["id"], wait_ms=wait.poll_ms())
            response = await wait.response(request)
        return cast("V", decode_result(response.body))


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
    return clients.pop() if clients else default_client()


def submit_all(
    calls: Iterable[Call[V]], *, idempotency_key: str | None = None
) -> list[TaskHandle[V]]:
    """Submits in order, in atomic requests of up to 1,000 tasks. May raise PartlyApplied."""
    return run(submit_batches(BLOCKING, collect(calls), idempotency_key))


async def asubmit_all(
    calls: Iterable[Call[V]], *, idempotency_key: str | None = None
) -> list[TaskHandle[V]]:
    return await submit_batches(ASYNCIO, collect(calls), idempotency_key)


async def submit_batches(io: Io, calls: list[Call[V]], key: str | None) -> list[TaskHandle[V]]:
    if not calls:
        return []
    client = common_client(calls)
    batches = split([call._task() for call in calls])
    requests = [operations.submit_tasks({"tasks": batch}) for batch in batches]
    responses = await send_batches(io, client, requests, key)
    return [handle for response in responses for handle in handles(response, client)]


def handles(response: schemas.SubmitTasksResponse, client: Client) -> list[TaskHandle[Any]]:
    created: list[TaskHandle[Any]] = [TaskHandle(id, client=client) for id in response["ids"]]
    for handle, existed in zip(created, response.get("existed", ())):
        handle.existed = existed
    return created
