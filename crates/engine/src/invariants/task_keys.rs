//! Invariants of task keys: permits, backlogs, turns and size classes.

use bessemer_model::work::TaskState;
use bessemer_model::{CodeId, TaskId};
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::{Checker, number_and_name};
use crate::tables::code::{self, CodeRow};
use crate::tables::task::TaskRow;
use crate::tables::task_key::{self, KeyRow, entry, place_key};
use crate::tables::timer::Timer;

const RULE: Rule = Rule::TaskKeys;

/// For an unfinished task.
pub(super) fn count_task(checker: &mut Checker<'_>, id: TaskId, row: &TaskRow) {
    if row.flow.key.is_empty()
        || matches!(row.state, TaskState::Delayed { .. })
        || row.is_follower()
    {
        return;
    }
    let key = task_key::key(row.code, &row.flow.key_name());
    if row.state == TaskState::Waiting {
        let queue = task_key::queue(row.code, &row.flow.key_name(), row.priority, &row.pool);
        checker.require(RULE, Table::Index, &entry(&queue, id.0));
        checker.count(&key, &[("waiting", 1)]);
    } else {
        checker.count(&key, &[("running", 1)]);
    }
}

pub(super) fn record_code(checker: &mut Checker<'_>, id: CodeId, row: &CodeRow) {
    let flow = &row.flow;
    let values = [("keys", flow.keys), ("keyed", flow.waiting), ("limited", flow.limited)];
    checker.stored(&code::key(id), &values);
    for (class, &size) in flow.class_sizes.iter().enumerate() {
        checker.stored(&place_key(id, class, 0), &[("class size", u64::from(size))]);
        for place in 0..size {
            let key = place_key(id, class, place);
            let exists = checker.row(&key).is_some();
            checker.ensure(exists, RULE, &key, "is a gap in its size class");
        }
    }
}

pub(super) fn check(checker: &mut Checker<'_>) {
    checker.each(Table::Row, b"K", |checker, key, value| {
        let ((id, name), row) = (number_and_name(key)?, KeyRow::decode(value)?);
        let id = CodeId(id);
        checker.stored(key, &[("waiting", row.waiting), ("running", row.running)]);
        let is_inherited = task_key::split_name(name).1;
        checker.ensure(row.is_inherited == is_inherited, RULE, key, "differs from its name");
        // An idle key can outlive its code package.
        if checker.row(&code::key(id)).is_some() {
            let amounts = [("keys", 1), ("keyed", row.waiting), ("limited", row.limited())];
            checker.count(&code::key(id), &amounts);
        }
        if let Some(due) = row.wake_at {
            checker.require_timer(&Timer::Key { due, code: id, key: name.into() });
        }
        if let Some(class) = row.size_class() {
            let place = place_key(id, class, row.place);
            checker.require_value(RULE, Table::Row, &place, name.as_bytes());
            checker.count(&place_key(id, class, 0), &[("class size", 1)]);
        } else {
            checker.ensure(row.wake_at.is_some(), RULE, key, "is idle and never expires");
        }
        let problem = "must have queues exactly while tasks wait";
        checker.ensure(row.queues.is_empty() == (row.waiting == 0), RULE, key, problem);
        for queue in &row.queues {
            let problem = "must have turns exactly while it is below its limits";
            checker.ensure(queue.turn.is_none() == row.closed.is_now(), RULE, key, problem);
            if let Some(turn) = queue.turn {
                let turn = entry(&task_key::turns(id, queue.priority, &queue.pool), turn);
                checker.require_value(RULE, Table::Index, &turn, name.as_bytes());
            }
            let prefix = task_key::queue(id, name, queue.priority, &queue.pool);
            let is_oldest = checker.first_entry(&prefix) == Some(entry(&prefix, queue.first.0));
            checker.ensure(is_oldest, RULE, key, "does not name the oldest task of a queue");
        }
        Ok(())
    });
}
