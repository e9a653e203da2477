"""Importing this module sets Django up, and keeps its connections usable from task to task."""

from __future__ import annotations

import asyncio
import contextvars
import os
import re
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path

import django
from asgiref.sync import SyncToAsync, ThreadSensitiveContext
from django import db
from django.apps import apps
from django.conf import ENVIRONMENT_VARIABLE, settings
from django.core.cache import close_caches

from .. import Attempt, ConfigurationError, hooks
from .._config import DESCRIBING
from ._scripts import NoCommand, run_script, sets_django_up

SETTINGS_LINE = re.compile(
    rf"""^[^#\n]*{ENVIRONMENT_VARIABLE}["']\s*(?:,|\]\s*=)\s*["']([\w.]+)["']\s*(?:[,)#]|$)""",
    re.MULTILINE,
)
SCRIPT = Path("manage.py")


def preparing_modules() -> tuple[list[str], list[str]]:
    """The worker's modules that are listed before this one, and those that set Django up."""
    # A worker puts this module first. The loader of its processes sets the attribute.
    paths = sys.argv[1:] if DESCRIBING in os.environ else getattr(sys, "_bessemer_modules", [])
    names = [os.path.normpath(path).removesuffix(".py").replace(os.sep, ".") for path in paths]
    if names[:1] != [__name__]:
        return [], []
    if __name__ in names[1:]:
        return names[1 : names.index(__name__, 1)], []
    return [], list(filter(sets_django_up, names[1:]))


def guess_settings() -> None:
    """For the modules that run before `manage.py` does."""
    names = set(SETTINGS_LINE.findall(SCRIPT.read_text("utf-8") if SCRIPT.is_file() else ""))
    if len(names) == 1 and not (settings.configured or os.environ.get(ENVIRONMENT_VARIABLE)):
        os.environ[ENVIRONMENT_VARIABLE] = names.pop()


def set_up() -> None:
    if apps.loading:  # The application's own entry point has prepared Django.
        return
    given = os.environ.get(ENVIRONMENT_VARIABLE)
    earlier, entry_points = preparing_modules()
    for module in earlier:
        guess_settings()
        import_module(module)

    def start() -> None:
        if given:
            os.environ[ENVIRONMENT_VARIABLE] = given
        for module in entry_points:
            import_module(module)
        if not (settings.configured or os.environ.get(ENVIRONMENT_VARIABLE)):
            raise ConfigurationError(
                "Django's settings are unknown: this directory has no manage.py that selects "
                f"them. Set {ENVIRONMENT_VARIABLE}."
            )
        if not apps.loading:
            django.setup()

    if SCRIPT.is_file() and not apps.loading:
        try:
            return run_script(SCRIPT, start)
        except NoCommand:
            if not entry_points:
                raise
    start()


def close_old_connections(*, probe: bool) -> None:
    for connection in db.connections.all(initialized_only=True):
        connection.close_if_unusable_or_obsolete()
        # Without CONN_HEALTH_CHECKS, Django notices a dropped connection only by a failed query.
        if probe and connection.connection is not None and not connection.is_usable():
            connection.close()


def before_task() -> None:
    db.reset_queries()
    close_old_connections(probe=True)


def after_task() -> None:
    close_old_connections(probe=False)
    close_caches()


def in_database_thread(function: Callable[[], None]) -> None:
    """Connections belong to a thread, and the queries of `async def` run in that of asgiref."""
    if asyncio._get_running_loop():
        SyncToAsync.single_thread_executor.submit(function).result()
    else:
        function()


def with_own_database_thread(attempt: Attempt) -> Iterator[None]:
    """As for an ASGI request, so that concurrent tasks share no connection or transaction."""
    context = ThreadSensitiveContext()
    previous = SyncToAsync.thread_sensitive_context.set(context)
    try:
        yield
    finally:
        SyncToAsync.thread_sensitive_context.reset(previous)
        # asgiref starts the thread on first use.
        if executor := SyncToAsync.context_to_thread_executor.pop(context, None):
            executor.submit(contextvars.copy_context().run, close_caches)
            attempt._cleanups.append(asyncio.wrap_future(executor.submit(db.connections.close_all)))
            executor.shutdown(wait=False)


def manage_connections(call: hooks.CallInfo) -> Iterator[None]:
    if call.attempt.is_eager:  # It runs inside its caller's transaction.
        yield
        return
    if call.attempt._shared and asyncio._get_running_loop():
        yield from with_own_database_thread(call.attempt)
        return
    in_database_thread(before_task)
    try:
        yield
    finally:
        in_database_thread(after_task)


# It must enclose the application's hooks, which may use the database. Under manage.py, those may
# already be registered.
hooks._calls.insert(0, manage_connections)
set_up()
