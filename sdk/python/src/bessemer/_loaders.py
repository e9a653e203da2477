"""Builds the values that an annotation describes from plain JSON.

A loader raises Mismatch for a value that does not fit. It returns an instance that already has its
class unchanged, because the typed codec or another function's annotation may have built it.
"""

from __future__ import annotations

import collections.abc as abc
import dataclasses
import enum
import types
import typing
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, TypeVar

from ._codec import conversion_of, standard_conversion
from ._errors import Mismatch, TaskFailed
from ._hints import Scope, class_scope, module_scope, resolve
from ._models import dump, is_model, is_pydantic, pydantic_for

# The subset of JSON Schema that a worker checks. It must accept all that the loader accepts.
Schema = dict[str, Any]

UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
JSON_NAMES = {str: "string", int: "integer", float: "number", bool: "boolean", type(None): "null"}
COLLECTIONS: dict[Any, type] = {
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Iterable, abc.Collection), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    frozenset: frozenset,
    tuple: tuple,
}
MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)
SCHEMA_DEPTH_MAX = 3


def expected(what: str, value: object) -> Mismatch:
    found = "None" if value is None else f"a {type(value).__name__}"
    return Mismatch(f"must be {what}, not {found}")


class Loader:
    """Accepts any value."""

    def load(self, value: Any) -> Any:
        return value

    def schema(self, depth: int) -> Schema:
        return {}

    def load_part(self, value: Any, step: str | int) -> Any:
        if isinstance(value, TaskFailed):  # A group's callback gets it in place of a result.
            return value
        try:
            return self.load(value)
        except Mismatch as error:
            raise error.at(step if isinstance(step, str) else f"[{step}]") from None


ANY = Loader()


class Reference(Loader):
    """Stands for a loader that is still being built, in a recursive annotation."""

    target = ANY

    def load(self, value: Any) -> Any:
        return self.target.load(value)

    def schema(self, depth: int) -> Schema:
        return self.target.schema(depth + 1) if depth < SCHEMA_DEPTH_MAX else {}


class Scalar(Loader):
    def __init__(self, cls: type) -> None:
        self.cls = cls
        self.accepted = (int, float) if cls is float else cls

    def load(self, value: Any) -> Any:
        if isinstance(value, self.accepted):
            return value
        raise expected("None" if self.cls is type(None) else self.cls.__name__, value)

    def schema(self, depth: int) -> Schema:
        name = JSON_NAMES[self.cls]
        return {"type": [name, "boolean"] if self.cls in (int, float) else name}


class Choice(Loader):
    """A `Literal`."""

    def __init__(self, values: Iterable[Any]) -> None:
        self.pairs = [(dump(one, False), one) for one in values]

    def load(self, value: Any) -> Any:
        for plain, one in self.pairs:
            if value is one or (type(value) is type(plain) and value == plain):
                return one
        raise Mismatch(f"must be {' or '.join(repr(plain) for plain, _ in self.pairs)}")


class Instance(Loader):
    """An enum, a class of the standard library that is text in JSON, or an unknown class."""

    def __init__(self, cls: type) -> None:
        self.cls = cls

    def load(self, value: Any) -> Any:
        cls: Any = self.cls
        if isinstance(value, cls):
            return value
        try:
            is_subclass = any(issubclass(cls, one) and type(value) is one for one in JSON_NAMES)
            if is_subclass or issubclass(cls, enum.Enum):
                return cls(value)
            if conversion := standard_conversion(cls):
                is_number = conversion.name == "decimal" and type(value) in (int, float)
                if is_number or isinstance(value, str):
                    return conversion.decode(str(value))
        except (ValueError, TypeError, ArithmeticError, LookupError):
            raise Mismatch(f"is not a valid {cls.__name__}") from None
        raise expected(cls.__name__, value)


class Items(Loader):
    def __init__(self, cls: type, item: Loader) -> None:
        self.cls, self.item = cls, item

    def load(self, value: Any) -> Any:
        if not isinstance(value, (list, tuple, set, frozenset)):
            raise expected("a list", value)
        items = [self.item.load_part(one, at) for at, one in enumerate(value)]
        try:
            return self.cls(items)
        except TypeError:
            raise Mismatch("has an item that a set cannot hold") from None

    def schema(self, depth: int) -> Schema:
        return {"type": "array", "items": self.item.schema(depth)}


class Fixed(Loader):
    """A tuple with one annotation for each position."""

    def __init__(self, items: list[Loader]) -> None:
        self.items = items

    def load(self, value: Any) -> Any:
        if not (isinstance(value, (list, tuple)) and len(value) == len(self.items)):
            raise Mismatch(f"must be a list of {len(self.items)} items")
        return tuple(item.load_part(value[at], at) for at, item in enumerate(self.items))


class Entries(Loader):
    def __init__(self, key: Loader, item: Loader) -> None:
        self.key, self.item = key, item

    def load_key(self, key: Any) -> Any:
        try:
            return self.key.load(key)
        except Mismatch as error:
            try:
                return self.key.load(int(key))
            except (TypeError, ValueError):
                raise Mismatch(f"has a key that {error.reason}") from None

    def load(self, value: Any) -> Any:
        if not isinstance(value, dict):
            raise expected("an object", value)
        load = self.item.load_part
        return {self.load_key(key): load(one, f"[{key!r}]") for key, one in value.items()}

    def schema(self, depth: int) -> Schema:
        return {"type": "object"}


class Either(Loader):
    """A union. The value must fit one member better than the others."""

    def __init__(self, members: Sequence[Loader]) -> None:
        self.members = [one for one in members if one is not ANY]
        self.takes_any = len(self.members) < len(members)

    def load(self, value: Any) -> Any:
        found, errors = [], []
        for member in self.members:
            try:
                found.append(member.load(value))
            except Mismatch as error:
                if not (isinstance(member, Scalar) and member.cls is type(None)):
                    errors.append(error)
        if len(found) == 1:
            return found[0]
        if found:
            return self.best(value, found)
        if self.takes_any:
            return value
        if len(errors) == 1:
            raise errors[0]
        reasons = "; ".join(f"{one.path or 'it'} {one.reason}" for one in errors)
        raise Mismatch(f"fits no member of its union: {reasons}")

    def best(self, value: Any, found: list[Any]) -> Any:
        """Prefers the JSON itself, and then the member that keeps all fields and adds none."""
        for one in found:
            if type(one) is type(value) and one == value:
                return one
        exact = [one for one in found if dump(one, False) == dump(value, False)] or found
        if any(type(one) is not type(exact[0]) or one != exact[0] for one in exact):
            names = " and ".join(type(one).__name__ for one in exact)
            raise Mismatch(f"fits {names} alike. Give each a Literal field with its own value")
        return exact[0]

    def schema(self, depth: int) -> Schema:
        return {} if self.takes_any else {"anyOf": [one.schema(depth) for one in self.members]}


class Dataclass(Loader):
    def __init__(self, cls: Any, fields: dict[str, Loader]) -> None:
        self.cls = cls
        # In a union, a Literal rules a member out before its nested values are built.
        self.fields = dict(sorted(fields.items(), key=lambda one: not isinstance(one[1], Choice)))
        declared = dataclasses.fields(cls)
        self.computed = {one.name for one in declared if not one.init}
        self.required = [
            one.name
            for one in declared
            if one.init and one.default is one.default_factory is dataclasses.MISSING
        ]

    def load(self, value: Any) -> Any:
        name = self.cls.__name__
        if isinstance(value, self.cls):
            return value
        if not isinstance(value, dict):
            raise expected(name, value)
        if missing := [field for field in self.required if field not in value]:
            raise Mismatch(f"lacks the field {missing[0]!r} of {name}")
        if unknown := [field for field in value if field not in self.fields]:
            raise Mismatch(f"has the field {unknown[0]!r:.80}, which {name} lacks")
        fields = {
            field: loader.load_part(value[field], f".{field}")
            for field, loader in self.fields.items()
            if field in value
        }
        computed = {field: fields.pop(field) for field in self.computed & fields.keys()}
        try:
            instance = self.cls(**fields)
        except Exception as error:
            raise Mismatch(f"is not a valid {name}: {error}") from error
        for field, one in computed.items():
            object.__setattr__(instance, field, one)
        return instance

    def schema(self, depth: int) -> Schema:
        schemas = {field: loader.schema(depth) for field, loader in self.fields.items()}
        properties = {field: schema for field, schema in schemas.items() if schema}
        return {"type": "object", "required": self.required, "properties": properties}


class Model(Loader):
    """A class that Pydantic validates."""

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    def load(self, value: Any) -> Any:
        return value if isinstance(value, self.cls) else pydantic_for(self.cls).load(value)

    def schema(self, depth: int) -> Schema:
        cls, fields = self.cls, getattr(self.cls, "model_fields", None)
        if fields is None or cls.__pydantic_root_model__ or cls.__pydantic_custom_init__:
            return {}
        decorators = cls.__pydantic_decorators__
        if decorators.model_validators or decorators.root_validators:
            return {}
        required = [name for name, one in fields.items() if one.is_required() and not one.alias]
        unaliased = [name for name in required if not fields[name].validation_alias]
        return {"type": "object", "required": unaliased}


NONE = Scalar(type(None))


class Builder:
    """Builds the loader of one annotation, and notes whether that has a model in it."""

    def __init__(self, is_typed: bool) -> None:
        self.is_typed, self.has_model = is_typed, False
        # Each entry keeps its owner alive, whose id could otherwise be used again.
        self.known: dict[tuple[int, str], tuple[Reference, object]] = {}

    def once(self, owner: object, name: str, build: abc.Callable[[], Loader]) -> Loader:
        """Ends the recursion of a class or an alias that contains itself."""
        if (key := (id(owner), name)) not in self.known:
            self.known[key] = (reference := Reference()), owner
            reference.target = build()
        return self.known[key][0]

    def build(
        self, hint: Any, scope: Scope, bound: Mapping[Any, Loader], texts: tuple[str, ...] = ()
    ) -> Loader:
        """`bound` has the loaders of type variables, and `texts` what is being resolved."""

        def part(one: Any) -> Loader:
            return self.build(one, scope, bound, texts)

        hint = getattr(hint, "__forward_arg__", hint)
        if isinstance(hint, str):

            def resolved() -> Loader:
                return self.build(resolve(hint, scope), scope, bound, (*texts, hint))

            return self.once(scope, hint, resolved) if hint in texts else resolved()
        origin, args = typing.get_origin(hint) or hint, typing.get_args(hint)
        # One type variable may stand for different types in two uses of a generic class.
        name = repr([bound.get(one) if isinstance(one, TypeVar) else one for one in args])
        if isinstance(hint, TypeVar):
            return bound.get(hint, ANY)
        if origin is typing.Annotated or origin is typing.Final:
            return part(args[0]) if args else ANY
        if origin is Literal:
            return Choice(args)
        if origin in UNIONS:
            return Either([part(one) for one in args])
        if hasattr(hint, "__supertype__"):  # A NewType.
            return part(hint.__supertype__)
        if type(origin).__name__ == "TypeAliasType":
            given = dict(zip(origin.__type_params__, map(part, args)))
            inner = module_scope(origin)
            return self.once(origin, name, lambda: self.build(origin.__value__, inner, given))
        if hint is None or hint is type(None):
            return NONE
        if origin is tuple and args and args[-1] is not ...:
            return Fixed([part(one) for one in args if one != ()])
        if not isinstance(origin, type) or origin in (Any, object):
            return ANY
        if origin in COLLECTIONS:
            return Items(COLLECTIONS[origin], part(args[0]) if args else ANY)
        if origin in MAPPINGS:
            return Entries(*map(part, args)) if len(args) == 2 else Entries(ANY, ANY)
        return self.build_class(origin, [part(one) for one in args], name)

    def build_class(self, cls: Any, args: list[Loader], name: str) -> Loader:
        if cls in JSON_NAMES:
            return Scalar(cls)
        if self.is_typed and conversion_of(cls) and not standard_conversion(cls):
            return ANY  # It is registered, so the codec converts it.
        if is_model(cls):
            self.has_model = True
            if is_pydantic(cls):
                return Model(cls)
            bound = dict(zip(getattr(cls, "__parameters__", ()), args))
            return self.once(cls, name, lambda: self.build_dataclass(cls, bound))
        if issubclass(cls, dict):  # A TypedDict, which `isinstance` refuses.
            return Entries(ANY, ANY)
        return ANY if getattr(cls, "_is_protocol", False) else Instance(cls)

    def build_dataclass(self, cls: Any, bound: Mapping[Any, Loader]) -> Loader:
        fields: dict[str, Loader] = {}
        wanted = dataclasses.fields(cls)
        # An inherited field's annotation has the names of the module that declares it.
        for owner in filter(dataclasses.is_dataclass, reversed(cls.__mro__)):
            scope = class_scope(typing.cast(type, owner))
            for one in dataclasses.fields(owner):
                if one in wanted and one.name not in fields:
                    loader = self.build(one.type, scope, bound)
                    fields[one.name] = Either([loader, NONE]) if one.default is None else loader
        return Dataclass(cls, fields)
