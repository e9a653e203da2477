"""The chord methods of a result backend, ours or the application's.

A chord is a reference. Its value is the plan, and each member adds its outcome as a part. A part
keeps its position when a member runs again, so exactly one member is the last. That one publishes
the body with `once`, and only then deletes the reference: if it is lost, its next run continues.
"""

from __future__ import annotations

import json
import logging
import math
import types
import uuid
from typing import Any

from celery import maybe_signature, states
from celery.backends.base import Backend
from celery.exceptions import ChordError
from celery.result import GroupResult, allow_join_result, result_from_tuple
from kombu.exceptions import EncodeError
from kombu.utils.encoding import ensure_bytes

from .._masking import has_secret, masked_value
from .._schemas import Reference
from .._values import bytes_field
from . import _references, _state
from ._references import DAY_SECONDS, VALUE_BYTES_MAX

LOG = logging.getLogger("bessemer.celery")
TEXT_LENGTH_MAX = 20_000
# A short `result_expires` must not drop a chord whose members are in a backlog.
LIFETIME_SECONDS_MIN = 31 * DAY_SECONDS


def adopt(backend: Any) -> Any:
    """Counts the chords of a backend that the application keeps.

    Celery's own backends poll, or count a member twice if it runs twice.
    """
    try:
        backend.ensure_chords_allowed()
    except NotImplementedError:
        return backend
    for method in (apply_chord, set_chord_size, add_to_chord, on_chord_part_return):
        setattr(backend, method.__name__, types.MethodType(method, backend))
    backend.is_adopted = True
    return backend


def name(group_id: str, kind: str = "members") -> str:
    return f"celery-chord-{kind}-{group_id}"


def lifetime(backend: Any) -> float | None:
    chosen = backend.app.conf.get("result_chord_expires")
    seconds: float | None = Backend.prepare_expires(backend, chosen)
    return max(seconds, LIFETIME_SECONDS_MIN) if seconds and chosen is None else seconds


def json_of(found: Reference) -> Any:
    return json.loads(bytes_field(found, "value") or "{}")


def write_json(backend: Any, reference: str, value: object) -> None:
    _references.put(reference, json.dumps(value, default=str).encode(), lifetime(backend))


def apply_chord(backend: Any, header_result_args: Any, body: Any, **_: Any) -> None:
    group_id, results = header_result_args
    # A frozen chord can be applied again, and has the same ids then. That is another run, unless
    # a task is repeating the publication of its successors.
    scope = _state.ONCE.get()
    run = scope[0] if scope else uuid.uuid4().hex
    found = _references.get(name(group_id))
    if json_of(found).get("run") == run:
        return
    if found["version"]:
        _references.delete(name(group_id))
        _references.delete(name(group_id, "added"))
    # A header from a generator is consumed only while it is published.
    is_nested = type(results) is list and any(isinstance(one, GroupResult) for one in results)
    if is_nested:
        write_json(backend, name(group_id, "shape"), [one.as_tuple() for one in results])
    write_json(backend, name(group_id), {"run": run, "is_nested": is_nested})


def set_chord_size(backend: Any, group_id: str, chord_size: int) -> None:
    """Celery calls it before it publishes the last member, and also for inner groups."""
    found = _references.get(name(group_id))
    plan = json_of(found)
    # A task that runs again can build another header. The members of its first run remain.
    if plan and chord_size > plan.get("size", 0):
        write_json(backend, name(group_id), {**plan, "size": chord_size})
    elif chord_size < plan.get("size", 0) and not found["parts"]:
        raise ChordError(
            f"Chord {group_id} has {chord_size} members, but had {plan['size']} in an earlier run "
            "of this task, which may not have published them. Send the task again."
        )


def add_to_chord(backend: Any, group_id: str, result: Any) -> None:
    _references.add_part(name(group_id, "added"), result.id, b"", lifetime(backend))


def shorten(backend: Any, stored: Any) -> Any:
    """A stored exception with the start of its message."""
    error = backend.exception_to_python(stored)
    brief = backend.prepare_exception(error, "json")
    return {**brief, "exc_message": [str(error)[:TEXT_LENGTH_MAX]]}


def without_secrets(backend: Any, stored: Any, state: str) -> Any:
    """Masks a stored exception, or the details of a custom state. A result stays as it is."""
    if state == states.SUCCESS or not has_secret(stored):
        return stored
    # With pickle, the exception itself is stored.
    if isinstance(stored, BaseException):
        stored = backend.prepare_exception(backend.exception_to_python(stored), "json")
    return masked_value(stored)


def too_large(celery_id: str, data: bytes) -> str:
    return (
        f"The result of {celery_id} has {len(data)} bytes, and the limit is {VALUE_BYTES_MAX}. "
        "Store it elsewhere, and return its location."
    )


def pack(backend: Any, request: Any, state: str, result: Any) -> bytes:
    def encode(state: str, value: Any) -> bytes:
        part = [request.group_index, request.id, state, value]
        return bytes(ensure_bytes(Backend.encode(backend, part)))

    value = without_secrets(backend, backend.encode_result(result, state), state)
    if len(data := encode(state, value)) <= VALUE_BYTES_MAX:
        return data
    if state in states.EXCEPTION_STATES:
        return encode(state, shorten(backend, value))
    error = EncodeError(too_large(request.id, data))
    return encode(states.FAILURE, backend.prepare_exception(error))


def on_chord_part_return(backend: Any, request: Any, state: str, result: Any, **_: Any) -> None:
    group_id = request.group
    if not group_id or not request.id or request.is_eager:
        return
    part = pack(backend, request, state, result)
    position, value = _references.add_part(name(group_id), request.id, part, lifetime(backend))
    plan = json.loads(value or "{}")
    if not plan:
        return report_late_member(backend, request)
    if position < plan.get("size", math.inf):
        return
    # A member adds others before its own part, so this count is final for the last part.
    added = _references.get(name(group_id, "added"))["parts"]
    if position != plan["size"] + added:
        return
    parts = list(_references.parts(name(group_id)))
    shape = json_of(_references.get(name(group_id, "shape"))) if plan["is_nested"] else None
    if len(parts) < position:
        return  # Another run of this member has finished the chord.
    with _state.once(f"chord/{uuid.uuid5(uuid.NAMESPACE_OID, plan['run'] + str(group_id))}"):
        finish(backend, request, parts, shape)
    for kind, exists in (("members", True), ("added", added), ("shape", shape)):
        if exists:
            _references.delete(name(group_id, kind))


def report_late_member(backend: Any, request: Any) -> None:
    """A chord cannot have ended before a member's first outcome, so its count has then expired."""
    call, body = _state.CURRENT.get(), maybe_signature(request.chord, app=backend.app)
    is_first_outcome = call and call.id == request.id and call.is_first_run
    if not is_first_outcome or not body.id or "task" in _references.get(body.id):
        LOG.warning("Chord %s is over, and ignores the rerun of %s.", request.group, request.id)
        return
    expired = name(request.group, "expired")
    if _references.add_part(expired, request.id, b"", LIFETIME_SECONDS_MIN)[0] == 1:
        try:
            raise ChordError(
                f"Chord {request.group} expired before its member {request.id} ended. "
                "Raise result_chord_expires."
            )
        except ChordError as error:
            fail(backend, request, body, error)


def fail(backend: Any, request: Any, body: Any, error: ChordError) -> None:
    """Call it while the cause is being handled, because Celery stores the current traceback."""
    LOG.exception("Chord %s failed: %r", request.group, error)
    # Celery 5.6 revokes a body that is a group first, and callers would miss the error.
    with _references.cancelling_afterwards():
        backend.chord_error_from_stack(body, error)


def finish(backend: Any, request: Any, parts: list[bytes], shape: Any) -> None:
    """Publishes the body, or fails it and calls its error callbacks."""
    body = maybe_signature(request.chord, app=backend.app)
    step = "Join"
    try:
        values = collect(backend, parts, shape)
        step = "Callback"
        body.delay(values)
    except Exception as cause:
        error = cause
        if not isinstance(cause, ChordError):
            error = ChordError(f"{step} error: {cause!r}")
            error.__cause__ = cause
        fail(backend, request, body, error)


def collect(backend: Any, parts: list[bytes], shape: Any) -> list[Any]:
    """The body's argument. Raises ChordError for the first member that failed."""
    outcomes = [Backend.decode(backend, part) for part in parts]
    outcomes.sort(key=lambda outcome: math.inf if outcome[0] is None else outcome[0])
    values = {}
    for _, celery_id, state, value in outcomes:
        if state in states.PROPAGATE_STATES:
            cause = backend.exception_to_python(value)
            raise ChordError(f"Dependency {celery_id} raised {cause!r}") from cause
        values[celery_id] = value
    if not shape:
        return list(values.values())

    def value_of(result: Any) -> Any:
        if isinstance(result, GroupResult):
            return list(map(value_of, result.results))
        if result.id in values:
            return values[result.id]
        with allow_join_result():
            return result.get(timeout=backend.app.conf.result_chord_join_timeout)

    return [value_of(result_from_tuple(member, backend.app)) for member in shape]
