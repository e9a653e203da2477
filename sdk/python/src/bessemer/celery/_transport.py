"""A kombu transport that only publishes. It resolves exchanges to queues in this process."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, NoReturn

from celery.exceptions import ImproperlyConfigured, QueueNotFound
from kombu.common import Broadcast
from kombu.transport import virtual

from .. import __version__
from .._client import LOG
from . import _message, _names, _submit

ONLY_TASKS = (
    "This connection only sends Celery tasks to Bessemer. For other messages, use a "
    "kombu.Connection to a broker, or a bessemer.Queue."
)


@functools.cache
def warn_of_events() -> None:
    LOG.warning("Celery's events are not sent. Bessemer's console and metrics show the tasks.")


class Channel(virtual.Channel):
    def basic_publish(self, message: Any, exchange: str, routing_key: str, **_: object) -> None:
        app = self.connection.app
        if {"task", "id"} <= message["headers"].keys():
            queues = self.bound_queues(exchange, routing_key) if exchange else [routing_key]
            pools = [_names.pool_name(app, queue) for queue in queues]
            _submit.publish(app, _message.encode(message, exchange, routing_key), pools)
        elif exchange == app.conf.event_exchange:
            warn_of_events()
        elif app.conf.task_protocol != 2:
            raise ImproperlyConfigured("task_protocol 1 is not supported. Remove that setting.")
        else:
            raise NotImplementedError(ONLY_TASKS)

    def bound_queues(self, exchange: str, routing_key: str) -> list[str]:
        # On a broker, the workers would have declared them.
        for queue in list(self.connection.app.amqp.queues.values()):
            if exchange in [getattr(one.exchange, "name", "") for one in (queue, *queue.bindings)]:
                if isinstance(queue, Broadcast):
                    raise ImproperlyConfigured(
                        f"The broadcast queue {queue.alias} is not supported. Give each worker "
                        "its own queue, and bind them to a fanout exchange."
                    )
                queue(self).declare()
        if queues := sorted(self._lookup(exchange, routing_key)):
            return queues
        raise QueueNotFound(
            f"No queue is bound to the exchange {exchange} with the routing key {routing_key}. "
            "Add one to task_queues."
        )

    def queue_declare(self, queue: Any = None, passive: bool = False, **options: Any) -> Any:
        if passive:
            raise NotImplementedError(
                "This connection cannot count a queue's tasks. Use Bessemer's API or metrics."
            )
        return super().queue_declare(queue, **options)

    def queue_purge(self, queue: str, **_: object) -> int:
        from ._control import purge

        return purge(self.connection.app, [queue])

    def refuse(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise NotImplementedError(ONLY_TASKS)

    basic_consume = basic_get = refuse


class Transport(virtual.Transport):
    Channel = Channel
    driver_type = driver_name = "bessemer"
    can_parse_url = True
    # The client retries with an idempotency key. A retry by kombu could create a second task.
    connection_errors = channel_errors = ()

    def driver_version(self) -> str:
        return __version__


def connector(app: Any) -> Callable[[], Any]:
    """kombu pools connections by transport class, so each application gets its own."""
    transport = type("Transport", (Transport,), {"app": app})
    return lambda: app.amqp.Connection("bessemer://", transport=transport)
