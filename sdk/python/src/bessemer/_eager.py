"""Serves the SDK's requests in this process, so that tests use its real encoding and handles."""

from __future__ import annotations

import asyncio
import bdb
import contextvars
import math
import os
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from . import _metadata as metadata
from . import hooks
from ._client import LOG, Client
from ._codec import envelope
from ._context import current
from ._eager_loop import EAGER_LOOP, in_thread
from ._errors import ConfigurationError, PermanentError, Rejected, StepError
from ._functions import DEFINED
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
        if is_wait and "ended_at_ms" not in value and not self.runs:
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
        for id in ids:
            await self.execute(io, self.tasks[id])
        return {"ids": ids, "existed": existed}

    def latest(self, id: str) -> Json:
        while "again" in self.tasks[id]:
            id = self.tasks[id]["again"]
        return self.tasks[id]

    async def execute(self, io: Io, task: Json) -> None:
        if not self.runs or task["state"] != "waiting":
            return
        function, first = DEFINED[task["code"]], dict(task)
        retries = function._settings.get("retries")
        retry, throttled = 0, 0
        while True:
            left = 0 if retries is None else retries - retry
            error = await self.attempt(io, function._handler, task, retry, left, throttled + 1)
            if error is None:
                return
            # No time passes here, so a count replaces the cluster's limit of three days.
            if cause_of(error) == "throttled" and throttled < REQUESTED_RETRIES_MAX:
                throttled += 1
                del task["error"], task["message"]
                continue
            if retries is None and asks_for_retry(error) and cause_of(error) != "throttled":
                left = REQUESTED_RETRIES_MAX - retry
            if left == 0 or hint_of(error) is False:
                if self.propagate:
                    raise error
                LOG.error("Task %s of %s failed", task["id"], task["code"], exc_info=error)
                return
            retry, throttled, id = retry + 1, 0, os.urandom(12).hex()
            task["again"] = id
            task = self.tasks[id] = {**first, "id": id, "original": first["id"]}

    async def attempt(
        self, io: Io, handler: Handler, task: Json, retry: int, left: int, number: int
    ) -> Exception | None:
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
        try:
            given = {name: value for name, value in variables.items() if value}
            result = encode(await dispatch(io, handler, decode(task["payload"]), given)).encode()
            if len(result) > RESULT_BYTES_MAX:
                raise PermanentError(f"The result has more than {RESULT_BYTES_MAX:,} bytes.")
        except BaseException as error:
            kind = type(error).__name__
            task.update(state="error", message=f"{kind}: {error}")
            task["error"] = {
                "type": kind,
                "message": str(error),
                "traceback": format_error(error),
            }
            if isinstance(error, bdb.BdbQuit) or not isinstance(error, Exception):
                raise
            return error
        else:
            self.results[task["id"]] = result
            task.update(state="complete", result_bytes=len(result))
            return None
        finally:
            task["ended_at_ms"] = now_ms()

    def task(self, id: str, action: str, request: Request[Any]) -> Json | bytes:
        task = find(self.tasks, id, "Task")
        if action == "result":
            return self.results.get(id, b"")
        if action == "progress":
            task.update(request.body)
        if action == "cancel":
            if task["state"] in ("complete", "error"):
                raise Rejected(f"Task {id} has ended.", "TaskEnded", 409)
            task.update(state="cancelled", ended_at_ms=now_ms())
        return dict(task)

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
            for row in status, *map(self.latest, members.values()):
                if "ended_at_ms" not in row:
                    row.update(state="cancelled", ended_at_ms=now_ms())
        states = [one["state"] for one in self.members(group)]
        counts = {one: states.count(one) for one in ("pending", "complete", "failed", "cancelled")}
        return {"name": name, "total": len(states), **counts, **status}

    async def seal(self, io: Io, name: str, group: Json) -> None:
        head, status = group["head"], group["status"]
        status["state"] = "sealed"
        status["callback_on_success"] = head.get("callback_on_success", False)
        for id in group["members"].values():
            await self.execute(io, self.tasks[id])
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
            await self.execute(io, task)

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
