"""Loads the application of `bessemer worker --celery`, for `describe` and in each process."""

from __future__ import annotations

import json
import logging
import os
import sys
from collections.abc import Callable
from typing import Any

import click
from celery import Celery, signals
from celery.app.utils import find_app
from celery.exceptions import ImproperlyConfigured, NotRegistered
from celery.utils.nodenames import default_nodename, host_format, worker_direct

from .. import _preload
from .._config import DESCRIBING
from . import _aborted, _checks, _describe, _execute, _names, _parent

FLAGS: dict[str, Any] = json.loads(os.environ["_BESSEMER_CELERY"])
HOSTNAME: str = host_format(default_nodename(FLAGS["hostname"]))


def load() -> tuple[Any, dict[str, Any]]:
    """Follows the order of `celery worker`. Returns the application and its own options."""
    # Settings modules read the command line to tell a worker from a web server.
    sys.argv = ["celery", "-A", FLAGS["app"], "worker"]
    try:
        app = find_app(FLAGS["app"])
    except AttributeError as error:
        raise ImproperlyConfigured(f"{error}. Give --celery MODULE:ATTRIBUTE.") from error
    if not isinstance(app, Celery):
        raise ImproperlyConfigured(
            f"{FLAGS['app']} is a {type(app).__name__}, not a Celery application. "
            "Give --celery MODULE:ATTRIBUTE."
        )
    app.set_current()
    app.set_default()
    preload, worker = user_options(app, "preload"), user_options(app, "worker")
    if preload:
        signals.user_preload_options.send(load, app=app, options=preload)
    app.loader.init_worker()
    for module in FLAGS["include"]:
        app.loader.import_task_module(module)
    app.finalize()
    _checks.require_installed(app)
    select_queues(app)
    return app, {**preload, **worker}


def user_options(app: Any, kind: str) -> dict[str, Any]:
    """The values that Celery gives the application's own flags when they are omitted."""
    command = click.Command("worker", params=list(app.user_options[kind]))
    try:
        return dict(command.make_context("worker", []).params)
    except click.UsageError as error:
        raise ImproperlyConfigured(
            f"{error.format_message()} `bessemer worker` does not take the flags of "
            "app.user_options, so give the option a valid default or envvar."
        ) from None


def select_queues(app: Any) -> None:
    queues = app.amqp.queues
    try:
        queues.select([name.strip() for name in FLAGS["queues"] if name.strip()])
        queues.deselect([name.strip() for name in FLAGS["exclude_queues"]])
    except KeyError as error:
        raise ImproperlyConfigured(
            f"The queue {error} is not in task_queues. Add it, or set task_create_missing_queues."
        ) from None
    if app.conf.worker_direct:
        queues.select_add(worker_direct(HOSTNAME))


def describe() -> dict[str, Any]:
    return _describe.describe(APP, FLAGS, HOSTNAME)


def start() -> dict[str, Callable[[Any, Any], Any]]:
    """Returns the handlers by code package."""
    options = {
        **USER_OPTIONS,
        "directory": FLAGS["directory"],
        "hostname": HOSTNAME,
        "loglevel": getattr(logging, (FLAGS["loglevel"] or "warning").upper()),
        "concurrency": _describe.concurrency(APP, FLAGS),
        "queues": list(APP.amqp.queues.consume_from),
    }
    if FLAGS["has_parent"]:
        is_prefork = _checks.pool(APP, FLAGS) in _checks.FORKING_POOLS and not FLAGS["threads"]
        worker = _execute.WORKERS[APP] = _parent.ParentWorker(APP, options, is_prefork)
        _preload.select(worker)
        worker.initialize()
    else:
        _execute.start_process(APP, options)
    handlers = {_names.code_name(APP, name): _execute.handler(APP, name) for name in APP.tasks}
    return {**handlers, _names.code_name(APP, _describe.ABORTED): _aborted.handler(APP)}


def handle(event: Any, context: Any) -> Any:
    if _aborted.is_abort_function(context.function_name):
        return HANDLERS[_names.code_name(APP, _describe.ABORTED)](event, context)
    if context.function_name not in HANDLERS:
        # The files have changed since the worker started.
        raise NotRegistered(context.function_name)
    return HANDLERS[context.function_name](event, context)


APP, USER_OPTIONS = load()
FLAGS["has_parent"] = _parent.is_wanted(APP, FLAGS)
HANDLERS = start() if FLAGS["has_parent"] or not os.environ.get(DESCRIBING) else {}
