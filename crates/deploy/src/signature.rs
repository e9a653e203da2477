//! The parameters that an SDK describes for a function, and whether a stored call fits them.
//!
//! Invariant: a call fits unless the function would certainly refuse it.

use serde::Deserialize;
use serde_json::{Map, Value};

/// Part of a function's `arguments`. `docs/reference/worker-protocol.md` describes the format.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Signature {
    /// `None` if the SDK cannot describe them.
    parameters: Option<Vec<Parameter>>,
    /// It accepts further positional arguments.
    rest: bool,
    rest_keywords: bool,
}

#[derive(Clone, Deserialize)]
struct Parameter {
    name: String,
    /// `None` if it can be given in both ways.
    kind: Option<Passing>,
    #[serde(default)]
    required: bool,
    #[serde(default)]
    schema: Value,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Passing {
    Positional,
    Keyword,
}

impl Signature {
    pub fn is_known(&self) -> bool {
        self.parameters.is_some()
    }

    /// Says why the call in `payload` does not fit, without quoting a value. A payload that no SDK
    /// has encoded fits.
    pub fn check(&self, payload: &[u8]) -> Result<(), String> {
        let payload: Value = serde_json::from_slice(payload).unwrap_or_default();
        let (Some(parameters), Some(call)) = (&self.parameters, Call::of(&payload)) else {
            return Ok(());
        };
        let mut args = call.args.iter();
        for Parameter { name, kind, required, schema } in parameters {
            let by_position = if *kind == Some(Passing::Keyword) { None } else { args.next() };
            let by_name = call.kwargs.and_then(|kwargs| kwargs.get(name));
            match (by_position, by_name.filter(|_| *kind != Some(Passing::Positional))) {
                (Some(_), Some(_)) => return Err(format!("the argument {name} is given twice")),
                (None, None) if *required => return Err(format!("the argument {name} is missing")),
                (Some(value), None) | (None, Some(value)) if !call.has_types => {
                    check_value(schema, value, name)?;
                }
                _ => {}
            }
        }
        if args.len() > 0 && !self.rest {
            let (given, taken) = (call.args.len(), call.args.len() - args.len());
            return Err(format!("there are too many positional arguments ({given} for {taken})"));
        }
        let is_taken = |key: &&String| {
            parameters.iter().any(|it| it.name == **key && it.kind != Some(Passing::Positional))
        };
        match call.kwargs.into_iter().flat_map(Map::keys).find(|key| !is_taken(key)) {
            Some(key) if !self.rest_keywords => Err(format!("there is no parameter {key:.100}")),
            _ => Ok(()),
        }
    }
}

struct Call<'a> {
    args: &'a [Value],
    kwargs: Option<&'a Map<String, Value>>,
    /// The typed codec converts some values, so their JSON says nothing about them.
    has_types: bool,
}

impl<'a> Call<'a> {
    fn of(payload: &'a Value) -> Option<Call<'a>> {
        let fields = payload.as_object()?;
        if fields.is_empty() || fields.keys().any(|key| key != "args" && key != "kwargs") {
            return None;
        }
        let (mut args, mut kwargs, mut has_types) = (&payload["args"], &payload["kwargs"], false);
        if args["$bessemer"] == "typed" {
            has_types = args["types"].as_array().is_none_or(|types| !types.is_empty());
            (args, kwargs) = (&args["value"][0], &args["value"][1]);
        }
        let args = if args.is_null() { &[][..] } else { args.as_array()?.as_slice() };
        Some(Call { args, kwargs: kwargs.as_object(), has_types })
    }
}

/// Reads only `type`, `required`, `properties`, `items` and `anyOf` of a JSON Schema.
fn check_value(schema: &Value, value: &Value, path: &str) -> Result<(), String> {
    let types: Vec<&str> = match &schema["type"] {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    };
    if !types.is_empty() && !types.iter().any(|name| has_type(value, name)) {
        return Err(format!("{path} is not of the type {}", types.join(" or ")));
    }
    if let Some(choices) = schema["anyOf"].as_array() {
        let results = Vec::from_iter(choices.iter().map(|it| check_value(it, value, path)));
        if results.iter().all(Result::is_err) {
            results.into_iter().next().transpose()?;
        }
    }
    match value {
        Value::Object(fields) => {
            let required = schema["required"].as_array().into_iter().flatten();
            let mut required = required.filter_map(Value::as_str);
            if let Some(name) = required.find(|name| !fields.contains_key(*name)) {
                return Err(format!("the field {path}.{name} is missing"));
            }
            for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
                if let Some(field) = fields.get(name) {
                    check_value(schema, field, &format!("{path}.{name}"))?;
                }
            }
            Ok(())
        }
        Value::Array(items) if schema["items"].is_object() => {
            let path = format!("{path}[]");
            items.iter().try_for_each(|item| check_value(&schema["items"], item, &path))
        }
        _ => Ok(()),
    }
}

fn has_type(value: &Value, name: &str) -> bool {
    match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" | "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn why(signature: &Value, payload: &Value) -> String {
        let signature: Signature = serde_json::from_value(signature.clone()).unwrap();
        signature.check(payload.to_string().as_bytes()).err().unwrap_or_default()
    }

    #[test]
    fn arguments_are_bound_to_parameters() {
        let mut signature = json!({"parameters": [
            {"name": "a", "kind": "positional", "required": true},
            {"name": "b", "required": true},
            {"name": "c", "kind": "keyword"},
        ]});
        let typed = json!({"$bessemer": "typed", "value": [[1], {}], "types": []});
        for (payload, expected) in [
            (json!({"args": [1, 2]}), ""),
            (json!({"args": [1], "kwargs": {"b": 2, "c": 3}}), ""),
            (json!({"order": 1}), ""),
            (json!("text"), ""),
            (json!({"args": [1]}), "the argument b is missing"),
            (json!({"args": typed}), "the argument b is missing"),
            (json!({"kwargs": {"a": 1, "b": 2}}), "the argument a is missing"),
            (json!({"args": [1, 2], "kwargs": {"b": 2}}), "the argument b is given twice"),
            (json!({"args": [1, 2, 3]}), "there are too many positional arguments (3 for 2)"),
            (json!({"args": [1, 2], "kwargs": {"d": 4}}), "there is no parameter d"),
        ] {
            assert_eq!(why(&signature, &payload), expected, "{payload}");
        }
        let long = json!({"args": [1, 2, 3], "kwargs": {"d": 4}});
        assert_eq!(why(&json!({}), &long), "");
        (signature["rest"], signature["rest_keywords"]) = (true.into(), true.into());
        assert_eq!(why(&signature, &long), "");
    }

    #[test]
    fn a_schema_finds_missing_fields_and_other_types() {
        let page = json!({"type": "object", "required": ["number"]});
        let pages = json!({"items": {"anyOf": [page, {"type": "null"}]}});
        let schema = json!({"type": "object", "required": ["id"], "properties": {"pages": pages}});
        let signature = json!({"parameters": [{"name": "doc", "schema": schema}]});
        for (document, expected) in [
            (json!({"id": 1, "pages": [null, {"number": 1}]}), ""),
            (json!(7), "doc is not of the type object"),
            (json!({}), "the field doc.id is missing"),
            (json!({"id": 1, "pages": [{}]}), "the field doc.pages[].number is missing"),
        ] {
            assert_eq!(why(&signature, &json!({"args": [document]})), expected);
        }
        let typed = json!({"$bessemer": "typed", "value": [["x"], {}], "types": [[[0, 0], "doc"]]});
        assert_eq!(why(&signature, &json!({"args": typed})), "");
    }
}
