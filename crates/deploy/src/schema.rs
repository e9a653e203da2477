//! The types of manifest values. Validation and the JSON Schema are both derived from them.
//!
//! Not here: rules that concern several keys (`codes.rs`, `triggers.rs`).

use bessemer_model::Millis;
use bessemer_model::limits::TASK_CPUS_MAX;
use bessemer_model::work::cost::COST_MAX;
use bessemer_model::work::policy::check_limit_names;
use bessemer_model::work::shared_limit::check_name;
use bessemer_model::work::{Cpus, Rate};
use bessemer_wire_core::cores;
pub use bessemer_wire_core::diff::duration;
use bessemer_wire_core::reflect::Word;
use jiff::{Span, SpanRelativeTo};
use serde_json::{Map, Value, json};

use super::document::{Node, Problems, suggest};

/// A key's name, type and description.
#[derive(Clone, Copy)]
pub struct Key(pub &'static str, pub Type, pub &'static str);

#[derive(Clone, Copy)]
pub enum Type {
    Flag,
    /// Minimum and maximum.
    Count(u32, u32),
    /// CPU cores, with a fraction. They are rounded to thousandths.
    Cores,
    /// Minimum and maximum. Becomes milliseconds.
    Duration(Millis, Millis),
    /// Up to so many bytes.
    Text(usize),
    /// As `Text`, but not empty and without control characters.
    Name(usize),
    /// Text that the function accepts. Its error is for the user.
    Parsed(fn(&str) -> Result<(), String>),
    /// Text such as `100/s`.
    Rate,
    /// A number, or a table of numbers by shared limit.
    Cost,
    /// The name of a shared limit, or a list of them. Becomes text with commas, as in the API.
    LimitNames,
    OneOf(&'static [&'static str]),
    /// Text, a whole number or a boolean. Becomes text.
    Scalar,
    /// Text, or any value as JSON text, of up to so many bytes.
    Payload(usize),
    List(&'static Type),
    /// The types of its names and of its values.
    Map(&'static Type, &'static Type),
    /// Groups of keys, all optional. `false` removes a key for which it is not a value.
    Table(&'static [&'static [Key]]),
}

impl Type {
    /// Validates and converts `node`, which messages call `path`.
    pub fn check(self, path: &str, node: &mut Node, problems: &mut Problems) {
        let below = |key: &str| if path.is_empty() { key.into() } else { format!("{path}.{key}") };
        match self {
            Type::Table(groups) if node.value.is_object() => {
                let keys = || groups.iter().copied().flatten();
                for (name, node) in &mut node.entries {
                    match keys().find(|key| key.0 == name) {
                        Some(key) if key.1.is_removable() && node.value == Value::Bool(false) => {
                            node.value = Value::Null;
                        }
                        Some(key) => key.1.check(&below(name), node, problems),
                        None => {
                            let hint = match super::task_options::refusal(groups, name) {
                                Some(why) => format!(". {why}"),
                                None => suggest(name, keys().map(|key| key.0)),
                            };
                            problems.add(&node.at, format!("unknown key {}{hint}", below(name)));
                        }
                    }
                }
            }
            Type::Map(names, values) if node.value.is_object() => {
                for (name, node) in &mut node.entries {
                    if let Err(why) = names.convert(&name.as_str().into()) {
                        problems.add(&node.at, format!("invalid name {name:?} in {path}: {why}"));
                    }
                    values.check(&below(name), node, problems);
                }
            }
            _ => match self.convert(&node.to_json()) {
                Ok(value) => *node = Node::from_json(&node.at, value),
                Err(why) => problems.add(&node.at, format!("{path}: {why}")),
            },
        }
    }

    fn is_removable(self) -> bool {
        !matches!(self, Type::Flag | Type::Payload(_))
    }

    /// For values other than tables.
    pub fn convert(self, value: &Value) -> Result<Value, String> {
        let text = || value.as_str().ok_or("expected text in quotes");
        let keep_if = |is_valid: bool, why: String| is_valid.then(|| value.clone()).ok_or(why);
        match self {
            Type::Flag => keep_if(value.is_boolean(), "expected true or false".into()),
            Type::Count(min, max) => {
                let range = f64::from(min)..=f64::from(max);
                let count = value.as_f64().filter(|it| range.contains(it) && it.fract() == 0.0);
                let why = || format!("expected a whole number from {min} to {max}, not {value}");
                count.map(|count| (count as u32).into()).ok_or_else(why)
            }
            Type::Cores => value
                .as_f64()
                .unwrap_or_default()
                .to_string()
                .parse()
                .map(|Cpus(it)| cores(it).into()),
            Type::Duration(min, max) => {
                let ms = milliseconds(value).filter(|ms| (min.0..=max.0).contains(ms));
                let (min, max) = (duration(min.0), duration(max.0));
                let why = || format!("expected a duration from {min:?} to {max:?}, not {value}");
                ms.map(Into::into).ok_or_else(why)
            }
            Type::Text(max) => keep_if(text()?.len() <= max, format!("exceeds {max} bytes")),
            Type::Name(max) => keep_if(
                (1..=max).contains(&text()?.len()) && !text()?.contains(char::is_control),
                format!("expected 1 to {max} bytes without control characters"),
            ),
            Type::Parsed(parse) => parse(text()?).map(|()| value.clone()),
            Type::Rate => text()?.parse::<Rate>().map(|_| value.clone()),
            Type::Cost => match value.as_object() {
                Some(by_limit) => {
                    let entry = |(name, amount): (&String, &Value)| {
                        check_name(name)?;
                        Ok((name.clone(), Type::Count(1, COST_MAX).convert(amount)?))
                    };
                    by_limit.iter().map(entry).collect()
                }
                None => Type::Count(1, COST_MAX).convert(value),
            },
            Type::LimitNames if value.is_array() => {
                let names = Type::List(&Type::Parsed(check_name)).convert(value)?;
                let names = names.as_array().into_iter().flatten().filter_map(Value::as_str);
                match Vec::from_iter(names).join(",") {
                    joined if joined.is_empty() => Ok(Value::Null),
                    joined => self.convert(&joined.into()),
                }
            }
            Type::LimitNames => Type::Parsed(check_limit_names).convert(value),
            Type::OneOf(words) => keep_if(
                text().is_ok_and(|word| words.contains(&word)),
                format!("expected one of {}, not {value}", words.join(", ")),
            ),
            Type::Scalar if value.is_boolean() || value.is_i64() => Ok(value.to_string().into()),
            Type::Scalar => keep_if(!text()?.contains('\0'), "contains a NUL character".into()),
            Type::Payload(max) if value.is_string() => Type::Text(max).convert(value),
            Type::Payload(max) => Type::Text(max).convert(&value.to_string().into()),
            Type::List(items) => {
                let given = value.as_array().ok_or("expected a list in square brackets")?;
                given.iter().map(|item| items.convert(item)).collect()
            }
            Type::Map(..) => Err("expected a table of named entries".into()),
            Type::Table(groups) => {
                let keys: Vec<_> = groups.iter().copied().flatten().map(|key| key.0).collect();
                Err(format!("expected a table; its keys are {}", keys.join(", ")))
            }
        }
    }

    /// The JSON Schema. `seen` has the keys that are described already, with their JSON pointers.
    pub fn schema(self, pointer: &str, seen: &mut Vec<(&'static Key, String)>) -> Value {
        match self {
            Type::Flag => json!({"type": "boolean"}),
            Type::Count(min, max) => json!({"type": "integer", "minimum": min, "maximum": max}),
            Type::Cores => {
                json!({"type": "number", "minimum": cores(Cpus::MIN.0), "maximum": TASK_CPUS_MAX})
            }
            Type::Duration(..) => json!({"type": ["string", "number"]}),
            Type::Text(max) => json!({"type": "string", "maxLength": max}),
            Type::Name(max) => json!({"type": "string", "minLength": 1, "maxLength": max}),
            Type::Parsed(_) | Type::Rate => json!({"type": "string"}),
            Type::Cost => json!({"type": ["integer", "object"], "minimum": 1, "maximum": COST_MAX}),
            Type::LimitNames => json!({"type": ["string", "array"], "items": {"type": "string"}}),
            Type::OneOf(words) => json!({"enum": words}),
            Type::Scalar => json!({"type": ["string", "integer", "boolean"]}),
            Type::Payload(_) => json!({}),
            Type::List(items) => {
                json!({"type": "array", "items": items.schema(&format!("{pointer}/items"), seen)})
            }
            Type::Map(_, values) => {
                let values = values.schema(&format!("{pointer}/additionalProperties"), seen);
                json!({"type": "object", "additionalProperties": values})
            }
            Type::Table(groups) => {
                let keys = groups.iter().copied().flatten();
                let keys: Map<_, _> =
                    keys.map(|key| (key.0.to_owned(), key.schema(pointer, seen))).collect();
                json!({"type": "object", "additionalProperties": false, "properties": keys})
            }
        }
    }
}

impl Key {
    fn schema(&'static self, table: &str, seen: &mut Vec<(&'static Key, String)>) -> Value {
        if let Some((_, pointer)) = seen.iter().find(|(key, _)| std::ptr::eq(*key, self)) {
            return json!({"$ref": pointer});
        }
        let Key(name, kind, description) = self;
        let pointer = format!("{table}/properties/{name}");
        let mut schema = if kind.is_removable() {
            json!({"anyOf": [kind.schema(&format!("{pointer}/anyOf/0"), seen), {"const": false}]})
        } else {
            kind.schema(&pointer, seen)
        };
        schema["description"] = (*description).into();
        seen.push((self, pointer));
        schema
    }
}

/// Reads `"1h30m"`, or a number of seconds.
fn milliseconds(value: &Value) -> Option<u64> {
    if let Some(seconds) = value.as_f64() {
        return (seconds >= 0.0).then(|| (seconds * 1000.0).round() as u64);
    }
    let span: Span = value.as_str()?.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_millis().try_into().ok()
}

/// The number of the API's enum value that `key` names, or of `default`.
pub fn choice<E: Word>(table: &Node, key: &str, default: E) -> i32 {
    E::from_word(&table.text(key)).unwrap_or(default).into()
}
