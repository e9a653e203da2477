//! The document of `/v1` for programs, written from the protos: the route of an rpc stands above it, and
//! comments become descriptions.
//!
//! Not here: whether the doors keep to it (`crates/gateway/tests`). `BESSEMER_REWRITE=1` writes it anew.

use std::collections::BTreeSet;
use std::path::Path;

use protox::prost_reflect::{
    Cardinality, DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    MethodDescriptor,
};
use serde_json::{Map, Value, json};

const FILES: [&str; 8] =
    ["cluster", "codes", "pools", "projects", "queues", "schedules", "tasks", "tokens"];
/// Answered with 201.
const CREATING: [&str; 7] = [
    "CreateProject",
    "CreateSchedules",
    "CreateToken",
    "PostMessages",
    "RetryTask",
    "RunSchedule",
    "SubmitTasks",
];
/// Fields whose own fields stand in their place.
const FLAT: [&str; 2] = ["asked", "settings"];
/// Said by headers, or by what is around a command of a transaction.
const OUTSIDE: [&str; 3] = ["idempotency_key", "project", "wait_ms"];

/// The comment above something, without the route.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let info = file.file_descriptor_proto().source_code_info.as_ref();
    let all = info.into_iter().flat_map(|info| &info.location);
    let found = all.filter(|location| location.path == path).find_map(|place| {
        let lines = place.leading_comments.as_deref()?.lines().map(str::trim);
        let words = lines.filter(|line| !line.is_empty() && !line.contains(" /v1/"));
        Some(words.collect::<Vec<_>>().join(" "))
    });
    found.unwrap_or_default().trim().to_owned()
}

/// Method and path of an rpc.
fn route(method: &MethodDescriptor) -> Option<(String, String)> {
    let file = method.parent_service().parent_file();
    let info = file.file_descriptor_proto().source_code_info.as_ref()?;
    let place = info.location.iter().find(|location| location.path == method.path())?;
    let line = place.leading_comments.as_deref()?.lines().find(|line| line.contains(" /v1/"))?;
    let (verb, path) = line.trim().split_once(' ')?;
    Some((verb.to_lowercase(), path.to_owned()))
}

fn described(mut schema: Value, description: String) -> Value {
    if !description.is_empty() {
        schema["description"] = description.into();
    }
    schema
}

/// Schemas of messages, each named once.
#[derive(Default)]
struct Schemas {
    known: Map<String, Value>,
}

impl Schemas {
    fn of_kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Bool => json!({"type": "boolean"}),
            Kind::String | Kind::Bytes => json!({"type": "string"}),
            Kind::Enum(list) => {
                let names: Vec<String> =
                    list.values().map(|value| value.name().to_owned()).collect();
                let prefix = names[0].trim_end_matches("UNSPECIFIED");
                let words = names[1..].iter().map(|name| name[prefix.len()..].to_lowercase());
                json!({"type": "string", "enum": words.collect::<Vec<_>>()})
            }
            Kind::Message(message) => self.named(message),
            Kind::Int64 => json!({"type": "integer"}),
            _ => json!({"type": "integer", "minimum": 0}),
        }
    }

    fn of(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let value = self.of_kind(&entry.map_entry_value_field().kind());
                json!({"type": "object", "additionalProperties": value})
            }
            kind if field.cardinality() == Cardinality::Repeated => {
                json!({"type": "array", "items": self.of_kind(&kind)})
            }
            kind => self.of_kind(&kind),
        };
        described(schema, comment(&field.parent_message().parent_file(), field.path()))
    }

    /// The fields of a message as JSON has them, but for those in `without`.
    fn fields(&mut self, message: &MessageDescriptor, without: &[&str]) -> Map<String, Value> {
        let mut fields = Map::new();
        for field in message.fields() {
            let (name, kind) = (field.name(), field.kind());
            match kind {
                _ if without.contains(&name) || name == "dead_letter_removed" => {}
                Kind::Message(inner) if FLAT.contains(&name) => {
                    fields.extend(self.fields(&inner, &[]));
                }
                Kind::Bytes => {
                    fields.insert(format!("{name}_base64"), json!({"type": "string"}));
                    fields.insert(name.to_owned(), self.of(&field));
                }
                _ if field
                    .containing_oneof()
                    .is_some_and(|of| of.name() == "dead_letter_change") =>
                {
                    let either = json!({"oneOf": [self.of(&field), {"type": "null"}]});
                    fields.insert(name.to_owned(), either);
                }
                _ => {
                    fields.insert(name.to_owned(), self.of(&field));
                }
            }
        }
        fields
    }

    /// A reference to the message's schema.
    fn named(&mut self, message: &MessageDescriptor) -> Value {
        let name = message.full_name().trim_start_matches("bessemer.v1.").to_owned();
        if !self.known.contains_key(&name) {
            // A message that holds itself would come back here.
            self.known.insert(name.clone(), Value::Null);
            let fields = match message.name() {
                "TransactCommand" => self.commands(message),
                _ => self.fields(message, &[]),
            };
            let schema = json!({"type": "object", "properties": fields});
            let description = comment(&message.parent_file(), message.path());
            self.known.insert(name.clone(), described(schema, description));
        }
        json!({"$ref": format!("#/components/schemas/{name}")})
    }

    /// Commands of a transaction, each under its name.
    fn commands(&mut self, message: &MessageDescriptor) -> Map<String, Value> {
        let mut commands = Map::new();
        for field in message.fields() {
            let Kind::Message(request) = field.kind() else { panic!("a command is a message") };
            let mut fields = self.fields(&request, &[&OUTSIDE[..], &FLAT[..]].concat());
            if let Some(settings) = request.get_field_by_name("settings") {
                fields.insert("settings".to_owned(), self.of(&settings));
            }
            if let Some(id) = fields.remove("message") {
                fields.insert("id".to_owned(), id);
            }
            let command = json!({"type": "object", "properties": fields});
            commands.insert(field.name().to_owned(), command);
        }
        commands
    }
}

fn parameter(name: &str, place: &str, schema: Value) -> Value {
    json!({"name": name, "in": place, "required": place == "path", "schema": schema})
}

fn of_kind(kind: &str, schema: Value) -> Value {
    json!({ kind: {"schema": schema} })
}

fn operation(schemas: &mut Schemas, method: &MethodDescriptor, verb: &str, path: &str) -> Value {
    let (request, answer) = (method.input(), method.output());
    let names: BTreeSet<&str> = path.split(['{', '}']).skip(1).step_by(2).collect();
    let text = json!({"type": "string"});
    let mut parameters: Vec<Value> =
        names.iter().map(|name| parameter(name, "path", text.clone())).collect();
    if request.get_field_by_name("idempotency_key").is_some() {
        parameters.push(parameter("Idempotency-Key", "header", text.clone()));
    }
    let mut without: Vec<&str> = names.iter().copied().collect();
    without.push("idempotency_key");
    let mut operation = json!({"operationId": method.name()});
    let name = method.name();
    if verb == "get" {
        for (name, schema) in schemas.fields(&request, &without) {
            // Several words in one value.
            let (name, schema) =
                if name == "states" { ("state", text.clone()) } else { (&*name, schema) };
            parameters.push(parameter(name, "query", schema));
        }
    } else {
        let package = name == "PutCode";
        without.extend(package.then_some("package"));
        let body = json!({"type": "object", "properties": schemas.fields(&request, &without)});
        let mut content = of_kind("application/json", body.clone());
        if package {
            let file = json!({"type": "string", "format": "binary"});
            let form = json!({"type": "object", "properties": {"settings": body, "package": file}});
            content["multipart/form-data"] = json!({"schema": form});
        }
        operation["requestBody"] = json!({"content": content});
    }
    let content = match name {
        "GetPackage" => of_kind("application/zip", json!({"type": "string", "format": "binary"})),
        "FollowLog" => {
            for (name, kind) in [("follow", "boolean"), ("wait_ms", "integer")] {
                parameters.push(parameter(name, "query", json!({"type": kind})));
            }
            let mut content = of_kind("text/plain", text.clone());
            content["text/event-stream"] = json!({"schema": text});
            content
        }
        _ => of_kind("application/json", schemas.named(&answer)),
    };
    let status = if CREATING.contains(&name) { "201" } else { "200" };
    operation["parameters"] = parameters.into();
    operation["responses"] = json!({
        status: {"description": "Done.", "content": content},
        "default": {"$ref": "#/components/responses/Problem"},
    });
    described(operation, comment(&request.parent_file(), request.path()))
}

/// Anything that calls, with any body.
fn webhook() -> Value {
    let text = json!({"type": "string"});
    let asked = ["token", "priority", "timeout_ms", "delay_ms", "pool", "label"];
    let asked = asked.iter().map(|name| parameter(name, "query", text.clone()));
    let names = ["project", "code"].iter().map(|name| parameter(name, "path", text.clone()));
    let id = json!({"type": "object", "properties": {"id": text}});
    json!({"post": {
        "operationId": "Webhook",
        "description": "Runs the code once; the body is the payload, whatever it is.",
        "parameters": names.chain(asked).collect::<Vec<_>>(),
        "requestBody": {"content": of_kind("*/*", text.clone())},
        "responses": {
            "201": {"description": "Done.", "content": of_kind("application/json", id)},
            "default": {"$ref": "#/components/responses/Problem"},
        },
    }})
}

fn document(pool: &DescriptorPool) -> Value {
    let (mut paths, mut schemas) = (Map::new(), Schemas::default());
    for service in pool.services() {
        for method in service.methods() {
            let Some((verb, path)) = route(&method) else {
                panic!("{} has no route", method.name())
            };
            let operation = operation(&mut schemas, &method, &verb, &path);
            paths.entry(path).or_insert_with(|| json!({}))[&verb] = operation;
        }
    }
    paths.insert("/v1/projects/{project}/codes/{code}/webhook".to_owned(), webhook());
    let problem = json!({"type": "object", "properties": {
        "type": {"type": "string"}, "title": {"type": "string"}, "status": {"type": "integer"},
        "code": {"type": "string", "description": "Stable: a page of docs/errors."},
        "detail": {"type": "string"},
    }});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Bessemer",
            "version": "v1",
            "description": "Times are milliseconds. What is no text stands as base64 in a field with that \
                            ending. An unknown field is refused.",
        },
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": schemas.known,
            "responses": {"Problem": {
                "description": "Why not. Source: RFC 9457.",
                "content": of_kind("application/problem+json", problem),
            }},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

#[test]
fn the_committed_document_is_that_of_the_protos() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let proto = here.join("../../proto");
    let files = FILES.map(|name| proto.join(format!("bessemer/v1/{name}.proto")));
    let mut compiler = protox::Compiler::new([&proto]).expect("the folder is there");
    compiler.include_source_info(true).open_files(files).expect("the protos compile");
    let today = document(&compiler.descriptor_pool());
    let path = here.join("generated/openapi.json");
    if std::env::var_os("BESSEMER_REWRITE").is_some() {
        let text = serde_json::to_string_pretty(&today).expect("it has string keys");
        std::fs::write(&path, text + "\n").expect("written");
    }
    let kept = std::fs::read(&path).expect("committed");
    let kept: Value = serde_json::from_slice(&kept).expect("JSON");
    assert!(kept == today, "openapi.json is old: run this test with BESSEMER_REWRITE=1");
}
