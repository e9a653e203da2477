//! S1, schedules: a slot makes one task, never before its time, and none is left out, but for a task that has
//! not ended, where that was asked for. Then no two tasks run at once.
//!
//! Source: reliability 2, S1; P6.
//! No false alarm: times are log times, and a run's is not less than that of the entry that made its task.
//! Tasks of a schedule that never ran are not seen; after all were waited for, there are none. Workers end
//! before their tasks do, as for T4.

use std::collections::BTreeMap;
use std::fmt;

use bessemer_model::work::Overlap;
use bessemer_model::{Millis, TaskId};

use crate::event::{History, Uid};
use crate::verdict::{Check, Findings};
use crate::work::Run;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WrongSlot {
    /// More tasks began than slots had come.
    Early { uid: Uid, task: TaskId, log_time: Millis, slot: Option<Millis> },
    /// A slot made no task.
    Missed { uid: Uid, slots: usize, tasks: usize },
    /// Two tasks ran at once that may not.
    Together { uid: Uid, first: TaskId, ended_ns: u64, next: TaskId, began_ns: u64 },
}

impl fmt::Display for WrongSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WrongSlot::Early { uid, task, log_time, slot: Some(slot) } => write!(
                f,
                "task {task} of schedule {uid} ran at {log_time} in log time, before its slot at {slot}"
            ),
            WrongSlot::Early { uid, task, log_time, slot: None } => {
                write!(
                    f,
                    "task {task} ran at {log_time}, and schedule {uid} has no slot left for it"
                )
            }
            WrongSlot::Missed { uid, slots, tasks } => {
                write!(f, "schedule {uid} had {slots} slots, and {tasks} tasks ran")
            }
            WrongSlot::Together { uid, first, ended_ns, next, began_ns } => write!(
                f,
                "task {next} of schedule {uid} began at {began_ns} ns, and task {first} ended at \
                 {ended_ns} ns"
            ),
        }
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let work = &history.work;
    // When each task of a schedule was seen first.
    let mut tasks: BTreeMap<Uid, BTreeMap<TaskId, Millis>> =
        work.schedules.iter().map(|schedule| (schedule.uid, BTreeMap::new())).collect();
    for run in &work.runs {
        if let Some(tasks) = tasks.get_mut(&run.uid) {
            let first = tasks.entry(run.task).or_insert(run.log_time);
            *first = run.log_time.min(*first);
        }
    }
    for schedule in &work.schedules {
        let uid = schedule.uid;
        let mut seen: Vec<(Millis, TaskId)> =
            tasks[&uid].iter().map(|(task, log_time)| (*log_time, *task)).collect();
        seen.sort_unstable();
        findings.looked(Check::Slots, schedule.slots.len() as u64);
        for (place, (log_time, task)) in seen.iter().enumerate() {
            let slot = schedule.slots.get(place).copied();
            if slot.is_none_or(|slot| *log_time < slot) {
                findings.blame(WrongSlot::Early { uid, task: *task, log_time: *log_time, slot });
            }
        }
        let (slots, tasks) = (schedule.slots.len(), seen.len());
        let newest = seen.last().map_or(Millis::ZERO, |(log_time, _)| *log_time);
        if work.waited && !schedule.is_kept(tasks, newest) {
            findings.blame(WrongSlot::Missed { uid, slots, tasks });
        }
        if schedule.overlap != Overlap::Allow {
            let runs = work.runs.iter().filter(|run| run.uid == uid);
            one_by_one(uid, runs.collect(), findings);
        }
    }
}

/// Tasks end before the next one begins.
fn one_by_one(uid: Uid, mut runs: Vec<&Run>, findings: &mut Findings) {
    runs.sort_by_key(|run| run.began_ns);
    for (place, next) in runs.iter().enumerate() {
        let before = runs[..place].iter().filter(|run| run.task != next.task);
        if let Some(first) = before.max_by_key(|run| run.ended_ns)
            && first.ended_ns > next.began_ns
        {
            findings.blame(WrongSlot::Together {
                uid,
                first: first.task,
                ended_ns: first.ended_ns,
                next: next.task,
                began_ns: next.began_ns,
            });
        }
    }
}

#[cfg(test)]
#[path = "s1_schedule_tests.rs"]
mod tests;
