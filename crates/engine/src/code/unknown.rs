//! Accepts tasks for a function that is not registered yet. Needs cluster version 5.
//!
//! Such a name has a placeholder: a code package that counts as deleted, so that it owns nothing and
//! goes with its last task. A registration takes its row over.
//! Invariants: no task of a placeholder starts before it has the registered settings; a project has
//! at most `NAMES_MAX` placeholders; each of their tasks expires.

use std::collections::BTreeSet;

use bessemer_model::limits::CODE_NAME_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::{CodeSettings, NewTask, Program};
use bessemer_model::{ClusterVersion, CodeId, CodeName, Millis, PoolName, Rejection, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::OpenCode;
use crate::code::move_waiting::take_newest;
use crate::code::put::{new_code, newest};
use crate::fault::{Fault, Refusal};
use crate::paging::{Page, each};
use crate::queue::check_length;
use crate::state::State;
use crate::tables::code::{self, Registration, RevisionRow};
use crate::tables::prefixes::index;
use crate::tables::task::TaskRow;
use crate::tables::task_flow::Unregistered;
use crate::tables::timer::Timer;
use crate::tables::{end_of, number_at, number_key};
use crate::task::expiry;
use crate::task::life::{self, Fresh};

/// Unknown functions with unfinished tasks, per project.
pub(crate) const NAMES_MAX: usize = 100;
/// How long a task waits for its function after it is due.
const WAIT_MAX: Millis = Millis::from_secs(7 * 86_400);
/// Waiting tasks that one step gives their settings, and the time until the next step.
const TASKS_PER_STEP: usize = 100;
const PAUSE: Millis = Millis(10);

/// Checks a task whose code package does not exist. Rejects: `CodeMissing`, `LengthOutOfRange`.
pub(crate) fn check_accepted(NewTask { code, options, .. }: &NewTask) -> Result<(), Rejection> {
    if !options.accepts_unknown || options.retry_of.is_some() {
        return Err(Rejection::CodeMissing { code: code.as_str().into() });
    }
    check_length(Named::CodeName, code.as_str(), CODE_NAME_BYTES_MAX)
}

/// Checks that these unknown functions can have placeholders. Rejects: `SettingInvalid`.
pub(crate) fn check_names(
    state: &State,
    project: u64,
    names: Vec<&CodeName>,
) -> Result<(), Refusal> {
    let mut new = Vec::new();
    for name in BTreeSet::from_iter(names) {
        new.extend(find(state, project, name)?.is_none().then_some(name));
    }
    let Some(name) = new.first() else { return Ok(()) };
    let (prefix, mut count) = (code::unknown_names(project), new.len());
    each(&state.rows, Table::Row, &prefix, &Page::first(NAMES_MAX), &mut |_, _| count += 1)?;
    if count > NAMES_MAX {
        return Err(Rejection::setting(format!(
            "The function {name} is unknown, and at most {NAMES_MAX} unknown functions may have \
             tasks. Start their workers, or cancel the tasks that `bessemer attention` names"
        ))
        .into());
    }
    Ok(())
}

/// Checks that the function exists, or else that a task which `may_wait` can have its placeholder.
/// Rejects: `CodeMissing`, `LengthOutOfRange`, `SettingInvalid`.
pub(crate) fn check_one(
    state: &State,
    project: u64,
    name: &CodeName,
    may_wait: bool,
) -> Result<(), Refusal> {
    if state.named_code(project, name)?.is_some() {
        return Ok(());
    }
    if !may_wait {
        return Err(Rejection::CodeMissing { code: name.as_str().into() }.into());
    }
    check_length(Named::CodeName, name.as_str(), CODE_NAME_BYTES_MAX)?;
    check_names(state, project, vec![name])
}

/// `check_one` for the task of a schedule or a trigger, which may wait from cluster version 7 on.
pub(crate) fn check_template(state: &State, project: u64, task: &NewTask) -> Result<(), Refusal> {
    let may_wait = task.options.accepts_unknown && state.is_at_least(ClusterVersion::V7);
    check_one(state, project, &task.code, may_wait)
}

pub(crate) fn find(
    state: &State,
    project: u64,
    name: &CodeName,
) -> Result<Option<OpenCode>, Fault> {
    let id = state.rows.get(Table::Row, &code::unknown_key(project, name))?;
    id.map_or(Ok(None), |id| state.find_code(CodeId(number_at(&id, 0)?)))
}

/// The code package of a checked task, or else its placeholder. The caller gives a new placeholder
/// a task, and saves it.
pub(crate) fn open(state: &mut State, project: u64, name: &CodeName) -> Result<OpenCode, Fault> {
    if let Some(code) = state.named_code(project, name)? {
        return Ok(code);
    }
    if let Some(code) = find(state, project, name)? {
        return Ok(code);
    }
    let mut code = new_code(state, project, name.clone())?;
    (code.row.revision, code.row.deleted, code.row.on_workers) = (1, true, true);
    code.row.registration = Registration::Unknown;
    let settings = CodeSettings {
        program: Program { on_workers: true, warm: true, ..Program::default() },
        ..CodeSettings::default()
    };
    let revision = RevisionRow { created_at: state.now(), settings, project: None };
    state.rows.insert(Table::Row, code::revision_key(code.id, 1), revision.encode());
    let id = code.id.0.to_be_bytes().to_vec();
    state.rows.insert(Table::Row, code::unknown_key(project, name), id);
    state.save_code(&code)?;
    Ok(code)
}

/// Marks a new task of a placeholder, and limits its wait.
pub(crate) fn mark(now: Millis, new: &mut Fresh, inherits_priority: bool) {
    let (expires_at, latest) = (new.flow.expires_at, now.after(new.delay).after(WAIT_MAX));
    new.flow.unregistered = Some(Unregistered { inherits_priority, expires_at });
    new.flow.expires_at = Some(expires_at.map_or(latest, |own| own.min(latest)));
}

/// Turns a placeholder into a code package without a revision. The caller overwrites revision 1.
pub(super) fn take_over(state: &mut State, code: &mut OpenCode) {
    state.rows.delete(Table::Row, code::unknown_key(code.row.project, &code.row.name));
    (code.row.revision, code.row.deleted, code.row.created_at) = (0, false, state.now());
    code.row.registration = Registration::Adopting;
}

/// Gives a task the settings of its function, if that has been registered since the submit. The
/// task must be in no queue.
pub(crate) fn adopt(
    state: &mut State,
    code: &OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    let is_registered = code.row.registration != Registration::Unknown;
    let Some(own) = row.flow.unregistered.take_if(|_| is_registered) else { return Ok(()) };
    life::need(state, row, -1)?;
    take_newest(state, code, row)?;
    life::need(state, row, 1)?;
    let settings = &newest(state, code)?.settings;
    if row.flow.inherits_pool {
        row.pool = settings.scheduling.defaults.pool_for(PoolName::inherited());
    }
    if own.inherits_priority {
        row.priority = settings.scheduling.priority;
    }
    expiry::disarm(state, id, row);
    row.flow.expires_at = own.expires_at;
    expiry::arm(state, id, row);
    Ok(())
}

/// Requeues up to `count` waiting tasks from the key `from` on, with the registered settings. After
/// the last one, the code package opens. Returns how many it read. The caller saves the code.
pub(super) fn adopt_waiting(
    state: &mut State,
    code: &mut OpenCode,
    from: Option<Vec<u8>>,
    count: usize,
) -> Result<usize, Fault> {
    let (prefix, count) = (number_key(index::WAITING_TASK, code.id.0), count.min(TASKS_PER_STEP));
    let from = from.unwrap_or_else(|| prefix.clone());
    let mut keys = state.rows.list(Table::Index, &from, &end_of(&prefix), count + 1)?;
    if let Some((next, _)) = keys.split_off(count.min(keys.len())).pop() {
        let due = state.target.max(state.now()).after(PAUSE);
        state.insert_timer(&Timer::Adopt { due, code: code.id }, next);
    } else {
        code.row.registration = Registration::Done;
    }
    for (key, _) in &keys {
        let id = TaskId(number_at(key, key.len() - size_of::<u64>())?);
        let missing = || Fault::corrupt("a waiting task is missing", key);
        let row = state.find_task(id)?.ok_or_else(missing)?;
        if row.flow.unregistered.is_some() {
            life::requeue(state, code, id, row)?;
        }
    }
    Ok(keys.len())
}

/// Settles `Timer::Adopt`. Returns what it took of `budget`.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    id: CodeId,
    budget: usize,
) -> Result<usize, Fault> {
    let from = state.rows.get(Table::Index, &timer.key())?;
    state.remove_timer(timer);
    let Some(mut code) = state.find_code(id)? else { return Ok(1) };
    let read = adopt_waiting(state, &mut code, from, budget)?;
    state.save_code(&code)?;
    Ok(read.max(1))
}
