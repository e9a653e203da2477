"""The long job of `streams.py`, which has a worker of its own so that it takes no other's slot."""

import asyncio
import os
import time

import bessemer


@bessemer.task(timeout="10m")
async def emitter(per_s: int, stop_file: str) -> int:
    """Emits until the file exists, and returns the number of items.

    It catches up after a delay, so that a busy machine does not lower the load.
    """
    attempt, started, count = bessemer.current(), time.monotonic(), 0
    while count % per_s or not os.path.exists(stop_file):
        attempt.emit(f"token {count}")
        count += 1
        await asyncio.sleep(started + count / per_s - time.monotonic())
    return count
