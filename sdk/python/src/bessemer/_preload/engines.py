"""Gives each task process its own connections for SQLAlchemy's engines and sessions."""

from __future__ import annotations

import contextlib
import gc
import sys
import weakref
from typing import Any

EMBEDDED_DIALECTS = ("sqlite", "duckdb")

engines: weakref.WeakSet[Any] = weakref.WeakSet()
sessions: weakref.WeakSet[Any] = weakref.WeakSet()
# A pool that is collected would close the connections that the parent still uses.
inherited_pools: list[Any] = []


def find() -> None:
    """Call it in the parent. It misses frozen objects, so it also precedes `gc.freeze`."""
    # The asynchronous classes wrap these.
    if module := sys.modules.get("sqlalchemy.engine.base"):
        engines.update(instances(module.Engine))
    if module := sys.modules.get("sqlalchemy.orm.session"):
        sessions.update(instances(module.Session))


def instances(base: type) -> list[Any]:
    """An instance refers to its class. Unlike `gc.get_objects`, this writes to no other object."""
    kinds = [base]
    for kind in kinds:
        kinds += kind.__subclasses__()
    return [one for one in gc.get_referrers(*kinds) if type(one) in kinds]


def renew() -> None:
    """Call it in a task process, after that has lost its access to the parent's connections."""
    for session in filter(is_in_remote_transaction, list(sessions)):
        # The transaction is the parent's. This fails to reach it, and leaves the session usable.
        with contextlib.suppress(sys.modules["sqlalchemy.exc"].DBAPIError):
            session.rollback()
    for engine in engines:
        # A thread of the parent may have been creating it.
        if hasattr(engine, "dialect") and not is_in_memory(engine):
            # `dispose(close=False)` does the same, but only since SQLAlchemy 1.4.33.
            inherited_pools.append(engine.pool)
            engine.pool = engine.pool.recreate()


def is_in_remote_transaction(session: Any) -> bool:
    """It excludes asynchronous sessions, whose connections need the parent's event loop."""
    used = getattr(getattr(session, "_transaction", None), "_connections", ())
    return bool(used) and not any(
        one.dialect.name in EMBEDDED_DIALECTS or getattr(one.dialect, "is_async", False)
        for one in used
    )


def is_in_memory(engine: Any) -> bool:
    """Such a database exists only in its connection, of which the fork has its own copy."""
    url = engine.url
    is_unnamed = ":memory:" in (url.database or ":memory:") or url.query.get("mode") == "memory"
    return engine.dialect.name in EMBEDDED_DIALECTS and is_unnamed
