//! Counts what happens to messages, in the rows of their queue and project. Callers save both.

use bessemer_model::ClusterVersion;
use bessemer_model::stats::Activity;

use crate::state::{OpenProject, OpenQueue, Place, State};
use crate::stats::history;
use crate::tables::project::ProjectRow;
use crate::tables::queue::QueueRow;
use crate::tables::stats::{Reading, Series, activity_values};

/// One for each field of `Activity`, which defines them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    Posted,
    Acked,
    Redelivered,
    Expired,
    DeadLettered,
    PushDelivered,
    PushFailed,
}

impl Event {
    fn counter(self, totals: &mut Activity) -> &mut u64 {
        match self {
            Event::Posted => &mut totals.posted,
            Event::Acked => &mut totals.acked,
            Event::Redelivered => &mut totals.redelivered,
            Event::Expired => &mut totals.expired,
            Event::DeadLettered => &mut totals.dead_lettered,
            Event::PushDelivered => &mut totals.push_delivered,
            Event::PushFailed => &mut totals.push_failed,
        }
    }
}

pub(crate) fn count(state: &mut State, place: &mut Place, event: Event) {
    count_in(state, &mut place.project, &mut place.queue, event);
}

/// Call it before the project's number of messages changes.
pub(crate) fn count_in(
    state: &mut State,
    project: &mut OpenProject,
    queue: &mut OpenQueue,
    event: Event,
) {
    if !state.is_at_least(ClusterVersion::V2) {
        return;
    }
    before_change(state, project);
    before_queue_change(state, &mut queue.row);
    let counters = &mut queue.row.counters;
    *event.counter(&mut project.row.counters.totals) += 1;
    *event.counter(&mut counters.totals) += 1;
    match event {
        Event::Posted => counters.posted.count(state.now()),
        Event::Acked => counters.acked.count(state.now()),
        _ => {}
    }
}

/// Call it before the project's number of messages changes without an `Event`.
pub(crate) fn before_change(state: &mut State, project: &mut OpenProject) {
    let (row, step) = (&mut project.row, history::step_of(state.now()));
    if row.counters.step != step && state.is_at_least(ClusterVersion::V2) {
        history::begin_step(state, row.number, Series::Messages, row.counters.step, reading(row));
        row.counters.step = step;
    }
}

pub(crate) fn reading(row: &ProjectRow) -> Reading {
    Reading { totals: activity_values(row.counters.totals), level: row.usage.messages }
}

/// Call it before the queue's size changes.
pub(crate) fn before_queue_change(state: &mut State, row: &mut QueueRow) {
    let step = history::step_of(state.now());
    if row.rings.step != step && state.is_at_least(ClusterVersion::V3) {
        if row.rings.id == 0 {
            row.rings.id = row.store.0;
        }
        history::begin_step(state, row.rings.id, Series::Queue, row.rings.step, queue_reading(row));
        row.rings.step = step;
    }
}

pub(crate) fn queue_reading(row: &QueueRow) -> Reading {
    Reading { totals: activity_values(row.counters.totals), level: row.size - row.push.failed }
}
