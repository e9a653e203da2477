"""`serve` and its asyncio forms, which run tasks in the application's own process.

The modules of this package are imported on first use, because every task process and every
submitter imports the SDK, and few of them serve.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager
from types import ModuleType
from typing import Any, Union

from .._functions import Function

Servable = Union["Function[..., Any, Any]", ModuleType]


def serve(functions: Iterable[Servable], *, concurrency: int | None = None) -> None:
    """Runs tasks until the worker stops this process and the running tasks have ended.

    A task that has the process to itself runs on the calling thread. Tasks that share the process
    run on other threads, and `async def` functions on one event loop.

    The `hooks.on_start` hooks run before the process announces its functions. `serve` does not
    configure logging, so call `logging.basicConfig` if you want `INFO` records in the tasks' logs.

    Args:
        functions: Task functions and modules. A module stands for every task function that it
            defines or imports by name. To serve a closure or a bound method, wrap it in
            `bessemer.task(...)`. A callable without a name, such as a `functools.partial`, also
            needs `name`.
        concurrency: The number of tasks that the process runs at once, from 1 to 1,000, for
            functions that set no `instance_concurrency`. The worker's `--threads` overrides it, and
            the default is 1.

    Raises:
        ConfigurationError: `bessemer worker -- COMMAND` did not start the process and
            `BESSEMER_ATTACH` is not set, two functions have the same name, or the worker refuses
            the process.
        Unavailable: The connection to the worker is lost. `serve` first interrupts the running
            tasks, and waits up to 2 seconds for them. Let the program exit then, because those
            tasks run again elsewhere.
    """
    from . import blocking

    blocking.serve(functions, concurrency)


async def serve_async(functions: Iterable[Servable], *, concurrency: int | None = None) -> None:
    """As `serve`, but runs `async def` functions on this event loop, and others on threads.

    When it is cancelled, it takes no more tasks and waits for the running ones. A second
    cancellation interrupts them, and they run again elsewhere.
    """
    from . import asynchronous

    await asynchronous.serve(functions, concurrency)


def serving(
    functions: Iterable[Servable], *, concurrency: int | None = None
) -> AbstractAsyncContextManager[None]:
    """Serves as `serve_async` does while an `async with` block runs, as in a FastAPI lifespan.

    Leaving the block waits for the running tasks. If the worker stops the process first, the SDK
    raises `SIGTERM` in the process, so that a web server such as uvicorn shuts down normally. If
    the worker refuses the process or the connection is lost, the SDK logs the error, raises
    `SIGTERM`, and raises the error when you leave the block.
    """
    from . import asynchronous

    return asynchronous.serving(functions, concurrency)
