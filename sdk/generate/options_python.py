"""Emits the options of a task for the Python SDK: their types, kinds, fields and refusals."""

import json
import textwrap

from model import Api, Option
from settings import PYTHON_DURATION, python_dict

HEADER = "Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit."
# By kind: the type, and the check in _options.py.
KINDS = {
    "flag": ("bool", "flag"),
    "duration": ("Duration", "duration"),
    "delay": ("Duration | datetime", "delay"),
    "identifier": ("str | int | UUID", "identifier"),
    "text": ("str", "string"),
    "serial": ("int", "serial"),
    "cost": ("int | Mapping[Limit, int] | Mapping[str, int]", "cost"),
    "priority": ("Priority", ["low", "medium", "high"]),
    "trace": ("str", "string"),
}
# By the option's name, or else by its kind.
NOTES = {
    "accept_unknown": "A task of an imported function always does. Default: the client's setting.",
    "reference": "`TaskHandle.find` takes it.",
    "duration": PYTHON_DURATION,
    "delay": f"{PYTHON_DURATION} A datetime with a time zone or an HTTP date also works.",
    "cost": "For that, pass a dict.",
}
WAYS = ("Member", "Callback", "OneTimeSchedule", "Schedule")


def member(option: Option) -> str:
    meaning, word, default = option.help.partition("Default: ")
    note = NOTES.get(option.name) or NOTES.get(option.kind, "")
    text = " ".join(f"{meaning} {note} {word}{default}".split())
    text = "\n    ".join(textwrap.wrap(text, 90))
    return f'    {option.name}: {KINDS[option.kind][0]} | None\n    """{text}"""\n'


def refusals(options: list[Option], way: str) -> str:
    entries = python_dict({one.field: one.refusals[way] for one in options if way in one.refusals})
    return textwrap.indent(f'"{way}": {entries},\n', "    ")


def emit(api: Api) -> dict[str, str]:
    offered = [one for one in api.options if one.is_offered]
    fields = [one.field for one in api.options] + ["limit_costs"]
    others = api.schemas["NewTask"]["properties"].keys() - {"code", "payload", "payload_base64"}
    assert others == set(fields), "each field of NewTask needs a row in task_option.rs"
    stored = "".join(f'    "{field}",\n' for field in fields if field != "retry_of")
    kinds = {one.name: KINDS[one.kind][1] for one in offered}
    module = f'''# {HEADER}
# fmt: off
# ruff: noqa: E501
"""The options of a task, which every way of creating one takes."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Literal, TypedDict

from ._limits import Limit
from ._values import Duration

if TYPE_CHECKING:
    from uuid import UUID

Priority = Literal{json.dumps(KINDS["priority"][1])}
WayIn = Literal{json.dumps(WAYS)}


class TaskOptions(TypedDict, total=False):
{"".join(map(member, offered))}

# The kind of each value, or the words that it may be.
TASK_OPTION_KINDS: dict[str, str | list[str]] = {python_dict(kinds)}
# By way in, and then by field of NewTask: why the option has no meaning there.
REFUSALS: dict[WayIn, dict[str, str]] = {{
{"".join(refusals(api.options, way) for way in WAYS)}}}
# The options that an outbox's row may hold. `retry_of` would use the rights of the sweeper.
OUTBOX_FIELDS = {{
{stored}}}
'''
    return {"sdk/python/src/bessemer/_task_options.py": module}
