"""Every use of a private name of Celery or kombu. Review it for each of their versions.

tests/sdk_python/test_celery_internals.py checks that these names exist, and that no other file of
this package uses one.
"""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import celery
from celery import canvas
from celery.backends.base import KeyValueStoreBackend
from celery.exceptions import ImproperlyConfigured
from celery.local import Proxy

from .._client import LOG
from . import _message, _state, _submit

VERSION_MIN, VERSION_MAX = (5, 6), (5, 7)
TESTED = "celery>=5.6,<5.8"


def check_version() -> None:
    version, text = tuple(celery.VERSION[:2]), celery.__version__
    if version < VERSION_MIN or version[0] > VERSION_MAX[0]:
        raise ImproperlyConfigured(f"Bessemer does not support Celery {text}. Install {TESTED}.")
    if version > VERSION_MAX:
        LOG.warning("Bessemer is not tested with Celery %s. Upgrade it, or use %s.", text, TESTED)


def unwrap(value: Any) -> Any:
    return value._get_current_object() if issubclass(type(value), Proxy) else value


def replace_broker(app: Any, connect: Callable[[], Any]) -> None:
    """A setting would lose against CELERY_BROKER_URL, and against one with a namespace."""

    def connection(url: Any, *args: Any, **kwargs: Any) -> Any:
        own = app.conf.broker_write_url, app.conf.broker_read_url, app.conf.broker_url
        if url in own and not _state.stays_in_process(app):
            return connect()
        return type(app)._connection(app, url, *args, **kwargs)

    app._connection, app._pool = connection, None
    if "amqp" in vars(app):
        app.amqp._producer_pool = None


def replace_backend(app: Any, create: Callable[[Callable[[], Any]], Any]) -> None:
    """`create` gets a function that creates the configured backend."""
    app._get_backend = lambda: create(lambda: type(app)._get_backend(app))
    app._backend_cache = app._local.backend = None


def applications() -> list[Any]:
    """Every Celery application of this process that has not been closed."""
    from celery._state import _get_active_apps

    return list(_get_active_apps())


def bound_queues(channel: Any, exchange: str, routing_key: str) -> Iterable[str]:
    queues: Iterable[str] = channel._lookup(exchange, routing_key)
    return queues


def known_task(app: Any, name: str) -> Any:
    """Unlike `app.tasks`, it does not finalize the application."""
    return app._tasks.get(name)


def repeatable_id(random_id: Callable[[], str]) -> str:
    key = _state.next_once("")
    return _message.derived_id(key) if key else random_id()


@functools.cache
def patch_canvas() -> None:
    """Repeats ids inside `once`, and batches groups. Other applications are not affected."""
    for name in "celery.canvas", "celery.app.base":
        module: Any = importlib.import_module(name)
        module.uuid = functools.partial(repeatable_id, module.uuid)
    apply_tasks = canvas.group._apply_tasks

    def batched(self: Any, tasks: Iterable[Any], *args: Any, **options: Any) -> Iterator[Any]:
        with _submit.batch(is_lazy=type(self.tasks) not in (list, tuple)):
            results = list(apply_tasks(self, _submit.unbatched(tasks), *args, **options))
        yield from results

    canvas.group._apply_tasks = batched


def prepare_worker(app: Any, hostname: str) -> None:
    from celery.app import trace

    trace.setup_worker_optimizations(app, hostname)


def announce_forks(app: Any) -> None:
    """Makes each fork send `on_after_fork`. Celery itself arranges that only when it connects."""
    app._ensure_after_fork()


def forbid_waiting() -> None:
    """As in the prefork pool, `result.get()` in a task raises instead of risking a deadlock."""
    from celery._state import _set_task_join_will_block

    _set_task_join_will_block(True)


def build_tracer(app: Any, task: Any, hostname: str) -> None:
    """Looks the builder up late, because Sentry replaces it."""
    from celery.app import trace

    task.__trace__ = trace.build_tracer(task.name, task, app.loader, hostname, app=app)


def exception_of(info: Any) -> BaseException:
    """The exception in billiard's ExceptionInfo."""
    from billiard.einfo import ExceptionWithTraceback

    error = info.exception
    found: BaseException = error.exc if isinstance(error, ExceptionWithTraceback) else error
    return found


def close_django_connections(app: Any) -> None:
    """Celery takes those open at `worker_process_init` for a parent's, and closes them twice."""
    for fixup in app._fixups:
        if hasattr(fixup, "worker_fixup"):
            fixup.worker_fixup._close_database()


def exception_info() -> Any:
    from billiard.einfo import ExceptionInfo

    return ExceptionInfo()


def info_of(error: Exception) -> Any:
    try:
        raise error
    except Exception:
        return exception_info()


def context_of(request: Any) -> Any:
    return request._context


def announce_revoked(request: Any, reason: str, signal: int | None) -> None:
    """`signal` is the one that terminated the task, if the task had started."""
    request._announce_revoked(reason, signal is not None, signal, reason == "expired")


def argument_checker(task: Any) -> Any:
    """A function with the task's parameters and no body, or None."""
    return getattr(task, "__header__", None)


def cached_meta(result: Any) -> Any:
    """The final state of an AsyncResult, or None if that has not been read yet."""
    return result._cache


def cache_meta(result: Any, meta: dict[str, Any]) -> None:
    """Also calls the result's `then` callbacks."""
    result._maybe_set_cache(meta)


def parents_of(result: Any) -> Iterable[Any]:
    parents: Iterable[Any] = result._parents()
    return parents


class BackendBase(KeyValueStoreBackend):
    """Gives public names to the private methods that a result backend calls or overrides."""

    def new_meta(self, result: Any, state: str, traceback: Any, request: Any) -> Any:
        return self._get_result_meta(result, state, traceback, request)

    def warn_if_eager(self) -> None:
        self._ensure_not_eager()

    def _store_result(self, *args: Any, **options: Any) -> Any:
        return self.write_state(*args, **options)

    def _get_task_meta_for(self, task_id: str) -> Any:
        return self.read_state(task_id)

    def _forget(self, task_id: str) -> None:
        self.delete_state(task_id)


def forget_request(request: Any) -> None:
    from celery.worker import state

    state.task_ready(request)
