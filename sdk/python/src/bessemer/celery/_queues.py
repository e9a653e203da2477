"""A queue's length and messages, in the forms in which programs read them from a broker."""

from __future__ import annotations

import base64
import itertools
from collections.abc import Iterator
from typing import Any, NoReturn

from kombu.utils.encoding import bytes_to_str, ensure_bytes

from .. import _operations as operations
from .._request import Request, segment
from .._values import bytes_field
from . import _errors, _message, _names, _state

POOLS_LISTED_MAX = 100


def measure(app: Any, queue: str) -> tuple[int, int]:
    """Returns the numbers of the queue's waiting tasks, and of the workers that serve it."""
    pool = _names.pool_name(queue)
    with _errors.as_broker():
        listed = _state.send(Request[Any]("GET", "/workers"))
        waiting = sum(one["waiting"] for one in listed["pools"] if one["name"] == pool)
        if not waiting and len(listed["pools"]) >= POOLS_LISTED_MAX:
            # The list may have omitted this pool.
            demand = _state.send(Request[Any]("GET", f"/worker-pools/{segment(pool)}/demand"))
            waiting = demand["startable"]
    return waiting, sum(pool in one["pools"] and one["slots"] > 0 for one in listed["workers"])


class RedisClient:
    """Stands in for `channel.client` of kombu's Redis transport, in which a queue is a list."""

    def __init__(self, app: Any) -> None:
        self.app = app

    def ping(self) -> bool:
        measure(self.app, self.app.conf.task_default_queue)
        return True

    def llen(self, name: str | bytes) -> int:
        return measure(self.app, bytes_to_str(name))[0]

    def lrange(self, name: str | bytes, start: int, end: int) -> list[bytes]:
        """The newest message is the first, and `end` is included."""
        with _errors.as_broker():
            ids = list(itertools.islice(self.waiting_ids(bytes_to_str(name)), self.llen(name)))
            return [self.envelope(task_id) for task_id in ids[start : end + 1 or None]]

    def lindex(self, name: str | bytes, index: int) -> bytes | None:
        return next(iter(self.lrange(name, index, index)), None)

    def waiting_ids(self, queue: str) -> Iterator[str]:
        for page in _state.pages("tasks", pool=_names.pool_name(queue), state="waiting"):
            yield from (task["id"] for task in page)

    def envelope(self, task_id: str) -> bytes:
        task: Any = _state.send(operations.get_task(task_id))
        payload = _message.parse(bytes_field(task, "payload"))
        message = _message.decode(self.app, payload, payload.get("task", task["code"]), task_id)
        delivery = {"delivery_info": message.delivery_info, "delivery_tag": task_id}
        fields = {
            "body": base64.b64encode(ensure_bytes(message.body)).decode(),
            "content-encoding": message.content_encoding,
            "content-type": message.content_type,
            "headers": message.headers,
            "properties": {**message.properties, **delivery, "body_encoding": "base64"},
        }
        return _message.dumps(fields).encode()

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(
            f"Bessemer has replaced the broker, so its client has no {name!r}. It has only llen, "
            "lindex, lrange and ping. For other commands, create a Redis client of your own."
        )
