//! What a message has in the table `Body`: its body, its extras, and the body of a failed push.
//!
//! Invariant: these rows are written once and keyed by the message's id, so they stay where they are
//! when it moves to another queue.

use bessemer_model::{Extras, MessageId, MessagePlace, Metadata, Position};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::message::decode_extras;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::message::{self, MessageRow};
use crate::tables::read;

/// Empty if the message has none, or is gone.
pub(crate) fn find_extras(rows: &dyn KvRead, id: MessageId) -> Result<Extras, Fault> {
    Ok(read(rows, Table::Body, &message::extras_key(id), decode_extras)?.unwrap_or_default())
}

pub(crate) fn extras(rows: &dyn KvRead, row: &MessageRow) -> Result<Extras, Fault> {
    if row.details.has_extras { find_extras(rows, row.id) } else { Ok(Extras::default()) }
}

pub(crate) fn metadata(rows: &dyn KvRead, row: &MessageRow) -> Result<Metadata, Fault> {
    Ok(metadata_with(row, extras(rows, row)?))
}

pub(crate) fn metadata_with(row: &MessageRow, extras: Extras) -> Metadata {
    Metadata {
        posted_at: row.details.posted_at,
        first_delivered_at: row.details.first_delivered_at,
        extras,
        dead_letter: row.details.dead_letter.clone(),
        priority: row.details.priority,
        time_to_run: row.details.time_to_run,
        labels: row.details.labels.clone(),
        place: None,
    }
}

/// `Metadata::place`, which only a receive returns.
pub(crate) fn place(position: Position, row: &MessageRow) -> Option<Box<MessagePlace>> {
    row.ordering_key.clone().map(|ordering_key| Box::new(MessagePlace { ordering_key, position }))
}

/// How many rows it has besides its body.
pub(crate) fn added_rows(row: &MessageRow) -> usize {
    usize::from(row.details.has_extras) + usize::from(row.details.original_bytes.is_some())
}

pub(crate) fn delete(state: &mut State, row: &MessageRow) {
    state.rows.delete_once(Table::Body, message::body_key(row.id));
    if row.details.has_extras {
        state.rows.delete_once(Table::Body, message::extras_key(row.id));
    }
    if row.details.original_bytes.is_some() {
        state.rows.delete_once(Table::Body, message::original_key(row.id));
    }
}
