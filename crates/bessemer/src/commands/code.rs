//! `bessemer code`: what tasks run.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bessemer_model::limits::PACKAGE_BYTES_CEILING;
use bessemer_model::work::CodeSettings;
use bytes::Bytes;
use hyper::Method;
use serde_json::{Map, Value, json};

use super::output::{field, rows, show, table};
use super::what::{Packed, Previous, What, warn};
use crate::client::access::{Access, Target};
use crate::client::connection::JSON;
use crate::client::session::{Session, refusal, segment};
use crate::client::transfer::Transfer;

/// For each 64 MiB of a package on a slow line: about as long as a node lets it take.
const PACKAGE_WAIT: Duration = Duration::from_secs(150);

#[derive(Debug, clap::Subcommand)]
pub enum CodeCommand {
    /// Uploads files as a code, or as a new revision of it.
    Upload(Box<UploadArgs>),
    /// Shows the codes of the project.
    List,
    /// Shows a code.
    Info { name: String },
    /// Shows what a code was before, the newest first.
    Revisions { name: String },
    /// Restores the package and settings of an earlier revision, as a new revision.
    Rollback {
        name: String,
        /// Without it, the one before the newest.
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
        revision: Option<u32>,
    },
    /// Writes the package of a code to standard output, as a zip.
    Download {
        name: String,
        /// Without it, the newest.
        #[arg(long)]
        revision: Option<u32>,
    },
    /// Lets no more of its tasks begin.
    Pause { name: String },
    /// Lets its tasks begin again.
    Resume { name: String },
    /// Cancels its tasks that wait; what runs, runs on.
    Cancel { name: String },
    /// Deletes a code; tasks that are there go on to their end.
    Delete { name: String },
}

#[derive(Debug, clap::Args)]
pub struct UploadArgs {
    name: String,
    #[command(flatten)]
    what: What,
    /// Tasks that run at once.
    #[arg(long)]
    max_concurrency: Option<u32>,
    /// How often a failed task runs again, 0 to 10 times.
    #[arg(long)]
    retries: Option<u32>,
    /// How long after it failed.
    #[arg(long, value_parser = crate::text::whole_number)]
    retries_delay_secs: Option<u64>,
    /// Of tasks that name none.
    #[arg(long)]
    priority: Option<Priority>,
    /// Lets its tasks have the same container, one after the other: many more of them in a minute. What one leaves is
    /// removed before the next.
    #[arg(long)]
    reuse: bool,
    /// Keeps the settings of the newest revision that are not given, including its command.
    #[arg(long)]
    keep_settings: bool,
    /// With --keep-settings, a setting not to keep, such as config or env.NAME; repeat it for more.
    #[arg(long = "drop", value_name = "SETTING", requires = "keep_settings")]
    drop_settings: Vec<String>,
}

/// Higher goes first.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Priority {
    #[value(alias = "0")]
    Low,
    #[value(alias = "1")]
    Medium,
    #[value(alias = "2")]
    High,
}

impl Priority {
    pub fn word(self) -> &'static str {
        match self {
            Priority::Low => "low",
            Priority::Medium => "medium",
            Priority::High => "high",
        }
    }
}

pub async fn run(command: &CodeCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut codes, json) = (Codes::of(&target)?, access.json);
    match command {
        CodeCommand::Upload(args) => upload(&mut codes, args, json).await?,
        CodeCommand::Rollback { name, revision } => {
            let path = format!("{}/{}/rollback", codes.base, segment(name));
            let body = json!({ "revision": revision.unwrap_or(0) });
            let answer = codes.session.ask(Method::POST, &path, Some(&body)).await?;
            texts(&answer, "warnings").for_each(warn);
            if let Some(names) = dropped(&answer) {
                warn(&format!("dropped from the previous revision: {names}"));
            }
            show(json, &answer, |answer| {
                let [new, old] = ["revision", "restored_revision"].map(|key| field(answer, key));
                format!("revision {new}, a copy of revision {old}")
            });
        }
        CodeCommand::List => {
            let answer = json!({ "codes": codes.session.all(&codes.base, "codes", "name").await? });
            let columns =
                ["name", "revision", "file_name", "command", "paused", "waiting", "running"];
            show(json, &answer, |answer| table(&columns, rows(answer, "codes")));
        }
        CodeCommand::Info { name } => {
            let code = codes.ask(Method::GET, &segment(name)).await?;
            show(json, &code, |code| format!("{code:#}"));
        }
        CodeCommand::Revisions { name } => {
            let rest = format!("{}/revisions?per_page=100", segment(name));
            let answer = codes.ask(Method::GET, &rest).await?;
            let columns = ["revision", "file_name", "command", "package_bytes"];
            show(json, &answer, |answer| table(&columns, rows(answer, "revisions")));
        }
        CodeCommand::Download { name, revision } => {
            let package = codes.package(name, revision.unwrap_or(0)).await?;
            io::copy(&mut &*package, &mut io::stdout()).and_then(|_| io::stdout().flush())?;
        }
        CodeCommand::Pause { name } => codes.change(name, "pause", "paused", json).await?,
        CodeCommand::Resume { name } => codes.change(name, "resume", "resumed", json).await?,
        CodeCommand::Cancel { name } => {
            let answer = codes.verb(name, "cancel").await?;
            show(json, &answer, |answer| format!("{} cancelled", field(answer, "cancelled")));
        }
        CodeCommand::Delete { name } => {
            let answer = codes.delete(name).await?;
            show(json, &answer, |_| "deleted".to_owned());
        }
    }
    Ok(())
}

async fn upload(codes: &mut Codes, args: &UploadArgs, json: bool) -> anyhow::Result<()> {
    let previous = if args.keep_settings { codes.previous(&args.name).await? } else { None };
    let Packed { settings, package, warnings, drops_runtime } =
        args.what.pack(previous.as_ref())?;
    let answer = codes.put(&args.name, &request(args, &settings, drops_runtime), package).await?;
    let is_new = |warning: &&str| !warnings.iter().any(|printed| printed == warning);
    texts(&answer, "warnings").filter(is_new).for_each(warn);
    if let Some(names) = dropped(&answer) {
        let hint = "; `bessemer code rollback` restores them, and --keep-settings keeps them";
        let hint = if args.keep_settings { "" } else { hint };
        warn(&format!("dropped from the previous revision: {names}{hint}"));
    }
    show(json, &answer, |answer| format!("revision {}", field(answer, "revision")));
    Ok(())
}

fn texts<'a>(answer: &'a Value, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    rows(answer, key).iter().filter_map(Value::as_str)
}

/// The dropped settings that a response names, if any.
fn dropped(answer: &Value) -> Option<String> {
    let names = texts(answer, "dropped_settings").map(|name| name.escape_debug().to_string());
    Some(names.collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}

fn package_wait(bytes: u64) -> Duration {
    PACKAGE_WAIT * bytes.clamp(1, PACKAGE_BYTES_CEILING).div_ceil(64 << 20) as u32
}

/// A session on the codes of one project.
pub(super) struct Codes {
    session: Session,
    /// Their path.
    base: String,
}

impl Codes {
    pub fn of(target: &Target) -> anyhow::Result<Codes> {
        let session = Session::new(&target.addresses, target.token()?);
        let base = format!("/v1/projects/{}/codes", segment(target.project()?));
        Ok(Codes { session, base })
    }

    async fn ask(&mut self, method: Method, rest: &str) -> anyhow::Result<Value> {
        self.session.ask(method, &format!("{}/{rest}", self.base), None).await
    }

    /// `None` if there is no such code.
    async fn previous(&mut self, name: &str) -> anyhow::Result<Option<Previous>> {
        let path = format!("{}/{}", self.base, segment(name));
        let reply = self.session.reply(Method::GET, &path, None).await?;
        if !reply.status.is_success() {
            return if reply.error_code() == "CodeMissing" {
                Ok(None)
            } else {
                Err(refusal(&reply))
            };
        }
        let code: Value = serde_json::from_slice(&reply.body)?;
        let [command, file_name, runtime] = ["command", "file_name", "runtime"]
            .map(|key| code[key].as_str().unwrap_or_default().to_owned());
        Ok(Some(Previous { command, file_name, runtime }))
    }

    /// Downloads to a temporary file, so that a retry does not repeat output.
    async fn package(&mut self, name: &str, revision: u32) -> anyhow::Result<Arc<File>> {
        self.session.wait_longer(package_wait(PACKAGE_BYTES_CEILING));
        let path = format!("{}/{}/package?revision={revision}", self.base, segment(name));
        let file = Arc::new(tempfile::tempfile().context("cannot create a temporary file")?);
        let transfer = Transfer::Download(file.clone());
        let reply = self.session.send(Method::GET, &path, JSON, Bytes::new(), transfer).await?;
        if reply.status.is_success() { Ok(file) } else { Err(refusal(&reply)) }
    }

    pub async fn delete(&mut self, name: &str) -> anyhow::Result<Value> {
        self.ask(Method::DELETE, &segment(name)).await
    }

    /// Does what stands behind the code in the path: pause, resume, cancel.
    pub async fn verb(&mut self, name: &str, verb: &str) -> anyhow::Result<Value> {
        self.ask(Method::POST, &format!("{}/{verb}", segment(name))).await
    }

    async fn change(
        &mut self,
        name: &str,
        verb: &str,
        done: &str,
        json: bool,
    ) -> anyhow::Result<()> {
        let answer = self.verb(name, verb).await?;
        let is_new = answer.get("changed").and_then(Value::as_bool).unwrap_or(true);
        show(json, &answer, |_| if is_new { done.to_owned() } else { format!("{done} before") });
        Ok(())
    }

    /// Makes a code, or a new revision of it.
    pub async fn put(
        &mut self,
        name: &str,
        settings: &Value,
        package: Option<File>,
    ) -> anyhow::Result<Value> {
        let path = format!("{}/{}", self.base, segment(name));
        let (kind, body, transfer) = match package {
            Some(file) => {
                let bytes = file.metadata()?.len();
                self.session.wait_longer(package_wait(bytes));
                let (file, end) = (Arc::new(file), format!("\r\n--{BOUNDARY}--\r\n").into());
                (FORM, form_start(settings), Transfer::Upload { file, bytes, end })
            }
            None => (JSON, settings.to_string(), Transfer::None),
        };
        let reply = self.session.send(Method::PUT, &path, kind, body.into(), transfer).await?;
        match reply.status.is_success() {
            true => Ok(serde_json::from_slice(&reply.body).unwrap_or(Value::Null)),
            false => Err(refusal(&reply)),
        }
    }
}

/// The settings of an upload as JSON. What the user did not give is left out.
fn request(args: &UploadArgs, what: &CodeSettings, drops_runtime: bool) -> Value {
    let mut dropped = args.drop_settings.clone();
    dropped.extend(drops_runtime.then(|| "runtime".to_owned()));
    let env: Map<String, Value> =
        what.env.iter().map(|(name, value)| (name.to_string(), json!(value))).collect();
    let delay_ms = args.retries_delay_secs.map(|secs| secs.saturating_mul(1000));
    let mut settings = json!({
        "image": what.image, "command": what.command, "runtime": what.runtime,
        "file_name": what.file_name,
        "config": what.config, "env": env, "concurrency_max": args.max_concurrency,
        "retries": args.retries, "retry_delay_ms": delay_ms,
        "priority": args.priority.map(Priority::word),
        "reuse": args.reuse.then_some(true),
        "stack": what.stack, "writable_root": what.writable_root.then_some(true),
        "keep_settings": args.keep_settings.then_some(true),
        "drop_settings": (!dropped.is_empty()).then_some(dropped),
    });
    if let Some(settings) = settings.as_object_mut() {
        settings.retain(|_, value| !value.is_null() && value != "");
    }
    settings
}

/// What separates the parts of a form is long, so that no file holds it by chance.
const BOUNDARY: &str = "bessemer-3f1c59b02a6de84790e5c1d2a4b88f63";
const FORM: &str = "multipart/form-data; boundary=bessemer-3f1c59b02a6de84790e5c1d2a4b88f63";

/// The form up to the first byte of the package.
fn form_start(settings: &Value) -> String {
    let part = format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=");
    let package = format!("{part}\"package\"; filename=\"code.zip\"\r\n\r\n");
    format!("{part}\"settings\"\r\n\r\n{settings}\r\n{package}")
}
