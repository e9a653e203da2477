"""Emits the task settings of both SDKs and the console: their types, checks and API fields."""

import json
import re
import textwrap
from collections.abc import Iterable, Mapping

import typescript
from model import Api, Schema, Setting, without_null

HEADER = "Generated from crates/deploy/src/keys.rs by sdk/generate. Do not edit."
# The order shows in `describe` and in errors. The other settings follow in the manifest's order.
SDK_FIRST = "retries retry_delay retry_delay_max timeout priority pool memory_mib warm_min".split()
UNBOUNDED = 2**32 - 1
# The console leaves higher maxima, and those of durations, to the server and its quotas.
INPUT_COUNT_MAX = 10_000

PYTHON_DURATION = 'Seconds, a timedelta, or text such as "30s".'
PYTHON_TYPES = {
    "flag": "bool",
    "count": "int",
    "number": "float",
    "duration": "Duration",
    "text": "str",
    "rate": "str",
    "list": "list[str]",
}
# The type, and the check in options.js.
NODE_TYPES = {
    "flag": ("boolean", "FLAG"),
    "count": ("number", "COUNT"),
    "number": ("number", "NUMBER"),
    "duration": ("number", "DURATION"),
    "text": ("string", "NAME"),
    "rate": ("string", "NAME"),
    "list": ("readonly string[]", "NAMES"),
}
INPUT_TYPES = {
    "flag": "checkbox",
    "count": "number",
    "number": "number",
    "duration": "duration",
    "text": "text",
    "rate": "text",
    "choice": "select",
}


def key_with_unit(setting: Setting) -> str:
    return f"{setting.key}_ms" if setting.kind == "duration" else setting.key


def node_name(setting: Setting) -> str:
    return re.sub("_(.)", lambda match: match[1].upper(), key_with_unit(setting))


def documentation(setting: Setting, duration_unit: str) -> str:
    sentences = [setting.help]
    if setting.kind == "duration":
        sentences.append(duration_unit)
    elif setting.bounds:
        low, high = setting.bounds
        sentences.append(f"At least {low}." if high == UNBOUNDED else f"From {low} to {high:,}.")
    return " ".join([*sentences, setting.sdk_note or ""])


def python_dict(entries: Mapping[str, object]) -> str:
    lines = (f'    "{key}": {json.dumps(value)},\n' for key, value in entries.items())
    return f"{{\n{''.join(lines)}}}"


def javascript_object(entries: Iterable[tuple[str, str]]) -> str:
    return "{\n" + "".join(f"  {key}: {value},\n" for key, value in entries) + "}"


def python_module(settings: list[Setting]) -> str:
    members = ""
    for one in settings:
        kind = f"Literal{json.dumps(one.words)}" if one.words else PYTHON_TYPES[one.kind]
        kind = "str | Limit | Sequence[str | Limit]" if one.key == "limit" else kind
        text = "\n    ".join(textwrap.wrap(documentation(one, PYTHON_DURATION), 90))
        members += f'    {one.key}: {kind}\n    """{text}"""\n'
    kinds = {one.key: one.words or one.kind for one in settings}
    renamed = {key_with_unit(one): one.path for one in settings if not one.is_limit}
    return f'''# {HEADER}
# fmt: off
"""The settings of `task`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, TypedDict

from ._limits import Limit
from ._values import Duration


class Settings(TypedDict, total=False):
    """The settings of a function, which a worker or `bessemer deploy` applies."""

    name: str
    """The function's name in the project, where it must be unique. Default: its Python name."""
    codec: Literal["json", "typed"]
    """With "typed", datetime, date, UUID, Decimal, bytes and registered types are allowed."""
    retry_on: type[BaseException] | tuple[type[BaseException], ...]
    """Only these exceptions, and Retry, use the function's retries. Default: all."""
    soft_timeout: Duration
    """Raises SoftTimeout inside the function after this time. It must be below timeout."""
{members}

# The kind of each value, or the words that it may be.
SETTING_KINDS: dict[str, str | list[str]] = {python_dict({"name": "text", **kinds})}
# The fields of PutCode that are not named as their settings.
RENAMED = {python_dict({key: field for key, field in renamed.items() if key != field})}
# The fields of its `limits`.
LIMITS = {python_dict({key_with_unit(one): one.field for one in settings if one.is_limit})}
'''


def node_types(settings: list[Setting]) -> str:
    names = {one.key: node_name(one) for one in settings}
    members = batch_members = ""
    for one in settings:
        kind = " | ".join(map(json.dumps, one.words)) or NODE_TYPES[one.kind][0]
        kind = "string | Limit | readonly (string | Limit)[]" if one.key == "limit" else kind
        text = documentation(one, "In milliseconds.")
        text = re.sub(r"\w+_\w+", lambda match: names.get(match[0], match[0]), text)
        text = "\n   * ".join(textwrap.wrap(text, 90))
        name = names[one.key]
        member = f"  /** {text} */\n  {name}{'' if one.key == 'batch' else '?'}: {kind};\n"
        # They change the function's signature, so they select another overload of `task`.
        if one.key in ("batch", "batch_wait"):
            batch_members += member
            member = f"  /** See `BatchSettings`. */\n  {name}?: never;\n"
        members += member
    return f"""// {HEADER}

import type {{ Limit }} from "./api.js";

/** The settings of a function. A worker or `bessemer deploy` applies them. */
export interface TaskSettings {{
  /** With "typed", a Date, a Buffer, a TypedValue and registered types are allowed. */
  codec?: "json" | "typed";
  /** Only errors of these classes, and Retry, use the function's retries. Default: all. */
  retryOn?: readonly {{ prototype: Error }}[];
  /** Aborts `current().signal` with a SoftTimeout after this time. It must be below timeoutMs. */
  softTimeoutMs?: number;
  /** See `SchemaSettings`. */
  args?: never;
{members}}}

/** The settings of a function that takes the items of several jobs in one call. */
export interface BatchSettings extends Omit<TaskSettings, "batch" | "batchWaitMs"> {{
{batch_members}}}
"""


def node_module(settings: list[Setting]) -> str:
    def check(one: Setting) -> str:
        return f"oneOf({json.dumps(one.words)})" if one.words else NODE_TYPES[one.kind][1]

    def fields(is_limit: bool) -> str:
        chosen = (one for one in settings if one.is_limit == is_limit)
        return f"({javascript_object((one.field, f'given.{node_name(one)}') for one in chosen)})"

    checks = javascript_object((node_name(one), f"options.{check(one)}") for one in settings)
    return f"""// {HEADER}

const options = require("./options.js");

/** @import {{ BatchSettings, TaskSettings }} from "./api.js" */

exports.SETTINGS = {checks};

/** The fields of PutCode, without `limits`. @param {{TaskSettings | BatchSettings}} given */
exports.codeFields = (given) => {fields(is_limit=False)};

/** The fields of `limits`. @param {{TaskSettings | BatchSettings}} given */
exports.limitFields = (given) => {fields(is_limit=True)};
"""


def console_input(setting: Setting) -> str:
    props: dict[str, object] = {"label": setting.label, "type": INPUT_TYPES[setting.kind]}
    if setting.bounds:
        low, high = setting.bounds
        if setting.kind == "count" or low > 0:
            props["min"] = low
        if setting.kind == "count" and high <= INPUT_COUNT_MAX:
            props["max"] = high
    if setting.kind == "number":
        props |= {"min": 0, "step": "any"}
    if setting.words:
        props["options"] = setting.words
    if setting.placeholder:
        props["placeholder"] = setting.placeholder
    return f"{{ {', '.join(f'{key}: {json.dumps(value)}' for key, value in props.items())} }}"


def console_module(api: Api) -> str:
    def properties(fields: dict[str, Schema]) -> str:
        return "\n".join(
            f" * @property {{{typescript.annotation(without_null(schema)[0])}}} [{name}]"
            for name, schema in fields.items()
        )

    def inputs(fields: dict[str, Schema]) -> str:
        chosen = (one for one in api.settings if one.label and one.field in fields)
        return javascript_object((one.field, console_input(one)) for one in chosen)

    return f"""// {HEADER}

/**
 * @typedef {{import("../tasks/common.js").Destination}} TaskDestination
 * @typedef {{{{label: string, type: string, min?: number, max?: number, options?: string[],
 *   step?: string, placeholder?: string}}}} Input The props of a `Field`. The first option is
 *   the default.
 */

/**
 * @typedef {{object}} Settings
{properties(api.revision_fields)}
 */

/**
 * @typedef {{object}} Limits
{properties(api.limit_fields)}
 */

/** The plain settings of a revision, by API field. @type {{Record<string, Input>}} */
export const SETTING_INPUTS = {inputs(api.revision_fields)};

/** The limits of a code package, by API field. @type {{Record<string, Input>}} */
export const LIMIT_INPUTS = {inputs(api.limit_fields)};
"""


def check_row(setting: Setting, api: Api) -> None:
    fields = api.limit_fields if setting.is_limit else api.revision_fields
    if setting.field not in fields:
        raise ValueError(f"Setting {setting.key}: PutCode has no {setting.path}. Add it in proto/.")
    if (setting.kind == "duration") != setting.field.endswith("_ms"):
        raise ValueError(f"Setting {setting.key}: a field ends in _ms exactly if it is a duration.")


def emit(api: Api) -> dict[str, str]:
    for one in api.settings:
        check_row(one, api)
    offered = {one.key: one for one in api.settings if one.sdk_note is not None}
    settings = [offered[key] for key in dict.fromkeys([*SDK_FIRST, *offered])]
    return {
        "sdk/python/src/bessemer/_settings.py": python_module(settings),
        "sdk/node/lib/settings.js": node_module(settings),
        "sdk/node/lib/task-settings.d.ts": node_types(settings),
        "crates/console/assets/pages/code/inputs.js": console_module(api),
    }
