//! The schedules of `bessemer worker --beat`, which follow a Celery application's `beat_schedule`.
//!
//! Invariant: only a worker with `--beat` deletes schedules, and only its own application's.

use std::time::UNIX_EPOCH;

use bessemer_deploy::app::{Id, Kind, Spec};
use bessemer_deploy::plan::{Change, Plan, Step};

pub fn has_prefix(id: &Id, prefix: &str) -> bool {
    id.kind == Kind::Schedule && id.name.starts_with(prefix)
}

/// Deletes the schedules of removed entries. As in Celery, a new interval first runs at its end.
pub fn adjust(plan: &mut Plan, prefix: &str) {
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    for step in plan.steps.iter_mut().filter(|step| has_prefix(&step.id, prefix)) {
        let (old_every_ms, new) = match &mut step.change {
            Change::Create(Spec::Schedule(new)) => (None, new),
            Change::Update { old: Spec::Schedule(old), new: Spec::Schedule(new) } => {
                (old.every_ms, new)
            }
            _ => continue,
        };
        if old_every_ms != new.every_ms {
            new.start_at_ms = new.every_ms.map(|every_ms| now_ms + every_ms);
        }
    }
    // First, so that a renamed entry never runs twice.
    for id in plan.kept.extract_if(.., |id| has_prefix(id, prefix)) {
        plan.steps.insert(0, Step { id, change: Change::Delete, details: Vec::new() });
    }
}
