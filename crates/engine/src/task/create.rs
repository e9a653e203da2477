//! Creates a task. Every way in ends here, so an option has the same effect through each of them.
//!
//! Not here: the checks (`submit.rs`), and the further tries of a job (`retry.rs`).
//! A task with `unique` can cancel others, so no function's row may be on loan for it. Triggers run
//! while one is, and `WayIn` refuses `unique` for them.

use bessemer_model::work::task_group::GroupLink;
use bessemer_model::work::{EarlyId, NewTask};
use bessemer_model::{ClusterVersion, Millis, ScheduleId, TaskId};

use crate::apply::work::OpenCode;
use crate::code::put::newest;
use crate::code::{defaults, unknown};
use crate::fault::Fault;
use crate::reference::link;
use crate::state::State;
use crate::tables::code::Registration;
use crate::tables::source::Source;
use crate::tables::supersede::Supersession;
use crate::tables::task_flow::TaskFlow;
use crate::task::children::Starter;
use crate::task::input::Addendum;
use crate::task::life::{self, Fresh};
use crate::task::{cancel, early_id, expiry, family, latest, once, retry_of, supersede, unique};

/// What a way in adds to a task.
#[derive(Default)]
pub(crate) struct Origin {
    pub starter: Starter,
    pub addendum: Addendum,
    /// The task whose end hands over to it.
    pub parent: Option<TaskId>,
    pub handles_abort: bool,
    pub schedule: Option<ScheduleId>,
    /// The time of the scheduled run.
    pub slot: Option<Millis>,
    pub group: Option<GroupLink>,
    /// The message that it holds.
    pub source: Option<Source>,
    /// Set if it is a late row of an outbox that has taken newer arguments: when those were written.
    pub newer_at_us: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Made {
    New,
    /// It has overwritten a task, and has that task's id.
    Replaced,
    /// Another task stands for it, and is unchanged.
    Merged,
}

/// Why a task is cancelled as soon as it exists. It then neither replaces nor supersedes another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doom {
    ReferenceCancelled,
    /// This and the next happened while it was in an outbox.
    WriterSuperseded,
    Expired,
}

/// A task that exists, and may still have to be cancelled.
#[must_use]
pub(crate) struct Begun {
    pub id: TaskId,
    made: Made,
    doom: Option<Doom>,
    early_id: Option<EarlyId>,
}

/// Creates a task that has passed its checks, unless another one stands for it.
pub(crate) fn create(
    state: &mut State,
    project: u64,
    task: NewTask,
    origin: Origin,
) -> Result<(TaskId, Made), Fault> {
    begin(state, project, task, origin)?.finish(state)
}

/// `create` for a queue's worker, whose options leave nothing to merge or cancel. The caller gives the
/// task to a runner, and then saves the code.
pub(crate) fn of_message(
    state: &mut State,
    code: &mut OpenCode,
    task: NewTask,
    origin: Origin,
) -> Result<TaskId, Fault> {
    let new = fresh(state, code, task, origin)?;
    life::begin(state, code, new)
}

/// The first half of `create`, for a caller that must record the task before it can end.
pub(crate) fn begin(
    state: &mut State,
    project: u64,
    mut task: NewTask,
    origin: Origin,
) -> Result<Begun, Fault> {
    let early_id = task.options.early_id;
    let settled = |id, made| Ok(Begun { id, made, doom: None, early_id });
    if let Some(id) = once::find(state, project, &task)? {
        return settled(id, Made::Merged);
    }
    let mut doom = age(state.now(), &mut task, &origin.starter);
    if let Some(winner) = supersede::higher_than(state, project, &task)? {
        return settled(supersede::submit_late(state, project, task, origin, winner)?, Made::New);
    }
    if task.options.supersede.is_some() {
        match link::is_cancelled(state, project, &task.options.reference)? {
            true => task.options.supersede = None,
            false => supersede::take_over(state, project, &task)?,
        }
    }
    supersede::make_way(state, project, &task)?;
    unique::follow_alias(state, project, &mut task)?;
    let mut code = unknown::open(state, project, &task.code)?;
    let (unique, retried) = (task.options.unique.take(), task.options.retry_of);
    let (written_at_us, newer_at_us) = (origin.starter.written_at_us, origin.newer_at_us);
    // The hash chain covers the order of writes, and released versions have this one for `on_abort`.
    let saves_code_last = origin.handles_abort;
    let mut new = fresh(state, &code, task, origin)?;
    new.flow.is_overdue = doom == Some(Doom::Expired);
    let parent = retried.map(|id| retry_of::inherit(state, id, &mut new)).transpose()?;
    if let Some(id) = parent.as_ref().and_then(|parent| parent.again) {
        return settled(id, Made::Merged);
    }
    let reference = new.flow.reference.clone();
    if link::is_cancelled(state, project, &reference)? {
        doom.get_or_insert(Doom::ReferenceCancelled);
    }
    let unique = unique.filter(|_| parent.is_none() && doom.is_none());
    let (id, made) = unique::submit(state, &mut code, new, unique.as_ref(), newer_at_us.is_some())?;
    if !saves_code_last {
        state.save_code(&code)?;
    }
    if let Some(parent) = retried.zip(parent) {
        retry_of::record(state, parent, id)?;
    }
    if made == Made::Merged {
        link::supersede(state, (project, &reference), None)?;
    } else {
        link::attach(state, (project, &reference), id, false)?;
        if let Some(unique) = unique.filter(|unique| unique.replace) {
            latest::record(state, &code, &unique.value, id, newer_at_us.or(written_at_us));
        }
    }
    if saves_code_last {
        state.save_code(&code)?;
    }
    Ok(Begun { id, made, doom, early_id })
}

impl Begun {
    pub fn finish(self, state: &mut State) -> Result<(TaskId, Made), Fault> {
        let Begun { id, made, doom, early_id } = self;
        if let Some(doom) = doom {
            let row = state.find_task(id)?.expect("it was just created");
            match doom {
                Doom::ReferenceCancelled => {
                    let why = "Its reference was cancelled before it was submitted";
                    cancel::end_queued(state, id, row, why)?;
                }
                Doom::WriterSuperseded => family::revoke(state, id, row)?,
                Doom::Expired => cancel::end_queued(state, id, row, expiry::MESSAGE)?,
            }
        }
        early_id::attach(state, early_id, id)?;
        Ok((id, made))
    }
}

/// Applies what has happened since an outbox's row was written.
fn age(now: Millis, task: &mut NewTask, starter: &Starter) -> Option<Doom> {
    let age = now.0.saturating_sub(starter.written_at_us? / 1_000);
    let options = &mut task.options;
    for time in [&mut task.delay].into_iter().chain(&mut options.expires) {
        time.0 = time.0.saturating_sub(age);
    }
    let doom = if starter.is_superseded && options.supersede.is_none() {
        Doom::WriterSuperseded
    } else if options.expires == Some(Millis::ZERO) {
        Doom::Expired
    } else {
        return None;
    };
    (options.unique, options.supersede, options.once) = Default::default();
    Some(doom)
}

/// A task of the code's newest revision, on its way in.
pub(super) fn fresh(
    state: &State,
    code: &OpenCode,
    task: NewTask,
    origin: Origin,
) -> Result<Fresh, Fault> {
    let revision = newest(state, code)?;
    let timeout = defaults::timeout(state, code, &revision, task.timeout)?;
    let (settings, mut options) = (&revision.settings, task.options);
    let is_v3 = state.is_at_least(ClusterVersion::V3);
    // A retry has the key of its job.
    if options.inherited_key.is_empty() && options.retry_of.is_none() {
        options.inherited_key = origin.starter.key;
    }
    let inherits_key = options.key.is_empty() && !options.inherited_key.is_empty();
    let flow = TaskFlow {
        key: if inherits_key { options.inherited_key } else { options.key },
        inherits_key,
        reference: options.reference,
        once: options.once,
        early_id: options.early_id,
        supersession: Supersession {
            number: options.supersede,
            is_remembered: options.supersede.is_some(),
            // A job with a number starts a family of its own.
            family: origin.starter.family.filter(|_| options.supersede.is_none()),
            revoked: None,
        },
        cost: options.cost,
        is_checked: options.is_checked,
        expires_at: options.expires.map(|after| state.now().after(after)),
        inherits_pool: is_v3 && task.pool.is_inherited(),
        inherits_timeout: is_v3 && task.timeout.is_inherited(),
        started_by: origin.starter.task,
        group: origin.group.map(Box::new),
        handles_abort: origin.handles_abort,
        ..TaskFlow::default()
    };
    let mut new = origin.addendum.attach(Fresh {
        payload: task.payload,
        header_bytes: 0,
        context_bytes: 0,
        parent: origin.parent,
        revision: code.row.revision,
        priority: task.priority.unwrap_or(settings.scheduling.priority),
        timeout,
        delay: task.delay,
        pool: settings.scheduling.defaults.pool_for(task.pool),
        resources: settings.program.resources(),
        label: task.label,
        // A message is retried by its queue.
        retries: if origin.source.is_some() { 0 } else { settings.scheduling.retries() },
        retry_delay: settings.scheduling.retry_delay,
        retry: 0,
        original: None,
        schedule: origin.schedule,
        slot: origin.slot,
        source: origin.source,
        trace: task.trace,
        flow,
    });
    if code.row.registration == Registration::Unknown {
        unknown::mark(state.now(), &mut new, task.priority.is_none());
    }
    Ok(new)
}
