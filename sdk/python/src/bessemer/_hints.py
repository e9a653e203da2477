"""Resolves annotations that are text. A part that cannot be resolved becomes `Any`.

`typing.get_type_hints` fails as a whole for a name that is imported only for type checkers, and on
Python 3.9 for `X | None`. So this module walks the expression itself, and calls nothing in it.
"""

from __future__ import annotations

import ast
import builtins
import functools
import sys
from collections import ChainMap
from collections.abc import Callable, Mapping
from typing import Any, Union

from ._callables import original

Scope = Mapping[str, Any]


def evaluate(node: ast.expr, scope: Scope) -> Any:
    try:
        if isinstance(node, ast.Name):
            return scope[node.id] if node.id in scope else getattr(builtins, node.id)
        if isinstance(node, ast.Attribute):
            return getattr(evaluate(node.value, scope), node.attr)
        if isinstance(node, ast.Subscript):
            return evaluate(node.value, scope)[evaluate(node.slice, scope)]
        if isinstance(node, ast.Tuple):
            return tuple(evaluate(one, scope) for one in node.elts)
        if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr):
            return Union[evaluate(node.left, scope), evaluate(node.right, scope)]
        return ast.literal_eval(node)
    except Exception:
        return Any


def resolve(text: str, scope: Scope) -> Any:
    try:
        return evaluate(ast.parse(text.strip(), mode="eval").body, scope)
    except (SyntaxError, ValueError):
        return Any


def module_scope(owner: object) -> Scope:
    """The globals of the module that defines it, and its own type parameters."""
    module = sys.modules.get(getattr(owner, "__module__", ""))
    names = getattr(owner, "__globals__", None) or getattr(module, "__dict__", {})
    return ChainMap({one.__name__: one for one in getattr(owner, "__type_params__", ())}, names)


def class_scope(cls: type) -> Scope:
    """The attributes come last, because the default of a field `date: date` hides its type."""
    nested = {name: value for name, value in vars(cls).items() if isinstance(value, type)}
    return {**module_scope(cls), **nested, cls.__name__: cls}


def annotated_part(function: Callable[..., Any]) -> Any:
    """The function or the class that has the annotations of a callable."""
    found = original(function)
    while isinstance(found, functools.partial):
        found = original(found.func)
    found = getattr(found, "__func__", found)
    if isinstance(found, type) or hasattr(found, "__code__"):
        return found
    return original(type(found).__call__)


def annotations_of(part: Any) -> Mapping[str, Any]:
    """The annotations of an `annotated_part`, some of which may be text."""
    if isinstance(part, type):
        return {"return": part}
    if sys.version_info >= (3, 14) and hasattr(part, "__annotate__"):
        from annotationlib import Format, get_annotations

        return get_annotations(part, format=Format.FORWARDREF)
    return getattr(part, "__annotations__", {})
