"""The Django app `bessemer.django.outbox`, which submits jobs inside a database transaction."""

from __future__ import annotations

from asgiref.sync import sync_to_async

from ..._context import default_client
from ...outbox import Outbox
from ...outbox._work import Work, batch_of, prepare
from ._database import outbox_of

__all__ = ["asubmit", "get", "submit"]


def submit(work: Work, *, using: str | None = None) -> str:
    """Writes a call, a list of calls or a group in the open transaction, and needs the table.

    `using` selects one of several open transactions. Outside a transaction, the row is committed
    at once, in that database. Returns the row's id, which is empty for an empty list. Raises
    ValueError for an option that an outbox or the cluster cannot take, and ConfigurationError if a
    sweeper would find no table.
    """
    from .._submits import write_row  # That module imports this package.

    if using:
        outbox_of(using)
    if not (batch := batch_of(work)):
        return ""
    client = default_client()
    with prepare(batch, client) as prepared:
        return write_row(prepared, client, using)


async def asubmit(work: Work, *, using: str | None = None) -> str:
    """As `submit`, in the thread and the transaction of the ORM's asynchronous methods."""
    return str(await sync_to_async(submit)(work, using=using))


def get(using: str | None = None) -> Outbox:
    """The outbox of the database `using`, whose rows you can list, send, retry and discard."""
    return outbox_of(using)
