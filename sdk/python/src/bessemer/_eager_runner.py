"""Runs the jobs of eager mode in the caller's thread, one attempt after another."""

from __future__ import annotations

import asyncio
import bdb
import contextvars
import itertools
import threading
from collections import deque
from contextvars import ContextVar
from typing import Any

from . import hooks
from ._client import LOG
from ._eager_jobs import Job, Jobs, Json, now_ms
from ._eager_loop import EAGER_LOOP, in_thread
from ._errors import PermanentError
from ._functions import Function, defined
from ._io import ASYNCIO, Io, run
from ._loops import in_context
from ._retry_hints import REQUESTED_RETRIES_MAX, asks_for_retry, cause_of, hint_of
from ._runtime.stacks import format_error
from ._values import decode, encode
from ._worker import Handler

RESULT_BYTES_MAX = 1 << 20
# The jobs inside whose functions this code runs, outermost first.
ENCLOSING: ContextVar[tuple[Job, ...]] = ContextVar("bessemer_enclosing", default=())


def function_of(job: Job) -> Function[..., Any, Any]:
    function = defined(job.call.name)
    assert function, "a submit requires a function that is defined"
    return function


def retries_left(job: Job) -> int:
    retries = function_of(job)._settings.get("retries")
    return 0 if retries is None else max(0, int(retries) + 1 - len(job.tries))


def batch_key(job: Job) -> list[Any]:
    is_first = len(job.tries) == 1 and not job.attempts
    return [is_first or job, *map(job.task.get, ("code", "key", "pool", "state"))]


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


class Runner:
    """Invariant: `lock` guards `jobs`, and is never held while a function runs."""

    def __init__(self, jobs: Jobs, *, propagate: bool) -> None:
        self.jobs, self.propagate = jobs, propagate
        self.lock = threading.RLock()

    def take_ready(self) -> list[Job]:
        """Call it before releasing the lock, so that each request runs what it has caused."""
        ready, self.jobs.ready = self.jobs.ready, []
        return ready if self.jobs.runs else []

    async def execute(self, io: Io, ready: list[Job]) -> None:
        """Runs the jobs, and whatever their ends cause, until each has ended or is suspended."""
        queue = deque(ready)
        errors: list[BaseException] = []
        while queue:
            with self.lock:
                if not (batch := self.next_batch(queue)):
                    continue
                items = [self.start(job) for job in batch]
            entries = await self.call(io, batch, items)
            with self.lock:
                failed = [(job, self.end(job, entry)) for job, entry in zip(batch, entries)]
                queue.extendleft(reversed(self.take_ready()))
            for job, error in failed:
                if error is not None and self.propagate and not errors:
                    errors.append(error)
                elif error is not None:
                    LOG.error("Task %s of %s failed", job.task["id"], job.call.name, exc_info=error)
        if errors:
            raise errors[0]

    def next_batch(self, queue: deque[Job]) -> list[Job]:
        """Jobs of a function that has `batch` share their first attempt, and are retried alone."""
        first = queue.popleft()
        if first.task["state"] != "waiting":
            return []
        size, key = function_of(first)._settings.get("batch", 1), batch_key(first)
        similar = (job for job in queue if job is not first and batch_key(job) == key)
        return list(dict.fromkeys([first, *itertools.islice(similar, size - 1)]))

    def start(self, job: Job) -> Json:
        """Returns the job's task as an item of a batch event."""
        task, job.wait = job.task, None
        job.attempts += 1
        variables = {
            "TASK_ID": task["id"],
            "TASK_ORIGINAL_ID": task.get("original"),
            "TASK_ATTEMPT": str(job.attempts),
            "TASK_RETRY": str(len(job.tries) - 1),
            "TASK_RETRIES_LEFT": str(retries_left(job)),
            "TASK_KEY": task.get("key"),
            "TASK_GROUP": task.get("group"),
            "TASK_REFERENCE": task.get("reference"),
            "TRACEPARENT": task.get("traceparent"),
            "TRACESTATE": task.get("tracestate"),
            "BESSEMER_EAGER": "1",
            **job.variables,
        }
        task.update(state="running", started_at_ms=now_ms())
        self.jobs.streams.begin_attempt(job.id, job.steps)
        given = {name: value for name, value in variables.items() if value}
        return {"id": task["id"], "event": decode(task["payload"]), "variables": given}

    async def call(self, io: Io, batch: list[Job], items: list[Json]) -> list[Json]:
        """Returns the `result` or the `error` of each job."""
        handler, variables = function_of(batch[0])._handler, items[0]["variables"]
        previous = ENCLOSING.set((*ENCLOSING.get(), *batch))
        try:
            if not handler.is_batch:
                return [{"result": await dispatch(io, handler, items[0]["event"], variables)}]
            variables = {**variables, "BESSEMER_BATCH": str(len(items))}
            return list(await dispatch(io, handler, items, variables))
        except BaseException as error:
            if isinstance(error, Exception) and not isinstance(error, bdb.BdbQuit):
                return [{"error": error}] * len(batch)
            with self.lock:  # The test is being stopped, so nothing else may run.
                for job in batch:
                    self.record_error(job, error)
                    self.jobs.finish(job, "error", has_hooks=False)
                self.take_ready()
            raise
        finally:
            ENCLOSING.reset(previous)

    def end(self, job: Job, entry: Json) -> BaseException | None:
        """Ends an attempt. Returns its error, unless the job runs again at once."""
        error: BaseException | None = entry.get("error")
        if job.cancellation:
            self.jobs.end_cancelled(job)
        elif job.wait:
            self.jobs.suspend(job, job.wait)
        elif error is not None:
            return self.fail(job, error)
        elif len(result := encode(entry["result"]).encode()) > RESULT_BYTES_MAX:
            message = f"The result has more than {RESULT_BYTES_MAX:,} bytes."
            return self.fail(job, PermanentError(message))
        else:
            job.result, job.task["result_bytes"] = result, len(result)
            self.jobs.finish(job, "complete")
        return None

    def fail(self, job: Job, error: BaseException) -> BaseException | None:
        task, cause, left = job.task, cause_of(error), retries_left(job)
        # No time passes here, so a count replaces the cluster's limit of three days.
        if cause == "throttled" and job.throttled < REQUESTED_RETRIES_MAX:
            job.throttled += 1
            self.jobs.resume(job)
            return None
        if cause == "unfit" and (task.get("checked_arguments") or job.steps):
            task.update(state="delayed", unfit=True, message=str(error))
            return error
        self.record_error(job, error)
        has_retries = "retries" in function_of(job)._settings
        if not has_retries and asks_for_retry(error) and cause != "throttled":
            left = REQUESTED_RETRIES_MAX + 1 - len(job.tries)
        if left > 0 and hint_of(error) is not False:
            self.jobs.retry(job)
            return None
        self.jobs.finish(job, "error")
        return error

    def record_error(self, job: Job, error: BaseException) -> None:
        kind = type(error).__name__
        job.task.update(state="error", message=f"{kind}: {error}", ended_at_ms=now_ms())
        job.task["error"] = {"type": kind, "message": str(error), "traceback": format_error(error)}
