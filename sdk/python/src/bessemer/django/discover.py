"""Importing this module sets Django up. Its attributes are then all functions of the project."""

from __future__ import annotations

import re
import sys
from importlib import import_module
from types import FunctionType, ModuleType
from typing import Any

from django.conf import settings
from django.utils.module_loading import autodiscover_modules

from .._functions import Function, deployed_elsewhere
from .._worker import Handler


def loaded_functions() -> dict[str, Any]:
    """By attribute names that are the same in every process.

    Includes duplicate names and functions under another decorator, which `describe` refuses.
    """
    found: dict[str, Any] = {}
    for module in [one for _, one in sorted(sys.modules.items()) if type(one) is ModuleType]:
        for value in list(vars(module).values()):
            # `isinstance` would evaluate lazy objects.
            is_function = type(value) is Function or type(value) is FunctionType
            handler = vars(value).get("_handler") if is_function else None
            if not isinstance(handler, Handler) or handler.function is deployed_elsewhere:
                continue
            key = "task_" + re.sub(r"\W", "__", handler.name)
            while found.setdefault(key, value)._handler is not handler:
                key += "_"
    return found


import_module(".setup", __package__)
autodiscover_modules("tasks")
# The views import whatever they submit.
if urls := getattr(settings, "ROOT_URLCONF", None):
    import_module(urls)
globals().update(loaded_functions())
