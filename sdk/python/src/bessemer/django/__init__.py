"""The integration with Django, which docs/languages/django.md describes.

`bessemer.django.Backend` is the backend for `django.tasks`, and the app `bessemer.django` has the
command `bessemer_serve`. Importing this package needs no settings. Task processes import its module
`setup` or `discover`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from django.db import transaction

from .. import Call, Group

if TYPE_CHECKING:
    from ._backend import Backend as Backend


def submit_on_commit(work: Call[Any] | Group[Any, Any], *, using: str | None = None) -> None:
    """As `work.submit()`, but `using` selects one of several open transactions."""
    from ..outbox._work import batch_of
    from . import _commits, _submits

    if not isinstance(work, (Call, Group)):
        raise TypeError(f"Expected function.call(...) or a group, not {type(work).__name__}.")
    batch, among = batch_of(work), _submits.followed(using)
    if _commits.is_open(among[0]):
        _submits.submit(batch, among)
    else:  # At once, or when a test runs the callbacks of its own transaction.
        transaction.on_commit(work.submit, using=using)


def __getattr__(name: str) -> Any:
    if name != "Backend":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from ._backend import Backend  # Older releases of Django lack what it imports.

    return Backend
