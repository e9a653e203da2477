"""Celery's result backend, on the reference that has the Celery task's id as its name.

A plain success is the result of the reference's task, and costs no request. Any other state is the
reference's value. Both are Celery's metadata in the application's `result_serializer`.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import datetime, timezone
from typing import Any

from celery import Task, signals, states
from celery.exceptions import TaskRevokedError
from celery.result import ResultSet
from kombu.exceptions import EncodeError
from kombu.utils.compat import detect_environment
from kombu.utils.encoding import bytes_to_str, ensure_bytes

from .._errors import TaskFailed, Unavailable
from .._masking import masked_value
from .._schemas import Reference
from .._values import bytes_field
from . import _chords, _internals, _references, _replacement, _state, _submit, _successor, _waiting
from ._references import DAY_SECONDS, REVOCABLE_STATES, VALUE_BYTES_MAX
from ._waiting import Meta

HISTORY_SECONDS = 7 * DAY_SECONDS
EXPIRY = "expires_at"
# Lists the `original_id` of the calls that have replaced themselves under an id, newest last.
MARKS = "bessemer_replaced"
MARKS_MAX = 10


def own_call(celery_id: str) -> _state.Call | None:
    """The running call, if the reference `celery_id` names its task."""
    call = _state.CURRENT.get()
    if call and call.id == celery_id and call.is_referenced:
        return None if call.is_superseded or call.has_ended else call
    return None


class Backend(_internals.BackendBase):
    is_async = True
    supports_autoexpire = True
    supports_failure_expires = True
    supports_native_join = True
    supports_result_compression = True

    apply_chord = _chords.apply_chord
    set_chord_size = _chords.set_chord_size
    add_to_chord = _chords.add_to_chord
    on_chord_part_return = _chords.on_chord_part_return

    def __init__(self, app: Any, **options: Any) -> None:
        super().__init__(app=app, **options)
        self.failure_expires = self.prepare_expires(app.conf.get("result_failure_expires"))
        self.watcher = _waiting.Watcher(self)

    def as_uri(self, include_password: bool = False) -> str:
        return "bessemer://"

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        return isinstance(exc, Unavailable)

    # Keys. Celery uses them for saved groups, and applications such as Airflow for tasks' states.

    def task_id_of(self, key: str | bytes) -> str | None:
        """Reverses `get_key_for_task`, and returns None for any other key."""
        text, prefix = bytes_to_str(key), bytes_to_str(self.task_keyprefix)
        return text[len(prefix) :] if text.startswith(prefix) else None

    def get(self, key: bytes) -> bytes | None:
        return self.mget([key])[0]

    def mget(self, keys: Iterable[bytes]) -> list[bytes | None]:
        pairs = [(self.task_id_of(key), bytes_to_str(key)) for key in keys]
        found = _references.read([celery_id or key for celery_id, key in pairs])
        return [
            self.encoded_state(celery_id, one) if celery_id else bytes_field(one, "value") or None
            for (celery_id, _), one in zip(pairs, found)
        ]

    def encoded_state(self, celery_id: str, found: Reference) -> bytes | None:
        """Returns what Celery's own backends store under a task's key."""
        meta = self.own_meta(celery_id) or self.meta_of(celery_id, found)
        if "date_done" not in meta:
            return None
        result = self.encode_result(meta["result"], meta["status"])
        return bytes(ensure_bytes(self.encode({**meta, "result": result})))

    def set(self, key: bytes, value: str | bytes) -> None:
        if celery_id := self.task_id_of(key):
            self.put(celery_id, ensure_bytes(value), self.decode(value)["status"])
        else:
            _references.put(bytes_to_str(key), ensure_bytes(value), self.expires, final=True)

    def delete(self, key: bytes) -> None:
        if celery_id := self.task_id_of(key):
            self.forget(celery_id)
        else:
            _references.delete(bytes_to_str(key))

    # Writing states.

    def lifetime(self, state: str) -> Any:
        return self.failure_expires if state == states.FAILURE else self.expires

    def marks_of(self, found: Reference | None) -> list[str]:
        data = found and bytes_field(found, "value")
        return list(self.decode(data).get(MARKS, ())) if data else []

    def mark_as_replaced(self, celery_id: str, original_id: str) -> None:
        """Keeps the state, unless that is the outcome of an earlier task with this id."""
        found = _references.get(celery_id)
        data = bytes_field(found, "value")
        meta = self.decode(data) if data else None
        if not meta or (meta["status"] in states.READY_STATES and not found["final"]):
            meta = {"status": states.PENDING, "result": None, "task_id": celery_id}
        meta[MARKS] = [*self.marks_of(found), original_id][-MARKS_MAX:]
        # A short `result_expires` must not drop the mark while a rerun is in a backlog.
        seconds = self.expires and max(self.expires, DAY_SECONDS)
        _references.put(celery_id, ensure_bytes(self.encode(meta)), seconds, final=found["final"])

    def pack(
        self,
        celery_id: str,
        result: Any,
        state: str,
        traceback: Any,
        request: Any,
        found: Reference | None,
    ) -> bytes:
        """Keeps the marks of `found`, which is the reference before this state."""
        result, traceback = _chords.without_secrets(self, result, state), masked_value(traceback)
        meta = {**self.new_meta(result, state, traceback, request), "task_id": celery_id}
        if marks := self.marks_of(found):
            meta[MARKS] = marks
        if seconds := self.lifetime(state):
            # The history keeps a task's result for longer.
            meta[EXPIRY] = round(time.time() + seconds, 3)
        data: bytes = ensure_bytes(self.encode(meta))
        # A task that publishes many others must not fail because of the list of them.
        if len(data) > VALUE_BYTES_MAX:
            _chords.LOG.warning("The state of %s is too large to keep its details.", celery_id)
            meta.update(children=[], args=None, kwargs=None)
            if state in states.EXCEPTION_STATES:
                meta["result"] = _chords.shorten(self, result)
                meta["traceback"] = traceback and traceback[: _chords.TEXT_LENGTH_MAX]
            data = ensure_bytes(self.encode(meta))
        if len(data) > VALUE_BYTES_MAX:
            raise EncodeError(_chords.too_large(celery_id, data))
        return data

    def mark_as_done(
        self,
        task_id: str,
        result: Any,
        request: Any = None,
        store_result: bool = True,
        state: str = states.SUCCESS,
    ) -> None:
        if running := _state.CURRENT.get():
            running.takes_successor = False
        call = own_call(task_id)
        if running and running.id == task_id and not call:
            _submit.send_successor(running)
        if call and request and store_result and not request.ignore_result:
            found = _references.get(task_id) if call.is_in_replacement else None
            value = self.encode_result(result, state)
            data = self.pack(task_id, value, state, None, request, found)
            is_stored = call.is_in_replacement or not self.can_wait_for_task_end(request)
            if is_stored or len(data) > _successor.BYTES_MAX:
                _submit.send_successor(call)
            if is_stored:
                self.put(task_id, data, state)
            call.result, store_result = data, False
        super().mark_as_done(task_id, result, request, store_result, state)

    def can_wait_for_task_end(self, request: Any) -> bool:
        """Not if a chord's body or a hook may read the result, or if it outlives the history."""
        task = type(self.app.tasks.get(request.get("task")))
        return not (
            request.chord
            or signals.task_success.receivers
            or getattr(task, "on_success", None) is not Task.on_success
            or getattr(task, "after_return", None) is not Task.after_return
            or not 0 < (self.expires or 0) <= HISTORY_SECONDS
        )

    def mark_as_failure(
        self,
        task_id: str,
        exc: BaseException,
        traceback: str | None = None,
        request: Any = None,
        store_result: bool = True,
        call_errbacks: bool = True,
        state: str = states.FAILURE,
    ) -> None:
        if call := own_call(task_id):
            call.result = None
            if not store_result:
                # Tells an ignored failure from one that could not be stored.
                self.put(task_id, b"", state)
        super().mark_as_failure(
            task_id, exc, traceback, request, store_result, call_errbacks, state
        )

    def write_state(
        self,
        task_id: str,
        result: Any,
        state: str,
        traceback: str | None = None,
        request: Any = None,
        **_: Any,
    ) -> Any:
        self.get_key_for_task(task_id)  # Refuses an empty id.
        if request and request.is_eager and task_id == request.id:
            task = self.app.tasks.get(request.get("task"))
            if not (task.store_eager_result if task else self.app.conf.task_store_eager_result):
                return result
        call, found = _state.CURRENT.get(), None
        if call and call.id == task_id and state not in states.READY_STATES:
            if _replacement.has_begun(self.app, call):
                return result
        # Celery never replaces a success. A running task has none yet.
        if not own_call(task_id) or state in states.READY_STATES:
            found = _references.get(task_id)
            if (self.own_meta(task_id) or self.meta_of(task_id, found))["status"] == states.SUCCESS:
                return result
        elif call and call.is_in_replacement:
            found = _references.get(task_id)
        self.put(task_id, self.pack(str(task_id), result, state, traceback, request, found), state)
        return result

    def put(self, celery_id: str, data: bytes, state: str) -> None:
        final = state in states.READY_STATES
        _references.put(celery_id, data, self.lifetime(state), final=final)

    def delete_state(self, task_id: str) -> None:
        found = _references.get(task_id)
        if _references.is_unfinished(found):
            # Its result is still to come, and it can still be revoked.
            self.put(task_id, b"", states.PENDING)
        elif found["version"]:
            _references.delete(task_id)

    # Reading states.

    def read_state(self, task_id: str) -> Meta:
        self.get_key_for_task(task_id)  # Refuses an empty id.
        return self.own_meta(task_id) or self.meta_of(task_id, _references.get(task_id))

    def own_meta(self, celery_id: str) -> Meta | None:
        """The running task's success, which the cluster has only once the task has ended."""
        call = own_call(celery_id)
        return self.unpack(call.result) if call else None

    def task_result_exists(self, task_id: str) -> bool:
        return "date_done" in self.read_state(task_id)

    def unpack(self, data: bytes | None) -> Meta | None:
        meta: Meta = self.decode_result(data) if data else {}
        expires_at = meta.pop(EXPIRY, None)
        meta.pop(MARKS, None)
        return None if expires_at and expires_at <= time.time() else meta or None

    def meta_of(self, celery_id: str, found: Reference) -> Meta:
        pending = {"status": states.PENDING, "result": None, "task_id": celery_id}
        task: Any = found.get("task", {})
        result = bytes_field(found, "result")
        if task.get("state") == "complete" and result not in (b"", b"null"):
            return self.unpack(result) or pending
        meta = self.unpack(bytes_field(found, "value")) or pending
        if found["final"]:
            return meta
        if meta["status"] in states.READY_STATES:
            # The id has a newer task, whose outcome counts if it has one.
            if task.get("state") == "complete":
                return meta
            meta = pending
        if _references.is_unfinished(found):
            return meta

        error: Exception
        if task.get("expired"):
            state, error = states.REVOKED, TaskRevokedError("expired")
        elif task.get("state") == "cancelled" and "started_at_ms" in task:
            state, error = states.REVOKED, TaskRevokedError("terminated")
        elif task.get("state") == "cancelled" or (
            found["cancelled"] and meta["status"] in REVOCABLE_STATES
        ):
            state, error = states.REVOKED, TaskRevokedError("revoked")
        elif "error" in task:
            # The handler failed, and could not store why.
            state, error = states.FAILURE, TaskFailed(task["message"], task["id"])
        else:
            return meta  # It was replaced or ignored, or `celery.aborted` is about to decide.
        ended = task["ended_at_ms"] / 1000 if task else time.time()
        if (seconds := self.lifetime(state)) and ended + seconds <= time.time():
            return pending
        return {
            **pending,
            "status": state,
            "result": error,
            "traceback": task.get("error", {}).get("traceback"),
            "children": [],
            "date_done": datetime.fromtimestamp(ended, timezone.utc).isoformat(),
        }

    # Waiting.

    def add_pending_result(self, result: Any, weak: bool = False) -> Any:
        if detect_environment() != "default":
            self.watcher.add(result)
        return result

    def wait_for_pending(
        self,
        result: Any,
        timeout: float | None = None,
        interval: float = 0.5,
        on_message: Callable[[Meta], object] | None = None,
        on_interval: Any = None,
        callback: Callable[..., object] | None = None,
        propagate: bool = True,
        **_: Any,
    ) -> Any:
        self.warn_if_eager()
        self.watcher.discard(result)
        # `get` passes a promise. Its function raises the error of a parent, and reads each parent
        # that is not ready. Its listener is the caller's `on_interval`.
        reads_parents = getattr(on_interval, "fun", None)
        parents = _waiting.leaves(_internals.parents_of(result)) if reads_parents else ()
        ticks = any(getattr(on_interval, "listeners", [on_interval]))
        watched, tick = [result, *parents], interval if ticks else None
        for ready in _waiting.resolve(self, watched, timeout, tick, on_message):
            has_failure = any(one.state in states.PROPAGATE_STATES for one in ready)
            if on_interval and (ticks or has_failure):
                on_interval()
            if _internals.cached_meta(result):
                break
        return result.maybe_throw(propagate=propagate, callback=callback)

    def iter_native(
        self,
        result: Any,
        timeout: float | None = None,
        interval: float = 0.5,
        on_message: Callable[[Meta], object] | None = None,
        on_interval: Callable[[], object] | None = None,
        **_: Any,
    ) -> Iterator[tuple[str, Any]]:
        self.warn_if_eager()
        groups = [one for one in result.results if isinstance(one, ResultSet)]
        members = [one for one in result.results if not isinstance(one, ResultSet)]
        # Celery joins a nested group without a timeout, so that comes after its members are ready.
        nested = [one for one in _waiting.leaves(groups) if not one.ignored]
        direct = frozenset(map(id, members))
        tick = interval if on_interval else None
        for ready in _waiting.resolve(self, members + nested, timeout, tick, on_message):
            yield from ((one.id, _internals.cached_meta(one)) for one in ready if id(one) in direct)
            if any(id(one) not in direct and one.state in states.PROPAGATE_STATES for one in ready):
                # The members after a failed one may never become ready.
                yield from ((one.id, list(one.results)) for one in groups)
                groups = []
            if on_interval:
                on_interval()
        yield from ((one.id, list(one.results)) for one in groups)

    def get_many(
        self,
        task_ids: Iterable[str],
        timeout: float | None = None,
        interval: float = 0.5,
        no_ack: bool = True,
        on_message: Callable[[Meta], object] | None = None,
        on_interval: Callable[[], object] | None = None,
        max_iterations: int | None = None,
        READY_STATES: Collection[str] = states.READY_STATES,
    ) -> Iterator[tuple[str, Meta]]:
        pending = dict.fromkeys(task_ids)
        tick = interval if on_interval or max_iterations else None
        batches = _waiting.changes(self, pending, timeout, tick)
        for changed in itertools.islice(batches, max_iterations or None):
            for celery_id, meta in changed.items():
                if celery_id in pending and meta["status"] in READY_STATES:
                    del pending[celery_id]
                    if on_message:
                        on_message(meta)
                    yield celery_id, meta
            if not pending:
                return
            if on_interval:
                on_interval()

    def wait_for(self, task_id: str, *args: Any, **options: Any) -> Meta:
        return next(self.get_many([task_id], *args, **options))[1]
