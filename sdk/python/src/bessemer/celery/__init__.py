"""Runs a Celery application on Bessemer, in place of its broker, result backend and worker."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import Any, Literal
from urllib.parse import urlsplit

from celery import Celery, signals
from celery.exceptions import ImproperlyConfigured

from . import _internals, _names, _options, _outbox, _state, _transport
from ._state import DISABLED
from ._submit import UnknownTask

__all__ = ["UnknownTask", "install", "install_all"]

# The options of the latest call of `install_all`.
_options_of_all: _state.Options | None = None


def install(
    app: Any,
    *,
    defaults: Literal["0.5"] = "0.5",
    results: bool | None = None,
    rerun_lost: bool = False,
    priorities: Literal["redis", "rabbitmq"] | None = None,
    outbox: Literal["on_commit", "all"] | None = None,
) -> None:
    """Sends the application's tasks to the cluster.

    It reads no setting and opens no connection, so you can call it before or after you configure
    the application. It does nothing if the variable `BESSEMER_CELERY_DISABLED` is 1.

    Args:
        app: The `Celery` object.
        defaults: It has no effect, because `"0.5"` is the only set of defaults.
        results: `True` stores results in the cluster, and `False` keeps `result_backend`. By
            default a configured backend is kept, unless it is `rpc://` or on the old broker's
            server.
        rerun_lost: Tasks without `acks_late` also run again when their worker is lost.
        priorities: Priority 0 is the most urgent with `"redis"`, and the least urgent with
            `"rabbitmq"`. The default follows `broker_url`.
        outbox: With `"on_commit"`, `delay_on_commit` and `apply_async_on_commit` write the task to
            Django's outbox, inside the transaction. With `"all"`, so does every `delay` and
            `apply_async`.
    """
    if not isinstance(app, Celery):
        raise TypeError(f"install() takes a Celery application, not {app!r}.")
    options = _checked_options(defaults, results, rerun_lost, priorities, outbox)
    if not _is_disabled():
        _internals.check_version()
        _install(_internals.unwrap(app), options)


def install_all(
    *,
    defaults: Literal["0.5"] = "0.5",
    results: bool | None = None,
    rerun_lost: bool = False,
    priorities: Literal["redis", "rabbitmq"] | None = None,
    outbox: Literal["on_commit", "all"] | None = None,
) -> None:
    """Calls `celery.install` on every present and future application of this process.

    It is for frameworks that create their own Celery applications. An application on which you call
    `install`, earlier or later, has the options of that call.

    It does nothing if the variable `BESSEMER_CELERY_DISABLED` is 1.
    """
    global _options_of_all
    options = _checked_options(defaults, results, rerun_lost, priorities, outbox)
    if _is_disabled():
        return
    _internals.check_version()
    _options_of_all = options
    _install_on_creation()
    for app in _internals.applications():
        if _state.options(app) is None:
            _install(app, options)


@functools.cache
def _install_on_creation() -> None:
    initialize = Celery.__init__

    @functools.wraps(initialize)
    def initialize_and_install(app: Any, *args: Any, **kwargs: Any) -> None:
        initialize(app, *args, **kwargs)
        # A subclass may have called `install` in `on_init`.
        if _options_of_all and _state.options(app) is None:
            _install(app, _options_of_all)

    Celery.__init__ = initialize_and_install


def _checked_options(
    defaults: str,
    results: bool | None,
    rerun_lost: bool,
    priorities: str | None,
    outbox: str | None,
) -> _state.Options:
    if defaults != "0.5":
        raise ValueError(f'defaults must be "0.5" or omitted, not {defaults!r}')
    if results not in (None, True, False):
        raise ValueError(f"results must be True, False or None, not {results!r}")
    if priorities not in (None, "redis", "rabbitmq"):
        raise ValueError(f'priorities must be "redis" or "rabbitmq", not {priorities!r}')
    if outbox not in (None, "on_commit", "all"):
        raise ValueError(f'outbox must be "on_commit" or "all", not {outbox!r}')
    return _state.Options(results, rerun_lost, priorities, outbox)


def _install(app: Any, options: _state.Options) -> None:
    _internals.patch_canvas()
    _transport.patch_producer()
    if options.outbox:
        _outbox.patch_on_commit()
    _internals.replace_broker(app, _transport.connector(app))
    _internals.replace_backend(app, functools.partial(_create_backend, app))
    app._bessemer_options = options
    app.send_task = functools.partial(_options.send_task, app)
    app.control_cls = "bessemer.celery._control:Control"
    vars(app).pop("control", None)
    signals.worker_init.connect(_refuse_celery_worker)


def _is_disabled() -> bool:
    value = os.environ.get(DISABLED, "").strip().lower()
    if value not in ("", "0", "false", "1", "true"):
        raise ImproperlyConfigured(f"{DISABLED} is {value!r}. Set it to 1 or 0.")
    return value in ("1", "true")


def _server(url: str) -> str:
    """Without the credentials, the database number and Redis's default port."""
    parts = urlsplit(url)
    address = parts.netloc.rpartition("@")[2].removesuffix(":6379")
    return parts.path if "socket" in parts.scheme else address or "localhost"


def _is_on_broker(app: Any, backend: str) -> bool:
    schemes = (*_names.REDIS_SCHEMES, "socket")
    brokers = [_server(url) for url in _names.broker_urls(app) if url.startswith(schemes)]
    return backend.startswith(schemes) and _server(backend.partition(";")[0]) in brokers


def _create_backend(app: Any, configured: Callable[[], Any]) -> Any:
    from celery.backends.cache import CacheBackend

    from . import _backend, _chords

    name = str(app.backend_cls or app.conf.result_backend or "")
    is_rpc = name.partition(":")[0] == "rpc"
    results = app._bessemer_options.results
    if _state.stays_in_process(app):
        if results or (results is None and not name):
            # These results would be in the cluster, so the tests expect to have a backend.
            return CacheBackend(app=app, url="memory://")
        return configured()
    if results is None and app.conf.task_always_eager and not is_rpc:
        return configured()  # Unit tests need no cluster.
    if results is None:
        results = not name or is_rpc or _is_on_broker(app, name)
    if results:
        return _backend.Backend(app=app)
    if is_rpc:
        raise ImproperlyConfigured(
            "The result backend rpc:// needs the old broker. Remove results=False from install()."
        )
    return _chords.adopt(configured())


def _refuse_celery_worker(sender: Any, **_: object) -> None:
    from celery.worker import WorkController

    if not isinstance(sender, WorkController) or _state.stays_in_process(sender.app):
        return
    if _state.options(sender.app):
        # Celery only logs any other exception from a receiver.
        raise SystemExit(
            "This application sends its tasks to Bessemer, so `celery worker` would get none. "
            "Run `bessemer worker --celery MODULE:APP`. "
            f"To work on the old broker, set {DISABLED}=1."
        )
