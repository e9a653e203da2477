//! `bessemer task steps` and `signal`, and how other task commands show a journal or a wait.

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    ListStepsRequest, ListStepsResponse, SignalTaskRequest, Step, StepKind, StepState, TaskWait,
};

use crate::commands::output::{dash_if_empty, moment, or_dash, row, show, table};
use crate::commands::stats::duration;

/// Steps that `task explain` shows.
const EXPLAINED_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub struct SignalArgs {
    /// Id of the task, or of any of its tries.
    task: String,
    /// Name of the signal.
    name: String,
    /// JSON value, up to 1 MiB. `-` reads standard input.
    #[arg(default_value = "null", allow_negative_numbers = true)]
    value: String,
}

pub async fn signal(session: &mut Session, args: SignalArgs, json: bool) -> anyhow::Result<()> {
    let SignalArgs { task, name, value } = args;
    let value = super::payload(&value)?.trim().to_owned();
    if let Err(error) = serde_json::from_str::<serde_json::Value>(&value) {
        let hint = match value.chars().next() {
            None => ". Leave it out to send null",
            Some('{' | '[') if !value.contains('"') => {
                ". Keys and text need double quotes, so put the whole value in single quotes"
            }
            Some('{' | '[' | '"') => "",
            Some(_) if value.parse::<f64>().is_ok_and(f64::is_infinite) => "",
            Some(_) => ". Put text in quotes, as in '\"yes\"'",
        };
        let why = format!("the value is not JSON: {error}{hint}");
        return Err(ended(Exit::Usage, why));
    }
    let value = Some(value);
    let request = SignalTaskRequest { task, name, value: value.clone(), ..Default::default() };
    let stored = session.call(request).await?;
    if stored.value != value {
        let why = "the task already has this signal with another value, and keeps that one";
        return Err(ended(Exit::Failure, why));
    }
    show(json, &stored, "sent");
    Ok(())
}

pub async fn list(session: &mut Session, task: String, json: bool) -> anyhow::Result<()> {
    let found = journal(session, task, !json).await?;
    show(json, &found, as_table(&found.steps));
    Ok(())
}

/// The latest steps as a paragraph to append; empty if there are none.
pub async fn explained(session: &mut Session, task: String) -> anyhow::Result<String> {
    let steps = journal(session, task.clone(), true).await?.steps;
    let omitted = steps.len().saturating_sub(EXPLAINED_MAX);
    let table = as_table(&steps[omitted..]);
    Ok(match omitted {
        _ if steps.is_empty() => String::new(),
        0 => format!("\n\n{table}"),
        _ => format!("\n\n{table}\nand {omitted} earlier; see `bessemer task steps {task}`"),
    })
}

/// All pages, oldest step first.
async fn journal(
    session: &mut Session,
    task: String,
    preview: bool,
) -> anyhow::Result<ListStepsResponse> {
    let request = ListStepsRequest { task, preview, ..Default::default() };
    let mut all = session.call(request.clone()).await?;
    while let Some(previous) = all.next.take() {
        let page = session.call(ListStepsRequest { previous, ..request.clone() }).await?;
        all.steps.extend(page.steps);
        all.next = page.next;
    }
    Ok(all)
}

fn as_table(steps: &[Step]) -> String {
    let rows = steps.iter().map(|step| {
        let group = (!step.group.is_empty()).then(|| format!("group {}", step.group));
        let is_open = step.state() == StepState::Open;
        let until = is_open.then(|| format!("until {}", moment(step.deadline_ms)));
        let result = Vec::from_iter([step.value.clone(), group, until].into_iter().flatten());
        let (created, result) = (moment(Some(step.created_at_ms)), result.join(", "));
        let (kind, state) = (step.kind().word(), step.state().word());
        let took = or_dash(duration_ms(step).map(duration));
        row![step.name, kind, state, created, took, dash_if_empty(&result)]
    });
    table(["step", "kind", "state", "created", "duration", "result"], rows)
}

/// `None` for an open wait, and for a step whose task did not report its run time.
fn duration_ms(step: &Step) -> Option<u64> {
    if step.kind() == StepKind::Step {
        return step.run_ms;
    }
    step.ended_at_ms.map(|ended| ended.saturating_sub(step.created_at_ms))
}

/// For a list of tasks.
pub fn wait_summary(wait: &TaskWait) -> String {
    let name = &wait.name;
    match wait.kind() {
        StepKind::Sleep => format!("sleeps until {} ({name})", moment(Some(wait.deadline_ms))),
        kind => format!("waits for {} {name}", kind.word()),
    }
}
