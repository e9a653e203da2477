//! Keeps the index of `tables/line.rs` up to date. From cluster version 6.
//!
//! Commands only mark what they change, and `sync` writes each line once for all of them.
//! Invariants: whatever can change a line's head marks that line, or saves its code package;
//! whatever can let a task start touches its fleet, or is found by `sync`.

mod pages;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::{ClusterVersion, CodeId, Effect, RunnerId};
use bessemer_seam::kv::Table;

use self::pages::Lists;
use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::line::{self, Conditions, Fleet, Head, Kind, Line, LinesRow, Listing};
use crate::tables::task::TaskRow;
use crate::task::lookup::lines::read_head;

/// Pausing a code package rewrites all its listings. So one with more lines is listed as a whole,
/// and readers search it for the pools that have a vacancy.
const LINES_MAX: usize = 64;

/// What the current entry has changed. Empty between entries.
#[derive(Default)]
pub struct Changes {
    /// Since the last `sync`.
    codes: BTreeMap<CodeId, CodeChanges>,
    /// Those in which a task may be able to start now.
    pub fleets: BTreeSet<Fleet>,
    /// The same holds for every fleet.
    pub is_general: bool,
    /// A project in which no key has a turn. It only spares reads.
    pub without_keys: Option<u64>,
}

#[derive(Default)]
struct CodeChanges {
    saves: u64,
    lines: BTreeMap<Line, Change>,
}

#[derive(Default)]
struct Change {
    /// The line's head, if it was read after the last mark.
    head: Option<Option<Head>>,
    /// `None` keeps those of its listing.
    refusers: Option<Vec<Kind>>,
}

impl Changes {
    /// How often the code package was saved since the last `sync`.
    pub fn saves(&self, code: CodeId) -> u64 {
        self.codes.get(&code).map_or(0, |it| it.saves)
    }

    /// Records the present head of a line, so that it is not read again.
    pub fn set_head(&mut self, code: CodeId, line: &Line, head: Option<Head>) {
        self.of(code, line.clone()).head = Some(head);
    }

    /// Moves a line to the list that runners of these kinds do not read.
    pub fn set_refusers(&mut self, line: &Line, head: Head, refusers: Vec<Kind>) {
        *self.of(head.code, line.clone()) =
            Change { head: Some(Some(head)), refusers: Some(refusers) };
    }

    fn of(&mut self, code: CodeId, line: Line) -> &mut Change {
        self.codes.entry(code).or_default().lines.entry(line).or_default()
    }
}

/// The line's head may have changed.
pub(crate) fn mark(state: &mut State, code: CodeId, line: Line) {
    if state.is_at_least(ClusterVersion::V6) {
        state.lines.of(code, line).head = None;
    }
}

/// The task has begun to wait.
pub(crate) fn mark_arrival(state: &mut State, code: &OpenCode, task: &TaskRow) {
    if state.is_at_least(ClusterVersion::V6) {
        let change = state.lines.of(code.id, Line::of(task));
        // Its revision may fit other runners than that of the tasks before it.
        *change = Change { head: None, refusers: (!code.row.on_workers).then(Vec::new) };
    }
}

pub(crate) fn mark_saved(state: &mut State, code: CodeId) {
    if state.is_at_least(ClusterVersion::V6) {
        state.lines.codes.entry(code).or_default().saves += 1;
    }
}

/// The runner may have a new vacancy.
pub(crate) fn touch_runner(state: &mut State, runner: &RunnerId) {
    state.lines.fleets.insert(runner.as_worker().map(|(project, _)| project));
}

/// Reports a change that may let a task of any project start.
pub(crate) fn wake_all(state: &mut State) {
    state.lines.is_general = true;
    state.effects.add(Effect::TasksWaiting);
}

/// The present head of a line, which was `listed` at the last `sync`.
pub(crate) fn current_head(
    state: &mut State,
    line: &Line,
    listed: Head,
) -> Result<Option<Head>, Fault> {
    let changes = state.lines.codes.get_mut(&listed.code);
    match changes.and_then(|it| it.lines.get_mut(line)) {
        None => Ok(Some(listed)),
        Some(Change { head: Some(head), .. }) => Ok(*head),
        Some(Change { head, .. }) => Ok(*head.insert(read_head(&state.rows, listed.code, line)?)),
    }
}

/// Writes what was marked. No code's row may be on loan. Returns whether a line has entered a list
/// that was in none.
pub(crate) fn sync(state: &mut State) -> Result<bool, Fault> {
    let (mut lists, mut has_new) = (Lists::default(), false);
    for (id, changes) in std::mem::take(&mut state.lines.codes) {
        let code = state.find_code(id)?.filter(|code| code.row.waiting > 0);
        state.lines.fleets.extend(code.as_ref().map(|code| line::fleet_of(&code.row)));
        let conditions = code.map(|code| Conditions::of(&code.row));
        if conditions.is_none() && changes.lines.is_empty() {
            continue;
        }
        let before = line::find_lines(&state.rows, id)?;
        let is_same = before.as_ref().is_none_or(|row| Some(row.conditions) == conditions);
        if is_same && changes.lines.is_empty() {
            continue;
        }
        let update = |conditions| updated(state, id, conditions, before.as_ref(), changes.lines);
        let after = conditions.map(update).transpose()?;
        if before == after {
            continue;
        }
        has_new |= lists.replace(&state.rows, before.as_ref(), after.as_ref())?;
        match (before, after) {
            (None, Some(row)) => state.rows.insert(Table::Row, line::lines_key(id), row.encode()),
            (Some(_), Some(row)) => state.rows.put(Table::Row, line::lines_key(id), row.encode()),
            (_, None) => state.rows.delete(Table::Row, line::lines_key(id)),
        }
    }
    lists.save(state);
    Ok(has_new)
}

/// Call it at the end of an entry.
pub(crate) fn finish(state: &mut State) -> Result<(), Fault> {
    sync(state)?;
    state.lines = Changes::default();
    Ok(())
}

/// The row of a code package that has waiting tasks.
fn updated(
    state: &State,
    id: CodeId,
    conditions: Conditions,
    before: Option<&LinesRow>,
    mut changes: BTreeMap<Line, Change>,
) -> Result<LinesRow, Fault> {
    let mut lines = before.map(|row| row.lines.clone()).unwrap_or_default();
    if before.is_some_and(|row| row.conditions != conditions) {
        for line in lines.keys() {
            changes.entry(line.clone()).or_default().refusers.get_or_insert_default();
        }
    }
    let added = changes.keys().filter(|line| !lines.contains_key(*line)).count();
    if lines.len() + added > LINES_MAX || lines.keys().next().is_some_and(Line::is_all) {
        (lines, changes) = (BTreeMap::new(), [(Line::all(), Change::default())].into());
    }
    for (line, Change { head, refusers }) in changes {
        let old = lines.remove(&line).flatten();
        if !conditions.admit(&line) {
            lines.insert(line, None);
        } else if let Some(head) = head.map_or_else(|| read_head(&state.rows, id, &line), Ok)? {
            let refusers = refusers.or(old.map(|it| it.refusers)).unwrap_or_default();
            lines.insert(line, Some(Listing { head, refusers }));
        }
    }
    Ok(LinesRow { conditions, lines })
}
