//! Submit a webhook request as a task: its body is the payload, and its headers are kept with it.
//!
//! Not here: which headers a worker may see; the API removes credentials before it proposes.

use bessemer_model::limits::WEBHOOK_HEADERS_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::{CodeRef, Headers, NewTask};
use bessemer_model::{ProjectId, TaskId, WorkOutcome};

use crate::apply::work::{OpenCode, check_text, submitted};
use crate::codec::bytes::Writer;
use crate::codec::work_fields::put_headers;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::task::life::{Fresh, begin};
use crate::task::submit::{check_options, check_room, fresh};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: NewTask,
    headers: &Headers,
) -> Result<WorkOutcome, Refusal> {
    let mut encoded = Writer::default();
    if !headers.is_empty() {
        put_headers(&mut encoded, headers);
    }
    let encoded = encoded.finish();
    let code = check(state, project, &task, encoded.len())?;
    let id = change(state, code, task, &encoded)?;
    Ok(submitted(vec![id]))
}

fn check(
    state: &State,
    project: &ProjectId,
    task: &NewTask,
    header_bytes: usize,
) -> Result<OpenCode, Refusal> {
    let project = state.project(project)?;
    let quota = state.quota(&project);
    check_text(Named::WebhookBody, task.payload.len(), quota.webhook_bytes_max as usize)?;
    check_text(Named::Headers, header_bytes, WEBHOOK_HEADERS_BYTES_MAX)?;
    check_options(task, &quota)?;
    let code = state.code_meant(&project, &CodeRef::Name(task.code.clone()))?;
    check_room(state, project.row.number, 1, (task.payload.len() + header_bytes) as u64)?;
    Ok(code)
}

fn change(
    state: &mut State,
    mut code: OpenCode,
    mut task: NewTask,
    headers: &[u8],
) -> Result<TaskId, Fault> {
    task.payload.extend_from_slice(headers);
    let new = Fresh { header_bytes: headers.len() as u32, ..fresh(state, &code, task)? };
    let id = begin(state, &mut code, new)?;
    state.save_code(&code)?;
    Ok(id)
}
