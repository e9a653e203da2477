"""The outbox of a Django database, and the settings that select those databases."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from django.apps import apps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections
from django.db.utils import load_backend

from ..._client import Client
from ...outbox import Outbox, Row
from ...outbox._connection import Driver
from ...outbox._table import VENDORS, Execute, Table, TableMissing

APP = "bessemer.django.outbox"
SETTING = "BESSEMER_OUTBOX_DATABASES"


def aliases() -> list[str]:
    """The databases that may have an outbox."""
    listed = getattr(settings, SETTING, list(connections))
    if not isinstance(listed, (list, tuple)) or not all(one in connections for one in listed):
        raise ImproperlyConfigured(
            f"BESSEMER_OUTBOX_DATABASES must be a list of keys of DATABASES, not {listed!r}."
        )
    return list(listed)


def outbox_of(alias: str | None = None) -> DjangoOutbox:
    alias = alias or DEFAULT_DB_ALIAS
    if not apps.is_installed(APP):
        raise ImproperlyConfigured(f'Add "{APP}" to INSTALLED_APPS, and run `manage.py migrate`.')
    if alias not in aliases():
        raise ImproperlyConfigured(
            f"No worker would send the outbox of the database {alias!r}. "
            "Add that database to BESSEMER_OUTBOX_DATABASES."
        )
    return shared_outbox(alias)


class Target(NamedTuple):
    outbox: DjangoOutbox
    table: Table
    """On the application's connection, and so inside its transaction."""


def target_of(connection: Any, *, is_required: bool = False) -> Target | None:
    """The outbox that this connection can write, if any. Raises if no sweeper would read it."""
    if not (is_required or (apps.ready and apps.is_installed(APP))):
        return None
    if not (is_required or (connection.alias in aliases() and connection.vendor in VENDORS)):
        return None
    outbox = outbox_of(connection.alias)
    try:
        return Target(outbox, outbox._swept_table(execute_on(connection)))
    except TableMissing:
        if is_required:
            raise
        return None


def execute_on(connection: Any) -> Execute:
    def execute(sql: str, parameters: Sequence[Any]) -> Any:
        with connection.cursor() as cursor:
            cursor.execute(sql, parameters)
            return cursor.fetchall() if sql.startswith("SELECT") else ()

    return execute


class DjangoOutbox(Outbox):
    _schema_remedy = f'With django-tenants, put "{APP}" in SHARED_APPS instead of TENANT_APPS.'

    def __init__(self, alias: str) -> None:
        super().__init__(f"{alias}:{os.path.basename(connections.settings[alias]['NAME'] or '')}")
        self.alias = alias
        self._remedy = f"Run `manage.py migrate --database {alias}`."

    @functools.cached_property
    def _vendor(self) -> str:  # type: ignore[override]
        return str(self.wrapper_class().vendor)

    def wrapper_class(self) -> Any:
        return load_backend(connections.settings[self.alias]["ENGINE"]).DatabaseWrapper

    def unsent(self, id: str) -> Row | None:
        with self._open() as table:
            return next(iter(table.read([id])), None)

    def _is_used(self) -> bool:
        """Unless the setting lists them, further databases may be replicas, or lack the table."""
        if hasattr(settings, SETTING):
            return True
        if self._vendor not in VENDORS or self.alias == DEFAULT_DB_ALIAS:
            return self._vendor in VENDORS
        location = self._locate()
        return location.schema is not None and not location.is_read_only

    def _open(self) -> contextlib.AbstractContextManager[Table]:
        if Client._substitute:  # No other connection sees the rows of a test's transaction.
            return contextlib.nullcontext(self._table(execute_on(connections[self.alias])))
        return super()._open()

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Driver]:
        given = connections.settings[self.alias]
        options = {name: value for name, value in given["OPTIONS"].items() if name != "pool"}
        if self._vendor == "mysql":
            options["isolation_level"] = "read committed"
        own = {**given, "AUTOCOMMIT": True, "OPTIONS": options}
        with contextlib.closing(self.wrapper_class()(own, self.alias)) as connection:
            yield Driver(execute_on(connection), lambda: connection.connection)


shared_outbox = functools.cache(DjangoOutbox)
