"""Durable steps in the Python SDK, without a cluster."""

import asyncio
import gc
import time
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from unittest import mock

import pytest

import bessemer
from bessemer import _eager, _journal, astep, step, testing


def run(function, signals=None, **settings):
    with testing.eager(propagate=True, signals=signals):
        return bessemer.task(name="stepping", retries=1, **settings)(function).invoke()


@bessemer.task
def reciprocal(n):
    return step("divide", lambda: 1 / n)


def test_a_retry_repeats_only_the_unsaved_step_with_its_key():
    keys = []

    def effect(fails):
        keys.append(bessemer.step_key())
        assert not fails
        return (1, 2)

    def job():
        assert step("saved", effect, False) == [1, 2]
        step("unsaved", effect, fails=not bessemer.current().retry)
        return [bessemer.step_key(name) for name in ("saved", "unsaved", "unsaved")]

    assert run(job) + run(job) == keys
    assert len(set(keys)) == 4


def test_sleeps_are_skipped_and_a_null_signal_is_not_a_timeout():
    def job():
        bessemer.sleep("long", "366d")
        bessemer.sleep("past", -5)
        pytest.raises(bessemer.WaitTimeout, bessemer.wait_signal, "other", "3d")
        return [bessemer.wait_signal("given", "3d")]

    assert run(job, {"given": None}) == [None]


def test_children_and_their_failures():
    def job():
        assert not bessemer.current().retry
        assert bessemer.wait_tasks("none", []) == []
        assert step("inside", reciprocal.invoke, 4) == 0.25
        calls = [reciprocal.call(2), reciprocal.call(0)]
        half, failure = bessemer.wait_tasks("listed", calls, return_exceptions=True)
        assert (half, failure.error_type) == (0.5, "ZeroDivisionError")
        bessemer.wait_tasks("raised", calls)

    with testing.eager(), pytest.raises(bessemer.TaskFailed) as raised:
        bessemer.task(retries=1)(job).invoke()
    assert raised.value.error_type == "TaskFailed"


def test_the_typed_codec_applies_to_steps_but_not_to_lookalikes():
    lookalike = {"$bessemer": "typed", "value": "1", "types": [[[], "decimal"]]}

    def job():
        assert step("price", Decimal, "1.10") == Decimal("1.10")
        assert step("data", dict, lookalike) == bessemer.wait_signal("sent") == lookalike

    run(job, {"sent": lookalike}, codec="typed")


@pytest.mark.parametrize(
    ("message", "body"),
    [
        ("used twice", lambda: [step("a", int), step("a", pytest.fail)]),
        ("used twice", lambda: [step("a", int), bessemer.sleep("a", 1)]),
        ("1,048,577 bytes", lambda: [step(str(n), str, "x" * (2**20 - n)) for n in (2, 1)]),
        ("has the type set", lambda: step("a", set)),
        ("is nan", lambda: step("a", float, "nan")),
        ("'1000' exceeds", lambda: [step(str(n), int) for n in range(2000)]),
        ("1 to 255 bytes", lambda: step("", pytest.fail)),
        ("1 to 255 bytes", lambda: step("é" * 128, pytest.fail)),
        ("1 to 255 bytes", lambda: step(7, pytest.fail)),
        ("control character", lambda: step("line\n", pytest.fail)),
        ("Pass the function", lambda: step("a", 7)),
        ("astep", lambda: step("a", asyncio.sleep, 0)),
        ("inside the step 'a'", lambda: step("a", bessemer.sleep, "b", 1)),
        ("366 days", lambda: bessemer.sleep("a", "367d")),
        ("must be seconds", lambda: bessemer.sleep("a", None)),
        ("needs the step's name", bessemer.step_key),
    ],
)
def test_misuse_fails_without_a_retry(message, body):
    def job():
        assert not bessemer.current().retry
        body()

    with pytest.raises(bessemer.StepError, match=message):
        run(job)


def test_a_step_that_raised_may_be_tried_again():
    def job():
        pytest.raises(ValueError, step, "parse", int, "x")
        return step("parse", int, "7")

    assert run(job) == 7


def test_a_failure_under_gather_lets_the_other_steps_save():
    calls = []

    async def slow():
        calls.append(1)
        await asyncio.sleep(0.01)

    async def job():
        flaky = astep("flaky", lambda: 1 / bessemer.current().retry)
        return await asyncio.gather(astep("slow", slow), flaky)

    assert (run(job), calls) == ([None, 1], [1])


@pytest.mark.parametrize("iterations", range(5))
def test_a_wait_does_not_hide_the_failure_of_a_step_beside_it(iterations):
    async def fail():
        await asyncio.sleep(0.005)
        time.sleep(0.06)  # The wait's next poll becomes due.
        for _ in range(iterations):
            await asyncio.sleep(0)
        raise ValueError("declined")

    @bessemer.task(name="stepping")
    async def job():
        await asyncio.gather(bessemer.asleep("nap", "1d"), astep("charge", fail))

    with testing.eager():
        handle = job.submit()
        pytest.raises(bessemer.TaskFailed, handle.result).match("declined")
        assert handle.steps() == []


def test_a_blocking_wait_beside_an_async_step_is_refused():
    async def job():
        release = asyncio.Event()
        other = asyncio.create_task(astep("other", release.wait))
        await asyncio.sleep(0)
        with pytest.raises(bessemer.StepError, match="would block"):
            bessemer.sleep("nap", 1)
        release.set()
        await other

    run(job)


def test_outside_a_task_a_step_is_a_call_and_a_wait_an_error():
    assert [reciprocal(2), reciprocal(4)] == [0.5, 0.25]
    assert step("a", bessemer.step_key) != step("a", bessemer.step_key)
    with pytest.raises(bessemer.StepError, match="needs a task"):
        bessemer.sleep("nap", 1)


def test_only_steps_cause_requests():
    client = _eager.EagerClient
    with mock.patch.object(client, "step", autospec=True, side_effect=client.step) as spy:
        run(lambda: 1)
        assert not spy.called
        run(lambda: [step("a", int), step("b", int)])
    assert [call.args[3].method for call in spy.mock_calls] == ["GET", "POST", "POST"]


async def first_signal():
    waits = [asyncio.ensure_future(bessemer.await_signal(name)) for name in "ab"]
    await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)


async def limited_set():
    await asyncio.wait([asyncio.ensure_future(bessemer.await_signal("a"))], timeout=600)


async def limited_indirectly():
    async def inner():
        await asyncio.wait([asyncio.ensure_future(bessemer.await_signal("a"))])

    await asyncio.wait_for(inner(), 600)


async def limited():
    await asyncio.wait_for(bessemer.await_signal("a"), 600)


async def limited_together():
    await asyncio.wait_for(asyncio.gather(bessemer.asleep("nap", 1), asyncio.sleep(0)), 600)


async def limited_block():
    async with asyncio.timeout(600):
        await bessemer.await_signal("a")


async def unaffected():
    other = asyncio.ensure_future(asyncio.wait_for(asyncio.Event().wait(), 600))
    await asyncio.wait_for(astep("work", asyncio.sleep, 0), 600)
    await asyncio.wait_for(bessemer.await_signal("a"), None)
    await asyncio.wait([asyncio.ensure_future(bessemer.await_signal("b"))])
    other.cancel()


@pytest.mark.parametrize(
    ("job", "remedy"),
    [
        (first_signal, "one signal"),
        (limited, "timeout="),
        (limited_together, "timeout="),
        (limited_block, "timeout="),
        (limited_set, "timeout="),
        (limited_indirectly, "timeout="),
    ],
)
def test_asyncio_cannot_race_or_limit_a_wait(job, remedy, caplog):
    with pytest.raises(bessemer.StepError, match=remedy):
        run(job, {"a": 1, "b": 2})
    gc.collect()
    assert "never retrieved" not in caplog.text


@pytest.mark.parametrize(
    "combine", [asyncio.wait, lambda waits: asyncio.gather(*waits, return_exceptions=True)]
)
def test_asyncio_does_not_take_a_suspension_for_the_end_of_a_wait(combine, caplog):
    continued = []

    async def write(journal, _io, _request):
        journal.suspend("a")

    async def job():
        await combine([asyncio.ensure_future(bessemer.await_signal(name)) for name in "ab"])
        continued.append(True)

    with mock.patch.object(_journal.Journal, "write", write):
        run(job)
    gc.collect()
    assert (continued, caplog.text) == ([], "")


def test_other_uses_of_asyncio_are_allowed():
    run(unaffected, {"a": 1, "b": 2}, soft_timeout=600)


def test_a_timeout_around_an_eager_submit_does_not_limit_its_waits():
    job = bessemer.task(name="stepping")(unaffected)

    async def main():
        async with asyncio.timeout(600):
            await job.ainvoke()
        await asyncio.wait_for(job.ainvoke(), 600)

    with testing.eager(propagate=True, signals={"a": 1, "b": 2}):
        asyncio.run(main())


def test_a_sleep_takes_a_time():
    def job(hours):
        bessemer.sleep("pause", datetime.now(UTC) + timedelta(hours=hours))

    with mock.patch.object(_journal.Journal, "write", autospec=True) as write:
        run(lambda: job(2))
        run(lambda: job(-2))
    sent = [call.args[2].body["timeout_ms"] for call in write.call_args_list]
    assert sent == [pytest.approx(7_200_000, abs=600_000), 0]
    with pytest.raises(bessemer.StepError, match="time zone"):
        run(lambda: bessemer.sleep("pause", datetime.now()))


@bessemer.task
def keyed(value=None):
    return [value, bessemer.current().key]


def replayed(first, second):
    """Waits for the first calls, fails, and waits for the second ones in its retry."""

    def job():
        is_retry = bessemer.current().retry
        results = bessemer.wait_tasks("each", second if is_retry else first)
        assert is_retry
        return results

    return [value for value, _ in run(job)]


@pytest.mark.parametrize(
    ("second", "change"),
    [
        ([keyed.call(0), keyed.call(1), keyed.call(2)], "'each' had 2 calls, and now has 3"),
        ([], "'each' had 2 calls, and now has 0"),
        ([keyed.call(1), keyed.call(3)], "'each' have changed: call 2 of 2, keyed, has other arg"),
        ([keyed.call(1), keyed.call(1)], "call 2 of 2, keyed, has other arguments"),
        ([keyed.options(key="k").call(1), keyed.call(2)], "call 1 of 2, keyed, has other"),
        ([reciprocal.call(1), keyed.call(2)], "call 1 of 2, reciprocal, is to another function"),
    ],
)
def test_a_wait_refuses_other_calls(second, change):
    with pytest.raises(bessemer.StepError, match=f"{change}.*inputs in a step.*member"):
        replayed([keyed.call(1), keyed.call(2)], second)


def test_a_wait_recognizes_its_calls_in_spite_of_what_may_vary():
    assert replayed([keyed.call(1), keyed.call(2)], [keyed.call(2), keyed.call(1)]) == [2, 1]
    assert replayed([keyed.call({"a": 1, "b": 2})], [keyed.call({"b": 2, "a": 1})])
    varied = keyed.options(delay=5, label="new", traceparent=f"00-{'1' * 32}-{'2' * 16}-01")
    assert replayed([keyed.call(1)], [varied.call(1)]) == [1]
    named = keyed.options(member="invoice")
    assert replayed([named.call("at noon")], [named.call("at one")]) == ["at noon"]


def test_children_inherit_the_key():
    @bessemer.task
    def parent():
        return [
            *bessemer.wait_tasks("each", [keyed.call()]),
            keyed.invoke(),
            keyed.options(key="globex").invoke(),
            bessemer.group([keyed.call()]).then(keyed).submit().result(),
        ]

    with testing.eager(propagate=True):
        keys = [key for _, key in parent.options(key="acme").invoke()]
        assert keys == ["acme", "acme", "globex", "acme"]
        assert keyed.invoke() == [None, None]
        assert bessemer.delete_tasks(key="acme").deleted == 5
