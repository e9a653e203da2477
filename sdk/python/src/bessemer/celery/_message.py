"""A Celery message as the payload of a task: readable JSON, without the fields that have defaults.

JSON arguments are in `args` and `kwargs`, and successors in `canvas`. The output of any other
serializer, or of compression, is in `body` or `body_base64`. Every field is optional.
"""

from __future__ import annotations

import base64
import json
import uuid
from typing import Any

from celery.exceptions import InvalidTaskError
from celery.utils.saferepr import saferepr
from kombu import Message, serialization
from kombu.exceptions import ContentDisallowed
from kombu.utils import json as typed_json

from .._values import bytes_field

JSON = "application/json"
CANVAS = dict.fromkeys(("callbacks", "errbacks", "chain", "chord"))
FIELDS: dict[str, type] = {
    "args": list,
    **dict.fromkeys(("kwargs", "canvas", "headers", "properties", "delivery"), dict),
    **dict.fromkeys(("id", "task", "original"), str),
    **dict.fromkeys(("body", "body_base64", "content_type", "encoding"), str),
}
FORM = 'The payload of a Celery task is JSON such as {"args": [1], "kwargs": {"b": 2}}.'

compact = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def default_headers(name: str, celery_id: str) -> dict[str, Any]:
    return {
        "lang": "py",
        "task": name,
        "id": celery_id,
        "shadow": None,
        "eta": None,
        "expires": None,
        "group": None,
        "group_index": None,
        "retries": 0,
        "timelimit": [None, None],
        "root_id": celery_id,
        "parent_id": None,
        "replaced_task_nesting": 0,
        "stamped_headers": None,
        "stamps": {},
    }


def default_properties(celery_id: str) -> dict[str, Any]:
    return {"correlation_id": celery_id, "delivery_mode": 2, "delivery_info": {}}


def without(defaults: dict[str, Any], fields: dict[str, Any]) -> dict[str, Any]:
    return {name: one for name, one in fields.items() if defaults.get(name, ...) != one}


def refuse_constant(text: str) -> None:
    raise ValueError(f"{text} is not JSON")


def exact_float(text: str) -> float:
    if repr(number := float(text)) != text:
        raise ValueError(f"{text} would be rewritten")
    return number


strict = json.JSONDecoder(parse_constant=refuse_constant, parse_float=exact_float).decode


def body_fields(body: str | bytes, content_type: str, encoding: str) -> dict[str, Any]:
    if isinstance(body, str) and content_type == JSON:
        try:
            args, kwargs, canvas = strict(body)
            fields = {"args": args, "kwargs": kwargs}
            return {**fields, "canvas": used} if (used := without(CANVAS, canvas)) else fields
        except (ValueError, TypeError, AttributeError):
            pass  # Such as NaN, or the format of a custom serializer. It is kept as text.
    form = {"content_type": content_type, "encoding": encoding}
    if isinstance(body, str):
        return {"body": body, **form}
    return {"body_base64": base64.b64encode(body).decode(), **form}


def encode(message: dict[str, Any], exchange: str, routing_key: str) -> dict[str, Any]:
    """`message` comes from `Channel.prepare_message`."""
    headers = message["headers"]
    name, celery_id = headers["task"], str(headers["id"])
    given = {key: one for key, one in message["properties"].items() if one is not None}
    return {
        **body_fields(message["body"], message["content-type"], message["content-encoding"]),
        "task": name,
        "id": celery_id,
        "headers": without(default_headers(name, celery_id), headers),
        "properties": without(default_properties(celery_id), given),
        "delivery": {"exchange": exchange, "routing_key": routing_key},
    }


def dumps(payload: dict[str, Any]) -> str:
    """Headers may have any type that kombu's JSON has. Lone surrogates are escaped."""
    text: str = typed_json.dumps(payload, ensure_ascii=False, separators=(",", ":"))
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def parse(event: Any) -> dict[str, Any]:
    """Takes a payload as text, bytes or a JSON value. Raises InvalidTaskError."""
    if isinstance(event, (str, bytes)):
        try:
            event = json.loads(event or "{}")
        except ValueError:
            raise InvalidTaskError(f"The payload is not JSON. {FORM}") from None
    if not isinstance(event, dict):
        raise InvalidTaskError(f"The payload is not an object. {FORM}")
    if event.get("detail-type") == "Scheduled Event":
        return {}
    for name, value in event.items():
        if not isinstance(value, FIELDS.get(name, ())):
            problem = "has the wrong type" if name in FIELDS else "is unknown"
            raise InvalidTaskError(f"The field {name!r} {problem}. {FORM}")
    return event


def derived_id(task_id: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, task_id))


def decode(app: Any, event: Any, name: str, original_id: str) -> Any:
    """The kombu message, whose body is not yet deserialized. `load` does that."""
    payload = parse(event)
    celery_id = payload.get("id") or derived_id(original_id)
    headers, properties = payload.get("headers", {}), payload.get("properties", {})
    if "__type__" in f"{headers}{properties}":
        headers, properties = typed_json.loads(compact([headers, properties]))
    headers = {**default_headers(name, celery_id), **headers}
    body: str | bytes
    if "content_type" in payload:
        body = payload.get("body") or bytes_field(payload, "body")
    else:
        args, kwargs = payload.get("args", []), payload.get("kwargs", {})
        body = json.dumps([args, kwargs, {**CANVAS, **payload.get("canvas", {})}])
        if "argsrepr" not in headers:
            headers.update(argsrepr=saferepr(args, 1024), kwargsrepr=saferepr(kwargs, 1024))
    return Message(
        body,
        content_type=payload.get("content_type", JSON),
        content_encoding=payload.get("encoding", "utf-8"),
        headers=headers,
        properties={**default_properties(celery_id), **properties},
        delivery_info=dict(payload.get("delivery", ())),
        accept=serialization.prepare_accept_content(app.conf.accept_content),
    )


def load(message: Any) -> Any:
    """The arguments, keyword arguments and canvas. Enforces `accept_content`."""
    if message.errors:
        raise message.errors[0][1]
    try:
        return message.payload
    except ContentDisallowed:
        raise ContentDisallowed(
            f"{message.headers['task']} was sent as {message.content_type}, which the worker does "
            "not accept. Use another serializer, or add this one to accept_content."
        ) from None
