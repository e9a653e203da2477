"""Streams in the Python SDK without a cluster: eager mode, and the writer against a stand-in."""

import asyncio
import json
import pickle
import queue
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any
from unittest import mock

import pytest

import bessemer
from bessemer import _stream_writer, current, testing
from bessemer._io import BLOCKING, run
from testkit import ROOT, under_load


def submit(function: Callable[..., Any], **settings: Any) -> bessemer.TaskHandle[Any]:
    return bessemer.task(function, name="streaming", **settings).submit()


def emit(*values: object) -> None:
    for value in values:
        current().emit(value)


def brief(events: Iterable[bessemer.StreamEvent]) -> list[Any]:
    return [one.value if one.kind == "item" else one.kind for one in events]


def output_of(events: Iterable[bessemer.StreamEvent]) -> bessemer.StreamOutput:
    output = bessemer.StreamOutput()
    for event in events:
        output.apply(event)
    return output


def test_a_retry_replaces_the_items_outside_saved_steps() -> None:
    def job() -> None:
        bessemer.step("draft", emit, "a", None)
        emit("b" if current().retry else "lost")
        current().progress(50, "half")
        assert current().retry

    with testing.eager():
        handle = submit(job, retries=1)
        events = list(handle.stream())
        assert brief(events) == ["a", None, "lost", "progress", "restart", "b", "progress", "end"]
        for count, event in enumerate(events, 1):
            assert list(handle.stream(after=event.cursor)) == events[count:]
    assert (events[0].step, events[2].step, events[4].keep_steps) == ("draft", None, ("draft",))
    assert (events[3].percent, events[3].message, events[-1].state) == (50, "half", "complete")
    assert {(one.task_id, one.function) for one in events} == {(handle.id, "streaming")}
    assert (output_of(events).text(), output_of(events).values()) == ("ab", ["a", None, "b"])


def test_no_restart_comes_if_nothing_is_replaced() -> None:
    with testing.eager():
        events = list(submit(lambda: [bessemer.step("a", emit, 1), 1 / 0], retries=2).stream())
        assert (brief(events), events[-1].state) == ([1, "end"], "error")
        assert brief(submit(lambda: None).stream()) == ["end"]


def test_children_are_included_on_request_and_restart_separately() -> None:
    @bessemer.task(retries=1)
    def child(text: str) -> None:
        emit(text + str(current().retry))
        assert current().retry

    async def parent() -> None:
        emit("before")
        await bessemer.astep("inline", child.ainvoke, "x")
        await bessemer.await_tasks("rest", [bessemer.task(lambda: 1, name="quiet").call()])
        emit("after")

    async def read() -> list[bessemer.StreamEvent]:
        return [event async for event in handle.astream(children=True)]

    with testing.eager():
        handle = submit(parent)
        assert brief(handle.stream()) == ["before", "after", "end"]
        events = asyncio.run(read())
    assert brief(events) == ["before", "x0", "restart", "x1", "end", "after", "end"]
    assert [one.is_child for one in events] == [False, True, True, True, True, False, False]
    output = output_of(events)
    assert (output.text(), output.text(events[1].task_id)) == ("beforeafter", "x1")
    assert events[1].step is None


def test_a_full_stream_has_one_gap_and_the_job_continues() -> None:
    with testing.eager(propagate=True):
        events = list(submit(lambda: emit(*["x" * 65_534] * 200)).stream())
    assert [one.kind for one in events] == ["item"] * 128 + ["gap", "end"]
    assert output_of(events).has_gap() and events[-2].count is None


def test_a_bad_value_or_a_wrong_place_raises_at_the_call() -> None:
    attempts = []

    def job() -> None:
        attempts.append(current())
        pytest.raises(TypeError, emit, {"at": {1}}).match(r"value\['at'\] has the type set")
        pytest.raises(TypeError, emit, float("nan"))
        pytest.raises(ValueError, emit, "é" * 32_768).match("65,538 bytes")
        copy = pickle.loads(pickle.dumps(current()))
        pytest.raises(bessemer.Error, copy.emit, 1).match("own process")
        emit(value := [1])
        value.append(2)

    with testing.eager(propagate=True):
        handle = submit(job)
        pytest.raises(bessemer.Error, attempts[0].emit, 1).match("had ended")
        assert brief(handle.stream()) == [[1], "end"]
    emit("Outside a task, it is only checked.")
    pytest.raises(TypeError, emit, set())
    with mock.patch.dict("os.environ", BESSEMER_WORKER="1"):
        pytest.raises(bessemer.Error, emit, 1).match("copy_context")


def test_a_recorded_task_has_a_url_and_ends_only_if_cancelled() -> None:
    with testing.record():
        handle = submit(lambda: None)
        pytest.raises(bessemer.ConfigurationError, list, handle.stream())
        assert handle.stream_url(base_url="https://jobs.test/").startswith("https://jobs.test/str")
        handle.cancel()
        assert [one.state for one in handle.stream()] == ["cancelled"]


def test_an_import_loads_no_code_for_streams_or_batches() -> None:
    program = "import sys, bessemer; bessemer.task(print); print(*sys.modules)"
    command = [sys.executable, "-B", "-c", program]
    loaded = subprocess.check_output(command, cwd=ROOT / "sdk/python/src", text=True).split()
    assert "bessemer._worker" in loaded
    assert not [
        name for name in loaded if name.startswith(("bessemer._stream", "bessemer._batch_"))
    ]


class Cluster:
    """Holds each append until the test responds to it."""

    def __init__(self) -> None:
        self.requests: queue.Queue[Any] = queue.Queue()
        self.responses: queue.Queue[Any] = queue.Queue()
        self._id, self.client, self.is_eager = "task", self, False
        self.writer = _stream_writer.Writer(self)

    async def _call(self, _io: object, request: Any) -> Any:
        self.requests.put(request.body)
        if isinstance(response := self.responses.get(timeout=under_load(60)), Exception):
            raise response
        return response

    def add(self, *values: object) -> None:
        for value in values:
            self.writer.add(json.dumps(value), "")

    def next(self, response: object = None) -> tuple[int, list[Any]]:
        """Responds to the request in flight, and returns the following one."""
        if response is not None:
            self.responses.put(response)
        body = self.requests.get(timeout=under_load(60))
        return body["offset"], [json.loads(item["value"]) for item in body["items"]]

    def begin_flush(self) -> None:
        run(self.writer.flush(BLOCKING, 0))

    def finish(self, response: object) -> None:
        self.responses.put(response)
        run(self.writer.flush(BLOCKING, float("inf")))
        assert self.requests.empty() and not _stream_writer.SENDERS.buffered_bytes


STORED = {"closed": False}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Its first item is in flight. No period ever passes, so only a flush or a full batch sends."""
    with mock.patch.object(_stream_writer, "PERIOD_SECONDS", 3600):
        cluster = Cluster()
        cluster.add("first")
        assert cluster.next() == (0, ["first"])
        yield cluster


def test_later_items_wait_for_a_full_request_or_a_flush(cluster: Cluster) -> None:
    cluster.add(*range(1002))
    assert cluster.next(STORED) == (1, list(range(1000)))
    cluster.begin_flush()
    assert cluster.next(STORED) == (1001, [1000, 1001])
    cluster.finish(STORED)


def test_large_items_are_split_into_several_requests(cluster: Cluster) -> None:
    cluster.add(*['"' * 32_767] * 5)
    cluster.begin_flush()
    assert [len(cluster.next(STORED)[1]) for _ in range(2)] == [3, 2]
    cluster.finish(STORED)


@pytest.mark.parametrize("limit", ["JOB_BYTES_MAX", "PROCESS_BYTES_MAX"])
def test_dropped_items_become_gaps_in_the_middle_and_at_the_end(
    cluster: Cluster, limit: str
) -> None:
    with mock.patch.object(_stream_writer, limit, 500):
        cluster.add(1, "x" * 500, "x" * 500, 4, "x" * 500)
    cluster.begin_flush()
    assert [cluster.next(STORED) for _ in range(3)] == [(1, [1]), (4, [4]), (6, [])]
    cluster.finish(STORED)


def test_items_that_cannot_be_sent_become_a_gap(cluster: Cluster) -> None:
    cluster.begin_flush()
    assert cluster.next(bessemer.NotApplied("The disk is full.")) == (1, [])
    cluster.finish(bessemer.NotApplied("The disk is full."))


@pytest.mark.parametrize(
    ("response", "warns"),
    [
        ({"closed": True}, True),
        (bessemer.Rejected("Upgrade the cluster.", "UpgradeRequired", 409), True),
        (bessemer.Rejected("The token is dead.", "Unauthorized", 401), False),
    ],
)
def test_a_refusal_ends_the_sending(
    cluster: Cluster, caplog: pytest.LogCaptureFixture, response: object, warns: bool
) -> None:
    cluster.add(1, 2)
    cluster.finish(response)
    cluster.add(3)
    cluster.finish(STORED)
    assert len(caplog.records) == warns


def test_many_jobs_share_a_few_threads() -> None:
    clusters = [Cluster() for _ in range(200)]
    for number, cluster in enumerate(clusters):
        cluster.add(number)
    for cluster in clusters:
        cluster.responses.put(STORED)
    assert [cluster.next() for cluster in clusters] == [(0, [n]) for n in range(200)]
    senders = [one for one in threading.enumerate() if one.name == "bessemer-stream"]
    assert len(senders) <= _stream_writer.THREADS_MAX
