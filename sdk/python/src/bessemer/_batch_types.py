"""The types of a function that has `batch`. Only type checkers import this module."""

from __future__ import annotations

from collections.abc import Coroutine, Sequence
from typing import Any, Protocol, TypeVar, overload

from typing_extensions import Required, Self, Unpack

from ._functions import Function
from ._options import CallOptions
from ._settings import Settings

# An item, what a direct call returns, and an item's result.
T = TypeVar("T")
R = TypeVar("R")
V = TypeVar("V")
T_item = TypeVar("T_item")
R_co = TypeVar("R_co", covariant=True)
S_co = TypeVar("S_co", covariant=True)


class BatchSettings(Settings, total=False):
    batch: Required[int]  # type: ignore[misc]


class BatchFunction(Function[[T], R, V]):
    """A submit takes one item, and a direct call takes the list."""

    def __call__(self, items: list[T], /) -> R:  # type: ignore[override]
        raise NotImplementedError

    def options(self, **options: Unpack[CallOptions]) -> Self:
        raise NotImplementedError


class Batched(Protocol[T_item, R_co, S_co]):
    """Matches the return type twice: as a whole, and for the type of an item's result."""

    @overload
    def __call__(self, items: list[T_item], /) -> R_co: ...
    @overload
    def __call__(self, items: list[T_item], /) -> S_co: ...  # type: ignore[overload-cannot-match]


class BatchDecorator(Protocol):
    @overload
    def __call__(
        self, function: Batched[T, R, Coroutine[Any, Any, None] | None], /
    ) -> BatchFunction[T, R, None]: ...
    @overload
    def __call__(
        self, function: Batched[T, R, Coroutine[Any, Any, Sequence[V | BaseException]]], /
    ) -> BatchFunction[T, R, V]: ...
    @overload
    def __call__(
        self, function: Batched[T, R, Sequence[V | BaseException]], /
    ) -> BatchFunction[T, R, V]: ...
    @overload
    def __call__(
        self, function: Batched[T, R, Coroutine[Any, Any, Sequence[V | BaseException] | None]], /
    ) -> BatchFunction[T, R, V | None]: ...
    @overload
    def __call__(
        self, function: Batched[T, R, Sequence[V | BaseException] | None], /
    ) -> BatchFunction[T, R, V | None]: ...
