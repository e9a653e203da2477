"""The exceptions that Celery and its applications expect from a broker."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kombu.exceptions import OperationalError

from .._errors import Rejected, Unavailable


# Each has two bases, so that callers can catch either kombu's exception or the SDK's.
class ClusterUnavailable(OperationalError, Unavailable):
    """No node served the request."""


class ClusterRefused(OperationalError, Rejected):
    """The cluster refused the request."""


@contextlib.contextmanager
def as_broker() -> Iterator[None]:
    """Raises the errors of requests to the cluster as kombu's OperationalError."""
    try:
        yield
    except OperationalError:
        raise
    except Unavailable as error:
        raise ClusterUnavailable(f"The Bessemer cluster is unavailable. {error}") from error
    except Rejected as error:
        message = f"The Bessemer cluster refused the request. {error}"
        raise ClusterRefused(message, error.code, error.status) from error
