"""Finds imports inside functions that the package cannot satisfy.

It runs in a copy of the package, in an interpreter without site-packages.
"""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType


def may_be_optional(node: ast.AST) -> bool:
    if isinstance(node, ast.Try):
        caught = [ast.unparse(one.type) if one.type else "Exception" for one in node.handlers]
        return any(word in str(caught) for word in ("Import", "ModuleNotFound", "Exception"))
    if isinstance(node, ast.With):
        return any("suppress(" in ast.unparse(item) for item in node.items)
    return isinstance(node, ast.If)


def required_imports(node: ast.AST) -> Iterator[tuple[str, int]]:
    if isinstance(node, ast.Import):
        yield from ((alias.name, node.lineno) for alias in node.names)
    elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
        yield node.module, node.lineno
    elif not isinstance(node, ast.expr) and not may_be_optional(node):
        for child in ast.iter_child_nodes(node):
            yield from required_imports(child)


def missing_imports(source: str) -> Iterator[str]:
    """Warnings for the loaded modules that come from the directory `source`."""
    known = {*sys.modules, *getattr(sys, "stdlib_module_names", ())}
    for module in [one for one in list(sys.modules.values()) if type(one) is ModuleType]:
        file = os.path.realpath(str(vars(module).get("__file__")))
        file = file.removeprefix(os.getcwd() + os.sep)
        if os.path.isabs(file) or not file.endswith(".py") or not Path(source, file).is_file():
            continue
        for dotted, line in required_imports(ast.parse(Path(file).read_bytes())):
            name = dotted.partition(".")[0]
            if name not in known and not find_spec(name):
                yield (
                    f"{file}:{line}: {name} is not in the package; "
                    "add it to the dependencies unless the runners have it"
                )
