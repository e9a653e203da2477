//! What the document of `/v1` says of a request and its answer is so, in every test that asks for one.

use std::sync::LazyLock;

use serde_json::Value;

use crate::client::Answer;

static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(bessemer_wire_core::OPENAPI).expect("JSON"));

/// Panics when `/v1` took a field, or gave one, that the document does not know.
pub fn check(method: &str, path: &str, body: &str, answer: &Answer) {
    if !path.starts_with("/v1/") || !(200..300).contains(&answer.status) {
        return;
    }
    let path = path.split('?').next().expect("a path");
    let Some(operation) = operation(method, path) else { return };
    let schema = |place: &Value| place["content"]["application/json"]["schema"].clone();
    let asked = schema(&operation["requestBody"]);
    if let Ok(body) = serde_json::from_str(body)
        && asked.is_object()
    {
        fits(&asked, &body, &format!("{method} {path}"));
    }
    let given = schema(&operation["responses"][answer.status.to_string()]);
    if given.is_object() {
        fits(&given, &answer.json(), &format!("the answer to {method} {path}"));
    } else {
        let known = operation["responses"][answer.status.to_string()]["content"].is_object();
        assert!(known, "{method} {path} is answered with {}", answer.status);
    }
}

/// What the document says of a route; the one with the fewest names in its path.
fn operation(method: &str, path: &str) -> Option<&'static Value> {
    let parts: Vec<&str> = path.split('/').collect();
    let paths = DOCUMENT["paths"].as_object().expect("paths").iter();
    let fitting = paths.filter(|(template, _)| {
        let template: Vec<&str> = template.split('/').collect();
        let fit = |(known, part): (&&str, &&str)| known.starts_with('{') || known == part;
        template.len() == parts.len() && template.iter().zip(&parts).all(fit)
    });
    let (_, methods) = fitting.min_by_key(|(template, _)| template.matches('{').count())?;
    methods.get(method.to_lowercase())
}

fn fits(schema: &Value, value: &Value, place: &str) {
    // As good as left out.
    if value.is_null() {
        return;
    }
    if let Some(name) = schema["$ref"].as_str() {
        let pointer = name.strip_prefix('#').expect("it is of this document");
        let schema = DOCUMENT.pointer(pointer).unwrap_or_else(|| panic!("{name} is missing"));
        return fits(schema, value, place);
    }
    if let Some(any) = schema["anyOf"].as_array() {
        return fits(&any[0], value, place);
    }
    let kind = match value {
        Value::Null => unreachable!("it was left out"),
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    // A type that may also be null is a list.
    assert_eq!(schema["type"].get(0).unwrap_or(&schema["type"]), kind, "{place}: {value}");
    if let (Some(words), Value::String(word)) = (schema["enum"].as_array(), value) {
        assert!(words.iter().any(|known| known == word), "{place}: {word} is none of {words:?}");
    }
    for one in value.as_array().into_iter().flatten() {
        fits(&schema["items"], one, place);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let known = schema["properties"].get(name).or(schema.get("additionalProperties"));
        let known = known.unwrap_or_else(|| panic!("{place} has {name}, which nobody wrote down"));
        fits(known, field, &format!("{place}: {name}"));
    }
}
