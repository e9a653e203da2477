"""`python -m bessemer.describe MODULE...` prints the modules' functions for `bessemer deploy`."""

from __future__ import annotations

import importlib
import json
import os
import sys
import traceback
from types import ModuleType
from typing import Any

from . import __version__
from ._config import DESCRIBING
from ._discovery import arguments_of, collect, is_defined_here, location
from ._errors import ConfigurationError
from ._functions import EXTRA_POOLS, Function
from ._imports import missing_imports
from ._runtime.threads import has_native_threads

SDK = os.path.dirname(os.path.abspath(__file__))


def is_application_file(path: str) -> bool:
    is_library = path.startswith(SDK + os.sep) or "site-packages" in path
    return path.startswith(os.getcwd() + os.sep) and not is_library


def load(module: str) -> dict[str, Any]:
    """The module's attributes. Exits with the file and line of an error."""
    try:
        return dict(vars(importlib.import_module(module)))
    except (Exception, SystemExit) as error:
        frames = traceback.extract_tb(error.__traceback__)
        places = [(one.filename, one.lineno) for one in frames if is_application_file(one.filename)]
        if isinstance(error, SyntaxError) and error.filename:
            places.append((error.filename, error.lineno))
        *callers, place = [f"{os.path.relpath(path)}:{line}" for path, line in places] or [module]
        trace = "".join(f"{caller}: called from here\n" for caller in callers)
        sys.exit(f"{trace}{place}: {type(error).__name__}: {error}")


def functions(modules: list[str]) -> list[dict[str, Any]]:
    values = ((f"{one}.{name}", value) for one in modules for name, value in load(one).items())
    try:
        found = collect(values)
    except ConfigurationError as error:
        sys.exit(str(error))
    return [
        {**about(one), "handler": handler, "settings": one._settings, **arguments_of(one)}
        for handler, one in found.values()
    ]


def about(function: Function[..., Any, Any]) -> dict[str, Any]:
    return {"name": function.name, "file": function.name, "line": 1, **location(function)}


def omitted(deployed: set[str]) -> list[dict[str, Any]]:
    """The functions of the other loaded modules."""
    found = {}
    for module in [one for one in list(sys.modules.values()) if type(one) is ModuleType]:
        for value in list(vars(module).values()):
            if is_defined_here(value):
                found[value.name] = {**about(value), "module": value.__wrapped__.__module__}
    return [fields for name, fields in sorted(found.items()) if name not in deployed]


def main() -> None:
    os.environ[DESCRIBING] = "1"
    sys.dont_write_bytecode = True
    sys.path.insert(0, os.getcwd())
    paths = [os.path.normpath(word).removesuffix(".py") for word in sys.argv[1:]]
    with os.fdopen(os.dup(1), "w") as output:
        os.dup2(2, 1)  # What the modules print must not corrupt the JSON.
        sys.stdout = sys.stderr
        if "_BESSEMER_PRELOAD" in os.environ:
            importlib.import_module("bessemer._preload").receive_offer(sys.argv[1:])
        found = functions([path.replace(os.sep, ".") for path in paths])
        sdk = {"version": __version__, "path": SDK}
        described: dict[str, Any] = {"version": 1, "runtime": "python", "sdk": sdk}
        described["functions"] = found
        if others := omitted({function["name"] for function in found}):
            described["omitted"] = others
        if EXTRA_POOLS:
            described["pools"] = sorted(EXTRA_POOLS)
        if source := os.environ.get("BESSEMER_DESCRIBE_SOURCE"):
            described["warnings"] = sorted(set(missing_imports(source)))
        outbox = sys.modules.get("bessemer.outbox._outbox")
        if outbox and outbox.SWEPT and os.environ.get("BESSEMER_WORKER") != "1":
            described["outbox_sweeper"] = "bessemer.outbox._deployed.sweep"
        if celery := sys.modules.get("bessemer.celery._entry"):
            more = celery.describe()
            described.update(more, functions=found + more["functions"])
        if os.environ.get("BESSEMER_WORKER") == "1" and not has_native_threads():
            described["worker"] = {**described.get("worker", {}), "has_green_threads": True}
        json.dump(described, output)
    if preload := sys.modules.get("bessemer._preload"):
        preload.serve_if_selected()


if __name__ == "__main__":
    try:
        main()
    except SystemExit as failure:
        print(failure, file=sys.__stderr__, flush=True)
        os._exit(1)
    # A normal exit would wait for the threads that the modules started.
    os._exit(0)
