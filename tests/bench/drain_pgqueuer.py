"""PgQueuer's application of `jobs_drain.py`, on the database at PGDSN.

`COUNT SECONDS` submits jobs, and `work PROCESSES CONCURRENCY` runs them until SIGTERM.
"""

import asyncio
import json
import multiprocessing
import os
import signal
import sys
from typing import Any

import asyncpg
import drain_job
import pgqueuer
import uvloop


async def job(given: Any) -> None:
    await drain_job.async_work(*json.loads(given.payload))


async def submit(count: int, seconds: float) -> None:
    connection = await asyncpg.connect(os.environ["PGDSN"])
    payloads = [json.dumps([number, seconds]).encode() for number in range(count)]
    queries = pgqueuer.Queries(pgqueuer.AsyncpgDriver(connection))
    await queries.enqueue(["job"] * count, payloads, [0] * count)
    await connection.close()


async def work(concurrency: int) -> None:
    """PgQueuer's tuning guide recommends one direct connection for each worker."""
    worker = pgqueuer.PgQueuer.from_asyncpg_connection(await asyncpg.connect(os.environ["PGDSN"]))
    worker.entrypoint("job")(job)
    # PgQueuer refuses a larger batch.
    await worker.run(batch_size=concurrency // 2, max_concurrent_tasks=concurrency)


def supervise(processes: int, concurrency: int) -> None:
    context = multiprocessing.get_context("fork")
    for _ in range(processes):
        context.Process(target=lambda: uvloop.run(work(concurrency)), daemon=True).start()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    signal.pause()


if __name__ == "__main__":
    if sys.argv[1] == "work":
        supervise(int(sys.argv[2]), int(sys.argv[3]))
    else:
        asyncio.run(submit(int(sys.argv[1]), float(sys.argv[2])))
