"""The functions that were passed to `serve`, and the `hello` frame that announces them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from types import ModuleType
from typing import Any

from .._discovery import arguments_of, collect, is_defined_here, location
from .._errors import ConfigurationError
from .._functions import DEFINED, EXTRA_POOLS, Function
from .._options import manifest_settings
from .._runtime.context import Context
from .._runtime.functions import Functions

CONCURRENCY_MAX = 1000


class Announced(Functions):
    def __init__(self, given: Iterable[object], concurrency: int | None) -> None:
        super().__init__(is_deployed=False)
        is_count = type(concurrency) is int and 1 <= concurrency <= CONCURRENCY_MAX
        if not (concurrency is None or is_count):
            raise ValueError(
                f"concurrency must be a whole number from 1 to {CONCURRENCY_MAX:,}, "
                f"not {concurrency!r}"
            )
        if isinstance(given, str) or not isinstance(given, Iterable):
            raise TypeError(f"Expected a list of task functions or modules, not {given!r}.")
        self.concurrency = concurrency
        self.by_name = {name: one for name, (_, one) in collect(labelled(given)).items()}
        self.by_any_name = {name: one for one in self.by_name.values() for name in one._names()}
        self.by_any_name.update(self.by_name)
        if not self.by_name:
            others = ", ".join(sorted({str(one.__module__) for one in DEFINED.values()}))
            raise ConfigurationError(
                "There is no function to serve. Pass functions that have @bessemer.task, "
                f"or modules that define such functions{others and f', such as {others}'}."
            )

    def hello(self) -> dict[str, Any]:
        fields: dict[str, Any] = {"functions": list(map(announcement, self.by_name.values()))}
        if self.concurrency:
            fields["concurrency"] = self.concurrency
        if EXTRA_POOLS:
            fields["pools"] = sorted(EXTRA_POOLS)
        return fields

    def name_of(self, meta: dict[str, Any]) -> str:
        name: str = meta["function"]
        return name

    def load(self, name: str) -> Callable[[Any, Context], Any]:
        return self.by_any_name[name]._handler.handle

    def load_shared(self, name: str) -> tuple[Callable[[Any, Context], Any], bool]:
        return self.load(name), self.by_any_name[name]._handler.is_async


def labelled(given: Iterable[object]) -> Iterator[tuple[str, object]]:
    for one in given:
        if isinstance(one, ModuleType):
            yield from list(vars(one).items())
        elif is_defined_here(one):
            yield "", one
        elif isinstance(one, Function):
            raise TypeError(f"Cannot serve {one.name}: bessemer.function() gives it no code.")
        else:
            remedy = " Wrap it in bessemer.task(...)." if callable(one) else ""
            raise TypeError(f"Cannot serve {one!r}: it is not a task function or a module.{remedy}")


def announcement(function: Function[..., Any, Any]) -> dict[str, Any]:
    fields = {"name": function.name, "settings": manifest_settings(function._settings)}
    fields.update(arguments_of(function))
    where = location(function)
    # Code from `python -c` or a notebook has no file that the worker could read.
    return {**fields, **where} if os.path.isfile(where.get("file", "")) else fields
