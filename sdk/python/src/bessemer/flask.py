"""Runs each task in an application context of Flask."""

from __future__ import annotations

from collections.abc import Iterator

import flask

from . import hooks

_app: flask.Flask | None = None


def install(app: flask.Flask) -> None:
    """Runs each task in a new application context of `app`.

    It replaces the application of an earlier call, so a factory may call it each time.
    """
    global _app
    _app = app
    hooks.around_call(_in_context)


def _in_context(call: hooks.CallInfo) -> Iterator[None]:
    # An eager task shares its caller's context, and so its database session.
    if _app is None or (call.attempt.is_eager and flask.has_app_context()):
        yield
    else:
        with _app.app_context():
            yield
