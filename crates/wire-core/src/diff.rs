//! The settings in which two versions of a resource differ, under the manifest's names.
//!
//! Invariant: the values of `HIDDEN` settings are never returned.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::json::{Json, Side};
use crate::reflect::Object;

/// Their values are long, or may hold credentials that do not belong in a CI log or a history.
const HIDDEN: [&str; 9] =
    ["allow", "command", "config", "env", "headers", "package", "payload", "payload_base64", "url"];
const UNITS: [(&str, u64); 4] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];

/// The manifest's key for a field of the API.
pub fn manifest_key(field: &str) -> &str {
    match field.strip_suffix("_ms").unwrap_or(field) {
        "concurrency_max" => "max_concurrency",
        "unfinished_max" => "max_unfinished",
        "file_name" => "file",
        "package_checksum" => "package",
        "retries_delay" => "retry_delay",
        "retries_delay_max" => "retry_delay_max",
        "revision_policy" => "revision",
        key => key,
    }
}

/// In the largest unit that divides it, as in `90s`.
pub fn duration(ms: u64) -> String {
    match UNITS.iter().find(|(_, unit_ms)| ms.is_multiple_of(*unit_ms)) {
        _ if ms == 0 => "0s".into(),
        Some((unit, unit_ms)) => format!("{}{unit}", ms / unit_ms),
        None => format!("{ms}ms"),
    }
}

/// Whether the values of this key of the manifest must not be shown.
pub fn is_hidden(key: &str) -> bool {
    key.split('.').any(|part| HIDDEN.contains(&part))
}

/// One entry per setting, by key: the key, the old value and the new one. Hidden values are empty.
pub fn differences(old: &dyn Object, new: &dyn Object) -> Vec<[String; 3]> {
    let (old, new) = (settings(old), settings(new));
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));
    let describe = |key: &String| {
        let [old, new] = [&old, &new].map(|all| match all.get(key) {
            _ if is_hidden(key) => String::new(),
            Some(value) => value.clone(),
            None => "none".into(),
        });
        [key.clone(), old, new]
    };
    changed.map(describe).collect()
}

fn settings(object: &dyn Object) -> BTreeMap<String, String> {
    let json = serde_json::to_value(Json::new(object, Side::Response)).expect("keys are text");
    let mut all = BTreeMap::new();
    flatten("", &json, &mut all);
    all
}

fn flatten(prefix: &str, object: &Value, all: &mut BTreeMap<String, String>) {
    for (field, value) in object.as_object().into_iter().flatten() {
        let key = format!("{prefix}{}", manifest_key(field));
        match (field.as_str(), value) {
            ("name", _) => {}
            // The number is no setting. Its key is that of the policy, whose default is omitted.
            ("revision", _) => {
                all.entry(key).or_insert_with(|| "\"pinned\"".into());
            }
            // Beside `code`, it adds only the options that have no field of their own.
            ("task", Value::Object(task)) if object.get("code").is_some() => {
                let is_option = |(field, value): &(&String, &Value)| {
                    *field != "code" && **value != "" && **value != 0
                };
                let options = task.iter().filter(is_option).map(|(a, b)| (a.clone(), b.clone()));
                flatten(prefix, &options.collect(), all);
            }
            ("limits" | "task", _) => flatten(prefix, value, all),
            ("env" | "headers", Value::Object(map)) => {
                all.extend(map.iter().map(|(name, it)| (format!("{key}.{name}"), it.to_string())));
            }
            ("subscribers", Value::Array(subscribers)) => {
                for one in subscribers {
                    let name = one["name"].as_str().unwrap_or_default();
                    flatten(&format!("subscribers.{name}."), one, all);
                }
            }
            (_, Value::Object(_)) => flatten(&format!("{key}."), value, all),
            _ => {
                let ms = value.as_u64().filter(|_| field.ends_with("_ms"));
                all.insert(key, ms.map_or_else(|| value.to_string(), duration));
            }
        }
    }
}
