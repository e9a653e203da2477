//! `bessemer task lineage` and `bessemer queue lineage`: one piece of work as an indented table.

use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    GetMessageLineageRequest, GetTaskLineageRequest, Lineage, LineageStep,
};

use super::output::{dash_if_empty, moment, row, show, table};

const DEPTH_MAX: u32 = 8;
const ARGUMENTS_CHARS_MAX: usize = 60;

#[derive(Debug, clap::Args)]
pub struct MessageArgs {
    /// Name of a queue that the message is or was in.
    queue: String,
    /// Message id, SQS message id or beanstalkd job id.
    message: String,
}

pub async fn of_task(session: &mut Session, task: String, json: bool) -> anyhow::Result<()> {
    print(&session.call(GetTaskLineageRequest { task, ..Default::default() }).await?, json);
    Ok(())
}

pub async fn of_message(
    session: &mut Session,
    MessageArgs { queue, message }: MessageArgs,
    json: bool,
) -> anyhow::Result<()> {
    let request = GetMessageLineageRequest { queue, message, ..Default::default() };
    print(&session.call(request).await?, json);
    Ok(())
}

fn print(found: &Lineage, json: bool) {
    let rows = found.steps.iter().map(|step| {
        let mark = if step.requested { '>' } else { ' ' };
        let (indent, kind) = ("  ".repeat(step.depth.min(DEPTH_MAX) as usize), step.kind().word());
        let detail = match step.omitted {
            0 => step.detail.clone(),
            count => format!("{} ({count} more not listed)", step.detail),
        };
        let name = call(&step.name, step.arguments.as_deref());
        let (title, id) = (format!("{mark} {indent}{kind} {name}"), dash_if_empty(&step.id));
        row![title, step.link().word(), step.state, id, moment(step.at_ms), detail.trim_start()]
    });
    let mut text = table(["  step", "link", "state", "id", "time", "detail"], rows);
    let failed = found.steps.iter().filter(|step| step.failed);
    let failed = failed.filter(|step| Some(*step) != found.last_error.as_ref());
    let last = found.last_error.iter().map(|step| note("last error", step));
    let notes: String = failed.map(|step| note("failed", step)).chain(last).collect();
    if !notes.is_empty() {
        text = format!("{text}\n{notes}");
    }
    show(json, found, text);
    if found.partial {
        eprintln!("steps may be missing: not all links could be followed");
    }
    if found.restricted {
        eprintln!("steps that this token may not read are left out");
    }
}

/// A function with its arguments, if they are known.
pub(super) fn call(code: &str, arguments: Option<&str>) -> String {
    let Some(text) = arguments else { return code.into() };
    match text.char_indices().nth(ARGUMENTS_CHARS_MAX) {
        Some((at, _)) => format!("{code}({}…)", &text[..at]),
        None => format!("{code}({text})"),
    }
}

fn note(label: &str, step: &LineageStep) -> String {
    let what = format!("{} {} {}", step.kind().word(), step.name, step.id);
    let why = if step.detail.is_empty() { &step.state } else { &step.detail };
    format!("\n{label}: {}: {}", escaped(what.trim_end()), escaped(why))
}
