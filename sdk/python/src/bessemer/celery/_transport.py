"""A kombu transport that cannot consume. It resolves exchanges to queues in this process."""

from __future__ import annotations

import contextlib
import functools
import os
import sys
import threading
import time
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, NoReturn

from celery.exceptions import ImproperlyConfigured, QueueNotFound
from kombu import Producer, Queue
from kombu.common import Broadcast
from kombu.exceptions import OperationalError
from kombu.transport import virtual

from .. import __version__
from .. import _operations as operations
from .._client import LOG
from .._errors import Rejected, Unavailable
from . import _errors, _internals, _message, _names, _queues, _state, _submit

ONLY_TASKS = (
    "This connection only sends Celery tasks to Bessemer. For other messages, use a "
    "kombu.Connection to a broker, or a bessemer.Queue."
)
NO_EVENTS = (
    "Bessemer sends no Celery events, so Flower, `celery events` and exporters of events would "
    "show nothing. Use the console and the Prometheus metrics, which docs/migrate/celery.md "
    "compares with them."
)
CHECK_SECONDS_DEFAULT = 4.0

# Whether the application is checking a connection. Publishing needs no such request first.
CHECKING: ContextVar[bool] = ContextVar("bessemer_celery_checking", default=False)


class CheckFailed(OperationalError):
    """The only error that kombu retries, as often as the caller of the check allows."""


def check_seconds(app: Any) -> float:
    return float(app.conf.broker_connection_timeout or CHECK_SECONDS_DEFAULT)


@functools.cache
def warn_once(text: str) -> None:
    LOG.warning("%s", text)


def refuse_events() -> NoReturn:
    if type(threading.current_thread()).__module__.startswith("flower."):
        # Flower would retry after an exception and stay healthy, or exit with 0 after SystemExit.
        print(NO_EVENTS, file=sys.stderr, flush=True)
        os._exit(1)
    raise NotImplementedError(NO_EVENTS)


class Channel(virtual.Channel):
    def basic_publish(self, message: Any, exchange: str, routing_key: str, **_: object) -> None:
        app = self.connection.app
        if {"task", "id"} <= message["headers"].keys():
            queues = self.bound_queues(exchange, routing_key) if exchange else [routing_key]
            pools = [_names.pool_name(queue) for queue in queues]
            _submit.publish(app, _message.encode(message, exchange, routing_key), pools)
        elif exchange == app.conf.event_exchange:
            warn_once("Celery's events are not sent. Bessemer's console and metrics show tasks.")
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
                with _state.setting(_state.PUBLISHING, True):
                    queue(self).declare()
        if queues := sorted(_internals.bound_queues(self, exchange, routing_key)):
            return queues
        raise QueueNotFound(
            f"No queue is bound to the exchange {exchange} with the routing key {routing_key}. "
            "Add one to task_queues."
        )

    def queue_declare(self, queue: Any = None, passive: bool = False, **options: Any) -> Any:
        app = self.connection.app
        if str(queue).startswith(f"{app.conf.event_queue_prefix}."):
            refuse_events()
        declared = super().queue_declare(queue, **options)
        # Only kombu's own declarations have `nowait`, unlike one in a receiver of a signal.
        if _state.PUBLISHING.get() and "nowait" in options and not passive:
            return declared
        return type(declared)(declared.queue, *_queues.measure(app, declared.queue))

    @property
    def client(self) -> _queues.RedisClient:
        return _queues.RedisClient(self.connection.app)

    def conn_or_acquire(self) -> contextlib.AbstractContextManager[_queues.RedisClient]:
        return contextlib.nullcontext(self.client)

    def queue_purge(self, queue: str, **_: object) -> int:
        from ._control import purge

        with _errors.as_broker():
            return purge(self.connection.app, [queue])

    def refuse(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise NotImplementedError(ONLY_TASKS)

    basic_consume = basic_get = refuse


class Transport(virtual.Transport):
    Channel = Channel
    driver_type = driver_name = "bessemer"
    can_parse_url = True
    # The client retries a publish with an idempotency key. A retry by kombu could duplicate it.
    connection_errors, channel_errors = (CheckFailed,), ()

    def driver_version(self) -> str:
        return __version__

    def establish_connection(self) -> Any:
        if CHECKING.get():
            self.check()
        return super().establish_connection()

    def verify_connection(self, connection: Any) -> bool:
        """After False, kombu establishes the connection again, which reports the error."""
        try:
            if CHECKING.get():
                self.check()
        except CheckFailed:
            return False
        return True

    def check(self) -> None:
        """Sends a read that needs a valid token and a leader."""
        with _errors.as_broker():
            try:
                request = operations.read_references({"references": ["celery-connection"]})
                _state.send(request, time.monotonic() + check_seconds(self.app))
            except Unavailable as error:
                raise CheckFailed(f"The Bessemer cluster is unavailable. {error}") from error
            except Rejected as error:
                # A token that may only send tasks still has a working connection.
                if error.code != "Forbidden":
                    raise


class Checked:
    """Makes a kombu Connection's explicit `connect` and `ensure_connection` contact the cluster."""

    def connect(self) -> Any:
        with _state.setting(CHECKING, True):
            return super().connect()  # type: ignore[misc]

    def ensure_connection(self, *args: Any, **options: Any) -> Any:
        with _state.setting(CHECKING, True):
            return super().ensure_connection(*args, **options)  # type: ignore[misc]


@functools.cache
def checked(connection_class: type) -> type:
    return type("Connection", (Checked, connection_class), {})


@functools.cache
def patch_producer() -> None:
    """Skips the declaration of a queue that the connection has declared already.

    For each message, kombu copies the queue and its exchange before it looks at its own record of
    declarations. Connections to other brokers are not affected.
    """
    declare = Producer.maybe_declare

    @functools.wraps(declare)
    def maybe_declare(producer: Any, entity: Any, *args: Any, **policy: Any) -> Any:
        if isinstance(entity, Queue) and isinstance(channel := producer.channel, Channel):
            declared = channel.connection.client.declared_entities if channel.connection else ()
            if entity.can_cache_declaration and hash(entity) in declared:
                return False
        return declare(producer, entity, *args, **policy)

    Producer.maybe_declare = maybe_declare


def connector(app: Any) -> Callable[[], Any]:
    """kombu pools connections by transport class, so each application gets its own."""
    transport = type("Transport", (Transport,), {"app": app})
    return lambda: checked(app.amqp.Connection)("bessemer://", transport=transport)
