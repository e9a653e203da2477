"""Functions with `batch` in the Python SDK, without a cluster."""

import asyncio
import base64
import json
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import pytest

import bessemer
from bessemer import hooks, testing
from bessemer._runtime.context import Context

TYPED = {"TRACESTATE": "bessemer-codec=typed"}


def batched(function: Callable[..., Any], **settings: Any) -> Any:
    return bessemer.task(function, **{"name": "batched", "batch": 3, **settings})


def handle(function: Any, event: object, **variables: str) -> Any:
    """Calls the function as a loader does."""
    variables = {"TASK_ID": "first", "TASK_ATTEMPT": "1", **variables}
    meta = {"variables": variables, "function": function.name, "deadline_ms": 0}
    return function(event, Context("request", meta))


def handle_batch(function: Any, *items: dict[str, Any], **variables: str) -> list[Any]:
    event = [
        {"id": str(n), **item, "variables": {"TASK_ID": str(n), **item.get("variables", {})}}
        for n, item in enumerate(items)
    ]
    return handle(function, event, BESSEMER_BATCH=str(len(items)), **variables)


def one(*args: object) -> dict[str, Any]:
    return {"event": {"args": list(args)}}


def records(*bodies: object) -> dict[str, Any]:
    shared = {"eventSource": "aws:sqs", "attributes": {"ApproximateReceiveCount": "2"}}
    return {
        "Records": [
            {**shared, "messageId": f"m{n}", "body": json.dumps(body), "messageAttributes": {}}
            for n, body in enumerate(bodies)
        ]
    }


def hints(entries: list[Any]) -> list[Any]:
    return [one["error"]["bessemerRetry"] if "error" in one else one["result"] for one in entries]


def test_a_group_fills_batches_by_key_and_only_failed_items_are_retried() -> None:
    calls = []

    def double(numbers: list[int]) -> list[int | Exception]:
        calls.append(list(numbers))
        pairs = zip(numbers, bessemer.current().items, strict=True)
        return [KeyError(n) if n == 4 or (n == 1 and not one.retry) else 2 * n for n, one in pairs]

    function = batched(double, retries=1)
    members = [function.options(key="odd" if n == 9 else "").call(n) for n in (0, 9, 1, 2, 3, 4)]
    with testing.eager():
        *results, failure = bessemer.group(members).submit().results()
    assert (results, failure.error_type) == ([0, 18, 2, 4, 6], "KeyError")
    assert calls == [[0, 1, 2], [1], [9], [3, 4], [4]]


def test_submits_and_children_take_one_item_and_a_direct_call_the_list() -> None:
    async def lengths(texts: list[str]) -> list[int]:
        return [len(text) for text in texts]

    function = batched(lengths)
    parent = bessemer.task(lambda: bessemer.wait_tasks("all", map(function.call, "ab")), name="p")
    with testing.eager(propagate=True) as submitted:
        assert (function.submit("one").result(), parent.invoke()) == (3, [1, 1])
        assert asyncio.run(function.ainvoke(["a", "list"])) == 2
        assert batched(lambda items: None, name="silent").invoke(1) is None
    assert submitted[0].args == ("one",)
    assert asyncio.run(function(["a", "bc"])) == [1, 2]


def test_each_entry_has_its_own_retry_hint(capsys: pytest.CaptureFixture[str]) -> None:
    def returned(_items: list[int]) -> list[object]:
        errors = [OSError("down"), KeyError(), bessemer.PermanentError(), bessemer.Retry(after=7)]
        return [*errors, bessemer.current().back_off(0), asyncio.CancelledError(), {1}, "fine"]

    entries = handle_batch(batched(returned, retry_on=OSError), *map(one, range(8)))
    assert hints(entries) == [None, False, False, "7.0", "0.0", False, False, "fine"]
    assert [entries[n]["error"]["bessemerCause"] for n in (3, 4)] == [
        "retry_requested",
        "throttled",
    ]
    assert entries[0]["error"]["errorType"] == "OSError"
    assert "The item of task 0 failed.\nOSError: down" in capsys.readouterr().err


@pytest.mark.parametrize(("returned", "text"), [([1], "a list of 1"), ("ab", "a str"), (0, "int")])
def test_another_shape_fails_all_items_permanently(returned: object, text: str) -> None:
    with pytest.raises(bessemer.PermanentError, match=f"got a list of 2 and returned .*{text}"):
        handle_batch(batched(lambda items: returned), one(1), one(2))


def test_an_undecodable_item_fails_alone_even_if_the_function_raises() -> None:
    unknown = {"$bessemer": "typed", "value": [[1], {}], "types": [[[0, 0], "unknown"]]}
    bad = [one(), one(1, 2), {"event": {"kwargs": {"items": 1}}}, {"event": {"args": 5}}]
    bad.append({"event": {"args": unknown}, "variables": TYPED})
    binary = {"event_base64": base64.b64encode(b"\xff").decode()}
    entries = handle_batch(
        batched(lambda items: list(map(repr, items))), *bad, binary, {"event": {}}
    )
    assert hints(entries) == [False] * 5 + ["b'\\xff'", "{}"]
    assert hints(handle_batch(batched(lambda items: 1 / 0), one(), one(1))) == [False, None]
    assert hints(handle_batch(batched(lambda items: pytest.fail()), one())) == [False]
    pytest.raises(ZeroDivisionError, handle_batch, batched(lambda items: 1 / 0), one(1))


def test_the_codec_marker_belongs_to_each_item() -> None:
    function = batched(lambda items: [Decimal(item) for item in items], codec="typed")
    typed = {"event": json.loads(function.call(Decimal("1.10"))._payload), "variables": TYPED}
    first, second = hints(handle_batch(function, typed, one("2.50"), **TYPED))
    assert (first["types"], first["value"], second) == ([[[], "decimal"]], "1.10", "2.50")


def test_a_mismatched_event_never_has_the_wrong_shape() -> None:
    function = batched(lambda items: [item or KeyError("empty") for item in items])
    assert handle(function, {"args": [[1, 2]]}) == [1, 2]
    assert handle(function, [one(1)]) == [one(1)]
    pytest.raises(KeyError, handle, function, {"args": [0]})
    with pytest.raises(bessemer.PermanentError, match="does not set batch"):
        handle_batch(bessemer.task(pytest.fail, name="single"), one(1))


def test_a_joined_item_that_looks_like_a_callback_is_only_data() -> None:
    event = {"group": "g", "total": 1, "results_dropped": 0}
    member = {"event": event, "variables": {"TASK_GROUP": "g"}}
    assert hints(handle_batch(batched(lambda items: items), member)) == [event]


def test_a_queue_trigger_makes_one_call() -> None:
    seen = []

    def consume(bodies: list[int]) -> list[Exception | None]:
        seen.append((bodies, [(one.original_id, one.retry) for one in bessemer.current().items]))
        return [bessemer.Retry(after=body) if body else None for body in bodies]

    failure = {"itemIdentifier": "m1", "bessemerRetry": "5.0"}
    assert handle(batched(consume), records(0, 5)) == {"batchItemFailures": [failure]}
    assert seen == [([0, 5], [("m0", 1), ("m1", 1)])]
    assert handle(batched(consume), records(0)) is None
    pytest.raises(bessemer.Retry, handle, batched(consume), records(5))


def test_a_hook_runs_once_and_gets_only_the_shared_headers() -> None:
    seen = []

    def label(submit: hooks.SubmitInfo) -> Iterator[None]:
        submit.headers.update(tenant=submit.args[0], region="eu")
        yield

    def around(call: hooks.CallInfo) -> Iterator[None]:
        yield
        items = [(one.headers["tenant"], type(one.error)) for one in call.attempt.items]
        seen.append((call.args, call.headers, items))

    hooks.around_submit(label)
    hooks.around_call(around)
    try:
        with testing.eager():
            bessemer.submit_all(map(batched(lambda items: [1, OSError()]).call, "ab"))
    finally:
        hooks.remove(label)
        hooks.remove(around)
    assert seen == [((["a", "b"],), {"region": "eu"}, [("a", type(None)), ("b", OSError)])]


@pytest.mark.parametrize(
    ("call", "body"),
    [
        ("step('a')", lambda: bessemer.step("a", pytest.fail)),
        ("step_key()", lambda: bessemer.step_key("a")),
        ("sleep('a')", lambda: bessemer.sleep("a", 1)),
        ("wait_signal('a')", lambda: bessemer.wait_signal("a")),
        ("wait_tasks('a')", lambda: bessemer.wait_tasks("a", [])),
        ("emit()", lambda: bessemer.current().emit(1)),
    ],
)
def test_steps_waits_and_emit_are_refused_by_name(call: str, body: Callable[[], Any]) -> None:
    with testing.eager(propagate=True), pytest.raises(bessemer.StepError) as raised:
        batched(lambda items: body()).submit(1)
    assert str(raised.value).startswith(f"{call} cannot be used in batched()")


def test_wrong_definitions_and_submits_are_refused() -> None:
    def single(text: str) -> None:
        pass

    for function in lambda: 1, lambda a, b: 1, lambda *, items: 1, lambda items, *, b: 1, single:
        with pytest.raises(TypeError, match="one parameter for the list"):
            batched(function)
    with pytest.raises(ValueError, match="batch_wait needs batch"):
        bessemer.task(batch_wait="2s")
    with pytest.raises(ValueError, match="batch must be"):
        bessemer.task(batch=0)
    function = batched(lambda items, model="small": None, batch_wait="2s")
    assert function._settings == {"batch": 3, "batch_wait_ms": 2000}
    for args, kwargs in ((), {}), ((1, 2), {}), ((), {"items": 1}), ((1,), {"model": "large"}):
        with pytest.raises(TypeError, match="exactly one item"):
            function.call(*args, **kwargs)
    with pytest.raises(TypeError, match="cannot be a group's callback"):
        bessemer.group([]).then(function)
