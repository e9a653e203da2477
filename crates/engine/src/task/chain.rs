//! Chains: a task that ends hands over to its code's `on_success`, `on_failure` or `on_cancel`
//! destination.
//!
//! Invariants: the hand-over is in the entry that ends the task, so it happens exactly once; a task
//! is complete only if its result was handed over.

use bessemer_model::limits::{BODY_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::push::Destination;
use bessemer_model::work::{CodeSettings, End, NewTask, Ran, TaskState, WayIn};
use bessemer_model::{Attribute, ClusterVersion, CodeName, Extras, NewMessage, PoolName, TaskId};

use crate::apply::work::OpenCode;
use crate::code::lookup::revision_to_run;
use crate::code::put::newest;
use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::loops;
use crate::loops::graph::{Outputs, Step};
use crate::push::settings::check_destination;
use crate::queue::forward::{ForTask, explain, forward};
use crate::state::{OpenProject, State};
use crate::tables::code::RevisionRow;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::task::children::Starter;
use crate::task::create::Origin;
use crate::task::input::{self, Input};
use crate::task::source::{self, Failed, Fate};
use crate::task::{family, unfit};

/// Starts the names of the attributes that a hand-over adds.
pub(crate) const PREFIX: &str = "bessemer.";
/// Stored in the task's row, so it can change only with the cluster version.
const TOO_LARGE: &str = "With its attributes, the result exceeds the 1 MiB of a message. Return \
                         less, or hand it to a code package";

/// Checks the destinations of a new revision. One that the newest revision has need not exist.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    name: &CodeName,
    settings: &CodeSettings,
) -> Result<(), Refusal> {
    for (_, to) in settings.scheduling.destinations() {
        check_destination(state, project, to, WayIn::Trigger)?;
    }
    let outputs = Outputs::of_code(settings);
    let targets = outputs.targets();
    loops::check(state, project, &Step::Code(name.clone()), outputs, targets)?;
    let known = state.named_code(project.row.number, name)?;
    let before = known.map(|code| newest(state, &code)).transpose()?;
    let before = before.as_ref().map(|row| &row.settings.scheduling);
    let mut tasks = settings.scheduling.changed_destinations(before).filter_map(Destination::task);
    tasks.try_for_each(|task| unknown::check_template(state, project.row.number, task))
}

/// Hands over for a task that is about to end as `ran` says. If that is impossible, `ran` becomes an
/// error that says why.
pub(crate) fn hand_over(
    state: &mut State,
    code: &OpenCode,
    (id, row): (TaskId, &mut TaskRow),
    ran: &mut Ran,
) -> Result<(), Fault> {
    let is_v6 = state.is_at_least(ClusterVersion::V6);
    if !state.is_at_least(ClusterVersion::V2)
        || ran.end == End::Cancelled && !is_v6
        || row.again.is_some()
        || row.flow.supersession.revoked == Some(Revoked::Deleted)
    {
        return Ok(());
    }
    // A task that no runner holds has the settings of the revision that it would run.
    let number = match row.state {
        TaskState::Delayed { .. } | TaskState::Waiting if is_v6 => match row.flow.is_unpinned {
            true => code.row.revision,
            false => {
                let moved = code.row.revision_for(row.revision);
                revision_to_run(&state.rows, code.id, &code.row, moved)?
            }
        },
        _ => row.revision,
    };
    let revision = state.find_revision(row.code, number)?;
    revision.map_or(Ok(()), |revision| hand_over_as(state, &revision, (id, row), ran))
}

/// `hand_over` with the destinations of `revision`.
pub(super) fn hand_over_as(
    state: &mut State,
    revision: &RevisionRow,
    (id, row): (TaskId, &mut TaskRow),
    ran: &mut Ran,
) -> Result<(), Fault> {
    let RevisionRow { settings, project: Some(project), .. } = revision else { return Ok(()) };
    let is_v6 = state.is_at_least(ClusterVersion::V6);
    let is_cancelled = ran.end == End::Cancelled || row.cancelled && ran.end != End::Complete;
    if ran.end == End::Cancelled && settings.scheduling.on_cancel.is_none() {
        return Ok(());
    }
    let project = state.find_project(project)?;
    let Some(mut project) = project.filter(|project| project.row.number == row.project) else {
        return Ok(());
    };
    let result = ran.result.as_deref();
    let fate =
        row.only_source().map(|source| source::fate(state, row, result, source)).transpose()?;
    let fate = fate.flatten().unwrap_or_default();
    let mut send =
        |state: &mut State, row: &mut TaskRow, to: &Destination, message, is_hook: bool| {
            // A hook gets the job's own arguments, and must outlive the job's family.
            let is_checked = is_hook && is_v6 && unfit::has_fit(row);
            let family = family::passed_on(id, row).filter(|_| !is_hook);
            let (mut starter, mut key) =
                (Starter { family, ..Starter::default() }, row.flow.key.clone());
            if row.flow.inherits_key {
                starter.key = std::mem::take(&mut key);
            }
            let origin = Origin { starter, parent: Some(id), ..Origin::default() };
            let for_task =
                ForTask { label: row.label.clone(), key, is_checked, env: Vec::new(), origin };
            let handed = forward(state, &mut project, to, message, for_task)?;
            Ok::<_, Fault>(handed.map(|handed_to| row.handed_to = Some(handed_to)))
        };
    if let Some(to) = settings
        .scheduling
        .on_success
        .clone()
        .filter(|_| ran.end == End::Complete && !fate.is_given_up)
    {
        let body = ran.result.as_ref().map(|result| result.body.clone()).unwrap_or_default();
        let message = of_task(row, body, read_input(state, id, row)?.attributes, &fate);
        let message = labelled(message, (id, row), ("complete", None), &to);
        let is_whole = ran.result.as_ref().is_none_or(|it| it.body.len() == message.body.len());
        let sent = match is_whole || !state.is_at_least(ClusterVersion::V4) {
            true => send(state, row, &to, message, false)?.map_err(|rejection| explain(&rejection)),
            false => Err(TOO_LARGE.to_owned()),
        };
        if let Err(why) = sent {
            note(&mut ran.message, "on_success", &why);
            ran.end = End::Error;
        }
    }
    let (setting, hook, end) = match ran.end {
        _ if is_cancelled => ("on_cancel", &settings.scheduling.on_cancel, "cancelled"),
        End::TimedOut => ("on_failure", &settings.scheduling.on_failure, "timeout"),
        _ => ("on_failure", &settings.scheduling.on_failure, "error"),
    };
    if let Some(mut to) =
        hook.clone().filter(|_| is_cancelled || !row.cancelled && row.retries_left == 0)
    {
        if let Destination::Code(task) = &mut to {
            follow_pool(state, (settings, setting), row, task)?;
        }
        for message in exhausted(state, (id, row), ran, &fate)? {
            let message = labelled(message, (id, row), (end, Some(&ran.message)), &to);
            if let Err(rejection) = send(state, row, &to, message, true)? {
                note(&mut ran.message, setting, &explain(&rejection));
                break;
            }
        }
    }
    state.save_project(&project);
    Ok(())
}

/// Moves a job's own hook, which is named `FUNCTION.on_failure` or `FUNCTION.on_cancel`, to the job's
/// pool. A hook whose default pool differs from its job's has chosen that, and keeps it.
fn follow_pool(
    state: &State,
    (settings, setting): (&CodeSettings, &str),
    job: &TaskRow,
    hook: &mut NewTask,
) -> Result<(), Fault> {
    let is_own = hook.code.as_str().rsplit_once('.').is_some_and(|(_, last)| last == setting);
    if !(is_own && hook.pool.is_inherited() && state.is_at_least(ClusterVersion::V7)) {
        return Ok(());
    }
    let Some(code) = state.named_code(job.project, &hook.code)? else { return Ok(()) };
    let (of_hook, of_job) = (newest(state, &code)?, &settings.scheduling.defaults);
    let of_hook = &of_hook.settings.scheduling.defaults;
    // The row of a job that never had its function's settings does not show the default.
    let pool = match job.flow.unregistered.is_some() && job.flow.inherits_pool {
        true => of_job.pool_for(PoolName::inherited()),
        false => job.pool.clone(),
    };
    let has_chosen = of_hook.pool.is_some() && of_hook.pool != of_job.pool;
    if !has_chosen && pool != of_hook.pool_for(PoolName::inherited()) {
        hook.pool = pool;
    }
    Ok(())
}

/// Adds to the task's message why a hand-over was impossible.
pub(super) fn note(message: &mut Box<str>, setting: &str, why: &str) {
    let why = format!("{setting} failed: {why}. {message}");
    let end = (0..=TASK_MESSAGE_BYTES_MAX).rfind(|end| why.is_char_boundary(*end));
    *message = why[..end.unwrap_or(0)].trim_end().into();
}

fn read_input(state: &State, id: TaskId, row: &TaskRow) -> Result<Input, Fault> {
    let input = input::read(&state.rows, id, row)?;
    input.ok_or_else(|| Fault::corrupt("a task has no payload", id.0.to_be_bytes()))
}

fn of_task(row: &TaskRow, body: Vec<u8>, attributes: Vec<Attribute>, fate: &Fate) -> NewMessage {
    let extras = Extras { attributes, push_headers: Vec::new(), trace: row.trace.clone() };
    NewMessage { body, extras, ordering_key: fate.ordering_key.clone(), ..NewMessage::default() }
}

/// What has failed for the last time: the task's payload, or messages of its batch. While a message
/// will be tried again, a later task hands it over instead.
fn exhausted(
    state: &State,
    (id, row): (TaskId, &TaskRow),
    ran: &Ran,
    fate: &Fate,
) -> Result<Vec<NewMessage>, Fault> {
    let result = ran.result.as_deref();
    let failed = Failed::of(ran.end, result);
    let is_last = |fate: &Fate| !fate.comes_back && !fate.is_given_up;
    if matches!(failed, Failed::Only([])) || !is_last(fate) {
        return Ok(Vec::new());
    }
    let Input { payload, attributes, batch, .. } = read_input(state, id, row)?;
    let Some(batch) = batch else { return Ok(vec![of_task(row, payload, attributes, fate)]) };
    let mut messages = Vec::new();
    let all = batch.messages.into_iter().enumerate();
    for (index, message) in all.filter(|(_, message)| failed.contains(message.id)) {
        // A manual retry has the content of the messages, but does not hold them.
        if let Some(source) = row.sources().get(index)
            && !source::fate(state, row, result, source)?.as_ref().is_some_and(is_last)
        {
            continue;
        }
        messages.push(NewMessage {
            body: message.body.unwrap_or_default(),
            ordering_key: message.metadata.place.map(|place| place.ordering_key),
            extras: Extras { push_headers: Vec::new(), ..message.metadata.extras },
            ..NewMessage::default()
        });
    }
    Ok(messages)
}

/// Adds the attributes that say which task hands the message over, and how it ended.
fn labelled(
    mut message: NewMessage,
    (id, row): (TaskId, &TaskRow),
    (end, error): (&str, Option<&str>),
    to: &Destination,
) -> NewMessage {
    let NewMessage { body, extras, .. } = &mut message;
    let own = |name: &str, value: &str| Attribute::text(&format!("{PREFIX}{name}"), value);
    extras.attributes.retain(|attribute| !attribute.name.to_ascii_lowercase().starts_with(PREFIX));
    let (task, code) = (id.to_string(), row.code_name.as_str());
    extras.attributes.extend([own("task_id", &task), own("code", code), own("state", end)]);
    let error = error.filter(|error| !error.is_empty() || end != "cancelled");
    extras.attributes.extend(error.map(|error| own("error", error)));
    if row.flow.supersession.revoked == Some(Revoked::Superseded) {
        extras.attributes.push(own("superseded", "true"));
    }
    // A payload can be larger than a message. It stays readable with its task.
    if matches!(to, Destination::Queue(_)) && body.len() + extras.bytes() > BODY_BYTES_MAX {
        extras.attributes.push(own("payload_omitted", &body.len().to_string()));
        *body = Vec::new();
    }
    message
}
