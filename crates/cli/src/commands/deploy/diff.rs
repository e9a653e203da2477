//! The settings in which two versions of a resource differ, under the manifest's names.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::reflect::Object;
use serde_json::Value;

use super::app::{Id, Spec};
use super::keys;
use super::schema::duration;

/// Their values are long, or may hold credentials that do not belong in a CI log.
const HIDDEN: [&str; 9] =
    ["allow", "command", "config", "env", "headers", "package", "payload", "payload_base64", "url"];

/// The manifest's key for a field of the API.
pub fn manifest_key(field: &str) -> &str {
    if let Some(setting) = keys::settings().find(|setting| setting.field() == field) {
        return setting.key.0;
    }
    match field.strip_suffix("_ms").unwrap_or(field) {
        "file_name" => "file",
        "package_checksum" => "package",
        "retries_delay" => "retry_delay",
        "retries_delay_max" => "retry_delay_max",
        key => key,
    }
}

/// One entry per setting: `KEY OLD -> NEW`, or only its key.
pub fn differences(old: &Spec, new: &Spec) -> Vec<String> {
    let (known, mut added) = (old.subscribers(), new.subscribers());
    added.retain(|id| !known.contains(id));
    let (old, mut new) = (settings(old), settings(new));
    for (_, name) in added.iter().filter_map(Id::in_queue) {
        new.retain(|key, _| !key.starts_with(&format!("subscribers.{name}.")));
    }
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));
    let describe = |key: &String| {
        let [old, new] = [&old, &new].map(|all| all.get(key).map_or("none", String::as_str));
        let is_hidden = key.split('.').any(|part| HIDDEN.contains(&part));
        if is_hidden { key.clone() } else { format!("{key} {old} -> {new}") }
    };
    changed.map(describe).chain(added.iter().map(|id| format!("new {id}"))).collect()
}

fn settings(spec: &Spec) -> BTreeMap<String, String> {
    let object: &dyn Object = match spec {
        Spec::Code(code) => &**code,
        Spec::Queue(queue) => &**queue,
        Spec::Schedule(schedule) => &**schedule,
        Spec::Route(route) => &**route,
    };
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
