"""Emits the options of a task for the Node SDK and the console: types, checks and refusals."""

import json
import re
import textwrap

from model import Api, Option
from settings import javascript_object

HEADER = "// Generated from crates/model/src/work/task_option.rs by sdk/generate. Do not edit."
# By kind: the type, and the check in options.js.
KINDS = {
    "flag": ("boolean", "FLAG"),
    "duration": ("number", "DURATION"),
    "delay": ("number", "DELAY"),
    "identifier": ("string", "NAME"),
    "text": ("string", "NAME"),
    "serial": ("number | bigint", "SERIAL"),
    "cost": ("number | Readonly<Record<string, number>>", "COST"),
    "priority": ("Priority", "PRIORITY"),
    "trace": ("string", "HEADER"),
}
NOTES = {
    "duration": "In milliseconds.",
    "delay": "In milliseconds. A negative value means no delay.",
    "serial": "Give an integer above `Number.MAX_SAFE_INTEGER` as a `bigint`. `status()` shows "
    "such a number rounded.",
    "cost": "An object names shared limits, as in `{ [tokens.name]: 1800 }`.",
}
# For these, the empty string means none. For any other option, it is probably a mistake.
MAY_BE_EMPTY = ("key", "label")
WAYS = ("Member", "Callback", "OneTimeSchedule", "Schedule")


def node_name(option: Option) -> str:
    return re.sub("_(.)", lambda match: match[1].upper(), option.field)


def types(offered: list[Option]) -> str:
    members = ""
    for one in offered:
        text = "\n   * ".join(textwrap.wrap(f"{one.help} {NOTES.get(one.kind, '')}", 90))
        members += f"  /** {text} */\n  {node_name(one)}?: {KINDS[one.kind][0]};\n"
    return f"""{HEADER}

import type {{ Priority, RequestOptions }} from "./api.js";

/**
 * The options of one job, as in `quote.options({{ key: "acme" }}).submit(2)`. They also apply in a
 * group, a wait, a schedule and an outbox. One that has no meaning there throws with the reason.
 */
export interface SubmitOptions extends RequestOptions {{
{members}  /** The task's name in a group. */
  member?: string;
}}
"""


def fields(option: Option) -> list[tuple[str, str]]:
    """The fields of NewTask for an option, each with the expression of its value."""
    value = f"given.{node_name(option)}"
    if option.kind == "cost":
        return [
            (option.field, f'typeof {value} === "object" ? undefined : {value}'),
            ("limit_costs", f'typeof {value} === "object" ? {{ ...{value} }} : undefined'),
        ]
    if option.kind == "serial":
        # Requests are written by `stringify`, which keeps all digits of a bigint.
        return [(option.field, f"/** @type {{number | undefined}} */ ({value})")]
    return [(option.field, f"{value} || undefined" if option.kind == "flag" else value)]


def module(api: Api) -> str:
    options = api.options
    offered = [one for one in options if one.is_offered]
    checks = javascript_object(
        (node_name(one), f"options.{'TEXT' if one.name in MAY_BE_EMPTY else KINDS[one.kind][1]}")
        for one in offered
    )
    mapping = javascript_object(field for one in offered for field in fields(one))
    refusals = {
        way: {one.field: one.refusals[way] for one in options if way in one.refusals}
        for way in WAYS
    }
    stored = [name for one in options if one.name != "retry_of" for name, _ in fields(one)]
    (invoke,) = (one for one in api.operations if one.name == "InvokeCode")
    return f"""{HEADER}

const options = require("./options.js");

/** @import {{ SubmitOptions }} from "./api.js" */

exports.TASK_OPTIONS = {checks};

/** The fields of NewTask. @param {{SubmitOptions}} given */
exports.taskFields = (given) => ({mapping});

/** By way in and then by field of NewTask: why the option has no meaning there. */
exports.REFUSALS = {json.dumps(refusals, indent=2)};

/** The options that an outbox's row may hold. `retry_of` would use the sweeper's rights. */
exports.OUTBOX_FIELDS = {json.dumps(stored, indent=2)};

/** The options that InvokeCode also takes as parameters of their own. */
exports.INVOKE_PARAMETERS = {json.dumps([name for name in stored if name in invoke.query])};
"""


def console_module(offered: list[Option]) -> str:
    def row(one: Option) -> str:
        label = one.name.replace("_", " ").capitalize()
        props = {"field": one.field, "label": label, "kind": one.kind}
        rest = {"help": one.help.replace("`", ""), "refusedBy": sorted(one.refusals)}
        return ", ".join(f"{key}: {json.dumps(value)}" for key, value in (props | rest).items())

    rows = "".join(f"  {{ {row(one)} }},\n" for one in offered)
    return f"""{HEADER}

/**
 * @typedef {{object}} Option
 * @property {{string}} field In the API's NewTask.
 * @property {{string}} label
 * @property {{string}} kind
 * @property {{string}} help
 * @property {{string[]}} refusedBy The ways of creating a task for which it has no meaning.
 */

/** @type {{Option[]}} */
export const OPTION_ROWS = [
{rows}];
"""


def emit(api: Api) -> dict[str, str]:
    offered = [one for one in api.options if one.is_offered]
    return {
        "sdk/node/lib/submit-options.d.ts": types(offered),
        "sdk/node/lib/task-options.js": module(api),
        "crates/console/assets/pages/tasks/option-rows.js": console_module(offered),
    }
