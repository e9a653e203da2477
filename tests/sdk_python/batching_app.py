"""Functions that have `batch`, for test_sdk_batches.py. A result has the size of its call."""

import json
import os
from decimal import Decimal
from typing import Any

import bessemer


def outcome(text: str, item: bessemer.BatchItem, size: int) -> Any:
    if text == "crash":
        os._exit(3)
    if text == "bad":
        return bessemer.PermanentError("It is bad.")
    if text == "flaky" and not item.retry:
        return OSError("It is flaky.")
    return [text, size, item.retry]


@bessemer.task(batch=4, batch_wait=0, retries=1, retry_delay=0)
def embed(texts: list[str]) -> list[Any]:
    pairs = zip(texts, bessemer.current().items, strict=True)
    return [outcome(text, item, len(texts)) for text, item in pairs if text != "skip"]


@bessemer.task(batch=3, batch_wait="1h", codec="typed")
async def double(prices: list[Decimal]) -> list[Decimal]:
    return [2 * price for price in prices]


@bessemer.task
def parent() -> list[str]:
    return list(map(repr, bessemer.wait_tasks("all", map(double.call, map(Decimal, "123")))))


@bessemer.task(batch=3, batch_wait=0)
def consume(bodies: list[str]) -> list[Any]:
    print("consuming", json.dumps(bodies))
    pairs = zip(bodies, bessemer.current().items, strict=True)
    return [outcome(body, item, len(bodies)) for body, item in pairs]
