"""Splits a list of tasks or messages into requests that a node accepts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeVar

from ._client import Client, generate_key
from ._errors import Error, OutcomeUnknown, PartlyApplied
from ._io import Io
from ._request import Request
from ._values import encode

T = TypeVar("T")

ITEMS_MAX = 1000
# The default `request_bytes_max`, less room for the request's other fields.
BYTES_MAX = 252 << 10


def split(items: Sequence[T], reserved_bytes: int = 0) -> list[list[T]]:
    """Keeps the order. The first batch leaves `reserved_bytes` free."""
    batches: list[list[T]] = [[]]
    total = reserved_bytes
    for item in items:
        size = len(encode(item).encode()) + 1
        if total and (total + size > BYTES_MAX or len(batches[-1]) == ITEMS_MAX):
            batches.append([])
            total = 0
        batches[-1].append(item)
        total += size
    return batches


def batch_key(key: str, index: int) -> str:
    return f"{key}#batch-{index}" if index else key


async def send_batches(
    io: Io, client: Client, requests: Sequence[Request[T]], key: str | None
) -> list[T]:
    """Repeating it with the same `key` creates only what is missing."""
    key = key or generate_key()
    responses: list[Any] = []
    for index, request in enumerate(requests):
        request.idempotency_key = batch_key(key, index)
        try:
            responses.append(await client._call(io, request))
        except Error as error:
            if not index:
                raise
            if isinstance(error, OutcomeUnknown):
                error.idempotency_key = key
            ids = [id for response in responses for id in response["ids"]]
            message = f"The first {len(ids)} were created, and then {request.path} failed: {error}"
            raise PartlyApplied(message, ids) from error
    return responses
