"""The streams of eager mode, with the events that a cluster would store."""

from __future__ import annotations

import time
from collections.abc import Container
from dataclasses import dataclass, field
from typing import Any

from ._errors import Rejected
from ._stream_writer import JOB_BYTES_MAX

Json = dict[str, Any]


@dataclass
class Stream:
    code: str
    parent: str
    steps: set[str] = field(default_factory=set)
    """The steps of its valid items. The empty name stands for items outside a step."""
    stored_bytes: int = 0
    has_events: bool = False
    is_deleted: bool = False
    end: Json | None = None


class Streams:
    """A job is known by the id of its first task. A cursor counts the events of all jobs."""

    def __init__(self) -> None:
        self.jobs: dict[str, Stream] = {}
        self.events: list[Json] = []

    def event(self, job: str, kind: str, **fields: Any) -> Json:
        now_ms, code = int(time.time() * 1000), self.jobs[job].code
        return {"kind": kind, "task": job, "code": code, "at_ms": now_ms, **fields}

    def record(self, job: str, kind: str, **fields: Any) -> None:
        self.jobs[job].has_events = True
        self.events.append(self.event(job, kind, **fields))

    def append(self, job: str, items: list[Json]) -> Json:
        stream = self.jobs[job]
        for item in items:
            stream.stored_bytes += len(item["value"].encode())
            if stream.stored_bytes > JOB_BYTES_MAX:
                self.record(job, "gap")
                return {"closed": True}
            stream.steps.add(item.get("step", ""))
            self.record(job, "item", **item)
        return {"closed": False}

    def begin_attempt(self, job: str, saved_steps: Container[str]) -> None:
        stream = self.jobs[job]
        kept = {step for step in stream.steps if step in saved_steps}
        if kept != stream.steps:
            stream.steps = kept
            self.record(job, "restart", keep_steps=sorted(kept))

    def finish(self, job: str, state: str) -> None:
        stream = self.jobs[job]
        stream.end = self.event(job, "end", state=state)
        if stream.has_events:
            self.events.append(stream.end)

    def read(self, job: str, after: str | None, children: bool) -> Json:
        position, is_past_end, _ = (after or "0").partition("-end")
        if not position.isdecimal():
            raise Rejected(f"{after!r} is not a cursor of this test.", "RequestMalformed", 400)
        events, end, count = [], self.jobs[job].end, len(self.events)
        if is_past_end:
            return {"events": [], "next": after, "ended": True}
        for index, event in enumerate(self.events[int(position) : count], int(position) + 1):
            owner = self.jobs[event["task"]]
            if event["task"] == job and event is not end:
                events.append({**event, "cursor": str(index)})
            elif children and owner.parent == job and not owner.is_deleted:
                events.append({**event, "cursor": str(index), "child": True})
        cursor = f"{count}-end" if end else str(count)
        events += [{**end, "cursor": cursor}] if end else []
        return {"events": events, "next": cursor, "ended": bool(end)}
