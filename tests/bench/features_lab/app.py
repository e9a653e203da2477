"""The Python SDK's functions. Each returns its argument, as those of the other SDKs do."""

from typing import Any

import bessemer


@bessemer.task
def echo(value: Any) -> Any:
    return value


@bessemer.task
def parked(text: str) -> str:
    """It is paused, so its tasks wait."""
    return text


@bessemer.task
def signalled() -> Any:
    return bessemer.wait_signal("go", timeout="1h")


@bessemer.task
def steps(texts: list[str]) -> list[str]:
    return [bessemer.step(f"step-{index}", str, text) for index, text in enumerate(texts)]


@bessemer.task
def children(texts: list[str]) -> list[Any]:
    return bessemer.wait_tasks("all", [echo.call(text) for text in texts])


@bessemer.task
def waits(texts: list[str]) -> list[Any]:
    calls = [echo.call(text) for text in texts]
    return [bessemer.wait_tasks(f"wait-{index}", [call])[0] for index, call in enumerate(calls)]


@bessemer.task
def emits(texts: list[str]) -> None:
    attempt = bessemer.current()
    for text in texts:
        attempt.emit(text)


@bessemer.task(batch=50, batch_wait=0)
def batched(texts: list[str]) -> list[str]:
    return texts
