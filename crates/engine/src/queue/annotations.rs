//! Changes a queue's tags, stored attributes and timestamps. Nothing is written at cluster
//! version 1.

use bessemer_model::limits::{
    STORED_ATTRIBUTES_BYTES_MAX, TAG_NAME_BYTES_MAX, TAG_VALUE_BYTES_MAX, TAGS_MAX,
};
use bessemer_model::message::shortened;
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::{
    ClusterVersion, OptionsPatch, QueueAnnotations, QueueName, Rejection, TextChanges, TextMap,
};
use bessemer_seam::kv::Table;

use crate::apply::work::check_text;
use crate::queue::check_length;
use crate::state::State;
use crate::tables::annotations;

/// The annotations after the patch, with the timestamps unchanged.
pub(crate) fn check(
    name: &QueueName,
    before: &QueueAnnotations,
    patch: &OptionsPatch,
) -> Result<QueueAnnotations, Rejection> {
    if let Some(setting) = difference(&before.attributes, &patch.expected_attributes) {
        return Err(Rejection::QueueDiffers { queue: name.clone(), setting });
    }
    let mut after = before.clone();
    if patch.replace_tags {
        after.tags.clear();
    }
    change(&mut after.tags, &patch.tags);
    change(&mut after.attributes, &patch.attributes);
    for (name, value) in &after.tags {
        check_length(Named::TagName, name, TAG_NAME_BYTES_MAX)?;
        check_text(Named::TagValue, value.len(), TAG_VALUE_BYTES_MAX)?;
    }
    if after.tags.len() > TAGS_MAX {
        let (count, count_max) = (after.tags.len() as u64, TAGS_MAX as u64);
        return Err(Rejection::CountOutOfRange { what: Counted::Tags, count, count_max });
    }
    let bytes = after.attributes.iter().map(|(name, value)| name.len() + value.len()).sum();
    check_text(Named::StoredAttributes, bytes, STORED_ATTRIBUTES_BYTES_MAX)?;
    Ok(after)
}

/// The first name in `changes` that has another value in `map`.
pub(crate) fn difference(map: &TextMap, changes: &TextChanges) -> Option<Box<str>> {
    let differing = changes.iter().find(|(name, value)| map.get(name) != value.as_ref());
    differing.map(|(name, _)| shortened(name).into())
}

fn change(map: &mut TextMap, changes: &TextChanges) {
    for (name, value) in changes {
        match value {
            Some(value) => map.insert(name.clone(), value.clone()),
            None => map.remove(name),
        };
    }
}

/// Those of a queue that is created now.
pub(crate) fn fresh(state: &State) -> QueueAnnotations {
    let now = Some(state.now());
    QueueAnnotations { created_at: now, modified_at: now, ..QueueAnnotations::default() }
}

pub(crate) fn save(state: &mut State, number: u64, name: &QueueName, row: &QueueAnnotations) {
    if state.is_at_least(ClusterVersion::V2) {
        state.rows.put(Table::Row, annotations::key(number, name), annotations::encode(row));
    }
}
