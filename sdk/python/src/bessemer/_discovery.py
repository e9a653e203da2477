"""Finds an application's functions, for `bessemer.describe` and for `serve`."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable
from types import FunctionType
from typing import Any

from ._callables import original
from ._errors import ConfigurationError
from ._functions import Function, deployed_elsewhere
from ._worker import Handler


def is_defined_here(value: object) -> bool:
    # `isinstance` would evaluate lazy objects, such as Django's settings.
    return type(value) is Function and value.__wrapped__ is not deployed_elsewhere


def location(function: Callable[..., Any]) -> dict[str, Any]:
    """The `file` and `line` of a task function. A callable object has neither."""
    code = getattr(original(function), "__code__", None)
    if code is None:
        return {}
    file = os.path.realpath(code.co_filename)
    with contextlib.suppress(ValueError):  # On Windows, the file may be on another drive.
        file = os.path.relpath(file)
    return {"file": file, "line": code.co_firstlineno}


def place(function: Callable[..., Any]) -> str:
    found = location(function)
    return "{file}:{line}".format_map(found) if found else repr(original(function))


def arguments_of(function: Function[..., Any, Any]) -> dict[str, Any]:
    """The field `arguments` of its description, which a hook lacks."""
    described = function._handler.describe_arguments()
    return {"arguments": described} if described else {}


def with_hooks(values: Iterable[tuple[str, Any]]) -> list[tuple[str, Any]]:
    """The hooks come last, so that a label under which one was listed goes first."""
    listed = list(values)
    jobs = [value for _, value in listed if is_defined_here(value)]
    return listed + [hook for job in jobs for hook in job._hooks.values()]


def collect(values: Iterable[tuple[str, Any]]) -> dict[str, tuple[str, Function[..., Any, Any]]]:
    """Picks the task functions out of values that are labelled, as in `module.attribute`.

    Returns each function and hook with its first label, by name. Raises ConfigurationError.
    """
    found: dict[str, tuple[str, Function[..., Any, Any]]] = {}
    for label, value in with_hooks(values):
        if type(value) is FunctionType and isinstance(vars(value).get("_handler"), Handler):
            attribute = label.rpartition(".")[2]
            raise ConfigurationError(
                f"{place(value)}: put @bessemer.task above the other decorators of {attribute}"
            )
        if not is_defined_here(value):
            continue
        _, first = found.setdefault(value.name, (label, value))
        if first._handler is not value._handler:
            raise ConfigurationError(
                f"{place(value)}: the name {value.name} is also used at {place(first)}. "
                'Rename one with @bessemer.task(name="...").'
            )
    return found
