"""The option `bessemer={...}` of a task or a call, which holds the options that Celery lacks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kombu.utils import json as typed_json

from .. import _operations as operations
from .._callables import signature
from .._errors import Rejected
from .._options import CallOptions, api_fields, check_supersede, given_options
from .._task_options import TASK_OPTION_KINDS
from . import _internals, _message, _names, _state, _submit

# The options that Celery has under its own names, which its worker must see in the message.
CELERY_OPTIONS = {
    "delay": "Use Celery's countdown or eta.",
    "expires": "Use Celery's expires.",
    "priority": "Use Celery's priority.",
    "pool": "Use Celery's queue.",
    "timeout": "Use Celery's time_limit.",
    "reference": "Use Celery's task_id.",
    "traceparent": "Put it in Celery's headers.",
    "tracestate": "Put it in Celery's headers.",
    "accept_unknown": "Every Celery task waits for its worker.",
}
CALL_OPTIONS = tuple(name for name in TASK_OPTION_KINDS if name not in CELERY_OPTIONS)
SUCCESSORS = ("chain", "chord", "group_id", "link")


def named_arguments(task: Any, args: Any, kwargs: Any) -> dict[str, Any]:
    if task is None:
        return {**{str(index): one for index, one in enumerate(args)}, **kwargs}
    # With `autoretry_for`, `run` wraps the bound function, which `signature` follows.
    bound = signature(task.run).bind_partial(*args, **kwargs)
    bound.apply_defaults()
    return {**kwargs, **bound.arguments}


def resolve(task: Any, given: Any, args: Any, kwargs: Any) -> dict[str, Any]:
    """Returns fields of NewTask.

    A task's text is a template over its arguments. A call's text is taken as it is.
    """
    declared = getattr(task, "bessemer", None) or {}
    if not (isinstance(given, Mapping) and isinstance(declared, Mapping)):
        raise TypeError('The option bessemer must be a dict, such as {"key": "customer-7"}.')
    for name in given.keys() - set(CALL_OPTIONS):
        remedy = CELERY_OPTIONS.get(name, f"The options are {', '.join(CALL_OPTIONS)}.")
        raise TypeError(f"A call has no bessemer option {name!r}. {remedy}")
    values = {}
    for name in CALL_OPTIONS:
        value, kind = given.get(name, declared.get(name)), TASK_OPTION_KINDS[name]
        is_text = kind in ("identifier", "string")
        if callable(value):
            value = value(*args, **kwargs)
        elif value is True and is_text:
            value = typed_json.dumps(named_arguments(task, args, kwargs), sort_keys=True)
        elif isinstance(value, str) and name not in given:
            try:
                value = value.format_map(named_arguments(task, args, kwargs))
            except (LookupError, AttributeError, ValueError) as error:
                raise ValueError(
                    f"The {name} {value!r} of {task.name} does not match its arguments: {error!r}. "
                    'Name a parameter, as in "{customer_id}".'
                ) from None
            if kind in ("serial", "cost") and value.isdecimal():
                value = int(value)
        if value is not None and value is not False:
            values[name] = _names.fit(str(value)) if is_text else value
    fields = api_fields(values, CallOptions)
    if "unique" in given and "unique" not in fields:  # The call has turned the declared one off.
        fields = {name: one for name, one in fields.items() if name not in _submit.UNIQUE_FIELDS}
    check_supersede(fields)
    return fields


def send_task(
    app: Any, /, name: str, args: Any = None, kwargs: Any = None, *rest: Any, **options: Any
) -> Any:
    """Replaces `app.send_task`. A duplicate gets the AsyncResult of the existing task."""

    def send(*arguments: Any, **keywords: Any) -> Any:
        with _state.setting(_state.PUBLISHING, True):
            return type(app).send_task(*arguments, **keywords)

    task = options.get("task_type") or _internals.known_task(app, name)
    given = options.pop("bessemer", None) or {}
    if retried := _submit.retried_call(options.get("task_id"), options.get("retries")):
        given = {**dict.fromkeys(CALL_OPTIONS), **given_options(retried.options), **given}
    if given or getattr(task, "bessemer", None):
        options["bessemer"] = resolve(task, given, args or (), kwargs or {}) or None
    merging = [one for one in _submit.MERGING if one in (options.get("bessemer") or ())]
    if retried or not merging:
        return send(app, name, args, kwargs, *rest, **options)
    if any(map(options.get, SUCCESSORS)):
        kind = "is unique" if "unique" in merging else "has once"
        raise ValueError(
            f"{name} {kind}, so it cannot be in a group or have a successor, which a duplicate "
            f'would lose. Add .set(bessemer={{"{merging[0]}": None}}) to this signature.'
        )
    existing: list[str] = []
    with _state.setting(_submit.EXISTING, existing):
        result = send(app, name, args, kwargs, *rest, **options)
    if existing:
        result.id = celery_id_of(existing[-1]) or result.id
    return result


def celery_id_of(task_id: str) -> str | None:
    try:
        task = _state.send(operations.get_task(task_id))
    except Rejected as error:
        if error.code != "TaskMissing":  # A `once` value outlives its task.
            raise
        return None
    if "schedule" in task and not task.get("reference"):
        return _message.derived_id(task.get("original", task_id))
    return task.get("reference")
