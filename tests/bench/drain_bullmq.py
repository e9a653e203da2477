"""BullMQ's application of `jobs_drain.py`.

`COUNT SECONDS` submits jobs, and `work PROCESSES CONCURRENCY` runs them until SIGTERM.
"""

import asyncio
import multiprocessing
import os
import signal
import sys
from typing import Any

import bullmq
import drain_job

OPTIONS = {"connection": f"{os.environ['REDIS_URL']}/0?max_connections=1000"}


async def job(given: Any, _token: str) -> int:
    return await drain_job.async_work(*given.data)


async def submit(count: int, seconds: float) -> None:
    queue = bullmq.Queue("jobs", OPTIONS)
    await queue.addBulk([{"name": "job", "data": [number, seconds]} for number in range(count)])
    await queue.close()


async def work(concurrency: int) -> None:
    await bullmq.Worker(
        "jobs", job, {**OPTIONS, "concurrency": concurrency, "autorun": False}
    ).run()


def supervise(processes: int, concurrency: int) -> None:
    context = multiprocessing.get_context("fork")
    for _ in range(processes):
        context.Process(target=lambda: asyncio.run(work(concurrency)), daemon=True).start()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    signal.pause()


if __name__ == "__main__":
    if sys.argv[1] == "work":
        supervise(int(sys.argv[2]), int(sys.argv[3]))
    else:
        asyncio.run(submit(int(sys.argv[1]), float(sys.argv[2])))
