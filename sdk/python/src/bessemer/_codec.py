"""The typed codec: `{"$bessemer": "typed", "value": JSON, "types": [[PATH, NAME], ...]}`.

Only the paths in `types` are converted, inner ones first, so no user data is taken for a marker.
The entry of a datetime or a time may end with its zone. Node's codec.js has the same format.
"""

from __future__ import annotations

import base64
import contextlib
import functools
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, time, timedelta, timezone
from typing import Any, NamedTuple, TypeVar

from ._durations import format_timedelta, parse_timedelta
from ._errors import PermanentError
from ._values import DEPTH_MAX, check_json

T = TypeVar("T")

Arguments = tuple[Sequence[Any], Mapping[str, Any]]
PAYLOAD_FORM = 'Send a payload of the form {"args": [...], "kwargs": {...}}.'
MODEL_REMEDY = (
    " A dataclass or a Pydantic model needs an annotation with its class, which must be imported "
    "at run time."
)
JSON_REMEDY = ' For datetime, date, UUID, Decimal, bytes and registered types, set codec="typed".'
TYPED_REMEDY = " For another class, call bessemer.register_type."
JSON_TYPES = {dict, list, tuple, str, int, float, bool, type(None)}
BUILT_IN = ("datetime", "date", "uuid", "decimal", "bytes")
ZONED = ("datetime", "iso-time")


class Conversion(NamedTuple):
    name: str
    encode: Callable[[Any], Any]
    decode: Callable[..., Any]


def parse_datetime(text: str, zone: str = "") -> datetime:
    from zoneinfo import ZoneInfo

    value = datetime.fromisoformat(text.replace("Z", "+00:00"))
    with contextlib.suppress(KeyError):  # Without the zone's data, the offset remains.
        return value.astimezone(ZoneInfo(zone)) if zone else value
    return value


@functools.cache
def conversions() -> dict[type, Conversion]:
    # Slow to import, and needed only with this codec.
    from decimal import Decimal
    from uuid import UUID

    # While freezegun is active, this module's names refer to its subclasses.
    moment, day = (
        next(one for one in cls.__mro__ if one.__module__ == "datetime")
        for cls in (datetime, date)
    )
    return {
        moment: Conversion("datetime", vars(moment)["isoformat"], parse_datetime),
        day: Conversion("date", vars(day)["isoformat"], lambda text: date.fromisoformat(text)),
        UUID: Conversion("uuid", str, UUID),
        Decimal: Conversion("decimal", str, Decimal),
        bytes: Conversion("bytes", lambda data: base64.b64encode(data).decode(), base64.b64decode),
    }


@functools.cache
def overridable_conversions() -> dict[type, Conversion]:
    """Applications have registered these classes themselves, so their conversions go first."""
    from zoneinfo import ZoneInfo

    def parse_time(text: str, zone: str = "") -> time:
        value = time.fromisoformat(text)
        return value.replace(tzinfo=ZoneInfo(zone)) if zone else value

    def zone_key(zone: ZoneInfo) -> str:
        if not zone.key:
            raise TypeError("A ZoneInfo that was read from a file has no key, and cannot be sent.")
        return zone.key

    return {
        timedelta: Conversion("iso-duration", format_timedelta, parse_timedelta),
        time: Conversion("iso-time", time.isoformat, parse_time),
        ZoneInfo: Conversion("iana-zone", zone_key, ZoneInfo),
        timezone: Conversion(
            "utc-offset",
            lambda zone: format_timedelta(zone.utcoffset(None)),
            lambda text: timezone(parse_timedelta(text)),
        ),
    }


def conversion_of(cls: type) -> Conversion | None:
    """How the typed codec carries the class."""
    tables = conversions, overridable_conversions
    return next(filter(None, (table().get(one) for table in tables for one in cls.__mro__)), None)


def standard_conversion(cls: type) -> Conversion | None:
    """The SDK's own conversion of the class, whatever the application has registered."""
    for one in cls.__mro__:
        if (found := conversions().get(one)) and found.name in BUILT_IN:
            return found
        if found := overridable_conversions().get(one):
            return found
    return None


def register_type(
    cls: type[T], name: str, *, encode: Callable[[T], Any], decode: Callable[[Any], T]
) -> None:
    """Lets `codec="typed"` carry a class.

    A dataclass or a Pydantic model needs no registration if the function's annotation names it.

    Call it in a module that both the caller and the function import. If you register `time`,
    `timedelta` or a time zone's class, your conversion replaces the SDK's own.

    Args:
        cls: The class. An instance of a subclass is encoded as `cls`.
        name: Identifies the class in payloads, so both sides must use the same name.
        encode: Converts an instance to anything that the codec carries.
        decode: Converts that value back to an instance.

    Raises:
        ValueError: The class is built in, or another class has the name.
    """
    if not (
        isinstance(cls, type) and isinstance(name, str) and all(map(callable, (encode, decode)))
    ):
        raise TypeError("register_type takes a class, a name, and the functions encode and decode.")
    known = conversions()
    if cls in JSON_TYPES or cls is object or (cls in known and known[cls].name in BUILT_IN):
        raise ValueError(f"{cls.__name__} is built in. Register a class of your own.")
    for other, conversion in known.items():
        # Compared as text, because a reloaded module defines its classes again.
        if conversion.name == name and str(other) != str(cls):
            raise ValueError(f"The name {name!r} is taken by {other.__name__}. Choose another.")
    known[cls] = Conversion(name, encode, decode)


def flatten(value: Any, path: list[Any], types: list[list[Any]], depth: int = 0) -> Any:
    """Appends to `types`. It leaves an unknown type in place, for `check_json` to name."""
    if depth > DEPTH_MAX:
        raise TypeError(f"A value is circular, or nested more than {DEPTH_MAX} levels deep.")
    if type(value) not in JSON_TYPES and (conversion := conversion_of(type(value))):
        flat = flatten(conversion.encode(value), path, types, depth + 1)
        zone = conversion.name in ZONED and getattr(value.tzinfo, "key", None)
        types.append([path, conversion.name, zone] if zone else [path, conversion.name])
        return flat
    if isinstance(value, dict):
        return {key: flatten(one, [*path, key], types, depth + 1) for key, one in value.items()}
    if isinstance(value, (list, tuple)):
        return [flatten(one, [*path, at], types, depth + 1) for at, one in enumerate(value)]
    return value


def pack(value: Any, is_typed: bool) -> dict[str, Any]:
    types: list[list[Any]] = []
    if is_typed:
        value = flatten(value, [], types)
        # A derived group name must not depend on the order of a dict.
        types.sort(key=lambda entry: (-len(entry[0]), str(entry[0])))
    return {"$bessemer": "typed", "value": value, "types": types}


def check_flat(value: object, owner: str, name: str, is_typed: bool) -> None:
    check_json(value, owner, name, MODEL_REMEDY + (TYPED_REMEDY if is_typed else JSON_REMEDY))


def is_packed(value: object) -> bool:
    return isinstance(value, dict) and value.get("$bessemer") == "typed"


def unpack(document: Any) -> Any:
    """Converts in place. Anything that is not a packed document is returned unchanged."""
    if not is_packed(document):
        return document
    known = [*overridable_conversions().values(), *conversions().values()]
    decoders = {one.name: one.decode for one in known}
    for path, name, *zone in document["types"]:
        if name not in decoders:
            raise TypeError(f"The type {name!r} is unknown here. Call bessemer.register_type.")
        parent, key = document, "value"
        for step in path:
            parent, key = parent[key], step
        parent[key] = decoders[name](parent[key], *zone)
    return document["value"]


def envelope(event: object, may_be_typed: bool) -> Arguments | None:
    """The arguments, if an SDK encoded them."""
    if isinstance(event, dict) and event and event.keys() <= {"args", "kwargs"}:
        args, kwargs = event.get("args", []), event.get("kwargs", {})
        if is_packed(args):
            if not may_be_typed:
                return None
            args, kwargs = unpack(args)
        if isinstance(args, list) and isinstance(kwargs, dict):
            return args, kwargs
        raise PermanentError(f"args must be a list, and kwargs an object. {PAYLOAD_FORM}")
    return None
