//! The settings in which two versions of a resource differ, under the manifest's names.

use bessemer_wire_core::diff;
pub use bessemer_wire_core::diff::manifest_key;
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1::DeploymentChange;

use super::app::{Id, Spec};
use super::history::change;

/// One entry per setting and new subscriber. `by_hand` has the limits that no deploy set.
pub fn differences(
    id: &Id,
    old: &Spec,
    new: &Spec,
    by_hand: &[DeploymentChange],
) -> Vec<DeploymentChange> {
    let (known, mut added) = (old.subscribers(), new.subscribers());
    added.retain(|id| !known.contains(id));
    let mut all = diff::differences(object(old), object(new));
    for (_, name) in added.iter().filter_map(Id::in_queue) {
        all.retain(|[field, ..]| !field.starts_with(&format!("subscribers.{name}.")));
    }
    let updated = all.into_iter().map(|[field, old, new]| {
        let by_hand = by_hand.iter().any(|it| it.name == id.name && it.field == field);
        change("update", id, DeploymentChange { field, old, new, by_hand, ..Default::default() })
    });
    updated.chain(added.iter().map(|id| change("create", id, Default::default()))).collect()
}

/// `KEY OLD -> NEW`, or only the key if its values are hidden.
pub fn detail(change: &DeploymentChange) -> String {
    let DeploymentChange { kind, name, field, old, new, by_hand, .. } = change;
    match (field.is_empty(), old.is_empty(), by_hand) {
        (true, ..) => format!("new {kind} {name}"),
        (_, true, _) => field.clone(),
        (.., true) => format!("{field} {old} (changed by hand) -> {new}"),
        (.., false) => format!("{field} {old} -> {new}"),
    }
}

fn object(spec: &Spec) -> &dyn Object {
    match spec {
        Spec::Code(code) => &**code,
        Spec::Queue(queue) => &**queue,
        Spec::Schedule(schedule) => &**schedule,
        Spec::Limit(limit) => &**limit,
        Spec::Route(route) => &**route,
    }
}
