//! The protos still have everything that those of the last release had, on gRPC and in JSON.
//!
//! A line of the snapshot is a declaration, which must still exist, or a field's validation rule,
//! which may only be relaxed.

use std::collections::BTreeSet;
use std::{env, fs};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, MessageDescriptor};

use crate::model::{self, Options};
use crate::{compile, repository};

const SNAPSHOT: &str = "tests/compat/api-0.6.0/protos.txt";
const RULE: &str = "rule ";

fn messages(pool: &DescriptorPool) -> impl Iterator<Item = MessageDescriptor> {
    pool.all_messages().filter(|message| message.package_name() == "bessemer.v1")
}

fn json(field: &FieldDescriptor) -> Options {
    Options::of(&field.options(), "bessemer.v1.json")
}

fn describe(field: FieldDescriptor) -> String {
    let (json, name, number) = (json(&field), field.full_name(), field.number());
    let mut parts = vec![format!("{:?} {:?}", field.cardinality(), field.kind())];
    parts.extend(field.containing_oneof().map(|oneof| format!("oneof {}", oneof.name())));
    parts.push(format!("JSON {}", field.json_name()));
    for option in ["name", "only_with"] {
        parts.extend(json.text(option).map(|value| format!("{option} {value}")));
    }
    let flags = ["flatten", "omit_empty", "absent_as_null", "skip"];
    parts.extend(flags.into_iter().filter(|flag| json.flag(flag)).map(str::to_owned));
    format!("field {name} = {number}: {}", parts.join(", "))
}

/// The validation rules of a field, each with the start of its line and its bound.
fn rules(field: &FieldDescriptor) -> impl Iterator<Item = (String, u32)> + use<> {
    let (json, name) = (json(field), field.full_name().to_owned());
    [("required", json.flag("required").into()), ("items_max", json.number("items_max"))]
        .into_iter()
        .filter(|(_, bound)| *bound > 0)
        .map(move |(rule, bound)| (format!("{RULE}{name} {rule} "), bound))
}

/// One line for each declaration, with all that a client can depend on.
/// Stubs in other languages are imported by file: the declaring one, or one that imports it publicly.
fn exporters(pool: &DescriptorPool, file: &FileDescriptor) -> Vec<String> {
    let exports = |other: &FileDescriptor| {
        other.name() == file.name()
            || other.public_dependencies().any(|it| it.name() == file.name())
    };
    pool.files().filter(exports).map(|other| other.name().to_owned()).collect()
}

fn declarations(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for message in messages(pool) {
        let files = exporters(pool, &message.parent_file());
        all.extend(files.iter().map(|file| format!("message {} in {file}", message.full_name())));
        all.extend(message.fields().map(describe));
    }
    for list in pool.all_enums().filter(|list| list.package_name() == "bessemer.v1") {
        for file in exporters(pool, &list.parent_file()) {
            let name = format!("{} in {file}", list.full_name());
            all.extend(
                list.values().map(|one| format!("enum {name}: {} = {}", one.name(), one.number())),
            );
        }
    }
    for operation in model::operations(pool) {
        let (method, name) = (&operation.method, operation.method.full_name());
        let stream = |streams| if streams { "stream " } else { "" };
        all.insert(format!(
            "rpc {name}({}{}) returns ({}{}), metrics label {}",
            stream(method.is_client_streaming()),
            method.input().name(),
            stream(method.is_server_streaming()),
            method.output().name(),
            operation.name,
        ));
        if let Some((verb, path)) = &operation.route {
            let (status, body, raw) = (operation.status(), operation.body(), operation.is_raw());
            all.insert(format!(
                "route {name}: {verb} {path}, {status}, {}, raw {raw}",
                body.name()
            ));
        }
    }
    all
}

/// The lines of the snapshot. With `BESSEMER_FREEZE_API`, it first writes those of `current`.
fn released(current: &DescriptorPool) -> BTreeSet<String> {
    if env::var_os("BESSEMER_FREEZE_API").is_some() {
        let mut lines = Vec::from_iter(declarations(current));
        for message in messages(current) {
            let all = message.fields().flat_map(|field| rules(&field));
            lines.extend(all.map(|(rule, bound)| format!("{rule}{bound}")));
        }
        lines.sort();
        fs::write(repository(SNAPSHOT), lines.join("\n") + "\n").unwrap();
    }
    fs::read_to_string(repository(SNAPSHOT)).unwrap().lines().map(str::to_owned).collect()
}

/// The fields of released messages that `current` validates more strictly.
fn stricter(current: &DescriptorPool, released: &BTreeSet<String>) -> Vec<String> {
    let after = |start: &str| {
        released.range(start.to_owned()..).next().and_then(|line| line.strip_prefix(start))
    };
    let mut found = Vec::new();
    for message in messages(current) {
        let is_old_message = after(&format!("message {} ", message.full_name())).is_some();
        for field in message.fields().filter(|_| is_old_message) {
            let is_old_field = after(&format!("field {} ", field.full_name())).is_some();
            for (rule, bound) in rules(&field) {
                let is_allowed = match after(&rule) {
                    Some(old) => old.parse::<u32>().unwrap() <= bound,
                    // Released programs never send a new field, so only requiring it breaks them.
                    None => !is_old_field && !rule.ends_with(" required "),
                };
                found.extend((!is_allowed).then(|| format!("{rule}{bound}")));
            }
        }
    }
    found
}

#[test]
fn released_declarations_are_unchanged_and_no_rule_is_stricter() {
    let current = compile().descriptor_pool();
    let (old, new) = (released(&current), declarations(&current));
    assert!(old.len() > 1500, "only {} lines were read", old.len());
    let lost: Vec<_> = old.difference(&new).filter(|line| !line.starts_with(RULE)).collect();
    assert!(lost.is_empty(), "released, but removed or changed: {lost:#?}");
    assert_eq!(stricter(&current, &old), [""; 0], "the release accepted more");

    // Without its rules, the snapshot describes a release that accepted more.
    let lenient = old.iter().filter(|line| !line.starts_with(RULE)).cloned().collect();
    let found = stricter(&current, &lenient).concat();
    assert!(found.contains(" required ") && found.contains(" items_max "), "{found}");
}
