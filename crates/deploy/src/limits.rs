//! The shared limits that an application declares.
//!
//! A limit belongs to the project, because several applications may use it. So a deploy writes it,
//! but never owns or prunes it. A declaration without settings only makes sure that it exists.

use bessemer_wire_core::v1;
use serde_json::{Map, Value};

use super::app::{App, Kind, Reference, Resource, Spec};
use super::codes::{as_manifest, start_limits};
use super::document::{Node, Problems};
use super::keys;

/// Adds the manifest's limits. Call it before the functions are added.
pub fn add(app: &mut App, root: &Node, problems: &mut Problems) {
    for (name, node) in &root.get("limits").entries {
        app.resources.insert(Kind::Limit.named(name), resource(node.clone(), problems));
    }
}

/// The names in a function's `limit`.
fn names(function: &Node) -> Vec<String> {
    function.text("limit").split_terminator(',').map(String::from).collect()
}

pub fn references(function: &Node) -> Vec<Reference> {
    let at = function.place("limit");
    let of = |name| Reference { at: at.into(), to: Kind::Limit.named(name), may_loop: false };
    names(function).into_iter().map(of).collect()
}

/// Pairs a function's limits with the `shared_limit` of its description, which is one declaration
/// or a list of them. The list has null for a limit that the function only names.
pub fn declarations(function: &Node, given: Option<Value>) -> Vec<(String, Map<String, Value>)> {
    let given = match given {
        Some(Value::Array(all)) => all,
        one => Vec::from_iter(one),
    };
    let pairs = names(function).into_iter().zip(given);
    pairs.filter_map(|(name, given)| Some((name, given.as_object()?.clone()))).collect()
}

/// Adds the limit that a function declares in its source. The manifest overrides its settings.
pub fn add_declared(
    app: &mut App,
    root: &Node,
    (name, at): (&str, &str),
    given: Map<String, Value>,
    problems: &mut Problems,
) {
    let mut node = Node::from_json(at, as_manifest(given));
    keys::LIMIT.check(name, &mut node, problems);
    let is_bare = node.entries.is_empty();
    if let Some(overrides) = root.get("limits").entries.get(name) {
        node.merge(overrides);
    }
    let (id, new) = (Kind::Limit.named(name), resource(node, problems));
    if is_bare {
        app.resources.entry(id).or_insert(new);
        return;
    }
    let Spec::Limit(settings) = &new.spec else { return };
    let (first, first_at) = app
        .declared_limits
        .entry(name.to_owned())
        .or_insert_with(|| ((**settings).clone(), at.to_owned()));
    if *first != **settings {
        problems.add(at, format!("the shared limit {name} has other settings at {first_at}"));
    }
    app.resources.insert(id, new);
}

fn resource(node: Node, problems: &mut Problems) -> Resource {
    let spec = Spec::Limit(Box::new(settings(start_limits(&node, problems))));
    Resource { node, spec, references: Vec::new() }
}

/// Removes each setting that is not declared.
pub fn patch(declared: v1::LimitSettings) -> v1::LimitSettings {
    v1::LimitSettings {
        concurrency_max: declared.concurrency_max.or(Some(0)),
        key_concurrency: declared.key_concurrency.or(Some(0)),
        rate: declared.rate.or(Some("none".into())),
        key_rate: declared.key_rate.or(Some("none".into())),
        ..declared
    }
}

/// The limits on starts, which a shared limit has too.
pub fn settings(limits: v1::CodeLimits) -> v1::LimitSettings {
    let v1::CodeLimits {
        concurrency_max, key_concurrency, rate, burst, key_rate, key_burst, ..
    } = limits;
    v1::LimitSettings { concurrency_max, key_concurrency, rate, burst, key_rate, key_burst }
}
