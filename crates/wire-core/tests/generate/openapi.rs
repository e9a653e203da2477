//! Writes the OpenAPI document of `/v1`. Comments of the protos become its descriptions.
//!
//! Requests and responses have different rules, so a message that occurs in both has two schemas.

use std::collections::BTreeSet;

use protox::prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::model::{Member, Operation, Place, comment, members, name_of, object, reachable, words};

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Request,
    Response,
}

struct Schemas<'a> {
    operations: &'a [Operation],
    /// Names of the messages that occur in requests.
    in_requests: BTreeSet<String>,
    named: Map<String, Value>,
}

fn described(mut schema: Value, description: String) -> Value {
    if !description.is_empty() {
        schema["description"] = description.into();
    }
    schema
}

fn nullable(mut schema: Value) -> Value {
    if schema.get("$ref").is_some() || schema.get("enum").is_some() {
        return json!({"anyOf": [schema, {"type": "null"}]});
    }
    schema["type"] = json!([schema["type"], "null"]);
    schema
}

/// Whether every response has the member.
pub fn is_always_present(member: &Member) -> bool {
    let options = &member.options;
    let is_optional = member.field.supports_presence() && !options.flag("absent_as_null");
    let may_be_omitted = options.flag("omit_empty") || options.text("only_with").is_some();
    !is_optional && !may_be_omitted && !matches!(member.field.kind(), Kind::Bytes | Kind::Enum(_))
}

impl Schemas<'_> {
    fn value(&mut self, member: &Member, side: Side) -> Value {
        // Generators know no unsigned formats, and would fall back to 32 bits with a sign.
        let unsigned =
            |max: u64| json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": max});
        let one = match member.kind() {
            Kind::Bool => json!({"type": "boolean"}),
            Kind::Double => json!({"type": "number"}),
            Kind::Uint32 => unsigned(u32::MAX.into()),
            Kind::Uint64 => unsigned(u64::MAX),
            Kind::Int64 => json!({"type": "integer", "format": "int64"}),
            Kind::Enum(list) => json!({"type": "string", "enum": words(&list)}),
            Kind::Message(message) => self.reference(&message, side),
            _ => json!({"type": "string"}),
        };
        match member.options.number("items_max") {
            _ if member.field.is_map() => json!({"type": "object", "additionalProperties": one}),
            _ if !member.field.is_list() => one,
            0 => json!({"type": "array", "items": one}),
            max => json!({"type": "array", "items": one, "maxItems": max}),
        }
    }

    fn object(&mut self, message: &MessageDescriptor, side: Side, is_root: bool) -> Value {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        for member in object(self.operations, message, is_root) {
            let (key, is_bytes) = (member.key(), member.kind() == Kind::Bytes);
            let is_required = match side {
                Side::Request => member.is_required() && !is_bytes,
                Side::Response => is_always_present(&member),
            };
            let takes_null = match side {
                Side::Request => !is_required,
                Side::Response => member.options.flag("absent_as_null"),
            };
            let finish = |schema| if takes_null { nullable(schema) } else { schema };
            let schema = finish(self.value(&member, side));
            properties.insert(key.clone(), described(schema, member.description()));
            if is_bytes {
                let schema = finish(json!({"type": "string", "format": "byte"}));
                let description = format!("Instead of `{key}`, for bytes that are not UTF-8.");
                properties.insert(format!("{key}_base64"), described(schema, description));
            }
            required.extend(is_required.then_some(key));
        }
        let mut schema = json!({"type": "object", "properties": properties});
        if !required.is_empty() {
            schema["required"] = required.into();
        }
        if side == Side::Request {
            schema["additionalProperties"] = false.into();
        }
        schema
    }

    fn reference(&mut self, message: &MessageDescriptor, side: Side) -> Value {
        let mut name = name_of(message);
        if side == Side::Response && self.in_requests.contains(&name) {
            name += "Output";
        }
        if !self.named.contains_key(&name) {
            let description = comment(&message.parent_file(), message.path());
            let schema = described(self.object(message, side, false), description);
            self.named.insert(name.clone(), schema);
        }
        json!({"$ref": format!("#/components/schemas/{name}")})
    }

    fn parameters(&mut self, operation: &Operation) -> Vec<Value> {
        let mut parameters = Vec::new();
        for member in members(self.operations, &operation.method.input()) {
            let mut one = match member.place {
                Place::Path => in_path(member.field.name()),
                Place::Query => {
                    parameter(&member.key(), "query", self.value(&member, Side::Request))
                }
                Place::Body | Place::Elsewhere => continue,
            };
            if member.field.is_list() {
                one["explode"] = false.into();
            }
            parameters.push(described(one, member.description()));
        }
        parameters.extend(operation.has_key().then(idempotency_key));
        parameters
    }

    fn operation(&mut self, operation: &Operation) -> Value {
        let (method, text) = (&operation.method, json!({"type": "string"}));
        let binary = json!({"type": "string", "format": "binary"});
        let mut parameters = self.parameters(operation);
        let result = match method.name() {
            "GetPackage" => json!({"application/zip": {"schema": binary}}),
            "CreateBackup" => json!({"application/octet-stream": {"schema": binary}}),
            "FollowLog" => {
                parameters.push(parameter("follow", "query", json!({"type": "boolean"})));
                parameters.push(parameter("wait_ms", "query", whole_number()));
                json!({"text/plain": {"schema": text}, "text/event-stream": {"schema": text}})
            }
            "GetProjectEgress" => {
                let schema = self.reference(&method.output(), Side::Response);
                json!({"application/json": {"schema": schema}, "text/plain": {"schema": text}})
            }
            _ if operation.is_raw() => json!({"*/*": {}}),
            _ => {
                json!({"application/json": {"schema": self.reference(&method.output(), Side::Response)}})
            }
        };
        let description =
            format!("{} Requires {}.", operation.description(), operation.permission());
        let mut shown = json!({
            "operationId": method.name(),
            "tags": [method.parent_service().name()],
            "description": description.trim(),
            "parameters": parameters,
            "responses": responses(operation.status(), result),
        });
        if method.output().name() == "Invocation" {
            let properties = json!({"id": text, "task": text, "state": text});
            let pending = json!({"type": "object", "properties": properties, "required": ["id", "task", "state"]});
            shown["responses"]["202"] = json!({
                "description": "The task has not ended. Continue at `Location`.",
                "headers": {"Location": {"schema": text}},
                "content": {"application/json": {"schema": pending}},
            });
        }
        if method.name() == "InvokeCode" {
            shown["requestBody"] = json!({"content": {"*/*": {"schema": {}}}});
        }
        let body = self.object(&operation.body(), Side::Request, true);
        if body["properties"] != json!({}) {
            let mut content = json!({"application/json": {"schema": body}});
            if operation.admission == "UPLOAD" {
                let parts = json!({"settings": body, "package": binary});
                let form = json!({"type": "object", "properties": parts, "required": ["settings"]});
                content["multipart/form-data"] = json!({"schema": form});
            }
            let required = body.get("required").is_some();
            shown["requestBody"] = json!({"required": required, "content": content});
        }
        shown
    }
}

fn parameter(name: &str, place: &str, schema: Value) -> Value {
    let mut parameter = json!({"name": name, "in": place, "required": place == "path"});
    match schema.get("type").is_none() && schema.get("$ref").is_some() {
        true => parameter["content"] = json!({"application/json": {"schema": schema}}),
        false => parameter["schema"] = schema,
    }
    parameter
}

fn in_path(name: &str) -> Value {
    parameter(name, "path", json!({"type": "string", "minLength": 1}))
}

fn whole_number() -> Value {
    json!({"type": "integer", "minimum": 0})
}

fn idempotency_key() -> Value {
    let header = parameter("Idempotency-Key", "header", json!({"type": "string"}));
    described(header, "A retry with the same key returns the first result.".to_owned())
}

fn responses(status: u16, content: Value) -> Value {
    json!({
        status.to_string(): {"description": "Success.", "content": content},
        "default": {"$ref": "#/components/responses/Problem"},
    })
}

/// The one route without an rpc: its callers know only a URL.
fn webhook() -> Value {
    let text = json!({"type": "string"});
    let query = |name, schema| parameter(name, "query", schema);
    let parameters = [
        in_path("project"),
        in_path("code"),
        query("token", text.clone()),
        query("priority", json!({"type": "string", "enum": ["low", "medium", "high"]})),
        query("timeout_ms", whole_number()),
        query("delay_ms", whole_number()),
        query("pool", text.clone()),
        query("label", text.clone()),
        query("task_key", text.clone()),
        query("task_options", json!({"$ref": "#/components/schemas/NewTask"})),
        idempotency_key(),
    ];
    let id = json!({"type": "object", "properties": {"id": text}, "required": ["id"]});
    json!({"post": {
        "operationId": "Webhook",
        "tags": ["TaskService"],
        "description": "Submits one task whose payload is the request body. Requires the member role.",
        "parameters": parameters,
        "requestBody": {"content": {"*/*": {"schema": {}}}},
        "responses": responses(201, json!({"application/json": {"schema": id}})),
    }})
}

pub fn document(operations: &[Operation]) -> Value {
    let in_requests = reachable(operations.iter().map(|one| one.method.input())).into_keys();
    let mut schemas = Schemas { operations, in_requests: in_requests.collect(), named: Map::new() };
    let mut paths = Map::new();
    for operation in operations {
        let Some((verb, path)) = &operation.route else { continue };
        paths.entry(path).or_insert_with(|| json!({}))[verb.to_lowercase()] =
            schemas.operation(operation);
    }
    paths.insert("/v1/projects/{project}/codes/{code}/webhook".to_owned(), webhook());
    let text = json!({"type": "string"});
    let code = described(text.clone(), "Stable error code, with a page in docs/errors.".to_owned());
    let problem = json!({
        "type": "object",
        "properties": {"type": text, "title": text, "status": {"type": "integer"}, "code": code, "detail": text},
        "required": ["type", "title", "status", "code", "detail"],
    });
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Bessemer",
            "version": "v1",
            "description": "Times and durations are in milliseconds. A request body with an unknown \
                            field is refused; responses may gain fields.",
        },
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": schemas.named,
            "responses": {"Problem": {
                "description": "An error, as a problem document (RFC 9457).",
                "content": {"application/problem+json": {"schema": problem}},
            }},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}
