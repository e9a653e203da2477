"""Emits the Node SDK's types, and a function for each operation that builds its request."""

import json
import re

from model import Api, Operation, Schema, references, without_null

HEADER = "// Generated from proto/ by `./dev fix`. Do not edit.\n"
IMPORTS = """/** @import * as schemas from "./schemas.js" */
/** @import { Request } from "./client.js" */
/** @import { Response } from "./http.js" */
"""
SCALARS = {"string": "string", "integer": "number", "number": "number", "boolean": "boolean"}


def annotation(schema: Schema) -> str:
    schema, nullable = without_null(schema)
    if "$ref" in schema:
        text = references(schema)[0]
    elif "enum" in schema:
        text = " | ".join(map(json.dumps, schema["enum"]))
    elif schema["type"] == "array":
        text = f"Array<{annotation(schema['items'])}>"
    elif schema["type"] == "object":
        text = f"Record<string, {annotation(schema['additionalProperties'])}>"
    else:
        text = SCALARS[schema["type"]]
    return f"{text} | null" if nullable else text


def interface(name: str, schema: Schema) -> str:
    fields = (
        f"  {key}{'' if key in schema.get('required', ()) else '?'}: {annotation(value)};\n"
        for key, value in schema["properties"].items()
    )
    return f"export interface {name} {{\n{''.join(fields)}}}\n"


def function(operation: Operation) -> str:
    name = operation.name
    parts = {}
    if operation.body or operation.has_raw_body:
        parts["body"] = f"schemas.{name}Request" if operation.body else "Uint8Array"
    if operation.query:
        parts["query"] = f"schemas.{name}Query"
    parameters = dict.fromkeys(operation.path_parameters, "string") | parts
    path = re.sub(r"\{(\w+)\}", r"${encodeURIComponent(\1)}", operation.path)
    fields = [f'method: "{operation.method}"', f"path: `{path}`", *parts]
    if not operation.response:
        fields.append("raw: true")
    response = f"schemas.{operation.response}" if operation.response else "Response"
    signature = ", ".join(parameters) + (" = {}" if operation.query else "")
    lines = [
        "/**",
        *(f" * @param {{{kind}}} {parameter}" for parameter, kind in parameters.items()),
        f" * @returns {{Request<{response}>}}",
        " */",
        f"exports.{name[0].lower()}{name[1:]} = ({signature}) => ({{",
        *(f"  {field}," for field in fields),
        "});\n",
    ]
    return "\n".join(lines)


def emit(api: Api) -> dict[str, str]:
    schemas = dict(api.schemas)
    # The API lets some requests name the function elsewhere, but the SDK's tasks always have it.
    for name in "NewTask", "NewTaskGroupMember":
        properties = schemas[name]["properties"] | {"code": {"type": "string"}}
        required = [*schemas[name].get("required", ()), "code"]
        schemas[name] = {"properties": properties, "required": required}
    for one in api.operations:
        if one.body:
            schemas[f"{one.name}Request"] = one.body
        if one.query:
            schemas[f"{one.name}Query"] = {"properties": one.query}
    types = (interface(*one) for one in schemas.items())
    functions = map(function, api.operations)
    return {
        "sdk/node/lib/schemas.d.ts": "\n".join([HEADER, *types]),
        "sdk/node/lib/operations.js": "\n".join([HEADER, IMPORTS, *functions]),
    }
