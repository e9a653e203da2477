"""Converts a function's arguments and result as its annotations say.

Only an annotation that has a dataclass or a Pydantic model in it has any effect. Handlers import
this module on first use, when the application has defined its classes.
"""

from __future__ import annotations

import collections.abc as abc
import functools
import inspect
import sys
import typing
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._codec import Arguments, check_flat, pack
from ._errors import Mismatch
from ._hints import Scope, annotated_part, annotations_of, module_scope, resolve
from ._loaders import NONE, UNIONS, Builder, Either, Items, Loader, Reference, Schema
from ._models import dump, verify

if TYPE_CHECKING:
    from ._worker import Handler

AWAITABLES = (abc.Awaitable, abc.Coroutine)


class Converter:
    """Converts the values of one annotation. `subject` names a value in an error."""

    def __init__(self, loader: Loader, is_typed: bool, *, keeps_scalars: bool = False) -> None:
        self.loader, self.is_typed, self.keeps_scalars = loader, is_typed, keeps_scalars

    def load(self, value: Any, subject: str) -> Any:
        try:
            return self.loader.load(value)
        except Mismatch as error:
            if self.keeps_scalars and not isinstance(value, (dict, list)):
                return value
            raise error.at(subject) from error.__cause__
        except RecursionError:
            raise Mismatch("is nested too deeply", subject) from None

    def dump(self, value: Any, subject: str) -> Any:
        """Raises TypeError unless `load` would return the value from what this returns."""
        try:
            plain = dump(value, self.is_typed)
        except Mismatch as error:
            raise error.at(subject) from None
        owner, _, name = subject.rpartition(": ")
        check_flat(pack(plain, self.is_typed)["value"], owner, name, self.is_typed)
        verify(value, self.load(plain, subject), subject)
        return plain


def model_loader(hint: Any, scope: Scope, is_typed: bool) -> Loader | None:
    """None if the annotation has no model in it."""
    builder = Builder(is_typed)
    try:
        loader = builder.build(hint, scope, {})
    except (TypeError, NameError, RecursionError):  # An annotation need not be a type.
        return None
    return loader if builder.has_model else None


def members(hint: Any, scope: Scope) -> list[Any]:
    """The members of a union, or else the annotation itself, without `Awaitable` or `Annotated`."""
    if isinstance(hint := getattr(hint, "__forward_arg__", hint), str):
        hint = resolve(hint, scope)
        # With postponed annotations, a quoted annotation is text twice.
        hint = resolve(hint, scope) if isinstance(hint, str) else hint
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    if args and (origin in AWAITABLES or origin is typing.Annotated):
        return members(args[-1] if origin in AWAITABLES else args[0], scope)
    return list(args) if origin in UNIONS else [hint]


def item_loader(loader: Loader | None) -> Loader | None:
    """The loader of one item, from that of a batch function's list."""
    while isinstance(loader, Reference):
        loader = loader.target
    if isinstance(loader, Either):
        return next(filter(None, map(item_loader, loader.members)), None)
    return loader.item if isinstance(loader, Items) else None


def result_converter(
    hint: Any, scope: Scope, is_typed: bool, is_decorated: bool, is_batch: bool = False
) -> Converter | None:
    """A function may always return None, and a decorator may turn its result into text."""
    found = members(hint, scope)
    loader = model_loader(hint if len(found) > 1 else found[0], scope, is_typed)
    loader = item_loader(loader) if is_batch else loader
    if not loader:
        return None
    return Converter(Either([loader, NONE]), is_typed, keeps_scalars=is_decorated)


class Annotations:
    """The converters of a task's function. For a batch, they are those of one item."""

    def __init__(self, handler: Handler) -> None:
        is_typed, is_batch = handler.is_typed, handler.is_batch
        part = annotated_part(handler.function)
        hints, scope = annotations_of(part), module_scope(part)
        self.name, self.is_decorated = handler.name, handler.is_decorated and not is_batch
        returned = hints.get("return", Any)
        self.result = result_converter(returned, scope, is_typed, handler.is_decorated, is_batch)
        parameters = list(handler.inner.parameters.values())
        self.converters: dict[str, Converter] = {}
        for one in parameters[:1] if is_batch else parameters:
            loader = model_loader(hints.get(one.name, Any), scope, is_typed)
            if loader := item_loader(loader) if is_batch else loader:
                loader = Either([loader, NONE]) if one.default is None else loader
                # A decorator may supply this argument, or replace an id with its object.
                converter = Converter(loader, is_typed, keeps_scalars=self.is_decorated)
                self.converters[one.name] = converter
        self.positional = [one for one in parameters if one.kind <= one.POSITIONAL_OR_KEYWORD]
        named = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
        self.keywords = {one.name for one in parameters if one.kind in named}
        by_kind = {one.kind: one.name for one in parameters}
        self.rest = by_kind.get(inspect.Parameter.VAR_POSITIONAL, "")
        self.rest_keywords = by_kind.get(inspect.Parameter.VAR_KEYWORD, "")

    def convert(
        self,
        change: Callable[[Converter, Any, str], Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        first: int,
    ) -> Arguments:
        def converted(value: Any, parameter: str, name: str) -> Any:
            converter = self.converters.get(parameter)
            subject = f"{self.name}(): argument {name}"
            return change(converter, value, subject) if converter else value

        names = [one.name for one in self.positional[first:]]
        names += [self.rest] * (len(args) - len(names))
        unfilled = self.positional[first + len(args) :]
        # If a decorator supplies a positional argument, the positions of the others are unknown.
        is_shifted = any(one.default is one.empty and one.name not in kwargs for one in unfilled)
        if not (self.is_decorated and is_shifted):
            args = [converted(value, name, name) for value, name in zip(args, names)]
        return args, {
            name: converted(value, name if name in self.keywords else self.rest_keywords, name)
            for name, value in kwargs.items()
        }

    def dump(self, args: Sequence[Any], kwargs: Mapping[str, Any], first: int = 0) -> Arguments:
        """`first` is the number of arguments that precede `args`. Raises TypeError."""
        if not self.converters:
            return args, kwargs
        return self.convert(Converter.dump, args, kwargs, first)

    def load(self, args: Sequence[Any], kwargs: Mapping[str, Any], first: int = 0) -> Arguments:
        """`first` is the number of arguments that precede `args`. Raises Mismatch."""
        if not self.converters:
            return args, kwargs
        return self.convert(Converter.load, args, kwargs, first)

    def schema(self, parameter: str) -> Schema:
        converter = self.converters.get(parameter)
        return converter.loader.schema(0) if converter and not self.is_decorated else {}


@functools.lru_cache(maxsize=1024)
def returned_by(hint: Any, module: str, is_typed: bool, is_decorated: bool) -> Converter | None:
    scope = getattr(sys.modules.get(module), "__dict__", {})
    return result_converter(hint, scope, is_typed, is_decorated)


def step_converter(function: Callable[..., Any], is_typed: bool) -> Converter | None:
    """The converter of a step's result. Functions with the same annotation share it."""
    try:
        part = annotated_part(function)
        hint = annotations_of(part).get("return")
    except (ValueError, AttributeError):  # A proxy, as for RPC, may have every attribute.
        return None
    if hint is None:
        return None
    is_decorated = hasattr(function, "__wrapped__")
    try:
        return returned_by(hint, getattr(part, "__module__", ""), is_typed, is_decorated)
    except TypeError:  # The annotation cannot be hashed.
        return result_converter(hint, module_scope(part), is_typed, is_decorated)


def signal_converter(hint: Any) -> Converter:
    """The caller has asked for this type, so it is enforced even without a model."""
    return Converter(Builder(False).build(hint, {}, {}), False)
