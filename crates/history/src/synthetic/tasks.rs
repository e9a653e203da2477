//! Made-up tasks that keep every promise: six slots on three runners, some of which are lost.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_model::work::{End, Overlap};
use bessemer_model::{Millis, NodeId, TaskId};

use super::{Dice, MILLI_NS};
use crate::work::{CodeRules, Grace, Look, Run, Schedule, Work};

const RUNNERS: usize = 3;
const SLOTS: usize = 2;
/// Between the loss of a runner and the next attempt.
const LOST_NS: u64 = 2_000 * MILLI_NS;
/// One task in so many is one of a schedule.
const SCHEDULED: u64 = 5;
/// One in so many is made of a message of a queue, and as many messages die.
const WORKED: u64 = 7;

/// So many tasks, one after the other begun where there is a free slot.
pub(crate) fn work(dice: &mut Dice, tasks: u64) -> Work {
    let codes = [None, Some(1)].map(|concurrency_max| CodeRules { project: 0, concurrency_max });
    let running_max = BTreeMap::from([(0, RUNNERS * SLOTS)]);
    let (codes, slots) = (codes.to_vec(), SLOTS);
    let mut work = Work { codes, running_max, slots, waited: true, ..Work::default() };
    // When each slot, and the only place of the second code, is free.
    let (mut slots, mut alone) = ([1_000 * MILLI_NS; RUNNERS * SLOTS], 0);
    for number in 1..=tasks {
        let (task, code) = (TaskId(number), dice.below(2) as usize);
        let looked = slots.iter().min().copied().unwrap_or_default();
        work.looks.push(look(task, looked, None));
        let (mut attempt, mut ready) = (1, looked + MILLI_NS);
        let uid = if number.is_multiple_of(WORKED) {
            work.posted.extend([tasks + number, 2 * tasks + number]);
            work.dead.push(2 * tasks + number);
            tasks + number
        } else {
            number - number % SCHEDULED
        };
        loop {
            let slot = (0..slots.len()).min_by_key(|slot| slots[*slot]).expect("there are slots");
            let began_ns = slots[slot].max(ready).max(if code == 1 { alone } else { 0 }) + MILLI_NS;
            let ended_ns = began_ns + (1 + dice.below(500)) * MILLI_NS;
            let completed = !dice.one_in(4) || attempt > 2;
            work.runs.push(Run {
                task,
                attempt,
                code,
                runner: NodeId((slot / SLOTS) as u64 + 1),
                uid,
                log_time: log_time(began_ns),
                began_ns,
                ended_ns,
                completed,
            });
            let ends_at = Duration::from_nanos(ended_ns);
            let killed_at = (!completed).then_some(ends_at);
            work.graces.push(Grace { task, attempt, ends_at, killed_at });
            slots[slot] = ended_ns;
            alone = if code == 1 { ended_ns } else { alone };
            if completed {
                work.looks.push(look(task, ended_ns, Some(End::Complete)));
                work.looks.push(look(
                    task,
                    ended_ns + dice.below(9) * MILLI_NS,
                    Some(End::Complete),
                ));
                break;
            }
            (attempt, ready) = (attempt + 1, ended_ns + LOST_NS);
        }
    }
    work.schedules = schedules(&work.runs, tasks);
    work.runs.sort_by_key(|run| run.began_ns);
    work.looks.sort_by_key(|look| look.answered_ns);
    work
}

fn log_time(at_ns: u64) -> Millis {
    Millis(1_000_000 + at_ns / MILLI_NS)
}

fn look(task: TaskId, called_ns: u64, end: Option<End>) -> Look {
    Look { task, called_ns: called_ns + 1, answered_ns: called_ns + MILLI_NS / 2, end }
}

/// Slots right before the first attempt of each of their tasks.
fn schedules(runs: &[Run], tasks: u64) -> Vec<Schedule> {
    let schedule = |uid| {
        let first = runs.iter().filter(|run| run.uid == uid && run.attempt == 1);
        let mut slots: Vec<Millis> = first.map(|run| Millis(run.log_time.0 - 1)).collect();
        slots.sort_unstable();
        Schedule { uid, slots, overlap: Overlap::Allow }
    };
    (SCHEDULED..=tasks).step_by(SCHEDULED as usize).map(schedule).collect()
}
