"""The children of a `wait_tasks`: submits them once, and finds each call's child on a replay.

A child is named after its call, so a result is never returned for another call. The Node SDK's
children.js has the same rules.
"""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Sequence
from typing import Any, TypeVar, Union

from ._errors import Rejected, StepError, TaskFailed
from ._functions import DEFINED
from ._groups import GroupHandle, digest, group, member_result, read_members, results_of
from ._io import Io
from ._journal import Journal
from ._schemas import Step, StepChild, TaskGroupMember
from ._tasks import Call, with_error
from ._wait import Wait

Child = Union[TaskGroupMember, StepChild]
C = TypeVar("C", TaskGroupMember, StepChild)

# The SDK of 0.5.0 named children by position, so only their number and functions can be compared.
POSITIONAL = re.compile(r"child-\d+")
REMEDY = (
    "Every attempt runs the function from the top, so compute the calls' inputs in a step. "
    "If an argument may differ, such as a timestamp, identify each call with options(member=...). "
    "To start this job over, retry it with --fresh."
)


def as_submitted(calls: list[Call[Any]], saved: Sequence[Child]) -> list[Call[Any]]:
    """The call of a renamed function is replaced by one to the alias that its children have."""
    codes, submitted = {one["code"] for one in saved}, list(calls)
    for index, call in enumerate(calls):
        if call._code not in codes and (function := DEFINED.get(call._code)):
            aliases = function._settings.get("aliases", ())
            submitted[index] = renamed = copy.copy(call)
            renamed._code = next((alias for alias in aliases if alias in codes), call._code)
    return submitted


def child_names(calls: list[Call[Any]], saved: Sequence[Child]) -> list[str]:
    """A name omits what may vary without changing the result, such as delays and headers."""
    derived = {one.get("name", "") for one in saved} - {call._member for call in calls}
    if any(map(POSITIONAL.fullmatch, derived)):
        return [call._member or f"child-{index}" for index, call in enumerate(calls)]
    seen: dict[str, int] = {}
    names = []
    for call in calls:
        options = [call._fields.get(option) for option in ("key", "pool")]
        content = call._member or digest([call._code, json.loads(call._payload), options])
        seen[content] = seen.get(content, 0) + 1
        names.append(call._member or f"{content}-{seen[content]}")
    return names


def match(name: str, calls: list[Call[Any]], saved: list[C]) -> list[C]:
    """Returns the child of each call. Raises StepError unless they correspond one to one."""
    # A member without a name was added to the group by one of the children.
    children = {(one["name"], one["code"]): one for one in saved if one.get("name")}
    if len(children) != len(calls):
        count = f"{len(children)} call{'' if len(children) == 1 else 's'}"
        raise StepError(f"The wait {name!r} had {count}, and now has {len(calls)}. {REMEDY}")
    matched, calls = [], as_submitted(calls, saved)
    for index, (call, child_name) in enumerate(zip(calls, child_names(calls, saved))):
        if not (child := children.pop((child_name, call._code), None)):
            is_known = any(one["code"] == call._code for one in saved)
            change = "has other arguments or options" if is_known else "is to another function"
            raise StepError(
                f"The calls of the wait {name!r} have changed: call {index + 1} of {len(calls)}, "
                f"{call._code}, {change} than in an earlier attempt. {REMEDY}"
            )
        matched.append(child)
    return matched


async def earlier_children(io: Io, journal: Journal, group_name: str) -> list[TaskGroupMember]:
    """What an attempt has submitted that then ended before its wait began."""
    attempt = journal.attempt
    if attempt.attempt == 1 and not attempt.retry:
        return []
    try:
        return await read_members(Wait(io, journal.client, None), group_name)
    except Rejected as error:
        if error.code != "TaskGroupMissing":
            raise
        return []


async def submit_children(io: Io, journal: Journal, name: str, calls: list[Call[Any]]) -> str:
    """Returns the name of their group. They follow no transaction, because the wait ends it."""
    group_name = f"steps-{journal.run}-{journal.key(name)}"
    saved = await earlier_children(io, journal, group_name)
    members = [copy.copy(call) for call in as_submitted(calls, saved)]
    names = child_names(members, saved)
    if not {one["name"] for one in saved if one.get("name")} <= set(names):
        match(name, calls, saved)
    for member, member_name in zip(members, names):
        member._member = member_name
    try:
        await group(members, name=group_name)._send(io, None)
    except Rejected as error:
        # It was cancelled, or sealed with fewer calls. Reading the results reports either.
        if error.code != "TaskGroupClosed":
            raise
    return group_name


async def child_result(wait: Wait, child: StepChild) -> Any:
    result = await member_result(wait, child)
    if isinstance(result, TaskFailed) and "task_state" in child:
        task: Any = {"state": child["task_state"], "superseded": child.get("superseded", False)}
        if "error_type" in child or "traceback" in child:
            error = {"type": child.get("error_type", ""), "traceback": child.get("traceback", "")}
            task["error"] = error
        with_error(result, task)
    return result


async def read_children(io: Io, journal: Journal, calls: list[Call[Any]], row: Step) -> list[Any]:
    """The result or the TaskFailed of each call. Raises GroupFailed or StepError."""
    name, wait = row["name"], Wait(io, journal.client, None)
    if children := row.get("children"):
        return [await child_result(wait, child) for child in match(name, calls, children)]
    handle: GroupHandle[Any, Any] = GroupHandle(row["group"], client=wait.client)
    await handle._completed(wait)
    return await results_of(wait, match(name, calls, await read_members(wait, row["group"])))
