"""The jobs and groups of eager mode, and the cluster's rules for how they start, wait and end.

Nothing here runs a function. A job that can run is put in `Jobs.ready`, and the request that has
caused that runs it. The caller holds the client's lock.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from . import _metadata as metadata
from ._codec import envelope
from ._eager_streams import Stream, Streams
from ._errors import Mismatch, Rejected
from ._functions import defined
from ._options import given_options
from ._values import decode, encode
from .hooks import SubmitInfo

Json = dict[str, Any]

WAIT_MS_MAX = 366 * 86_400_000
SUPERSEDED = "Superseded by a newer job"
# Why a job is cancelled. A higher reason prevails.
CANCELLED, REPLACED, DELETED = 1, 2, 3
HOOK_FIELDS = ("payload", "label", "key", "is_key_inherited", "pool", "traceparent", "tracestate")
# What a late row of an outbox takes from a newer submit.
ARGUMENT_FIELDS = ("payload", "traceparent", "tracestate", "cost", "limit_costs")


@dataclass
class Submitted(SubmitInfo):
    """A task, a group's callback or a hook, with its arguments after serialization."""

    id: str = ""
    """The task's id."""
    group: str | None = None
    """The name of the task's group, or `None`."""


@dataclass(eq=False)
class Job:
    call: Submitted
    tries: list[Json]
    family: Job | None = None
    """The nearest job with `supersede` that it descends from."""
    descendants: list[Job] = field(default_factory=list)
    member_of: Group | None = None
    steps: dict[str, Json] = field(default_factory=dict)
    result: bytes = b""
    attempts: int = 0
    """Those of the latest try."""
    throttled: int = 0
    variables: dict[str, str] = field(default_factory=dict)
    wait: Json | None = None
    """The wait that the latest attempt has left open. It may have ended since."""
    due_ms: int = 0
    """The clock's time at which that wait ends, unless something ends it earlier."""
    has_timeout: bool = False
    cancellation: int = 0
    is_deleted: bool = False

    @property
    def id(self) -> str:
        return self.call.id

    @property
    def task(self) -> Json:
        return self.tries[-1]

    @property
    def has_ended(self) -> bool:
        return "ended_at_ms" in self.task


@dataclass(eq=False)
class Group:
    head: Json
    trace: Json
    status: Json
    starter: Job | None
    family: Job | None
    members: dict[str, Job] = field(default_factory=dict)
    pending: int = 0
    waiter: Job | None = None


def now_ms() -> int:
    return int(time.time() * 1000)


def new_id() -> str:
    return os.urandom(12).hex()


def family_of(starter: Job | None) -> Job | None:
    """What a batch starts belongs to no family, because it may serve any of the batch's jobs."""
    function = starter and defined(starter.call.name)
    if not starter or (function and function._handler.is_batch):
        return None
    return starter if "supersede" in starter.task else starter.family


def callback_of(head: Json) -> Json:
    given = head["then"].get("task", head["then"])
    fields = {name: value for name, value in given.items() if value is not None}
    return {**fields, "payload": head["then_payload"]}


def value_key(new: Json, option: str) -> tuple[str, Any]:
    """A function shares its values with its aliases."""
    function = defined(new["code"])
    return function.name if function else new["code"], new.get(option)


class Jobs:
    def __init__(self, calls: list[Submitted], *, runs: bool) -> None:
        self.calls, self.runs = calls, runs
        self.clock_ms = 0
        """How far the test has advanced the time."""
        self.all: list[Job] = []
        self.tasks: dict[str, tuple[Job, Json]] = {}
        """By the id of each try, and by each early id."""
        self.groups: dict[str, Group] = {}
        self.ready: list[Job] = []
        self.suspended: dict[Job, None] = {}
        self.unique: dict[tuple[str, Any], list[Job]] = {}
        """The unfinished jobs of each value, oldest first. Only the first one may start."""
        self.once: dict[tuple[str, Any], Job] = {}
        self.newest: dict[tuple[str, Any], Job] = {}
        """The job with the highest `supersede` of each unique value."""
        self.arguments: dict[tuple[str, Any], tuple[int, Json]] = {}
        """The newest arguments of each value with `replace`, and when they were written."""
        self.streams = Streams()

    def find(self, id: str) -> tuple[Job, Json]:
        if id not in self.tasks or self.tasks[id][0].is_deleted:
            raise Rejected(f"Task {id} does not exist in this test.", "TaskMissing", 404)
        return self.tasks[id]

    def describe(self, new: Json, group: str | None = None, first: int = 0) -> Submitted:
        """`first` is the number of arguments that the payload leaves out."""
        fields = dict(new)
        code, state = fields.pop("code"), fields.pop("tracestate", None)
        if not (function := defined(code)) and self.runs:
            raise Rejected(f"No function {code} is defined. Import its module.", "CodeMissing", 404)
        args, kwargs = envelope(decode(fields.pop("payload")), True) or ((), {})
        try:
            if function and function._handler.annotations:
                args, kwargs = function._handler.annotations.load(args, kwargs, first)
        except Mismatch:
            pass  # The task reports it when it runs.
        id = fields.pop("early_id", None) or new_id()
        fields.update(name=None, inherited_key=None, checked_arguments=None)
        fields["traceparent"] = metadata.real_parent(fields.get("traceparent"))
        options, headers = given_options(fields), metadata.read_headers(state)
        return Submitted(code, tuple(args), kwargs, options, headers, id, group)

    def create(self, new: Json, call: Submitted, starter: Job | None, family: Job | None) -> Job:
        task = {"label": "", "pool": "default", **new, "id": call.id}
        # A list is ordered by this time, so no two jobs share it.
        previous_ms = self.all[-1].task["created_at_ms"] if self.all else 0
        task["created_at_ms"] = max(now_ms(), previous_ms + 1)
        if starter:
            task["started_by"] = starter.task["id"]
        task.update(state="waiting", message="", percent=0, revision=1)
        if (inherited := task.pop("inherited_key", None)) and not task.get("key"):
            task.update(key=inherited, is_key_inherited=True)
        if call.group:
            task["group"] = call.group
        job = Job(call, [task], None if "supersede" in task else family)
        if job.family:
            job.family.descendants.append(job)
        self.streams.jobs[job.id] = Stream(call.name, starter.id if starter else "")
        self.tasks[job.id] = job, task
        self.all.append(job)
        self.calls.append(call)
        return job

    def with_newest_arguments(self, new: Json, written_at_us: int) -> Json:
        if not (new.get("unique") and new.get("replace")):
            return new
        value = value_key(new, "unique")
        if value not in self.arguments or self.arguments[value][0] <= written_at_us:
            self.arguments[value] = written_at_us, new
        newest = self.arguments[value][1]
        own = {name: one for name, one in new.items() if name not in ARGUMENT_FIELDS}
        return own | {name: newest[name] for name in ARGUMENT_FIELDS if name in newest}

    def is_superseded(self, family: Job | None) -> bool:
        """It can be true for the writer of an outbox row that is sent late."""
        return family is not None and self.newest[value_key(family.task, "unique")] is not family

    def submit(
        self, new: Json, call: Submitted, starter: Job | None, family: Job | None
    ) -> tuple[Job, bool]:
        """Returns the job, and whether it existed."""
        once, unique = value_key(new, "once"), value_key(new, "unique")
        if earlier := self.once.get(once):
            return earlier, True
        if "supersede" not in new and self.is_superseded(family):
            self.cancel_all([late := self.create(new, call, starter, family)], REPLACED)
            return late, False
        if "supersede" in new:
            winner = self.newest.get(unique)
            if winner and winner.task["supersede"] == new["supersede"]:
                return winner, True
            if winner and winner.task["supersede"] > new["supersede"]:
                if new.get("reference") == winner.task.get("reference"):
                    new.pop("reference", None)  # It goes on naming the newer job.
                late = self.create(new, call, starter, family)
                self.cancel_all([late], REPLACED)
                return late, False
            descendants = winner.descendants if winner else []
            self.cancel_all([*reversed(self.unique.get(unique, [])), *descendants], REPLACED)
        job, existed = self.submit_unique(new, call, starter, family)
        if new.get("once"):
            self.once[once] = job
        if "supersede" in new:
            self.newest[unique] = job
        return job, existed

    def submit_unique(
        self, new: Json, call: Submitted, starter: Job | None, family: Job | None
    ) -> tuple[Job, bool]:
        line = self.unique.setdefault(value_key(new, "unique"), []) if new.get("unique") else []
        if line and not (holder := line[-1]).cancellation:
            if not new.get("replace"):
                return holder, True
            if "started_at_ms" not in holder.task:
                holder.task.update({name: one for name, one in new.items() if name != "early_id"})
                vars(holder.call).update(vars(call), id=holder.id)
                return holder, True
        job = self.create(new, call, starter, family)
        if line:
            job.task.update(state="delayed", after=line[-1].task["id"])
        else:
            self.ready.append(job)
        line.append(job)
        return job, False

    def resume(self, job: Job) -> None:
        self.suspended.pop(job, None)
        for name in "wait", "after", "unfit":
            job.task.pop(name, None)
        job.task.update(state="waiting", message="")
        self.ready.append(job)

    def retry(self, job: Job) -> None:
        """Follows a try that has failed with the next one."""
        dropped = ("started_at_ms", "ended_at_ms", "error")
        task = {name: value for name, value in job.task.items() if name not in dropped}
        task.update(id=new_id(), original=job.id, percent=0)
        job.task["again"], job.attempts, job.throttled = task["id"], 0, 0
        job.tries.append(task)
        self.tasks[task["id"]] = job, task
        self.resume(job)

    def finish(self, job: Job, state: str, *, has_hooks: bool = True) -> None:
        """Ends the job with its latest try."""
        self.suspended.pop(job, None)
        for name in "wait", "unfit":
            job.task.pop(name, None)
        job.task.update(state=state, ended_at_ms=now_ms())
        self.streams.finish(job.id, state)
        if state != "complete" and has_hooks and self.runs and job.cancellation != DELETED:
            self.start_hook(job, "on_cancel" if state == "cancelled" else "on_failure")
        if job in (line := self.unique.get(value_key(job.task, "unique"), [])):
            line.remove(job)
            if line and "after" in line[0].task:
                self.resume(line[0])
        if group := job.member_of:
            group.pending -= 1
            self.settle(group)

    def start_hook(self, job: Job, kind: str) -> None:
        function, task = defined(job.call.name), job.task
        if not (function and kind in function._hooks):
            return
        _, hook = function._hooks[kind]
        hook._define()
        given, code = job.call, f"{task['code']}.{kind}"  # An alias has an alias of the hook.
        new = {"code": code, **{name: task[name] for name in HOOK_FIELDS if name in task}}
        options = {name: task[name] for name in ("key", "label") if task.get(name)}
        call = Submitted(code, given.args, given.kwargs, options, given.headers, new_id())
        ended = {
            "task": task["id"],
            "function": task["code"],
            "state": task["state"],
            "message": task["message"],
            "type": task.get("error", {}).get("type", ""),
            "superseded": job.cancellation == REPLACED,
        }
        created = self.create({**new, "parent": task["id"]}, call, None, None)
        created.variables["BESSEMER_ENDED"] = encode(ended)
        self.ready.append(created)

    def cancel_all(self, jobs: list[Job], reason: int) -> None:
        """All are marked first, so that none gets another reason from its parent or child."""
        for job in jobs:
            if not job.has_ended:
                job.cancellation = max(job.cancellation, reason)
        for job in jobs:
            # A function that runs in this process cannot be interrupted, so its attempt ends it.
            if not job.has_ended and job.task["state"] != "running":
                self.end_cancelled(job)

    def end_cancelled(self, job: Job) -> None:
        reason, group = job.cancellation, job.member_of
        job.task["message"] = SUPERSEDED if reason == REPLACED else ""
        if reason == REPLACED:
            job.task["superseded"] = True
        if group and (reason == REPLACED or (reason == DELETED and "then" in group.head)):
            self.close(group, "cancelled")  # It must create no callback.
        self.finish(job, "cancelled")
        if job.wait and job.wait["state"] == "open" and "group" in job.wait:
            self.cancel_group(self.groups[job.wait["group"]], reason)

    def open_wait(self, job: Job, row: Json, timeout_ms: int | None) -> None:
        """The job is suspended when its attempt has ended."""
        job.wait, job.has_timeout = row, timeout_ms is not None
        timeout_ms = WAIT_MS_MAX if timeout_ms is None else timeout_ms
        job.due_ms = self.clock_ms + timeout_ms
        row.update(state="open", deadline_ms=now_ms() + job.due_ms)
        if "group" in row:
            self.groups[row["group"]].waiter = job

    def suspend(self, job: Job, row: Json) -> None:
        if row["state"] != "open":  # Another thread has ended the wait during the attempt.
            return self.resume(job)
        wait = {name: row[name] for name in ("name", "kind", "deadline_ms")}
        job.task.update(state="delayed", wait=wait)
        self.suspended[job] = None

    def end_wait(self, job: Job, state: str) -> None:
        if job.wait and job.wait["state"] == "open":
            job.wait.update(state=state, ended_at_ms=now_ms())
            if job in self.suspended:
                self.resume(job)

    def time_out(self, job: Job) -> None:
        self.end_wait(job, "done" if job.task["wait"]["kind"] == "sleep" else "timed_out")

    def obstacles(self, jobs: list[Job]) -> Iterator[Job]:
        """The unfinished ones of these jobs, and all that they wait for."""
        pending, seen = list(jobs), set()
        while pending:
            if (job := pending.pop()).has_ended or job in seen:
                continue
            seen.add(job)
            yield job
            if "after" in job.task:
                pending += self.unique[value_key(job.task, "unique")][:1]
            elif job in self.suspended and job.wait and "group" in job.wait:
                pending += self.groups[job.wait["group"]].members.values()

    def add_member(self, name: str, new: Json) -> Job:
        group = self.groups[name]
        if new["name"] not in group.members:
            if group.status["state"] != "open":
                raise Rejected(f"Group {name} is sealed.", "TaskGroupClosed", 409)
            job = self.create(new, self.describe(new, name), group.starter, group.family)
            group.members[new["name"]], job.member_of = job, group
            group.pending += 1
        return group.members[new["name"]]

    def seal(self, group: Group) -> None:
        needs_success = group.head.get("callback_on_success", False)
        group.status.update(state="sealed", callback_on_success=needs_success)
        self.ready += group.members.values()
        if self.runs:
            self.settle(group)
        else:
            self.start_callback(group)

    def settle(self, group: Group) -> None:
        if group.pending or group.status["state"] != "sealed" or not self.runs:
            return
        failed = sum(job.task["state"] != "complete" for job in group.members.values())
        if failed and group.status["callback_on_success"]:
            group.status["message"] = f"{failed} of its members did not complete"
            return self.close(group, "failed")
        self.close(group, "complete")
        self.start_callback(group)

    def start_callback(self, group: Group) -> None:
        head = group.head
        if "then" not in head:
            return
        new = {**callback_of(head), **group.trace}
        keys = {job.task.get("key") for job in group.members.values()}
        new["inherited_key"] = (len(keys) == 1 and keys.pop()) or head.get("then_inherited_key")
        call = self.describe(new, head["name"], 1)
        event = {"group": head["name"], "total": len(group.members), "results_dropped": 0}
        new["payload"] = encode({**event, "payload": new["payload"]})
        job, _ = self.submit(new, call, group.starter, group.family)
        group.status["callback"] = {"task": job.id}

    def close(self, group: Group, state: str) -> None:
        if "ended_at_ms" not in group.status:
            group.status.update(state=state, ended_at_ms=now_ms())
            waiter = group.waiter
            if waiter and waiter.wait and waiter.wait.get("group") == group.head["name"]:
                if not waiter.cancellation:
                    self.end_wait(waiter, "done")

    def cancel_group(self, group: Group, reason: int) -> None:
        self.close(group, "cancelled")
        self.cancel_all(list(group.members.values()), reason)

    def delete(self, job: Job) -> None:
        group = job.member_of
        if not job.has_ended:
            raise Rejected(f"Task {job.task['id']} has not ended.", "RunBusy", 409)
        if group and "ended_at_ms" not in group.status:
            raise Rejected(f"The group of task {job.id} has not ended.", "TaskGroupBusy", 409)
        # Its row stays, because groups and remembered values refer to it.
        job.is_deleted, job.result = True, b""
        self.streams.jobs[job.id].is_deleted = True
