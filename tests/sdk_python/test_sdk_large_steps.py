"""Resuming from a journal that is larger than what the Python SDK keeps in memory."""

import asyncio
import json
import tracemalloc
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import pytest

import bessemer
from bessemer import _eager, testing

COUNT, PER_PAGE = 120, 4


def text(number: int) -> str:
    return f"{number:03}".ljust((1 << 18) - 2, "x")


@pytest.fixture
def full_reads() -> Iterator[list[int]]:
    """Serves a journal of 30 MiB in pages, as a node does. Yields the pages read in full."""
    reads: list[int] = []

    def page(_client: object, _task: str, _action: str, request: Any) -> dict[str, Any]:
        assert request.method == "GET"
        start, is_preview = int(request.query["previous"] or 0), request.query["preview"]
        reads.extend([] if is_preview else [start])
        steps = []
        for number in range(start, start + PER_PAGE):
            value = json.dumps(text(number))
            value = value[:200] + "…" if is_preview else value
            steps.append({"name": str(number), "kind": "step", "state": "done", "value": value})
        more = {"next": str(start + PER_PAGE)} if start + PER_PAGE < COUNT else {}
        return {"run": "run", "steps": steps, **more}

    with mock.patch.object(_eager.EagerClient, "step", page):
        yield reads


def peak_mib(job: Callable[[], Any]) -> float:
    with testing.eager(propagate=True):
        tracemalloc.start()
        try:
            bessemer.task(job, name="resuming").invoke()
            return tracemalloc.get_traced_memory()[1] / (1 << 20)
        finally:
            tracemalloc.stop()


def test_a_replay_in_order_reads_each_value_once(full_reads: list[int]) -> None:
    def job() -> None:
        for number in range(COUNT):
            assert bessemer.step(str(number), pytest.fail) == text(number)
        assert not bessemer.current()._journal.saved.values

    assert peak_mib(job) < 13
    assert full_reads == list(range(0, COUNT, PER_PAGE))


def test_a_replay_in_another_order_stays_bounded(full_reads: list[int]) -> None:
    def job() -> None:
        for number in (n * 37 % COUNT for n in range(COUNT)):
            assert bessemer.step(str(number), pytest.fail) == text(number)

    assert peak_mib(job) < 13


def test_concurrent_steps_share_their_pages(full_reads: list[int]) -> None:
    async def replay(number: int) -> None:
        assert await bessemer.astep(str(number), pytest.fail) == text(number)

    async def job() -> None:
        await asyncio.gather(*map(replay, range(COUNT)))

    assert peak_mib(job) < 13
    assert len(full_reads) == COUNT // PER_PAGE
