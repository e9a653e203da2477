//! Chains: a task that ends hands over to its code's `on_success` or `on_failure` destination.
//!
//! Invariants: the hand-over is in the entry that ends the task, so it happens exactly once; a task
//! is complete only if its result was handed over.

use bessemer_model::limits::{BODY_BYTES_MAX, TASK_MESSAGE_BYTES_MAX};
use bessemer_model::push::Destination;
use bessemer_model::work::{CodeRef, CodeSettings, End, Ran};
use bessemer_model::{Attribute, ClusterVersion, CodeName, Extras, NewMessage, TaskId};
use bessemer_seam::kv::Table;

use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::loops;
use crate::loops::graph::{Outputs, Step};
use crate::push::settings::check_destination;
use crate::queue::forward::{ForTask, explain, forward};
use crate::state::{OpenProject, State};
use crate::tables::code::{self, RevisionRow};
use crate::tables::read;
use crate::tables::task::TaskRow;
use crate::task::{input, source};

/// Starts the names of the attributes that a hand-over adds.
const PREFIX: &str = "bessemer.";

/// Checks the destinations of a new revision. One that the newest revision has need not exist.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    name: &CodeName,
    settings: &CodeSettings,
) -> Result<(), Refusal> {
    settings.on_success.iter().chain(&settings.on_failure).try_for_each(check_destination)?;
    let outputs = Outputs::of_code(settings);
    let targets = outputs.targets();
    loops::check(state, project, &Step::Code(name.clone()), outputs, targets)?;
    let known = state.named_code(project.row.number, name)?;
    let before = known.map(|code| newest(state, &code)).transpose()?;
    for to in settings.changed_destinations(before.as_ref().map(|row| &row.settings)) {
        if let Destination::Code { code, .. } = to {
            state.code_meant(project, &CodeRef::Name(code.clone()))?;
        }
    }
    Ok(())
}

/// Hands over for a task that is about to end as `ran` says. If that is impossible, `ran` becomes an
/// error that says why.
pub(crate) fn hand_over(
    state: &mut State,
    id: TaskId,
    row: &mut TaskRow,
    ran: &mut Ran,
) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V2) || ran.end == End::Cancelled {
        return Ok(());
    }
    let key = code::revision_key(row.code, row.revision);
    let revision = read(&state.rows, Table::Row, &key, RevisionRow::decode)?;
    let Some(RevisionRow { settings, project: Some(project), .. }) = revision else {
        return Ok(());
    };
    let project = state.find_project(&project)?;
    let Some(mut project) = project.filter(|project| project.row.number == row.project) else {
        return Ok(());
    };
    // While its message will be tried again, a later task hands over instead.
    let fate = row.source.as_ref().map(|source| source::fate(state, source)).transpose()?;
    let source::Fate { is_given_up, comes_back, ordering_key } = fate.unwrap_or_default();
    for (setting, to) in [("on_success", settings.on_success), ("on_failure", settings.on_failure)]
    {
        let applies = match ran.end {
            End::Complete => setting == "on_success",
            _ => setting == "on_failure" && !row.cancelled && row.retries_left == 0 && !comes_back,
        };
        let Some(to) = to.filter(|_| applies && !is_given_up) else { continue };
        let message =
            NewMessage { ordering_key: ordering_key.clone(), ..message(state, id, row, ran, &to)? };
        let for_task = ForTask { label: row.label.clone(), env: Vec::new(), parent: Some(id) };
        match forward(state, &mut project, &to, message, for_task)? {
            Ok(handed_to) => row.handed_to = Some(handed_to),
            Err(rejection) => {
                let why = format!("{setting} failed: {}. {}", explain(&rejection), ran.message);
                let end = (0..=TASK_MESSAGE_BYTES_MAX).rfind(|end| why.is_char_boundary(*end));
                ran.message = why[..end.unwrap_or(0)].trim_end().into();
                ran.end = if ran.end == End::Complete { End::Error } else { ran.end };
            }
        }
    }
    state.save_project(&project);
    Ok(())
}

/// The result of a complete task, or the payload of a failed one.
fn message(
    state: &State,
    id: TaskId,
    row: &TaskRow,
    ran: &Ran,
    to: &Destination,
) -> Result<NewMessage, Fault> {
    let input = input::read(&state.rows, id, row)?;
    let input = input.ok_or_else(|| Fault::corrupt("a task has no payload", id.0.to_be_bytes()))?;
    let own = |name: &str, value: &str| Attribute::text(&format!("{PREFIX}{name}"), value);
    let trace = row.trace.clone();
    let mut extras = Extras { attributes: input.attributes, push_headers: Vec::new(), trace };
    extras.attributes.retain(|attribute| !attribute.name.to_ascii_lowercase().starts_with(PREFIX));
    let (end, mut body) = match ran.end {
        End::Complete => ("complete", ran.result.iter().flat_map(|it| it.body.clone()).collect()),
        End::TimedOut => ("timeout", input.payload),
        End::Error | End::Cancelled => ("error", input.payload),
    };
    let (task, code) = (id.to_string(), row.code_name.as_str());
    extras.attributes.extend([own("task_id", &task), own("code", code), own("state", end)]);
    if ran.end != End::Complete {
        extras.attributes.push(own("error", &ran.message));
    }
    // A webhook's payload can be larger than a message. It stays readable with its task.
    if matches!(to, Destination::Queue(_)) && body.len() + extras.bytes() > BODY_BYTES_MAX {
        extras.attributes.push(own("payload_omitted", &body.len().to_string()));
        body = Vec::new();
    }
    Ok(NewMessage { body, extras, ..NewMessage::default() })
}
