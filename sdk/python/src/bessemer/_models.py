"""Turns dataclasses and Pydantic models into plain JSON, and checks that they would come back.

The JSON names no class. `_loaders` chooses the classes from an annotation. Pydantic is never
imported here: if a model exists, the application has imported it.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ._codec import conversion_of, standard_conversion
from ._errors import Mismatch
from ._values import DEPTH_MAX, encode

SCALARS = {str, int, float, bool, type(None)}
# What Pydantic writes in place of a secret.
MASK = "**********"


def is_pydantic(cls: type) -> bool:
    return hasattr(cls, "__pydantic_validator__")


def is_model(cls: type) -> bool:
    return is_pydantic(cls) or dataclasses.is_dataclass(cls)


class Pydantic:
    """Converts one class. It writes the names of fields, and also reads their aliases."""

    def __init__(self, cls: type) -> None:
        self.adapter = sys.modules["pydantic"].TypeAdapter(cls)
        # Before Pydantic 2.11, a field with an alias can be read only by that.
        reads_names = "by_name" in inspect.signature(self.adapter.validate_json).parameters
        self.reading = {"by_name": True, "by_alias": True} if reads_names else {}

    def dump(self, value: Any) -> Any:
        options = {"by_alias": not self.reading, "round_trip": True, "warnings": False}
        try:
            plain = self.adapter.dump_python(value, mode="json", **options)
        except ValueError as error:
            raise Mismatch(f"cannot be serialized: {error}") from None
        if MASK in repr(plain) and has_secret(self.adapter.dump_python(value, **options)):
            raise Mismatch("has a secret field, which would arrive masked. Leave it out")
        return plain

    def load(self, value: Any) -> Any:
        try:
            try:
                text = encode(value)
            except (TypeError, ValueError):  # The typed codec has converted a part.
                return self.adapter.validate_python(value, **self.reading)
            # A strict model takes a date as text only from JSON.
            return self.adapter.validate_json(text, **self.reading)
        except sys.modules["pydantic"].ValidationError as error:
            first = error.errors()[0]
            path = "".join(f".{step}" for step in first["loc"])
            raise Mismatch(f"is invalid: {first['msg']}", path) from None


pydantic_for: Callable[[type], Pydantic] = functools.lru_cache(maxsize=1024)(Pydantic)


def has_secret(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(has_secret, value.values()))
    if isinstance(value, (list, tuple, set, frozenset)):
        return any(map(has_secret, value))
    return hasattr(value, "get_secret_value")


def dump_key(key: Any) -> Any:
    plain = dump(key, False)
    return str(plain) if type(plain) is int else plain


def dump_parts(parts: Iterable[tuple[str, Any]], is_typed: bool, depth: int) -> list[Any]:
    plain = []
    for step, value in parts:
        try:
            plain.append(dump(value, is_typed, depth + 1))
        except Mismatch as error:
            raise error.at(step) from None
    return plain


def dump(value: Any, is_typed: bool, depth: int = 0) -> Any:
    """Leaves in place what the codec carries, and an unknown type, for `check_json` to name."""
    cls = type(value)
    if cls in SCALARS or (is_typed and conversion_of(cls)):
        return value
    if depth > DEPTH_MAX:
        raise Mismatch(f"is circular, or nested more than {DEPTH_MAX} levels deep")
    if is_pydantic(cls):
        return pydantic_for(cls).dump(value)
    if isinstance(value, enum.Enum):
        return dump(value.value, is_typed, depth + 1)
    if dataclasses.is_dataclass(cls):
        names = [one.name for one in dataclasses.fields(value) if hasattr(value, one.name)]
        fields = ((f".{name}", getattr(value, name)) for name in names)
        return dict(zip(names, dump_parts(fields, is_typed, depth)))
    if isinstance(value, Mapping):
        entries = ((f"[{key!r}]", one) for key, one in value.items())
        return dict(zip(map(dump_key, value), dump_parts(entries, is_typed, depth)))
    if isinstance(value, (list, tuple, set, frozenset)):
        if isinstance(value, (list, tuple)) and SCALARS.issuperset(map(type, value)):
            return list(value)
        items = dump_parts(((f"[{at}]", one) for at, one in enumerate(value)), is_typed, depth)
        # The name of a wait's child depends on its arguments, so a set needs a fixed order.
        return items if isinstance(value, (list, tuple)) else sorted(items, key=repr)
    conversion = standard_conversion(cls)
    return conversion.encode(value) if conversion else value


def dump_models(value: Any, is_typed: bool, subject: str, depth: int = 0) -> Any:
    """For a receiver whose annotation is unknown. What is outside a model stays as it is."""
    if is_model(type(value)):
        try:
            return dump(value, is_typed)
        except Mismatch as error:
            raise error.at(subject) from None
    if depth < DEPTH_MAX and type(value) is dict:
        return {key: dump_models(one, is_typed, subject, depth + 1) for key, one in value.items()}
    if depth < DEPTH_MAX and type(value) in (list, tuple):
        return [dump_models(one, is_typed, subject, depth + 1) for one in value]
    return value


def verify(given: Any, loaded: Any, path: str = "") -> None:
    """Raises Mismatch if a part of `given` would arrive as another type. JSON may become any."""
    cls = type(given)
    if cls in SCALARS or given is loaded:
        return
    if is_model(cls) or hasattr(cls, "_fields") or isinstance(given, (set, frozenset)):
        is_kept = type(loaded) is cls or {cls, type(loaded)} == {set, frozenset}
    else:
        is_kept = isinstance(given, (Mapping, list, tuple, type(loaded)))
    if not is_kept:
        raise Mismatch(
            f"is a {cls.__name__}, but would arrive as a {type(loaded).__name__}. "
            f"Annotate it as {cls.__name__}, and use only unions whose members differ in JSON",
            path,
        )
    if is_pydantic(cls):
        return
    if dataclasses.is_dataclass(cls):
        for name in (one.name for one in dataclasses.fields(given)):
            verify(getattr(given, name, None), getattr(loaded, name, None), f"{path}.{name}")
    elif isinstance(given, Mapping) and isinstance(loaded, dict):
        for (key, one), (new_key, other) in zip(given.items(), loaded.items()):
            if len(given) != len(loaded) or not (type(key) is str or key == new_key):
                raise Mismatch(f"has the key {key!r}, which would arrive as text", path)
            verify(one, other, f"{path}[{key!r}]")
    elif isinstance(given, (list, tuple)) and isinstance(loaded, (list, tuple)):
        for at, (one, other) in enumerate(zip(given, loaded)):
            if type(one) not in SCALARS:
                verify(one, other, f"{path}[{at}]")
