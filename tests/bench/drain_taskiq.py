"""Taskiq's application of `jobs_drain.py`. As a script, it submits COUNT jobs of SECONDS each."""

import asyncio
import os
import sys

import drain_job
from taskiq_redis import RedisAsyncResultBackend, RedisStreamBroker

URL = os.environ["REDIS_URL"]

# Of Taskiq's brokers for Redis, only the one with streams acknowledges jobs.
broker = RedisStreamBroker(f"{URL}/0").with_result_backend(RedisAsyncResultBackend(f"{URL}/1"))
job = broker.register_task(drain_job.async_work, task_name="job")


async def submit(count: int, seconds: float) -> None:
    await broker.startup()
    for number in range(count):
        await job.kiq(number, seconds)
    await broker.shutdown()


if __name__ == "__main__":
    asyncio.run(submit(int(sys.argv[1]), float(sys.argv[2])))
