"""`job` does something, and then waits until the file `gate` exists."""

import os
from asyncio import sleep, to_thread

import bessemer
from steps import SHARED, begin, facts


@bessemer.task(key_concurrency=2, **SHARED)
async def job(action, gate):
    try:
        if action == "block":
            await to_thread(begin, action, gate)
        begin(action, gate)
        while not os.path.exists(gate):
            await sleep(120 if action == "sleep" else 0.02)
    finally:
        print("cleaned up")
    await bessemer.current().aprogress(50, bessemer.current().task_id)
    return facts()


@bessemer.task(soft_timeout=0.3, **SHARED)
async def soft(action):
    try:
        await sleep(120)
    except bessemer.SoftTimeout as error:
        return str(error)


@bessemer.task(instance_concurrency=1)
async def alone():
    return facts()
