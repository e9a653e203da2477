//! Stores when tokens were created and used, and who polled a queue.
//!
//! Invariants: a row exists only while its token or queue does; a late or repeated report never
//! lowers a time, except one that a clock rewind left in the future.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bessemer_model::activity::{CONSUMER_KEPT, CONSUMERS_MAX, SIGHTINGS_MAX, Seen, Sighting};
use bessemer_model::{ClusterVersion, Millis, ProjectId, QueueName, TokenId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::State;
use crate::tables::activity::{ConsumersRow, SeenConsumer, TokenTimes, consumers_key, token_key};
use crate::tables::{operator, project, read};

/// `project` is `None` for an operator token.
pub(crate) fn token_created(state: &mut State, project: Option<u64>, id: &TokenId) {
    if state.is_at_least(ClusterVersion::V3) {
        let times = TokenTimes { created_at: Some(state.now()), used_at: None };
        state.rows.put(Table::Row, token_key(project, id), times.encode());
    }
}

pub(crate) fn token_revoked(state: &mut State, project: Option<u64>, id: &TokenId) {
    if state.is_at_least(ClusterVersion::V3) {
        state.rows.delete(Table::Row, token_key(project, id));
    }
}

pub(crate) fn record(
    state: &mut State,
    id: &ProjectId,
    sightings: Vec<Sighting>,
) -> Result<(), Fault> {
    let project = state.find_project(id)?;
    if project.is_none() && !id.as_str().is_empty() {
        return Ok(());
    }
    let number = project.as_ref().map(|project| project.row.number);
    let mut polls: BTreeMap<QueueName, Vec<SeenConsumer>> = BTreeMap::new();
    for Sighting { what, ago } in sightings.into_iter().take(SIGHTINGS_MAX) {
        let at = Millis(state.now().0.saturating_sub(ago.0));
        match what {
            Seen::Token(id) => token_used(state, number, &id, at)?,
            Seen::Consumer(queue, consumer) => {
                polls.entry(queue).or_default().push(SeenConsumer { consumer: *consumer, at });
            }
        }
    }
    let Some(project) = project else { return Ok(()) };
    for (queue, seen) in polls {
        if state.find_queue(&project, &queue)?.is_some() {
            polled(state, consumers_key(project.row.number, &queue), seen)?;
        }
    }
    Ok(())
}

fn token_used(
    state: &mut State,
    number: Option<u64>,
    id: &TokenId,
    at: Millis,
) -> Result<(), Fault> {
    let record = number.map_or_else(|| operator::key(id), |number| project::token_key(number, id));
    let record = read(&state.rows, Table::Row, &record, project::decode_token)?;
    if record.is_none_or(|record| record.id != *id) {
        return Ok(());
    }
    let key = token_key(number, id);
    let mut times = read(&state.rows, Table::Row, &key, TokenTimes::decode)?.unwrap_or_default();
    let known = [times.created_at, times.used_at, Some(at)].into_iter().flatten();
    times.used_at = known.filter(|time| *time <= state.now()).max();
    state.rows.put(Table::Row, key, times.encode());
    Ok(())
}

fn polled(state: &mut State, key: Vec<u8>, mut all: Vec<SeenConsumer>) -> Result<(), Fault> {
    let stored = read(&state.rows, Table::Row, &key, ConsumersRow::decode)?.unwrap_or_default();
    all.extend(stored.0.into_iter().filter(|seen| seen.at <= state.now()));
    all.sort_by_key(|seen| Reverse(seen.at));
    let mut kept: Vec<SeenConsumer> = Vec::new();
    for seen in all {
        let is_old = kept.first().is_some_and(|newest| seen.at.after(CONSUMER_KEPT) < newest.at);
        if is_old || kept.len() == CONSUMERS_MAX {
            break;
        }
        if kept.iter().all(|newer| newer.consumer != seen.consumer) {
            kept.push(seen);
        }
    }
    assert!(!kept.is_empty(), "a queue never forgets its last consumer");
    state.rows.put(Table::Row, key, ConsumersRow(kept).encode());
    Ok(())
}
