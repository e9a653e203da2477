//! Makes the functions of a shared limit take turns in a round of the placer.
//!
//! Placement prefers older tasks, so their tasks trade ages: the greatest goes to the first task of
//! the function whose turn it is, the next to that of the following function, and so on. Together
//! they keep their standing against other functions. The engine refuses what exceeds the limit.
//! The tasks of a function with several limits trade under one limit after the other.

use std::collections::BTreeMap;

use bessemer_engine::Fault;
use bessemer_engine::read_limits;
use bessemer_model::work::Assignment;
use bessemer_model::{CodeId, Millis};
use bessemer_placement::{Code, View};
use bessemer_seam::kv::KvRead;

pub(crate) fn take_turns(
    rows: &dyn KvRead,
    codes: &mut BTreeMap<CodeId, Code>,
) -> Result<(), Fault> {
    let mut of_limits = BTreeMap::<_, Vec<_>>::new();
    for (id, _) in codes.iter().filter(|(_, code)| !code.tasks.is_empty()) {
        for turn in read_limits::turns(rows, *id)? {
            of_limits.entry(turn.limit).or_default().push((*id, turn.number));
        }
    }
    for functions in of_limits.into_values() {
        trade_ages(codes, &functions);
    }
    Ok(())
}

/// `functions` are those of one limit, each with the number of its turn.
fn trade_ages(codes: &mut BTreeMap<CodeId, Code>, functions: &[(CodeId, u64)]) {
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for &(id, turn) in functions {
        let mut tasks = Vec::from_iter(codes[&id].tasks.iter().enumerate());
        tasks.sort_by_key(|(_, task)| (task.in_line_since, task.id));
        for (round, (index, task)) in tasks.into_iter().enumerate() {
            let place = ((round, turn), id, index, task.in_line_since);
            lines.entry(task.priority).or_default().push(place);
        }
    }
    for mut line in lines.into_values() {
        line.sort_unstable();
        let mut times = Vec::from_iter(line.iter().map(|(.., since)| *since));
        times.sort_unstable();
        let mut earliest = Millis::ZERO;
        for ((_, id, index, _), time) in line.into_iter().zip(times) {
            let task = &mut codes.get_mut(&id).expect("it was listed").tasks[index];
            task.in_line_since = time.max(earliest);
            earliest = task.in_line_since.after(Millis(1));
        }
    }
}

/// Drops the assignments that a limit has no start for. Tasks are proposed before messages, so the
/// engine would otherwise always refuse the messages. `ids` are those of `view.codes`.
pub(crate) fn trim(
    rows: &dyn KvRead,
    view: &View,
    ids: &[CodeId],
    placed: &mut Vec<Assignment>,
) -> Result<(), Fault> {
    let (mut limits_of, mut starts) = (BTreeMap::<_, Vec<u64>>::new(), BTreeMap::new());
    for (id, code) in ids.iter().zip(&view.codes).filter(|(_, code)| !code.tasks.is_empty()) {
        for turn in read_limits::turns(rows, *id)? {
            // The engine decides at a later time, when a rate may allow a start.
            starts.insert(turn.limit, read_limits::starts(rows, turn.limit, view.now)?.max(1));
            for task in &code.tasks {
                limits_of.entry(task.id).or_default().push(turn.limit);
            }
        }
    }
    placed.retain(|one| {
        let Some(limits) = limits_of.get(&one.task) else { return true };
        let has_start = limits.iter().all(|limit| starts[limit] > 0);
        for limit in limits.iter().filter(|_| has_start) {
            starts.entry(*limit).and_modify(|left| *left -= 1);
        }
        has_start
    });
    Ok(())
}
