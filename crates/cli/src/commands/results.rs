//! Results on the command line: `bessemer code invoke`, the destinations of `code upload`, and how
//! a result is printed.

use std::io::{self, IsTerminal, Write};

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{InvokeCodeRequest, TaskDestination};

use super::code::Priority;
use super::ms;
use super::output::{print, show};
use super::task::payload;
use super::trace::TraceArgs;

#[derive(Debug, clap::Args)]
pub struct InvokeArgs {
    /// Name of the function.
    name: String,
    /// Payload, which the task reads from $PAYLOAD_FILE. `-` reads standard input.
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Tasks with a higher priority start first. Default: the function's priority.
    #[arg(long)]
    priority: Option<Priority>,
    /// Timeout of the task in seconds. Default: the function's.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    timeout_secs: Option<u64>,
    /// Runner pool. Default: the function's, or default.
    #[arg(long)]
    pool: Option<String>,
    /// Label to filter by in `task list`.
    #[arg(long)]
    label: Option<String>,
    /// Tasks with the same key, such as a customer id, share the function's per-key limits and
    /// take turns with other keys.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    #[command(flatten)]
    trace: TraceArgs,
}

#[derive(Debug, clap::Args)]
pub struct Destinations {
    /// Hand the result of each task that completes to queue:NAME or code:NAME.
    #[arg(long, value_name = "DESTINATION", value_parser = destination)]
    on_success: Option<TaskDestination>,
    /// Runner pool for the function of --on-success. Default: the function's, or default.
    #[arg(long, value_name = "POOL", requires = "on_success")]
    on_success_pool: Option<String>,
    /// Hand the payload of each task that fails, after its last retry, to queue:NAME or code:NAME.
    #[arg(long, value_name = "DESTINATION", value_parser = destination)]
    on_failure: Option<TaskDestination>,
    /// Runner pool for the function of --on-failure. Default: the function's, or default.
    #[arg(long, value_name = "POOL", requires = "on_failure")]
    on_failure_pool: Option<String>,
    /// Hand the payload of each job that is cancelled, is superseded or expires to queue:NAME or
    /// code:NAME.
    #[arg(long, value_name = "DESTINATION", value_parser = destination)]
    on_cancel: Option<TaskDestination>,
    /// Runner pool for the function of --on-cancel. Default: the function's, or default.
    #[arg(long, value_name = "POOL", requires = "on_cancel")]
    on_cancel_pool: Option<String>,
}

impl Destinations {
    pub fn on_success(&self) -> Option<TaskDestination> {
        let pool = self.on_success_pool.clone().unwrap_or_default();
        self.on_success.clone().map(|given| TaskDestination { pool, ..given })
    }

    pub fn on_failure(&self) -> Option<TaskDestination> {
        let pool = self.on_failure_pool.clone().unwrap_or_default();
        self.on_failure.clone().map(|given| TaskDestination { pool, ..given })
    }

    pub fn on_cancel(&self) -> Option<TaskDestination> {
        let pool = self.on_cancel_pool.clone().unwrap_or_default();
        self.on_cancel.clone().map(|given| TaskDestination { pool, ..given })
    }
}

pub(super) fn destination(text: &str) -> Result<TaskDestination, String> {
    match text.split_once(':').filter(|(_, name)| !name.is_empty()) {
        Some(("queue", name)) => Ok(TaskDestination { queue: name.into(), ..Default::default() }),
        Some(("code", name)) => Ok(TaskDestination { code: name.into(), ..Default::default() }),
        _ => Err("expected queue:NAME or code:NAME".to_owned()),
    }
}

pub async fn invoke(args: InvokeArgs, session: &mut Session, json: bool) -> anyhow::Result<()> {
    session.set_trace(args.trace.context()?);
    let request = InvokeCodeRequest {
        code: args.name,
        payload: payload(&args.payload)?.into(),
        priority: Priority::number(args.priority),
        timeout_ms: ms(args.timeout_secs),
        pool: args.pool.unwrap_or_default(),
        label: args.label.unwrap_or_default(),
        key: args.key.unwrap_or_default(),
        ..Default::default()
    };
    let invocation = session.invoke(request).await?;
    if json {
        show(json, &invocation, "");
        return Ok(());
    }
    write(&invocation.result.unwrap_or_default().body)
}

/// Writes a result byte for byte, or to a terminal as text with control characters escaped.
pub fn write(result: &[u8]) -> anyhow::Result<()> {
    if io::stdout().is_terminal() {
        String::from_utf8_lossy(result).lines().map(escaped).for_each(print);
        return Ok(());
    }
    match io::stdout().write_all(result).and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(ended(Exit::Failure, format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}
