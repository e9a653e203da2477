"""Functions that emit, for test_sdk_streams.py."""

import asyncio
import contextvars
import os
import threading
import time

import bessemer


def emit(*values: object) -> None:
    for value in values:
        bessemer.current().emit(value)


@bessemer.task(retries=1, retry_delay=0)
def drafting() -> None:
    attempt = bessemer.current()
    bessemer.step("draft", emit, "a", "b")
    emit("c" if attempt.retry else "lost")
    if not attempt.retry:
        raise OSError("The model is overloaded.")
    attempt.progress(50, "half")
    emit(bessemer.wait_signal("approved"), "e")


@bessemer.task
async def counting(count: int) -> None:
    for number in range(count):
        emit(number)
        await asyncio.sleep(0)


@bessemer.task
def threaded() -> None:
    attempt = bessemer.current()
    threads = [
        threading.Thread(target=contextvars.copy_context().run, args=[emit, *range(100)]),
        threading.Thread(target=lambda: [attempt.emit(str(n)) for n in range(100)]),
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


@bessemer.task
def parent() -> None:
    bessemer.step("before", emit, "a", "b")
    bessemer.wait_tasks("children", [counting.call(2), counting.call(3)])
    emit("c")


@bessemer.task(disconnect_grace=0)
def holding(gate: str) -> None:
    bessemer.step("draft", emit, "a")
    emit("b")
    while not os.path.exists(gate):
        time.sleep(0.02)
    emit("c")


@bessemer.task
def consuming(body: str) -> None:
    emit(body, body.upper())
