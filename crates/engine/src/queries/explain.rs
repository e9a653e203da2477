//! Where the time of a task went: each millisecond of its life belongs to one part.
//!
//! Not here: which attempts there were (`read_work::TaskView`).
//! Invariant: the parts add up to the time from its making to its end, or to now. Points of log time give
//! the frame; what a runner measured by its own clock only divides an attempt, and never goes beyond it.

use std::collections::BTreeMap;

use bessemer_model::work::{TaskState, Took};
use bessemer_model::{Millis, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queries::read_work::task_of;
use crate::state::core::{self, Core};
use crate::tables::code::{self, CodeRow};
use crate::tables::task::{AttemptRow, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{read, task_key};

/// What a task can spend its time on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Part {
    /// The delay it was made with.
    Delay,
    /// It waited because its code or the cluster was paused, or because its key, code or project was at a limit.
    Limit,
    /// It waited for a free slot.
    Slot,
    /// Its runner fetched and unpacked the package.
    Code,
    /// Its runner made the place: files, groups, processes.
    Create,
    /// From then on to the worker's first instruction.
    Release,
    /// In place of `Release`: a new warm instance started and loaded its handler.
    ColdStart,
    /// The worker ran.
    Run,
    /// The cluster and the runner told each other: that there is a task, what it wrote, that it has ended.
    Report,
    /// Attempts that were lost with their runners.
    Lost,
    /// It was suspended: for a sleep, a signal or other tasks.
    Wait,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spent {
    pub part: Part,
    /// More than 0.
    pub ms: Millis,
}

/// Where the task's time went until its end, or until `now`: each part once, in order; those that took no
/// time are left out. `None` when it, or the project, is missing.
pub fn explain(
    view: &dyn KvRead,
    project: &ProjectId,
    id: TaskId,
    now: Millis,
) -> Result<Option<Vec<Spent>>, Fault> {
    let Some(row) = task_of(view, project, id)? else { return Ok(None) };
    let closed = match read(view, Table::Row, &code::key(row.code), CodeRow::decode)? {
        Some(code) if row.state == TaskState::Waiting => {
            let now = now.max(row.created_at);
            let usage = read(view, Table::Row, &usage::key(row.project), WorkUsage::decode)?;
            let of_project = usage.unwrap_or_default().closed.until(now);
            let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?;
            let of_cluster = core.unwrap_or_default().task_pause.until(now);
            let key = task_key::find(view, row.code, &row.flow.key_name())?.unwrap_or_default();
            let own = code.closed.until(now).after(key.closed.until(now));
            row.closed_at(own.after(of_project).after(of_cluster))
        }
        Some(_) | None => row.closed,
    };
    Ok(Some(spent(&row, closed, now)))
}

/// A task's life up to `end`, of which all before `at` is told.
struct Life {
    at: Millis,
    end: Millis,
    spent: BTreeMap<Part, Millis>,
}

impl Life {
    /// What is not told yet, up to `to`, was this part.
    fn until(&mut self, to: Millis, part: Part) {
        let ms = Millis(to.min(self.end).0.saturating_sub(self.at.0));
        self.at = self.at.after(ms);
        let spent = self.spent.entry(part).or_default();
        *spent = spent.after(ms);
    }

    /// Steps as they were measured, one after the other, as far as there was time for them until `to`. The
    /// rest was needed to tell of them.
    fn steps(&mut self, took: Took, to: Millis) {
        let Took { code, create, release, run, is_cold_start, .. } = took;
        let start = if is_cold_start { Part::ColdStart } else { Part::Release };
        for (part, ms) in
            [(Part::Code, code), (Part::Create, create), (start, release), (Part::Run, run)]
        {
            self.until(self.at.after(ms).min(to), part);
        }
        self.until(to, Part::Report);
    }

    fn attempt(&mut self, attempt: &AttemptRow) {
        match (attempt.ended_at, attempt.started_at, attempt.preparing_at) {
            (Some(ended_at), _, _) if attempt.lost.is_some() => self.until(ended_at, Part::Lost),
            (Some(ended_at), _, _) => self.steps(attempt.took, ended_at),
            // One that goes on is where it was seen last.
            (None, Some(started_at), _) => {
                self.steps(attempt.took, started_at);
                self.until(self.end, Part::Run);
            }
            (None, None, Some(preparing_at)) => {
                self.until(preparing_at, Part::Report);
                self.until(self.end, Part::Code);
            }
            (None, None, None) => self.until(self.end, Part::Create),
        }
    }
}

fn spent(row: &TaskRow, closed: Millis, now: Millis) -> Vec<Spent> {
    let end = row.ended_at.unwrap_or(now.max(row.created_at));
    let mut life = Life { at: row.created_at, end, spent: BTreeMap::new() };
    // A successor is delayed until the task before it has ended.
    life.until(row.flow.after.map_or(row.first_in_line(), |_| end), Part::Delay);
    let first_throttled = row.flow.outcome.throttled.map_or(u32::MAX, |it| it.attempt);
    let mut numbered = (row.suspensions().dropped + 1..).zip(&row.attempts).peekable();
    while let Some((number, attempt)) = numbered.next() {
        life.until(attempt.assigned_at, Part::Slot);
        life.attempt(attempt);
        if number >= first_throttled {
            let next = numbered.peek().map_or(end, |(_, next)| next.assigned_at);
            life.until(next.min(row.in_line_since), Part::Delay);
        }
    }
    life.until(end, Part::Slot);
    // Divides the time outside the listed attempts.
    let mut rest = life.spent.remove(&Part::Slot).unwrap_or_default();
    let (waited, dropped) = (row.waited(end), row.suspensions().dropped_run);
    for (part, ms) in [(Part::Wait, waited), (Part::Run, dropped), (Part::Limit, closed)] {
        let (spent, ms) = (life.spent.entry(part).or_default(), ms.min(rest));
        *spent = spent.after(ms);
        rest.0 -= ms.0;
    }
    life.spent.insert(Part::Slot, rest);
    let parts = life.spent.into_iter().map(|(part, ms)| Spent { part, ms });
    parts.filter(|spent| spent.ms > Millis::ZERO).collect()
}
