"""The job of `jobs_drain.py` on every system: it may sleep, and then appends a record to a file.

The append is a system call, which releases the GIL as the I/O of a real job does. The records also
let the benchmark count and time the jobs without asking the system that it measures.
"""

import asyncio
import functools
import os
import struct
import time

# Names the file.
VARIABLE = "DRAIN_JOURNAL"
# The job's number, and its start and end by the monotonic clock, which all processes share.
RECORD = struct.Struct("qdd")


@functools.cache
def journal() -> int:
    return os.open(os.environ[VARIABLE], os.O_WRONLY | os.O_APPEND)


def record(number: int, began: float) -> int:
    os.write(journal(), RECORD.pack(number, began, time.monotonic()))
    return number


def work(number: int, seconds: float) -> int:
    began = time.monotonic()
    if seconds:
        time.sleep(seconds)
    return record(number, began)


async def async_work(number: int, seconds: float) -> int:
    began = time.monotonic()
    if seconds:
        await asyncio.sleep(seconds)
    return record(number, began)
