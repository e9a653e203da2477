"""Annotations convert dataclasses and Pydantic models, without a cluster."""

from __future__ import annotations

import enum
import functools
import json
from collections.abc import Sequence  # noqa: F401
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated, Any, Generic, Literal, TypeVar, Union
from unittest import mock
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

import bessemer
import pydantic
from bessemer import _annotations, testing

if TYPE_CHECKING:
    import numpy  # noqa: F401
    from shop import Session

T = TypeVar("T")
Json = Union[int, str, list["Json"], dict[str, "Json"]]  # noqa: UP007


class Size(enum.Enum):
    SMALL = 1


@dataclass(frozen=True)
class Point:
    x: int
    y: float = 0.0


@dataclass(frozen=True)
class Marked(Point):
    pass


@dataclass
class Order:
    id: UUID
    size: Size
    price: Decimal
    at: datetime
    date: date
    wait: timedelta
    data: bytes
    corners: tuple[Point, Point]
    by_id: dict[int, Point]
    tags: set[str]
    parent: Order | None = None
    extra: Json = 0
    session: Session | None = None
    count: int = field(init=False, default=0)


@dataclass
class Page(Generic[T]):
    items: list[T]


@dataclass
class Cat:
    kind: Literal["cat"]


@dataclass
class Dog:
    kind: Literal["dog"]


@dataclass
class Twin:
    x: int
    y: float = 0.0


@dataclass
class Registered:
    amount: Decimal


class User(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True)
    name: str = pydantic.Field(alias="userName")
    born: date
    score: int = pydantic.Field(0, serialization_alias="points", ge=0)


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


bessemer.register_type(Registered, "registered", encode=lambda one: one.amount, decode=Registered)
ADA = User(userName="Ada", born=date(1815, 12, 10), score=7)


def order(**changes):
    at = datetime(2030, 1, 2, tzinfo=UTC)
    values = UUID(int=7), Size.SMALL, Decimal("1.10"), at, at.date(), timedelta(1), b"\xff"
    made = Order(*values, (Point(1), Point(2)), {3: Point(3)}, {"b", "a"}, extra={"a": [1]})
    vars(made).update(changes)
    return made


def echo_of(hint, **settings):
    def echo(value):
        received.append(value)
        return value

    received = []
    echo.__annotations__ = {"value": hint, "return": hint}
    return bessemer.task(name="annotated", **settings)(echo), received


@pytest.fixture(autouse=True)
def calls():
    with testing.eager(propagate=True) as submitted:
        yield submitted


@pytest.mark.parametrize("codec", ["json", "typed"])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        ("Order", order(parent=order(), count=3)),
        (Point, Point(1, 2.5)),
        ("'Point'", Point(1)),
        (list["Point"], [Point(1)]),
        ("Sequence[Point | None]", [None, Point(1)]),
        ("dict[UUID, tuple[User, ...]]", {UUID(int=1): (ADA,)}),
        ("tuple[Point, date]", (Point(1), date.min)),
        ("frozenset[Point]", frozenset([Point(1)])),
        ("Page[User]", Page([ADA])),
        ("list[Cat | Dog | Point | str]", [Dog("dog"), "dog", Cat("cat"), Point(1)]),
        ("Annotated[Point, print('not called')]", Point(1)),
        (Annotated[User, "note"], ADA),
        ("Point | Session", Point(1)),
        ("Point | dict[str, int]", {"x": 1}),
    ],
)
def test_a_value_arrives_and_returns_as_itself(hint, value, codec, calls, capsys):
    echo, received = echo_of(hint, codec=codec)
    handle = echo.submit(value)
    assert received == [value] == [bessemer.TaskHandle(handle.id).result()] == [*calls[0].args]
    assert echo.invoke(value=value) == value
    assert capsys.readouterr().out == ""


def test_the_payload_is_plain_json_that_any_sender_can_write():
    echo, received = echo_of("tuple[Point, User]")
    plain = [{"x": 1, "y": 0.0}, {"name": "Ada", "born": "1815-12-10", "score": 7}]
    assert json.loads(echo.call((Point(1), ADA))._payload) == {"args": [plain]}
    remote = bessemer.function(echo.name)
    remote.submit([{"x": 1}, {"userName": "Ada", "born": "1815-12-10", "score": 7}])
    remote.submit([Point(1), ADA])
    assert received == [(Point(1), ADA)] * 2


@pytest.mark.parametrize(
    ("hint", "value", "message"),
    [
        ("Point", Point("1"), r"argument value\.x must be int, not a str\."),
        ("Point", {"y": 1}, "lacks the field 'x' of Point"),
        ("Point", {"x": 1, "z": 1}, "has the field 'z', which Point lacks"),
        ("Point", 7, "must be Point, not a int"),
        ("Point", Point(1, float("nan")), "is nan"),
        ("Point", Marked(1), "is a Marked, but would arrive as a Point"),
        ("Point | dict", Point(1), "would arrive as a dict"),
        ("Point | Twin", Twin(1), "fits Point and Twin alike"),
        ("Cat | Dog", Cat("cow"), "fits no member"),
        ("Page", Page([Point(1)]), r"items\[0\] is a Point, but would arrive as a dict"),
        ("Page[dict]", Page([{1: 2}]), "has the key 1"),
        ("Page[str | UUID]", Page([UUID(int=1)]), "would arrive as a str"),
        ("Page[Any]", Page([object()]), "has the type object"),
        ("list[Order]", [order(price="cheap")], r"value\[0\]\.price is not a valid Decimal"),
        ("User", ADA.model_copy(update={"score": -1}), r"value\.score is invalid"),
        ("Login", Login(password="secret"), "would arrive masked"),
        ("Session", Point(1), "has the type Point.*needs an annotation"),
        ("UUID", UUID(int=1), 'set codec="typed"'),
    ],
)
def test_the_submit_refuses_what_would_not_arrive(hint, value, message, calls):
    pytest.raises(TypeError, echo_of(hint)[0].submit, value).match(message)
    assert calls == []


def test_a_circular_value_is_refused():
    looped = order()
    looped.parent = looped
    pytest.raises(TypeError, echo_of("Order")[0].submit, looped).match("is circular")


@pytest.mark.parametrize(
    "hint",
    ["int", dict, "list[int]", "UUID", "Json", "Session", "numpy.ndarray", "a b", 7, [1], Any],
)
def test_an_annotation_without_a_model_is_not_enforced(hint):
    assert echo_of(hint)[0].invoke(["text"]) == ["text"]


def test_a_registered_class_keeps_its_conversion_and_the_typed_codec_keeps_zones():
    echo, _ = echo_of("Registered", codec="typed")
    assert "registered" in echo.call(Registered(Decimal(1)))._payload
    assert [echo.invoke(Registered(Decimal(1))), echo.invoke("1")] == [Registered(Decimal(1)), "1"]
    zoned = order(at=datetime(2030, 1, 2, tzinfo=ZoneInfo("Europe/Berlin")))
    assert echo_of("Order", codec="typed")[0].invoke(zoned).at.tzinfo is zoned.at.tzinfo


def test_every_kind_of_parameter_is_converted_with_one_resolution():
    @bessemer.task
    def spread(a: Point, /, b: Point = None, *rest: Cat, c: Dog, s: Session = 1, **more: Twin):
        return repr([a, b, rest, c, s, more])

    args, kwargs = (Point(1), None, Cat("cat")), {"c": Dog("dog"), "a": Twin(2)}
    with mock.patch.object(_annotations, "Annotations", wraps=_annotations.Annotations) as spy:
        assert [spread.invoke(*args, **kwargs) for _ in "ab"] == [spread(*args, **kwargs)] * 2
    assert spy.call_count == 1


def test_another_decorator_may_supply_or_replace_arguments():
    def decorated(change):
        def wrap(function):
            @functools.wraps(function)
            def wrapper(*args, **kwargs):
                return function(*change(args), **kwargs)

            return bessemer.task(wrapper)

        return wrap

    def pair(first: Point, second: Cat = None) -> str:
        return repr([first, second])

    def required(first: Point, second: dict, third: Dog) -> str:
        return repr([second, third])

    assert decorated(tuple)(pair).invoke(Point(1)) == pair(Point(1))
    assert decorated(lambda args: [Point(*args)])(pair).invoke(7) == pair(Point(7))
    supplied = decorated(lambda args: [Point(0), *args])(required)
    assert supplied.invoke({"a": 1}, third=Dog("dog")) == required(None, {"a": 1}, Dog("dog"))


@bessemer.task(batch=5)
async def shift(points: list[Point]) -> list[Point | Exception] | None:
    return [Point(one.x + 1) if one.x else bessemer.PermanentError() for one in points]


@bessemer.task
def farthest(results: list[Point], origin: Point) -> Point:
    return max([origin, *(one for one in results if isinstance(one, Point))], key=lambda p: p.x)


def test_batches_groups_and_callbacks():
    with testing.eager():
        group = bessemer.group(shift.call(Point(x)) for x in range(3))
        handle = group.then(farthest, Point(0)).submit()
        assert (handle.results()[1:], handle.result()) == ([Point(2), Point(3)], Point(3))
        mixed = map(bessemer.function("shift").call, [{"x": 1}, {"x": "one"}])
        good, bad = bessemer.group(mixed).submit().results()
    assert good == Point(2) and "points.x must be int" in str(bad)


def test_steps_children_and_signals():
    def locate(x: int) -> list[Point]:
        return [Point(x)]

    @bessemer.task
    def journey() -> str:
        points = bessemer.step("locate", functools.partial(locate, 1))
        points += bessemer.wait_tasks("shift", map(shift.call, points))
        points.append(bessemer.step("build", Point, 3))
        return repr([points, bessemer.wait_signal("user", type=User)])

    handle = journey.submit()
    handle.signal("user", ADA)
    assert handle.result() == repr([[Point(1), Point(2), Point(3)], ADA])
    with pytest.raises(bessemer.StepError, match="Signal 'user': the value.* is invalid"):
        journey.submit().signal("user", {})


def test_a_step_may_be_a_proxy_or_have_a_decorator_that_changes_its_result():
    class Proxy:
        def __getattr__(self, name):
            return Proxy()

        def __call__(self):
            return 7

    def locate() -> Point: ...

    def job():
        as_text = functools.wraps(locate)(lambda: "text")
        return [bessemer.step("proxy", Proxy()), bessemer.step("decorated", as_text)]

    assert bessemer.task(job).invoke() == [7, "text"]


def test_a_result_that_does_not_fit_fails_without_a_retry():
    @bessemer.task(retries=3)
    def wrong(value) -> Point:
        assert not bessemer.current().retry
        return value

    assert wrong.invoke(None) is None
    pytest.raises(bessemer.PermanentError, wrong.submit, 7).match("the result must be Point")


def test_the_description_has_what_a_worker_checks():
    def job(a: Point, /, b: list[User] | None, c: int = 0, *, d: Order = None, **rest): ...

    described = bessemer.task(job)._handler.describe_arguments()
    a, b, c, d = described.pop("parameters")
    assert described == {"min": 2, "max": None, "rest": False, "rest_keywords": True}
    assert (a["kind"], a["required"], a["schema"]["required"]) == ("positional", True, ["x"])
    users = {"type": "array", "items": {"type": "object", "required": ["born"]}}
    assert b["schema"] == {"anyOf": [users, {"type": "null"}]}
    assert c == {"name": "c"}
    assert d["kind"] == "keyword" and len(json.dumps(d)) < 8000
