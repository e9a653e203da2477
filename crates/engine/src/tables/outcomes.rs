//! Recent outcomes of a code package's tasks and of a schedule's runs, from cluster version 4.
//!
//! Table `Row`: `b` project number, 100, code id, end and task id from the newest → nothing: an
//! unresolved failure. The other types are fields of `CodeStatsRow` and `ScheduleRow`.

use bessemer_model::stats::TaskTotals;
use bessemer_model::{CodeId, Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{put_list_field, take_list_field};
use crate::fault::{DecodeError, Fault};
use crate::tables::number_at;
use crate::tables::stats::{self, Embedded, MissedRuns, put_all, take_all};

pub(crate) const UNRESOLVED: u8 = 100;

/// Counters by step, for the current step and the `STEPS` before it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Window<const STEP_MS: u64, const STEPS: u64, const N: usize> {
    /// Ascending by step, which is counted from the epoch. At most `STEPS + 1`.
    steps: Vec<(u64, [u64; N])>,
}

/// `TaskSums` in steps of 10 minutes.
pub(crate) type HourWindow = Window<600_000, 6, 6>;
/// Unresolved failures by the hour of their end.
pub(crate) type DayWindow = Window<3_600_000, 24, 1>;

impl<const STEP_MS: u64, const STEPS: u64, const N: usize> Window<STEP_MS, STEPS, N> {
    pub const STEP: Millis = Millis(STEP_MS);

    /// When its oldest step begins.
    pub fn start(now: Millis) -> Millis {
        Millis((now.0 / STEP_MS).saturating_sub(STEPS) * STEP_MS)
    }

    pub fn add(&mut self, now: Millis, amounts: [u64; N]) {
        let step = now.0 / STEP_MS;
        // Later steps exist after a clock rewind.
        self.steps.retain(|(known, _)| (step.saturating_sub(STEPS)..=step).contains(known));
        match self.steps.last_mut() {
            Some((known, counts)) if *known == step => *counts = plus(*counts, amounts),
            Some(_) | None => self.steps.push((step, amounts)),
        }
    }

    /// Undoes an `add` at that time, if its step is still kept.
    pub fn subtract(&mut self, at: Millis, amounts: [u64; N]) {
        self.steps.retain_mut(|(step, counts)| {
            if *step == at.0 / STEP_MS {
                *counts = std::array::from_fn(|it| counts[it].saturating_sub(amounts[it]));
            }
            *counts != [0; N]
        });
    }

    /// The sum of the steps of both times, and of those between them.
    pub fn sum(&self, from: Millis, to: Millis) -> [u64; N] {
        let range = from.0 / STEP_MS..=to.0 / STEP_MS;
        let steps = self.steps.iter().filter(|(step, _)| range.contains(step));
        steps.map(|(_, counts)| *counts).fold([0; N], plus)
    }

    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        put_list_field(writer, tag, &self.steps, |writer, (step, counts)| {
            writer.var(*step);
            put_all(writer, *counts);
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        let steps = take_list_field(reader, tag, |reader| Ok((reader.var()?, take_all(reader)?)))?;
        Ok(Window { steps })
    }
}

fn plus<const N: usize>(left: [u64; N], right: [u64; N]) -> [u64; N] {
    std::array::from_fn(|index| left[index].saturating_add(right[index]))
}

/// `TaskTotals` without the distributions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TaskSums {
    pub complete: u64,
    /// Errors and timeouts.
    pub failed: u64,
    pub final_failures: u64,
    /// The tasks that the two times cover.
    pub started: u64,
    pub wait_ms: u64,
    pub run_ms: u64,
}

impl TaskSums {
    /// In the order of the fields.
    pub(crate) fn values_of(totals: &TaskTotals) -> [u64; 6] {
        let (TaskTotals { ended, wait, run, .. }, finals) = (totals, totals.final_failures());
        [ended.complete, ended.failed(), finals, run.count(), wait.sum_ms, run.sum_ms]
    }

    pub(crate) fn from_values(values: [u64; 6]) -> TaskSums {
        let [complete, failed, final_failures, started, wait_ms, run_ms] = values;
        TaskSums { complete, failed, final_failures, started, wait_ms, run_ms }
    }
}

/// How a schedule's latest runs went.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecentRuns {
    /// Runs that were skipped behind the unfinished task and its earlier tries.
    pub skipped: MissedRuns,
    /// The last of its tasks that completed, and when.
    pub last_success: Option<(Millis, TaskId)>,
}

impl Embedded for RecentRuns {
    fn put(self, writer: &mut Writer) {
        self.skipped.put(writer);
        writer.option(self.last_success, |writer, (at, task)| put_all(writer, [at.0, task.0]));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let skipped = MissedRuns::take(reader)?;
        let last_success = reader.option(|it| Ok((Millis(it.var()?), TaskId(it.var()?))))?;
        Ok(RecentRuns { skipped, last_success })
    }
}

pub(crate) fn unresolved_key(project: u64, code: CodeId, ended_at: Millis, id: TaskId) -> Vec<u8> {
    let mut key = stats::prefix(project);
    key.push(UNRESOLVED);
    key.extend([code.0, !ended_at.0, !id.0].into_iter().flat_map(u64::to_be_bytes));
    key
}

/// The task of an `unresolved_key`.
pub(crate) fn unresolved_task(key: &[u8]) -> Result<TaskId, Fault> {
    Ok(TaskId(!number_at(key, 26)?))
}
