"""Task groups. Their names are derived so that repeating a submit creates only what is missing."""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from . import _operations as operations
from . import _schemas as schemas
from ._batches import send_batches, split
from ._client import Client, generate_key
from ._context import current, default_client
from ._errors import GroupFailed, Rejected, TaskFailed
from ._group_names import Claim, claim_name
from ._io import ASYNCIO, BLOCKING, Io, run
from ._options import check_way_in
from ._request import Request
from ._tasks import (
    Call,
    TaskHandle,
    collect,
    common_client,
    decode_result,
    default_parent,
    in_transaction,
    read_errors,
    report_ids,
    submitting,
)
from ._values import Duration, bytes_field, encode
from ._wait import Wait

if TYPE_CHECKING:
    from ._functions import Function

# The results of a member, of the whole group, and of a callback.
M = TypeVar("M")
V = TypeVar("V")
C = TypeVar("C")

SORTED = json.JSONEncoder(sort_keys=True)


def digest(value: object) -> str:
    return hashlib.sha256(SORTED.encode(value).encode()).hexdigest()[:32]


def content(call: Call[object]) -> str:
    options = [call._fields.get(name) for name in ("pool", "label", "key")]
    return digest([call._code, json.loads(call._payload), options])


def named_members(calls: list[Call[M]]) -> list[schemas.NewTaskGroupMember]:
    """The default name does not depend on the order, which may differ in a second run."""
    seen: Counter[str] = Counter()
    members = []
    for call in calls:
        identity = call._member or content(call)
        seen[identity] += 1
        if call._member and seen[identity] > 1:
            raise ValueError(f"Two members of the group are named {identity!r}.")
        name = call._member or f"{identity}-{seen[identity]}"
        members.append(cast("schemas.NewTaskGroupMember", {**call._task(), "name": name}))
    return members


async def member_result(wait: Wait, member: schemas.TaskGroupMember | schemas.StepChild) -> Any:
    task, code = member["task"], member["code"]
    if member["state"] != "complete":
        message = f"Task {task} of {member['code']} {member['state']}: {member.get('message', '')}"
        return TaskFailed(message.removesuffix(": "), task)
    if member.get("result_dropped"):
        try:
            return decode_result(await wait.read(operations.get_task_result(task)), True, code)
        except Rejected as error:
            if error.code != "TaskMissing":
                raise
        message = (
            f"Task {task} of {member['code']} has completed, but its result was deleted, and the "
            "task is not run again. To compute the result again, submit a new group, or retry the "
            "parent with `bessemer task retry --fresh`."
        )
        return TaskFailed(message, task)
    return decode_result(bytes_field(member, "result"), True, code)


async def read_members(wait: Wait, name: str) -> list[schemas.TaskGroupMember]:
    members: list[schemas.TaskGroupMember] = []
    previous = None
    while True:
        page = await wait.read(
            operations.list_task_group_members(name, previous=previous, per_page=1000, results=True)
        )
        members += page["members"]
        if not (previous := page.get("next")):
            return members


async def results_of(wait: Wait, members: list[schemas.TaskGroupMember]) -> list[Any]:
    results = [await member_result(wait, member) for member in members]
    await read_errors(wait, results)
    return results


async def read_results(wait: Wait, name: str) -> list[Any]:
    return await results_of(wait, await read_members(wait, name))


class GroupHandle(Generic[M, V]):
    """Refers to a submitted group. Any process can build a handle from the group's name."""

    def __init__(self, name: str, *, client: Client | None = None) -> None:
        self.name = name
        """The name of the group."""
        self._client = client or default_client()

    def __repr__(self) -> str:
        return f"GroupHandle({self.name!r})"

    def result(self, timeout: Duration | None = None) -> V:
        """Waits for the callback, and returns its result.

        If the group has no callback, it returns the members' results. Without a timeout, it waits
        indefinitely.

        Raises:
            TaskFailed: The callback failed, or a member of a group without a callback failed.
            GroupFailed: The group was cancelled, or ended without running its callback.
            ResultTimeout: The timeout has passed. The group continues.
        """
        return run(self._result(Wait(BLOCKING, self._client, timeout)))

    async def aresult(self, timeout: Duration | None = None) -> V:
        """Waits for the callback, and returns its result.

        If the group has no callback, it returns the members' results. Without a timeout, it waits
        indefinitely.

        Raises:
            TaskFailed: The callback failed, or a member of a group without a callback failed.
            GroupFailed: The group was cancelled, or ended without running its callback.
            ResultTimeout: The timeout has passed. The group continues.
        """
        return await self._result(Wait(ASYNCIO, self._client, timeout))

    def results(self, timeout: Duration | None = None) -> list[M | TaskFailed]:
        """Waits for the members, and returns the results and failures that a callback would get.

        If a group with `Group.on_success` has failed, this shows which members failed.
        """
        return run(self._results(Wait(BLOCKING, self._client, timeout)))

    async def aresults(self, timeout: Duration | None = None) -> list[M | TaskFailed]:
        """Waits for the members, and returns the results and failures that a callback would get.

        If a group with `Group.on_success` has failed, this shows which members failed.
        """
        return await self._results(Wait(ASYNCIO, self._client, timeout))

    def status(self) -> schemas.TaskGroup:
        """Returns the group's `state`, and the number of its members in each state.

        The counts are `total`, `pending`, `complete`, `failed` and `cancelled`.
        """
        return run(self._client._call(BLOCKING, operations.get_task_group(self.name)))

    async def astatus(self) -> schemas.TaskGroup:
        """Returns the group's `state`, and the number of its members in each state.

        The counts are `total`, `pending`, `complete`, `failed` and `cancelled`.
        """
        return await self._client._call(ASYNCIO, operations.get_task_group(self.name))

    def cancel(self) -> None:
        """Cancels the pending members. The callback is not created."""
        run(self._client._call(BLOCKING, operations.cancel_task_group(self.name)))

    async def acancel(self) -> None:
        """Cancels the pending members. The callback is not created."""
        await self._client._call(ASYNCIO, operations.cancel_task_group(self.name))

    def retry(self) -> GroupHandle[M, V]:
        """Retries the group, which must have ended, and returns a handle for the retry.

        The retry is a new group that reuses the successful results, and runs the other members and
        the callback again. A second call returns the same group.
        """
        return run(self._retry(BLOCKING))

    async def aretry(self) -> GroupHandle[M, V]:
        """Retries the group, which must have ended, and returns a handle for the retry.

        The retry is a new group that reuses the successful results, and runs the other members and
        the callback again. A second call returns the same group.
        """
        return await self._retry(ASYNCIO)

    def latest(self) -> GroupHandle[M, V]:
        """Returns a handle for the group's newest retry, or for the group itself if it has none."""
        return run(self._newest(BLOCKING))

    async def alatest(self) -> GroupHandle[M, V]:
        """Returns a handle for the group's newest retry, or for the group itself if it has none."""
        return await self._newest(ASYNCIO)

    async def _retry(self, io: Io) -> GroupHandle[M, V]:
        response = await self._client._call(io, operations.retry_task_group(self.name))
        return GroupHandle(response["group"]["name"], client=self._client)

    async def _newest(self, io: Io) -> GroupHandle[M, V]:
        found = await self._client._call(io, operations.get_task_group(self.name))
        while retry := found.get("retried_as"):
            found = await self._client._call(io, operations.get_task_group(retry))
        return GroupHandle(found["name"], client=self._client)

    async def _completed(self, wait: Wait, *, members_only: bool = False) -> schemas.TaskGroup:
        while True:
            found = await wait.read(operations.get_task_group(self.name, wait_ms=wait.poll_ms()))
            if found["state"] == "complete":
                return found
            is_skipped = found["state"] == "failed" and found.get("callback_on_success")
            if (
                members_only
                and is_skipped
                and not found["pending"]
                and found["complete"] < found["total"]
            ):
                return found
            if found["state"] == "cancelled":
                raise GroupFailed(f"Group {self.name} was cancelled.")
            if found["state"] == "failed":
                raise GroupFailed(f"Group {self.name} failed: {found.get('message')}")
            await wait.pause(f"Group {self.name} has {found['pending']} pending members.")

    async def _results(self, wait: Wait) -> list[M | TaskFailed]:
        await self._completed(wait, members_only=True)
        return await read_results(wait, self.name)

    async def _result(self, wait: Wait) -> V:
        if task := (await self._completed(wait)).get("callback", {}).get("task"):
            callback: TaskHandle[V] = TaskHandle(task, client=self._client)
            return await callback._result(wait)
        results = await read_results(wait, self.name)
        for result in results:
            if isinstance(result, TaskFailed):
                raise result
        return cast("V", results)


class Group(Generic[M, V]):
    """Calls that run in parallel. `group` returns it, and nothing is sent before the submit."""

    def __init__(self, calls: list[Call[M]], name: str | None, callback: Call[V] | None) -> None:
        self._calls, self._name, self._callback = calls, name, callback
        self._needs_success = False

    def then(self, callback: Function[..., Any, C], /, *args: Any, **kwargs: Any) -> Group[M, C]:
        """Adds a callback, which runs when all members have ended. It returns the new group.

        The cluster runs `callback(results, *args, **kwargs)`, where `results` is a list in the
        order of the calls. The callback also runs if members failed, and `results` then has a
        `TaskFailed` in the place of each member that did not complete.

        The callback keeps its options, and its `delay` and `expires` count from the end of the last
        member. Without a `key`, it inherits the key that all members share.
        """
        if self._callback:
            raise ValueError("A group has one callback. Start the next step from that function.")
        if not hasattr(callback, "_callback"):
            raise TypeError("then() takes a @bessemer.task function, followed by its arguments.")
        return Group(self._calls, self._name, callback._callback(args, kwargs))

    def on_success(
        self, callback: Function[..., Any, C], /, *args: Any, **kwargs: Any
    ) -> Group[M, C]:
        """As `Group.then`, but runs the callback only if every member completes.

        Otherwise the group fails, and `GroupHandle.result` raises `GroupFailed`.
        """
        group = self.then(callback, *args, **kwargs)
        group._needs_success = True
        return group

    def submit(self, *, idempotency_key: str | None = None) -> GroupHandle[M, V]:
        """Creates and seals the group, and returns its handle.

        Inside a Django transaction, the group is created only if that transaction commits.

        Raises:
            PartlyApplied: The group needed several requests, and a later one failed.
        """
        return run(self._submit(BLOCKING, idempotency_key))

    async def asubmit(self, *, idempotency_key: str | None = None) -> GroupHandle[M, V]:
        """Creates and seals the group, and returns its handle.

        Inside a Django transaction, the group is created only if that transaction commits.

        Raises:
            PartlyApplied: The group needed several requests, and a later one failed.
        """
        return await self._submit(ASYNCIO, idempotency_key)

    async def _claim(self, io: Io, client: Client, key: str | None) -> Claim:
        attempt, key = current(), key or generate_key()
        if self._name or not attempt.original_id:
            return Claim(self._name or digest(key), key)
        identities = sorted((one["code"], one["name"]) for one in named_members(self._calls))
        parts = [identities, self._callback and content(self._callback)]
        content_digest = digest([*parts, "on_success"] if self._needs_success else parts)
        return await claim_name(io, client, attempt, f"{attempt._job_id}-{content_digest}", key)

    def _requests(
        self, name: str, names: list[str | None], calls: list[Call[Any]], client: Client
    ) -> list[Request[Any]]:
        """`calls` has one call for each of the members' `names`, and then the callback."""
        members: list[Any] = [{**call._task(), "name": one} for call, one in zip(calls, names)]
        for member in members:  # A submit hook may have added an option.
            check_way_in("Member", member)
        head: schemas.CreateTaskGroupRequest = {"name": name}
        trace: dict[str, str] = {}
        if self._callback:
            fields = dict(calls[-1]._fields)
            trace = {key: fields.pop(key) for key in ("traceparent", "tracestate") if key in fields}
            then: Any = {"code": self._callback._code, "pool": fields.get("pool")}
            if fields.keys() - {"pool"}:  # It needs cluster version 7.
                check_way_in("Callback", fields)
                then["task"] = {"code": self._callback._code, **fields}
            head["then"], head["then_payload"] = then, self._callback._payload
        if self._needs_success:
            head["callback_on_success"] = True
        # The callback gets the request's trace context, and so would a member without its own.
        for member in members if trace else ():
            member.setdefault("traceparent", default_parent(client))
        head["tasks"], *others = split(members, len(encode(head).encode()))
        requests: list[Request[Any]] = [operations.create_task_group(head)]
        requests += [operations.add_task_group_members(name, {"tasks": one}) for one in others]
        requests[0].trace, requests[-1].body["seal"] = trace, True
        return requests

    def _all_calls(self) -> list[Call[Any]]:
        return [*self._calls, self._callback] if self._callback else [*self._calls]

    @contextlib.contextmanager
    def _submitting(
        self, claim: Claim, client: Client
    ) -> Iterator[tuple[list[Call[Any]], list[Request[Any]]]]:
        """Enters the submit hooks, and yields the final calls and the requests."""
        try:
            names = [one["name"] for one in named_members(self._calls)]
            with submitting(self._all_calls(), client) as outgoing:
                yield outgoing, self._requests(claim.name, names, outgoing, client)
        except BaseException:
            claim.is_undone = lambda: True  # The caller may repeat a submit that was applied.
            raise

    async def _submit(self, io: Io, key: str | None) -> GroupHandle[M, V]:
        # A callback without `immediate` follows its members.
        calls = [one for one in self._all_calls() if one is not self._callback or one._is_immediate]
        if handles := await in_transaction(io, self, calls, key):
            return cast("GroupHandle[M, V]", handles[0])
        return await self._send(io, key)

    async def _send(self, io: Io, key: str | None) -> GroupHandle[M, V]:
        client = common_client(self._all_calls())
        claim = await self._claim(io, client, key)
        with self._submitting(claim, client) as (outgoing, requests):
            responses = await send_batches(io, client, requests, claim.key)
            report_ids(outgoing, (id for response in responses for id in response["ids"]))
        return GroupHandle(claim.name, client=client)


def group(calls: Iterable[Call[M]], *, name: str | None = None) -> Group[M, list[M]]:
    """Returns a `Group` whose members are the calls. It sends nothing.

    When a task submits a group without a name, the SDK derives a name from the calls and their
    options `pool`, `label`, `key` and `member`, so that a second run of the task does not create
    the group again. If one attempt submits several groups that are equal in these, the later ones
    get a suffix such as `-2`, so each of them runs. A submit that raises an error or is rolled back
    does not count. A replay skips saved steps, so submit equal groups either all inside steps or
    all outside them, or give each a `name`.

    Args:
        calls: The members, from `Function.call`. The option `member` names a member.
        name: A group with a name is created once. If its submit is interrupted, submitting it again
            adds only the missing members.
    """
    return Group(collect_members(calls), name, None)


def collect_members(calls: Iterable[Call[M]]) -> list[Call[M]]:
    members = collect(calls)
    for call in members:
        check_way_in("Member", call._fields)
    return members
