"""Serves the SDK's requests in this process, so that tests use its real encoding and handles."""

from __future__ import annotations

import math
from typing import Any
from urllib.parse import unquote

from ._client import Client, header_value
from ._context import current
from ._eager_jobs import (
    CANCELLED,
    DELETED,
    REPLACED,
    Group,
    Job,
    Jobs,
    Json,
    Submitted,
    callback_of,
    family_of,
    new_id,
    now_ms,
)
from ._eager_runner import ENCLOSING, Runner
from ._errors import ConfigurationError, Rejected, ResultTimeout
from ._http import Response
from ._io import Io
from ._models import dump_models
from ._request import Request
from ._values import encode
from .outbox._format import CLOCK, KEY_PREFIX

MEMBER_STATES = {**dict.fromkeys(("waiting", "delayed", "running"), "pending"), "error": "failed"}
SCHEDULE_STATES = {"pause": "paused", "resume": "active", "cancel": "cancelled"}
FILTERS = ("code", "key", "label")


def find(rows: dict[str, Any], name: str, kind: str) -> Any:
    if name not in rows:
        raise Rejected(f"{kind} {name} does not exist in this test.", f"{kind}Missing", 404)
    return rows[name]


def parts_of(request: Request[Any]) -> list[str]:
    """The kind of resource, its name and the action."""
    return [*map(unquote, request.path.split("/")[1:]), "", ""][:3]


def origin_of(request: Request[Any]) -> Json:
    """What the request says about the outbox row that it sends."""
    return request.body.get("outbox", {}) if isinstance(request.body, dict) else {}


def why_stuck(obstacles: list[Job]) -> str:
    for job in obstacles:
        subject, wait = f"Task {job.task['id']} of {job.call.name}", job.task.get("wait", {})
        if job in ENCLOSING.get():
            return f"{subject} is the one that waits for this result, so it cannot end first."
        if job.task.get("unfit"):
            return f"{subject} waits for a function that fits: {job.task['message']}"
        if wait.get("kind") == "signal":
            return (
                f"{subject} is suspended until the signal {wait['name']!r}. "
                "Send it with TaskHandle.signal, or let the wait time out with Eager.advance."
            )
        if wait.get("kind") == "sleep":
            return f"{subject} is suspended at the sleep {wait['name']!r}. Call Eager.advance."
    return "No job of this test can end it."


class EagerClient(Client):
    def __init__(
        self, calls: list[Submitted], *, runs: bool, propagate: bool, signals: Json | None = None
    ) -> None:
        self._traceparent, self._project = None, "test"
        self.signals = {
            name: encode(dump_models(value, False, f"Signal {name!r}: the value"))
            for name, value in (signals or {}).items()
        }
        self.jobs = Jobs(calls, runs=runs)
        self.runner = Runner(self.jobs, propagate=propagate)
        self.schedules: dict[str, Json] = {}
        self.responses: dict[str, Any] = {}

    def _base_url(self) -> str:
        """No server listens, so the name is one that never resolves."""
        return "http://eager.invalid"

    async def _send(self, io: Io, request: Request[Any], until: float = math.inf) -> Response:
        key = origin_of(request).get("caller_key") or header_value(request.idempotency_key or "")
        wait_ms = request.query.get("wait_ms")
        while True:
            with self.runner.lock:
                value = self.responses[key] if key in self.responses else self.route(request)
                if key:
                    self.responses[key] = value
                self.record_early_ids(request, value)
                is_final = wait_ms is None or not self.unblock(request, value, until)
                ready = self.runner.take_ready()
            await self.runner.execute(io, ready)
            if is_final:
                return Response(200, {}, b"", value)

    def unblock(self, request: Request[Any], value: Json, until: float) -> bool:
        """Ends a wait that holds up a long poll. Returns False if the caller gets `value`."""
        if "ended_at_ms" in value or value.get("ended"):
            return False
        if not self.jobs.runs:
            raise ConfigurationError("A recorded task has no result. Use bessemer.testing.eager().")
        if value.get("events"):
            return False
        kind, name, _ = parts_of(request)
        group = self.jobs.groups[name] if kind == "task-groups" else None
        awaited = list(group.members.values()) if group else [self.jobs.find(name)[0]]
        obstacles = list(self.jobs.obstacles(awaited))
        if waiting := [job for job in obstacles if job.task["state"] == "waiting"]:
            self.jobs.ready += reversed(waiting)
            return True
        if any(one.task["state"] == "running" and one not in ENCLOSING.get() for one in obstacles):
            return False  # Another thread runs it, and the caller polls.
        waits = [job for job in obstacles if "wait" in job.task and request.query["wait_ms"]]
        sleeps = [job for job in waits if job.task["wait"]["kind"] == "sleep"]
        timeouts = [job for job in waits if job.has_timeout and until == math.inf]
        if not (sleeps or timeouts):
            raise ResultTimeout(f"No result in eager mode. {why_stuck(obstacles)}")
        for job in sleeps or [min(timeouts, key=lambda job: job.due_ms)]:
            self.jobs.time_out(job)
        return True

    async def advance(self, io: Io, duration_ms: int) -> None:
        jobs = self.jobs
        with self.runner.lock:
            end_ms = jobs.clock_ms + duration_ms
            for job in [one for one in jobs.all if one.task.get("unfit")]:
                jobs.resume(job)
            ready = self.runner.take_ready()
        while True:
            await self.runner.execute(io, ready)
            with self.runner.lock:
                due_ms = min((job.due_ms for job in jobs.suspended), default=end_ms + 1)
                jobs.clock_ms = max(jobs.clock_ms, min(due_ms, end_ms))
                if due_ms > end_ms:
                    return
                for job in [one for one in jobs.suspended if one.due_ms == due_ms]:
                    jobs.time_out(job)
                ready = self.runner.take_ready()

    def route(self, request: Request[Any]) -> Any:
        kind, name, action = parts_of(request)
        if action == "retry":
            raise ConfigurationError(
                "A manual retry needs a cluster. Use bessemer.testing.local_cluster()."
            )
        if request.method != "GET" and (sender := self.sender()) and sender.cancellation:
            raise Rejected(f"Task {sender.task['id']} is cancelled.", "AttemptEnded", 401)
        if action == "key-settings":
            return request.body
        if kind == "tasks" and not name:
            return self.list_tasks(request) if request.method == "GET" else self.submit(request)
        if kind == "tasks" and action in ("steps", "waits", "signals"):
            return self.step(name, action, request)
        if kind == "tasks":
            return self.task(name, action, request)
        if kind == "task-deletions":
            return self.delete_all(request.body["tasks"], request.body.get("cancel", False))
        if kind == "task-groups":
            return self.group(name, action, request)
        if kind == "references" and request.method == "GET" and not action:
            jobs = [job for job in self.retained() if job.task.get("reference") == name]
            return {"task": dict(jobs[0].task)} if jobs else {}
        if kind == "schedules":
            return self.schedule(name, action, request)
        raise ConfigurationError(
            "Queues need a cluster. Use bessemer.testing.local_cluster(), or mock the queue."
        )

    def sender(self) -> Job | None:
        """The job whose function sends the request."""
        found = self.jobs.tasks.get(current()._id)
        return found[0] if found else None

    def inheritance(self, request: Request[Any]) -> tuple[Job | None, str | None]:
        """The starter and the key of the new tasks. A task may send the outbox rows of others."""
        if (request.idempotency_key or "").startswith(KEY_PREFIX):
            found = self.jobs.tasks.get(origin_of(request).get("writer", ""))
            return found[0] if found else None, None
        return self.sender(), current().key

    def submit(self, request: Request[Any]) -> Json:
        starter, key = self.inheritance(request)
        written_at_us = origin_of(request).get("written_at_us") or CLOCK.next_us()
        given = [{"inherited_key": key, **new} for new in request.body["tasks"]]
        tasks = [self.jobs.with_newest_arguments(new, written_at_us) for new in given]
        response: Json = {"ids": [], "existed": []}
        for new, call in [(new, self.jobs.describe(new)) for new in tasks]:
            job, existed = self.jobs.submit(new, call, starter, family_of(starter))
            response["ids"].append(job.id)
            response["existed"].append(existed)
        return response

    def record_early_ids(self, request: Request[Any], response: Any) -> None:
        for new, id in zip(request.tasks(), response["ids"] if request.tasks() else ()):
            if "early_id" in new:
                job = self.jobs.tasks[id][0]
                self.jobs.tasks.setdefault(new["early_id"], (job, job.tries[0]))

    def retained(self) -> list[Job]:
        """Newest first."""
        return [job for job in reversed(self.jobs.all) if not job.is_deleted]

    def list_tasks(self, request: Request[Any]) -> Json:
        query = request.query
        wanted = {name: query[name] for name in FILTERS if query[name]}
        states, suspended = query["state"] or [], query["suspended"]

        def matches(task: Json) -> bool:
            has_state = task["state"] in states or (suspended and "wait" in task)
            return wanted.items() <= task.items() and bool(has_state or not (states or suspended))

        jobs = self.retained()
        if previous := query["previous"]:
            last_ms = find(self.jobs.tasks, previous, "Task")[1]["created_at_ms"]
            jobs = [job for job in jobs if job.task["created_at_ms"] < last_ms]
        if query["no_children"]:
            jobs = [job for job in jobs if not job.task.keys() & {"parent", "started_by"}]
        tries = (job.tries[-1:] if query["jobs"] else job.tries[::-1] for job in jobs)
        return {"tasks": [dict(task) for some in tries for task in some if matches(task)]}

    def task(self, id: str, action: str, request: Request[Any]) -> Json | bytes:
        job, task = self.jobs.find(id)
        streams = self.jobs.streams
        if request.method == "DELETE":
            self.jobs.delete(job)
        elif action == "result":
            return job.result
        elif action == "stream" and request.method == "GET":
            return streams.read(job.id, request.query["after"], request.query["children"])
        elif action == "stream" and request.path.endswith("/urls"):
            return {"path": f"/streams/{job.id}"}
        elif action == "stream":
            return streams.append(job.id, request.body["items"])
        elif action == "progress":
            task.update(request.body)
            streams.record(job.id, "progress", **request.body)
        elif action == "cancel":
            if task["state"] in ("complete", "error"):
                raise Rejected(f"Task {id} has ended.", "TaskEnded", 409)
            self.jobs.cancel_all([job], CANCELLED)
        return dict(task)

    def delete_all(self, ids: list[str], cancel: bool) -> Json:
        outcome: Json = {"deleted": 0, "kept": [], "remaining": []}
        listed = {id: self.jobs.tasks[id][0] for id in ids}
        if cancel:
            self.jobs.cancel_all(list(listed.values()), DELETED)
        for id, job in listed.items():
            try:
                if not job.is_deleted:
                    self.jobs.delete(job)
                    outcome["deleted"] += 1
            except Rejected as error:
                outcome["kept"].append({"task": id, "reason": str(error)})
        return outcome

    def step(self, id: str, action: str, request: Request[Any]) -> Json:
        job, _ = self.jobs.find(id)
        if request.method == "GET":
            return {"run": job.id, "steps": [dict(row) for row in job.steps.values()]}
        new = {"kind": action.removesuffix("s"), "created_at_ms": now_ms(), **request.body}
        if action == "signals":
            return dict(self.signal(job, new))
        timeout_ms = new.pop("timeout_ms", None)
        if (row := job.steps.setdefault(new["name"], new)) is not new:
            return dict(row)
        if row["kind"] == "signal" and row["name"] in self.signals:
            row["value"] = self.signals[row["name"]]
        group = self.jobs.groups.get(row.get("group", ""))
        if "value" in row or (group and "ended_at_ms" in group.status):
            row.update(state="done", ended_at_ms=now_ms())
        elif timeout_ms == 0:
            state = "done" if row["kind"] == "sleep" else "timed_out"
            row.update(state=state, ended_at_ms=now_ms())
        else:
            self.jobs.open_wait(job, row, timeout_ms)
        return dict(row)

    def signal(self, job: Job, new: Json) -> Json:
        if job.has_ended:
            raise Rejected(f"Task {job.task['id']} has ended.", "TaskEnded", 409)
        name = new["name"]
        row = job.steps.setdefault(name, {**new, "state": "done", "ended_at_ms": now_ms()})
        if row["kind"] != "signal":
            raise Rejected(f"{name!r} is saved as kind {row['kind']}.", "StepInvalid", 409)
        if row["state"] == "timed_out":
            raise Rejected(f"The wait {name!r} has timed out.", "WaitTimedOut", 409)
        if row["state"] == "open":
            row["value"] = new["value"]
            self.jobs.end_wait(job, "done")
        return row

    def group(self, name: str, action: str, request: Request[Any]) -> Json:
        body, (starter, key) = request.body or {}, self.inheritance(request)
        if not name:
            name, status = body["name"], {"state": "open", "created_at_ms": now_ms()}
            if "then" in body:
                self.jobs.describe(callback_of(body), name, 1)
            head = {"then_inherited_key": key, **body}
            created = Group(head, request.trace, status, starter, family_of(starter))
            self.jobs.groups.setdefault(name, created)
        group: Group = find(self.jobs.groups, name, "TaskGroup")
        if body:
            tasks = [{"inherited_key": key, **new} for new in body["tasks"]]
            ids = [self.jobs.add_member(name, new).id for new in tasks]
            if body.get("seal") and self.jobs.is_superseded(group.family):
                self.jobs.cancel_group(group, REPLACED)
            if body.get("seal") and group.status["state"] == "open":
                self.jobs.seal(group)
            return {"ids": ids}
        if action == "cancel" and "ended_at_ms" not in group.status:
            self.jobs.cancel_group(group, CANCELLED)
        jobs = group.members.values()
        states = [MEMBER_STATES.get(job.task["state"], job.task["state"]) for job in jobs]
        if action == "members":
            members = [
                {**job.task, "task": job.task["id"], "state": state, "result": job.result.decode()}
                for job, state in zip(jobs, states)
            ]
            return {"members": members}
        counts = {one: states.count(one) for one in ("pending", "complete", "failed", "cancelled")}
        return {"name": name, "total": len(states), **counts, **group.status}

    def schedule(self, name: str, action: str, request: Request[Any]) -> Json:
        if not name and request.method == "GET":
            key, stored = request.query["key"], self.schedules.values()
            return {"schedules": [{**it} for it in stored if key in (None, it["task"].get("key"))]}
        if not name:
            new = {**request.body["schedules"][0], "id": new_id()}
            self.schedules[new["name"]] = {**new, "state": "active", "runs": 0}
            return {"ids": [new["id"]]}
        name = next((one["name"] for one in self.schedules.values() if one["id"] == name), name)
        found = find(self.schedules, name, "Schedule")
        if request.method == "DELETE":
            return self.schedules.pop(name)
        if action == "run":
            new = {field: value for field, value in found["task"].items() if field != "delay_ms"}
            call = self.jobs.describe(new)
            job, _ = self.jobs.submit({**new, "schedule": found["id"]}, call, None, None)
            return {"id": job.id}
        if action and found["state"] != "cancelled":
            found["state"] = SCHEDULE_STATES[action]
        if request.method == "PUT":
            self.schedules[name] = request.body | {
                key: found[key] for key in ("id", "state", "runs")
            }
        return dict(found)
