"""Commits jobs together with an application's data, in a table whose rows are sent afterwards.

Applications use it through `bessemer.django.outbox` or `bessemer.sqlalchemy`. The table and the
sending rules are specified in docs/reference/outbox.md.

Invariants: only a row that was read from the table is sent, because only the table shows what was
committed. A row is deleted only after the cluster has applied it, and its keys are released only
after that deletion. Senders may race, because the row's id is the idempotency key.
"""

from ._format import Row
from ._outbox import Outbox
from ._table import Status

__all__ = ["Outbox", "Row", "Status"]
