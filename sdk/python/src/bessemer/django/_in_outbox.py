"""Finds the tasks of `django.tasks` whose rows are still in an outbox."""

from __future__ import annotations

from typing import cast

from django.apps import apps
from django.db import DEFAULT_DB_ALIAS, connections

from .. import _schemas as schemas
from .._client import Client
from .._context import default_client
from .._errors import Unavailable
from ..outbox._format import stored_requests
from ._api import Api
from ._commits import open_connections
from ._results import is_early_id, read_tries
from .outbox._database import APP, aliases, target_of


def find(names: list[str], id: str) -> list[schemas.Task]:
    """The task as a waiting one while its row is in one of these databases."""
    for name in names:
        target = target_of(connections[name])
        for row in target.table.find(default_client()._project, id) if target else ():
            task = stored_requests(row)[0].tasks()[0]
            waiting = {**task, "state": "waiting", "created_at_ms": row.created_ms}
            return [cast("schemas.Task", waiting)]
    return []


def find_tries(api: Api, id: str, using: str | None) -> list[schemas.Task]:
    """A table is read before the cluster, so a row that is being sent is found in one of them."""
    if not (is_early_id(id) and apps.is_installed(APP)):
        return read_tries(api, id)
    likely = sorted({using or DEFAULT_DB_ALIAS, *(one.alias for one in open_connections())})
    # A test may use only the databases that it has declared.
    others = [] if Client._substitute else [name for name in aliases() if name not in likely]
    try:
        return find(likely, id) or read_tries(api, id)
    except (api.exceptions.TaskResultDoesNotExist, Unavailable):
        if not others:
            raise
    return find(others, id) or read_tries(api, id)
