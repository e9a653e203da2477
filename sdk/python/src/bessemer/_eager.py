"""Serves the SDK's requests in this process, so that tests use its real encoding and handles."""

from __future__ import annotations

import asyncio
import bdb
import contextvars
import itertools
import math
import os
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from . import _metadata as metadata
from . import hooks
from ._client import LOG, Client
from ._codec import envelope
from ._context import current
from ._eager_loop import EAGER_LOOP, in_thread
from ._eager_streams import Stream, Streams
from ._errors import ConfigurationError, PermanentError, Rejected, StepError
from ._functions import DEFINED, Function
from ._http import Response
from ._io import ASYNCIO, Io, run
from ._loops import in_context
from ._options import given_options
from ._request import Request
from ._retry_hints import REQUESTED_RETRIES_MAX, asks_for_retry, cause_of, hint_of
from ._runtime.stacks import format_error
from ._values import decode, encode
from ._worker import Handler
from .hooks import SubmitInfo

RESULT_BYTES_MAX = 1 << 20
MEMBER_STATES = {"waiting": "pending", "running": "pending", "error": "failed"}
SCHEDULE_STATES = {"pause": "paused", "resume": "active", "cancel": "cancelled"}
FILTERS = ("code", "key", "label")
Json = dict[str, Any]


@dataclass
class Submitted(SubmitInfo):
    """A task, or a group's callback, with its arguments after serialization."""

    id: str = ""
    """The task's id."""
    group: str | None = None
    """The name of the task's group, or `None`."""


def now_ms() -> int:
    return int(time.time() * 1000)


def job_of(task: Json) -> str:
    return str(task.get("original", task["id"]))


def retries_left(function: Function[..., Any, Any], retry: int) -> int:
    retries = function._settings.get("retries")
    return 0 if retries is None else int(retries - retry)


def batch_key(task: Json) -> list[Any]:
    return [task.get(field) for field in ("code", "key", "pool", "state")]


def find(rows: dict[str, Json], name: str, kind: str) -> Json:
    if name not in rows:
        raise Rejected(f"{kind} {name} does not exist in this test.", f"{kind}Missing", 404)
    return rows[name]


async def dispatch(io: Io, handler: Handler, event: Any, variables: dict[str, str]) -> Any:
    """Stays in the caller's thread, unless the function and its event loop cannot share it."""
    if io is ASYNCIO:
        if handler.is_async:
            await hooks._start(None)
            work = handler.dispatch(None, event, variables)
            return await in_context(work, contextvars.copy_context())
        loop = asyncio.get_running_loop()
        work = handler.dispatch(
            lambda one: asyncio.run_coroutine_threadsafe(one, loop).result(), event, variables
        )
        return await asyncio.to_thread(run, work)
    hooks._start_blocking(EAGER_LOOP.wait)
    if handler.is_async:
        return EAGER_LOOP.wait(handler.dispatch(None, event, variables))
    work = handler.dispatch(EAGER_LOOP.wait, event, variables)
    if handler.wraps_async and asyncio._get_running_loop():
        return in_thread(run, work)
    return contextvars.copy_context().run(run, work)


class EagerClient(Client):
    def __init__(self, *, runs: bool, propagate: bool, signals: Json | None = None) -> None:
        self._traceparent, self._project = None, "test"
        self.runs, self.propagate = runs, propagate
        self.signals = {name: encode(value) for name, value in (signals or {}).items()}
        self.journals: dict[str, dict[str, Json]] = {}
        self.calls: list[Submitted] = []
        self.tasks: dict[str, Json] = {}
        self.results: dict[str, bytes] = {}
        self.groups: dict[str, Json] = {}
        self.schedules: dict[str, Json] = {}
        self.responses: dict[str, Json] = {}
        self.unique: dict[tuple[str, str], Submitted] = {}
        # The early ids of submits that were merged into another task.
        self.aliases: dict[str, str] = {}
        self.once: dict[tuple[str, str], str] = {}
        # Their rows stay in `tasks`, because groups and unique values refer to them.
        self.deleted: set[str] = set()
        self.streams = Streams()

    def _base_url(self) -> str:
        """No server listens, so the name is one that never resolves."""
        return "http://eager.invalid"

    async def _send(self, io: Io, request: Request[Any], until: float = math.inf) -> Response:
        kind, name, action, *_ = *map(unquote, request.path.split("/")[1:]), "", ""
        key = request.idempotency_key
        name = self.aliases.get(name, name) if kind == "tasks" else name
        if key in self.responses:
            value: Any = self.responses[key]
        elif action == "retry":
            raise ConfigurationError(
                "A manual retry needs a cluster. Use bessemer.testing.local_cluster()."
            )
        elif action == "key-settings":
            value = request.body
        elif kind == "tasks" and name in self.deleted:
            value = find({}, name, "Task")
        elif kind == "tasks" and request.method == "DELETE":
            value = self.delete(name)
        elif kind == "tasks" and request.method == "GET" and not name:
            filters = {one: request.query[one] for one in FILTERS if request.query[one]}
            value = {"tasks": self.matching(filters)[::-1]}
        elif kind == "task-deletions":
            value = self.delete_all(request.body["tasks"])
        elif kind == "tasks" and action in ("steps", "waits", "signals"):
            value = self.step(name, action, request)
        elif kind == "tasks" and action == "stream":
            value = self.stream(name, request)
        elif kind == "tasks":
            value = self.task(name, action, request) if name else await self.submit(io, request)
        elif kind == "task-groups":
            value = await self.group(io, name, action, request)
        elif kind == "references" and request.method == "GET" and not action:
            named = self.matching({"reference": name})
            value = {"task": named[-1]} if named else {}
        elif kind == "schedules":
            value = self.schedule(name, action, request)
        else:
            raise ConfigurationError(
                "Queues need a cluster. Use bessemer.testing.local_cluster(), or mock the queue."
            )
        is_wait = request.query.get("wait_ms") is not None
        if is_wait and not (self.runs or "ended_at_ms" in value or value.get("ended")):
            raise ConfigurationError("A recorded task has no result. Use bessemer.testing.eager().")
        if key:
            self.responses[key] = value
        return Response(200, {}, b"", value)

    def describe(self, new: Json, group: str | None = None) -> Submitted:
        fields = dict(new)
        code, state = fields.pop("code"), fields.pop("tracestate", None)
        if self.runs and code not in DEFINED:
            raise Rejected(f"No function {code} is defined. Import its module.", "CodeMissing", 404)
        args, kwargs = envelope(decode(fields.pop("payload")), True) or ((), {})
        id = fields.pop("early_id", None) or os.urandom(12).hex()
        fields.update(name=None, inherited_key=None)
        fields["traceparent"] = metadata.real_parent(fields.get("traceparent"))
        options, headers = given_options(fields), metadata.read_headers(state)
        return Submitted(code, tuple(args), kwargs, options, headers, id, group)

    def create(self, new: Json, call: Submitted) -> Json:
        self.calls.append(call)
        task = {"label": "", "pool": "default", **new, "id": call.id, "created_at_ms": now_ms()}
        task.update(state="waiting", message="", percent=0, revision=1)
        inherited = task.pop("inherited_key", None) or current().key
        if inherited and not task.get("key"):
            task.update(key=inherited, is_key_inherited=True)
        submitter = self.tasks.get(current()._id)
        self.streams.jobs[call.id] = Stream(call.name, job_of(submitter) if submitter else "")
        self.tasks[call.id] = {**task, "group": call.group} if call.group else task
        return self.tasks[call.id]

    async def submit(self, io: Io, request: Request[Any]) -> Json:
        ids, existed = [], []
        for new, call in [(new, self.describe(new)) for new in request.body["tasks"]]:
            if earlier := self.once.get((call.name, new.get("once"))):
                ids.append(earlier)
                existed.append(True)
                continue
            holder = self.unique.get((call.name, new.get("unique")))
            state = holder and self.latest(holder.id)["state"]
            existed.append(state == "waiting" or (state == "running" and not new.get("replace")))
            if holder and existed[-1]:
                call.id = holder.id
                if new.get("replace"):
                    changes = {name: value for name, value in new.items() if name != "early_id"}
                    self.tasks[call.id].update(changes)
                    vars(holder).update(vars(call))
            elif "unique" in self.create(new, call):
                self.unique[call.name, new["unique"]] = call
            if new.get("once"):
                self.once[call.name, new["once"]] = call.id
            ids.append(call.id)
        for new, id in zip(request.body["tasks"], ids):
            if "early_id" in new:
                self.aliases[new["early_id"]] = id
        await self.execute_all(io, ids)
        return {"ids": ids, "existed": existed}

    def latest(self, id: str) -> Json:
        while "again" in self.tasks[id]:
            id = self.tasks[id]["again"]
        return self.tasks[id]

    async def execute_all(self, io: Io, ids: Iterable[str]) -> None:
        """Tasks of a function that has `batch` share their first attempt, and are retried alone."""
        tasks = [self.tasks[id] for id in dict.fromkeys(ids)] if self.runs else []
        for index, task in enumerate(tasks):
            if task["state"] != "waiting":
                continue
            function = DEFINED[task["code"]]
            later = (tasks[at] for at in range(index, len(tasks)))
            similar = (one for one in later if batch_key(one) == batch_key(task))
            batch = list(itertools.islice(similar, function._settings.get("batch", 1)))
            firsts = [dict(one) for one in batch]
            errors = await self.attempt(io, function, batch, 0, 1)
            failures = [await self.retry(io, function, *one) for one in zip(firsts, errors)]
            for one, error in zip(batch, failures):
                if error is not None:
                    if self.propagate:
                        raise error
                    id = self.latest(one["id"])["id"]
                    LOG.error("Task %s of %s failed", id, one["code"], exc_info=error)

    async def retry(
        self, io: Io, function: Function[..., Any, Any], first: Json, error: BaseException | None
    ) -> BaseException | None:
        """Continues a job after its first attempt. Returns the error of its last task."""
        task, retries = self.tasks[first["id"]], function._settings.get("retries")
        retry, throttled = 0, 0
        while error is not None:
            left = retries_left(function, retry)
            if retries is None and asks_for_retry(error) and cause_of(error) != "throttled":
                left = REQUESTED_RETRIES_MAX - retry
            # No time passes here, so a count replaces the cluster's limit of three days.
            if cause_of(error) == "throttled" and throttled < REQUESTED_RETRIES_MAX:
                throttled += 1
                del task["error"], task["message"]
            elif left == 0 or hint_of(error) is False:
                break
            else:
                retry, throttled, id = retry + 1, 0, os.urandom(12).hex()
                task["again"] = id
                task = self.tasks[id] = {**first, "id": id, "original": first["id"]}
            (error,) = await self.attempt(io, function, [task], retry, throttled + 1)
        self.streams.finish(first["id"], task["state"])
        return error

    async def attempt(
        self, io: Io, function: Function[..., Any, Any], tasks: list[Json], retry: int, number: int
    ) -> list[BaseException | None]:
        """Makes one call, and returns the error of each of its tasks."""
        items = [self.start(task, retry, retries_left(function, retry), number) for task in tasks]
        handler, variables = function._handler, items[0]["variables"]
        try:
            if "batch" in function._settings:
                variables = {**variables, "BESSEMER_BATCH": str(len(items))}
                entries = await dispatch(io, handler, items, variables)
            else:
                entries = [{"result": await dispatch(io, handler, items[0]["event"], variables)}]
        except BaseException as error:
            errors = [self.end(task, {"error": error}) for task in tasks]
            if isinstance(error, bdb.BdbQuit) or not isinstance(error, Exception):
                for task in tasks:
                    self.streams.finish(job_of(task), "error")
                raise
            return errors
        return [self.end(task, entry) for task, entry in zip(tasks, entries)]

    def start(self, task: Json, retry: int, left: int, number: int) -> Json:
        """Returns the task as an item of a batch event."""
        variables = {
            "TASK_ID": task["id"],
            "TASK_ORIGINAL_ID": task.get("original"),
            "TASK_ATTEMPT": str(number),
            "TASK_RETRY": str(retry),
            "TASK_RETRIES_LEFT": str(left),
            "TASK_KEY": task.get("key"),
            "TASK_GROUP": task.get("group"),
            "TASK_REFERENCE": task.get("reference"),
            "TRACEPARENT": task.get("traceparent"),
            "TRACESTATE": task.get("tracestate"),
            "BESSEMER_EAGER": "1",
        }
        task.update(state="running", started_at_ms=now_ms())
        self.streams.begin_attempt(job_of(task), self.journals.get(job_of(task), ()))
        given = {name: value for name, value in variables.items() if value}
        return {"id": task["id"], "event": decode(task["payload"]), "variables": given}

    def end(self, task: Json, entry: Json) -> BaseException | None:
        task["ended_at_ms"] = now_ms()
        error: BaseException | None = entry.get("error")
        if error is None:
            if len(result := encode(entry["result"]).encode()) <= RESULT_BYTES_MAX:
                self.results[task["id"]] = result
                task.update(state="complete", result_bytes=len(result))
                return None
            error = PermanentError(f"The result has more than {RESULT_BYTES_MAX:,} bytes.")
        kind = type(error).__name__
        task.update(state="error", message=f"{kind}: {error}")
        task["error"] = {"type": kind, "message": str(error), "traceback": format_error(error)}
        return error

    def task(self, id: str, action: str, request: Request[Any]) -> Json | bytes:
        task = find(self.tasks, id, "Task")
        if action == "result":
            return self.results.get(id, b"")
        if action == "progress":
            task.update(request.body)
            self.streams.record(job_of(task), "progress", **request.body)
        if action == "cancel":
            if task["state"] in ("complete", "error"):
                raise Rejected(f"Task {id} has ended.", "TaskEnded", 409)
            self.cancel(task)
        return dict(task)

    def cancel(self, task: Json) -> None:
        task.update(state="cancelled", ended_at_ms=now_ms())
        self.streams.finish(job_of(task), "cancelled")

    def stream(self, id: str, request: Request[Any]) -> Json:
        job = job_of(find(self.tasks, id, "Task"))
        if request.method == "GET":
            return self.streams.read(job, request.query["after"], request.query["children"])
        if request.path.endswith("/urls"):
            return {"path": f"/streams/{job}"}
        return self.streams.append(job, request.body["items"])

    def matching(self, fields: Json) -> list[Json]:
        retained = (task for id, task in self.tasks.items() if id not in self.deleted)
        return [task for task in retained if fields.items() <= task.items()]

    def delete(self, id: str) -> Json:
        first = find(self.tasks, id, "Task").get("original", id)
        if "ended_at_ms" not in self.latest(id):
            raise Rejected(f"Task {id} has not ended.", "RunBusy", 409)
        for one in first, *(task["id"] for task in self.matching({"original": first})):
            self.deleted.add(one)
            self.results.pop(one, None)
        self.streams.jobs[first].is_deleted = True
        return {}

    def delete_all(self, ids: list[str]) -> Json:
        outcome: Json = {"deleted": 0, "kept": [], "remaining": []}
        for id in ids:
            try:
                if id not in self.deleted:
                    self.delete(id)
                    outcome["deleted"] += 1
            except Rejected as error:
                outcome["kept"].append({"task": id, "reason": str(error)})
        return outcome

    def step(self, id: str, action: str, request: Request[Any]) -> Json:
        """No wait stays open: sleeps are skipped, and children have run inside their submit."""
        first = find(self.tasks, id, "Task").get("original", id)
        rows = self.journals.setdefault(first, {})
        if request.method == "GET":
            return {"run": first, "steps": list(rows.values())}
        if action == "signals" and "ended_at_ms" in self.latest(id):
            remedy = "Supply signals with bessemer.testing.eager(signals=...)."
            raise Rejected(f"Task {id} has ended. {remedy}", "TaskEnded", 409)
        row = {"kind": action.removesuffix("s"), "state": "done", **request.body}
        name, timeout = row["name"], row.pop("timeout_ms", None)
        if action == "waits" and row["kind"] == "signal" and name not in rows:
            if name in self.signals:
                row["value"] = self.signals[name]
            elif timeout is None:
                raise StepError(f"No signal arrives. Use eager(signals={{{name!r}: ...}}).")
            else:
                row["state"] = "timed_out"
        return rows.setdefault(name, {**row, "created_at_ms": now_ms(), "ended_at_ms": now_ms()})

    def members(self, group: Json) -> list[Json]:
        return [
            {
                **task,
                "task": task["id"],
                "state": MEMBER_STATES.get(task["state"], task["state"]),
                "result": self.results.get(task["id"], b"").decode(),
            }
            for task in map(self.latest, group["members"].values())
        ]

    async def group(self, io: Io, name: str, action: str, request: Request[Any]) -> Json:
        body = request.body or {}
        if not name:
            name, status = body["name"], {"state": "open", "created_at_ms": now_ms()}
            new = {"head": body, "trace": request.trace, "members": {}, "status": status}
            self.groups.setdefault(name, new)
        group = find(self.groups, name, "TaskGroup")
        status, members = group["status"], group["members"]
        if body:
            for new in body["tasks"]:
                if new["name"] not in members:
                    if status["state"] != "open":
                        raise Rejected(f"Group {name} is sealed.", "TaskGroupClosed", 409)
                    members[new["name"]] = self.create(new, self.describe(new, name))["id"]
            if body.get("seal") and status["state"] == "open":
                await self.seal(io, name, group)
            return {"ids": [members[new["name"]] for new in body["tasks"]]}
        if action == "members":
            return {"members": self.members(group)}
        if action == "cancel" and "ended_at_ms" not in status:
            status.update(state="cancelled", ended_at_ms=now_ms())
            for task in map(self.latest, members.values()):
                if "ended_at_ms" not in task:
                    self.cancel(task)
        states = [one["state"] for one in self.members(group)]
        counts = {one: states.count(one) for one in ("pending", "complete", "failed", "cancelled")}
        return {"name": name, "total": len(states), **counts, **status}

    async def seal(self, io: Io, name: str, group: Json) -> None:
        head, status = group["head"], group["status"]
        status["state"] = "sealed"
        status["callback_on_success"] = head.get("callback_on_success", False)
        await self.execute_all(io, group["members"].values())
        if self.runs and status["state"] == "sealed":
            status.update(state="complete", ended_at_ms=now_ms())
            failed = sum(one["state"] != "complete" for one in self.members(group))
            if failed and head.get("callback_on_success"):
                status.update(state="failed", message=f"{failed} of its members did not complete")
        if "then" in head and status["state"] in ("sealed", "complete"):
            new = {**head["then"], **group["trace"], "payload": head["then_payload"]}
            new["inherited_key"] = head.get("then_inherited_key")
            event = {"group": name, "total": len(group["members"]), "results_dropped": 0}
            task = self.create(new, self.describe(new, name))
            task["payload"] = encode({**event, "payload": new["payload"]})
            status["callback"] = {"task": task["id"]}
            await self.execute_all(io, [task["id"]])

    def schedule(self, name: str, action: str, request: Request[Any]) -> Json:
        if not name:
            new = {**request.body["schedules"][0], "id": os.urandom(12).hex()}
            self.schedules[new["name"]] = {**new, "state": "active", "runs": 0}
            return {"ids": [new["id"]]}
        found = find(self.schedules, name, "Schedule")
        if action and found["state"] != "cancelled":
            found["state"] = SCHEDULE_STATES[action]
        if request.method == "PUT":
            self.schedules[name] = request.body | {
                key: found[key] for key in ("id", "state", "runs")
            }
        return dict(found)
