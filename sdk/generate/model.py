"""The generator's input: the protos' OpenAPI document, and the manifest's task settings."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
SETTINGS = ROOT / "sdk/generate/settings.json"
DOCUMENT = ROOT / "crates/wire-core/generated/openapi.json"
OPERATIONS = (
    "SubmitTasks",
    "GetTask",
    "GetTaskResult",
    "InvokeCode",
    "GetInvocation",
    "CancelTask",
    "RetryTask",
    "SetProgress",
    "ListSteps",
    "SaveStep",
    "BeginWait",
    "SignalTask",
    "AppendStream",
    "ReadStream",
    "CreateStreamUrl",
    "CreateTaskGroup",
    "AddTaskGroupMembers",
    "GetTaskGroup",
    "ListTaskGroupMembers",
    "CancelTaskGroup",
    "RetryTaskGroup",
    "GetReference",
    "ReadReferences",
    "PutReference",
    "AddReferencePart",
    "ListReferenceParts",
    "CancelReference",
    "DeleteReference",
    "CreateSchedules",
    "GetSchedule",
    "UpdateSchedule",
    "PauseSchedule",
    "ResumeSchedule",
    "CancelSchedule",
    "ListSchedules",
    "RunSchedule",
    "DeleteSchedule",
    "PutQueue",
    "GetQueue",
    "Redrive",
    "PostMessages",
    "ReserveMessages",
    "AckMessages",
    "ExtendMessage",
    "ReleaseMessage",
    "BuryMessage",
    "ReportOutbox",
    "SendOutboxRows",
    "SetLimitKey",
    "SetCodeKey",
    "BackOff",
    "ListTasks",
    "DeleteTask",
    "BulkDeleteTasks",
)

Schema = dict[str, Any]


@dataclass(frozen=True)
class Operation:
    name: str
    description: str
    method: str
    path: str
    """Below `/v1/projects/{project}`, with `{name}` for each of `path_parameters`."""
    path_parameters: list[str]
    query: dict[str, Schema]
    body: Schema | None
    """The object schema of a JSON request body."""
    has_raw_body: bool
    response: str | None
    """The name of the response's schema, or None if the response is raw bytes."""
    takes_idempotency_key: bool


@dataclass(frozen=True)
class Setting:
    """A row of crates/deploy/src/keys.rs."""

    key: str
    path: str
    """In the JSON of PutCode: `NAME` or `limits.NAME`."""
    kind: str
    help: str
    bounds: Sequence[int] = ()
    """Minimum and maximum of a count, or of a duration in milliseconds."""
    words: Sequence[str] = ()
    sdk_note: str | None = None
    """None if the SDKs do not offer it."""
    label: str | None = None
    """None if the console has no plain input for it."""
    placeholder: str = ""

    @property
    def field(self) -> str:
        return self.path.removeprefix("limits.")

    @property
    def is_limit(self) -> bool:
        return self.field != self.path


@dataclass(frozen=True)
class Option:
    """An option of a new task: a row of crates/model/src/work/task_option.rs."""

    name: str
    field: str
    """In the JSON of NewTask."""
    kind: str
    is_offered: bool
    """Whether a caller of the SDKs can set it by `name`."""
    help: str
    refusals: dict[str, str]
    """The error message of each way in that refuses the option, such as `Schedule`."""


@dataclass(frozen=True)
class Api:
    operations: list[Operation]
    schemas: dict[str, Schema]
    """Those that the operations need. Each comes after the ones that it refers to."""
    settings: list[Setting]
    options: list[Option]
    revision_fields: dict[str, Schema]
    """The fields of PutCode that a revision stores."""
    limit_fields: dict[str, Schema]


def references(schema: object) -> list[str]:
    return re.findall(r'"#/components/schemas/(\w+)"', json.dumps(schema))


def without_null(schema: Schema) -> tuple[Schema, bool]:
    """The schema of the other values, and whether null is allowed."""
    if "anyOf" in schema:
        return schema["anyOf"][0], True
    if isinstance(schema.get("type"), list):
        return {**schema, "type": schema["type"][0]}, True
    return schema, False


def read_operation(path: str, method: str, source: Schema) -> Operation:
    def parameters(place: str) -> dict[str, Schema]:
        chosen = (one for one in source["parameters"] if one["in"] == place)
        # A message is sent as JSON text.
        return {
            one["name"]: (one["content"]["application/json"] if "content" in one else one)["schema"]
            for one in chosen
        }

    content = source.get("requestBody", {}).get("content", {})
    return Operation(
        name=source["operationId"],
        description=source["description"].partition(" Requires ")[0],
        method=method.upper(),
        path=path.removeprefix("/v1/projects/{project}"),
        path_parameters=[name for name in parameters("path") if name != "project"],
        query=parameters("query"),
        body=content.get("application/json", {}).get("schema"),
        has_raw_body="*/*" in content,
        response=next(iter(references(source["responses"])), None),
        takes_idempotency_key="Idempotency-Key" in parameters("header"),
    )


def load() -> Api:
    # The name of a nested message, such as `RedriveResponse.Entry`, must become an identifier.
    text = re.sub(r'(["/][A-Z]\w+)\.([A-Z]\w+")', r"\1\2", DOCUMENT.read_text(encoding="utf-8"))
    document = json.loads(text)
    sources = {
        source["operationId"]: (path, method, source)
        for path, methods in document["paths"].items()
        for method, source in methods.items()
    }
    schemas: dict[str, Schema] = {}

    def collect(source: object) -> None:
        for name in references(source):
            if name not in schemas:
                collect(document["components"]["schemas"][name])
                schemas[name] = document["components"]["schemas"][name]

    collect([sources[name] for name in OPERATIONS])
    components = document["components"]["schemas"]
    upload = read_operation(*sources["PutCode"]).body
    assert upload, "PutCode takes JSON"
    stored = components["Code"]["properties"].keys() - {"limits"}
    tables = json.loads(SETTINGS.read_bytes())
    return Api(
        operations=[read_operation(*sources[name]) for name in OPERATIONS],
        schemas=schemas,
        settings=[Setting(**row) for row in tables["settings"]],
        options=[Option(**row) for row in tables["options"]],
        revision_fields={name: one for name, one in upload["properties"].items() if name in stored},
        limit_fields=components["CodeLimits"]["properties"],
    )
