"""Emits the Python SDK's types, and a function for each operation that builds its request."""

import json
import re
import textwrap

from model import Api, Operation, Schema, references, without_null

HEADER = """# Generated from proto/ by `./dev fix`. Do not edit.
# fmt: off
"""
TYPES = '''"""The JSON objects of the HTTP API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, TypedDict

if TYPE_CHECKING:
    from typing_extensions import NotRequired
'''
OPERATIONS = '''"""Builds the requests of the HTTP API."""

from __future__ import annotations

from . import _schemas as schemas
from ._request import Request, segment
'''
SCALARS = {"string": "str", "integer": "int", "number": "float", "boolean": "bool"}
POSTED_READS = {"CreateStreamUrl", "ReadReferences"}
# Writes that need no idempotency key, because repeating one is harmless.
REPEATABLE = {"Redrive", "ReportOutbox", "SendOutboxRows"}


def annotation(schema: Schema, prefix: str = "") -> str:
    schema, nullable = without_null(schema)
    if "$ref" in schema:
        text = prefix + references(schema)[0]
    elif "enum" in schema:
        words = json.dumps(schema["enum"])[1:-1]
        lines = textwrap.indent(textwrap.fill(words, 92), " " * 8)
        text = f"Literal[{words}]" if len(words) < 50 else f"Literal[\n{lines}\n    ]"
        text = "str" if prefix else text
    elif schema["type"] == "array":
        text = f"list[{annotation(schema['items'], prefix)}]"
    elif schema["type"] == "object":
        text = f"dict[str, {annotation(schema['additionalProperties'], prefix)}]"
    else:
        text = SCALARS[schema["type"]]
    return f"{text} | None" if nullable else text


def typed_dict(name: str, schema: Schema) -> str:
    lines = []
    for key, value in schema["properties"].items():
        form = "{}" if key in schema.get("required", ()) else "NotRequired[{}]"
        lines.append(f"    {key}: {form.format(annotation(value))}")
    return "\n".join([f"class {name}(TypedDict):", *(lines or ["    pass"]), ""])


def function(operation: Operation) -> str:
    parameters = [f"{name}: str" for name in operation.path_parameters]
    path = re.sub(r"\{(\w+)\}", r"{segment(\1)}", operation.path)
    arguments = [f'"{operation.method}"', f'f"{path}"' if parameters else f'"{path}"']
    if operation.body or operation.has_raw_body:
        body = f"schemas.{operation.name}Request" if operation.body else "bytes"
        parameters.append(f"body: {body}")
        arguments.append("body=body")
    if operation.query:
        parameters.append("*")
        for name, schema in operation.query.items():
            parameters.append(f"{name}: {annotation(schema, 'schemas.')} | None = None")
        items = "".join(f'            "{name}": {name},\n' for name in operation.query)
        arguments.append(f"query={{\n{items}        }}")
    if operation.takes_idempotency_key:
        parameters.append("idempotency_key: str | None = None")
        arguments.append("idempotency_key=idempotency_key")
    if operation.name in POSTED_READS:
        arguments.append("is_read=True")
    if not operation.response:
        arguments.append("raw=True")
    response = f"schemas.{operation.response}" if operation.response else "bytes"
    lines = [
        f"def {re.sub('(?<!^)(?=[A-Z])', '_', operation.name).lower()}(",
        *(f"    {one}," for one in parameters),
        f") -> Request[{response}]:",
        "    return Request(",
        *(f"        {one}," for one in arguments),
        "    )\n",
    ]
    return "\n".join(lines)


def emit(api: Api) -> dict[str, str]:
    for one in api.operations:
        is_read = one.method == "GET" or one.name in POSTED_READS
        needs_key = not is_read and one.name not in REPEATABLE
        assert one.takes_idempotency_key == needs_key, "the SDK retries every write"
    bodies = {f"{one.name}Request": one.body for one in api.operations if one.body}
    types = [typed_dict(*named) for named in {**api.schemas, **bodies}.items()]
    functions = map(function, api.operations)
    package = "sdk/python/src/bessemer"
    return {
        f"{package}/_schemas.py": "\n\n".join([HEADER + TYPES, *types]),
        f"{package}/_operations.py": "\n\n".join([HEADER + OPERATIONS, *functions]),
    }
