"""Hooks, retries, the typed codec and the test modes of the Python SDK, without a cluster."""

import asyncio
import contextlib
import contextvars
import dataclasses
import enum
import os
import signal
import threading
import time
from datetime import date, datetime, timezone
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

import bessemer
from bessemer import _metadata, hooks, testing

# The nightly step `pythons` also runs this file on the oldest Python, which lacks this name.
UTC = timezone.utc
PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
LOOKALIKE = {"$bessemer": "typed", "value": "2027-01-02", "types": [[[], "date"]]}


@dataclasses.dataclass
class Price:
    amount: Decimal


class Size(str, enum.Enum):
    LARGE = "large"


bessemer.register_type(Price, "price", encode=lambda price: price.amount, decode=Price)
bessemer.register_type(Size, "size", encode=lambda size: size.value, decode=Size)


@bessemer.task
def plain(value):
    return value


@bessemer.task(codec="typed", name="shop.tasks.typed")
def typed(value):
    return value


@bessemer.task
def invert(n):
    return 1 / n


@pytest.fixture(autouse=True)
def calls(monkeypatch):
    for name in "_starts", "_started", "_submits", "_calls":
        monkeypatch.setattr(hooks, name, [])
    with testing.eager() as submitted:
        yield submitted


def test_a_task_runs_in_its_submit_with_serialization():
    @bessemer.task
    def parent(value):
        bessemer.current().progress(40)
        return [type(value).__name__, threading.get_ident(), plain.invoke(7)]

    handle = parent.options(delay="1h", idempotency_key="once").submit((1,))
    assert (handle.status()["state"], handle.status()["percent"]) == ("complete", 40)
    assert bessemer.TaskHandle(handle.id).result() == ["list", threading.get_ident(), 7]
    assert parent.options(delay="1h", idempotency_key="once").submit((1,)).id == handle.id
    assert not handle.cancel()


def test_all_combinations_of_sync_and_async():
    @bessemer.task
    async def later(value):
        return await asyncio.sleep(0, await plain.ainvoke(value))

    async def main():
        return await later.ainvoke(1), later.invoke(2)

    assert (asyncio.run(main()), later.invoke(3)) == ((1, 2), 3)


def test_a_failure_has_its_traceback():
    with pytest.raises(bessemer.TaskFailed) as failed:
        invert.invoke(0)
    assert failed.value.error_type == "ZeroDivisionError"
    assert "return 1 / n" in failed.value.traceback
    assert "in invert" in failed.value.traceback.splitlines()[1]
    with testing.eager(propagate=True), pytest.raises(ZeroDivisionError):
        invert.submit(0)


@pytest.mark.parametrize(
    ("error", "tries"), [(ConnectionError, 3), (bessemer.Retry, 3), (KeyError, 1)]
)
def test_retry_on(error, tries):
    seen = []

    @bessemer.task(retries=2, retry_on=OSError)
    def failing():
        seen.append((bessemer.current().retry, bessemer.current().retries_left))
        raise error

    with pytest.raises(bessemer.TaskFailed, match=error.__name__):
        failing.invoke()
    assert seen == [(0, 2), (1, 1), (2, 0)][:tries]


def test_a_soft_timeout_is_raised_inside_the_function():
    @bessemer.task(soft_timeout=0.05)
    def blocks():
        time.sleep(20)

    @bessemer.task(soft_timeout=0.01)
    async def waits():
        try:
            await asyncio.sleep(20)
        except bessemer.SoftTimeout:
            return await asyncio.sleep(0.02, getattr(asyncio.current_task(), "cancelling", int)())

    handler = signal.getsignal(signal.SIGALRM)
    with pytest.raises(bessemer.TaskFailed, match="SoftTimeout"):
        blocks.invoke()
    assert (waits.invoke(), signal.getsignal(signal.SIGALRM)) == (0, handler)


def test_groups(calls):
    mixed = bessemer.group([invert.call(0), invert.call(2)])
    handle = mixed.on_success(plain).submit()
    pytest.raises(bessemer.GroupFailed, handle.result)
    assert [call.name for call in calls] == ["invert", "invert"]
    failure, half = handle.results()
    assert (failure.error_type, half) == ("ZeroDivisionError", 0.5)
    many = bessemer.group(plain.call(n) for n in range(1001))
    assert many.on_success(plain).submit().result() == list(range(1001))


def test_recording():
    with testing.record() as calls:
        handle = invert.options(delay="1m", expires=90).submit(n=0)
        for n in 1, 2:
            bessemer.function("elsewhere").options(unique="a", replace=True).submit(n)
        bessemer.group([typed.call(b"x")]).then(plain).submit()
    assert [call.args for call in calls] == [(), (2,), (b"x",), ()]
    assert (calls[0].kwargs, calls[0].options) == ({"n": 0}, {"delay": 60, "expires": 90})
    assert handle.status()["state"] == "waiting"
    with pytest.raises(bessemer.ConfigurationError, match="recorded"):
        handle.result()


def test_schedules_are_stored_and_do_not_run(calls):
    schedule = bessemer.Schedule("report")
    schedule.set(plain.call(1), cron="@daily")
    schedule.set(plain.call(1), every=10)
    assert (schedule.status()["every_ms"], calls) == (10_000, [])
    schedule.delete()
    assert schedule.status() is None


def test_typed_values_arrive_as_themselves():
    ambiguous = datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    times = [ambiguous, datetime.now(), datetime.now(UTC), date.min]
    others = {"id": UUID(int=7), "0": [b"\xff", Price(Decimal("1.10")), Size.LARGE, LOOKALIKE]}
    for value in times, others, b"", LOOKALIKE:
        assert repr(typed.invoke(value=value)) == repr(value)
    assert plain.invoke(LOOKALIKE) == LOOKALIKE
    assert bessemer.group([plain.call(LOOKALIKE)]).then(plain).submit().result() == [LOOKALIKE]
    assert bessemer.function(typed.name).invoke(LOOKALIKE) == LOOKALIKE


def test_hooks_pass_on_headers_and_see_errors(calls):
    events = []
    hooks.on_start(lambda: events.append("start"))
    hooks.around_call(lambda info: contextlib.suppress(Exception))

    @hooks.around_submit
    def inject(info):
        info.headers.update(tenant="é,=", huge=_metadata.Expendable(os.urandom(999).hex()))
        info.options.update(traceparent=PARENT, tracestate="a=b", label=f"of {info.args[0]}")
        yield

    @hooks.around_call
    def observe(info):
        try:
            yield
        except ZeroDivisionError:
            events.append((info.headers, info.traceparent, info.tracestate))

    pytest.raises(bessemer.TaskFailed, invert.invoke, 0)
    hooks.remove(inject)
    invert.submit(0)
    assert events == ["start", ({"tenant": "é,="}, PARENT, "a=b"), ({}, None, None)]
    assert calls[0].options["label"] == "of 0"


def test_headers_that_do_not_fit_fail_the_submit(calls):
    @hooks.around_submit
    def inject(info):
        info.headers.update(tenant="acme", huge=os.urandom(999).hex())
        yield

    for submit in lambda: invert.submit(1), bessemer.group([invert.call(1)]).submit:
        with pytest.raises(ValueError, match=r"350 bytes.*'huge'"):
            submit()
    assert calls == []


def test_the_hooks_of_a_group_are_not_nested_and_keep_its_name(calls):
    depth = contextvars.ContextVar("depth", default=0)

    @bessemer.task(retries=1)
    def parent():
        bessemer.group([plain.call(1), plain.call(2)]).then(plain).submit()
        raise bessemer.Retry

    @hooks.around_submit
    def span(info):
        token = depth.set(depth.get() + 1)
        info.headers["depth"], info.options["label"] = str(depth.get()), os.urandom(4).hex()
        yield
        depth.reset(token)

    parent.submit()
    assert [call.headers["depth"] for call in calls] == ["1", "2", "2", "2"]


def test_a_failed_start_hook_runs_again():
    divisors = [1, 0]
    hooks.on_start(lambda: 1 / divisors.pop())
    assert [plain.submit(n).status()["state"] for n in range(3)] == ["error", *["complete"] * 2]


BAD_INPUT = {
    'set codec="typed"': lambda: plain.call(date.min),
    r"value\[0\] has the type set.*register_type": lambda: typed.call([set()]),
    "codec must be": lambda: bessemer.task(codec="pickle"),
    "retry_on must be": lambda: bessemer.task(retry_on=OSError()),
    "below timeout": lambda: bessemer.task(soft_timeout=5, timeout=5),
    "is taken by": lambda: bessemer.register_type(set, "date", encode=list, decode=set),
    "not async": lambda: hooks.around_submit(asyncio.sleep),
    "Import its module": lambda: bessemer.function("undefined").submit(),
    "Queues need a cluster": lambda: bessemer.Queue("orders").post(1),
    "needs every, cron": lambda: bessemer.Schedule("s").set(plain.call(1)),
    "with a time zone": lambda: bessemer.Schedule("s").set(plain.call(1), start_at=datetime.now()),
}


@pytest.mark.parametrize("message", BAD_INPUT)
def test_bad_input(message):
    with pytest.raises((TypeError, ValueError, bessemer.Error), match=message):
        BAD_INPUT[message]()
