"""Finds out how a project prepares Django: runs its `manage.py`, and reads its other modules."""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from django.core.management import ManagementUtility

from .._errors import ConfigurationError

SETUP_CALLS = (
    "django.setup",
    "configurations.setup",
    "configurations.importer.install",
    "django.core.asgi.get_asgi_application",
    "django.core.wsgi.get_wsgi_application",
)


class NoCommand(ConfigurationError):
    """`manage.py` has returned without giving control to Django."""


class Prepared(BaseException):
    """Ends `manage.py` where it would run a command."""


def parse(path: Path) -> ast.Module:
    """A file that cannot be read counts as empty. Its import reports the error, if there is one."""
    try:
        return ast.parse(path.read_bytes())
    except (OSError, SyntaxError, ValueError):
        return ast.parse("")


def imported_names(tree: ast.Module) -> dict[str, str]:
    """The full path of each name that an import binds."""
    names = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            for one in node.names:
                names[one.asname or one.name] = f"{node.module}.{one.name}"
        elif isinstance(node, ast.Import):
            for one in node.names:
                top = one.name.partition(".")[0]
                names[one.asname or top] = one.name if one.asname else top
    return names


def full_path(node: ast.expr, names: dict[str, str]) -> str:
    """Empty unless the expression starts with an imported name."""
    first, dot, rest = ast.unparse(node).partition(".")
    return names[first] + dot + rest if first in names else ""


def calls_at_import(node: ast.AST) -> Iterator[ast.Call]:
    is_for_script = isinstance(node, ast.If) and "__main__" in ast.unparse(node.test)
    if is_for_script or isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
        return
    if isinstance(node, ast.Call):
        yield node
    for child in ast.iter_child_nodes(node):
        yield from calls_at_import(child)


def sets_django_up(module: str) -> bool:
    """Whether importing the module calls `django.setup()` or the like."""
    stems = [Path(root, *module.split(".")) for root in sys.path]
    files = (path for stem in stems for path in (stem / "__init__.py", Path(f"{stem}.py")))
    if not (file := next(filter(os.path.isfile, files), None)):
        return False
    tree = parse(file)
    names = imported_names(tree)
    return any(full_path(call.func, names) in SETUP_CALLS for call in calls_at_import(tree))


def run_script(script: Path, set_up: Callable[[], None]) -> None:
    """Runs `manage.py bessemer_serve`, with `set_up` in the place of that command."""

    def execute(_utility: object) -> None:
        set_up()
        raise Prepared

    path = str(script.absolute())
    plain, arguments = ManagementUtility.execute, sys.argv
    ManagementUtility.execute, sys.argv = execute, [str(script), "bessemer_serve"]
    try:
        exec(compile(script.read_bytes(), path, "exec"), {"__name__": "__main__", "__file__": path})
    except Prepared:
        return
    except SystemExit as exit:
        raise ConfigurationError(f"{script} exited before it started Django: {exit}") from exit
    finally:
        ManagementUtility.execute, sys.argv = plain, arguments
    raise NoCommand(
        f"{script} did not call Django's execute_from_command_line, so the settings are unknown. "
        "Name a module that calls django.setup() when it is imported, as in `bessemer worker boot`."
    )
