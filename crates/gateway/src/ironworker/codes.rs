//! Codes of `/2`. Source: ironworker-v2.md section 3.

use std::collections::BTreeMap;

use bessemer_model::work::{CodeRef, CodeSettings, End, Program, Scheduling, TaskState};
use bessemer_model::{CodeId, CodeName, Millis};
use bessemer_service::{
    CodeView, Freshness, Keep, ListTasks, NewRevision, PackageChange, Page, RevisionView, StateSet,
};
use serde::{Deserialize, Serialize};

use super::{needed, page};
use crate::call::Call;
use crate::form::{self, Layout};
use crate::handlers::codes::file;
use crate::handlers::revisions::{merged, store};
use crate::iron::errors::{Msg, seconds};
use crate::iron::loose::{Number, Text};
use crate::iron::shapes::{Object, parse};
use crate::iron::time;
use crate::reply::Reply;
use crate::respond::Refusal;

const FORM: Layout = Layout { settings: "data", package: "file", is_lenient: true };

/// The part `data` of an upload. Other keys are ignored.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Upload {
    name: Text,
    image: Text,
    command: Text,
    config: Text,
    runtime: Text,
    stack: Text,
    file_name: Text,
    max_concurrency: Number,
    retries: Number,
    retries_delay: Number,
    default_priority: Number,
    env_vars: Option<Object<BTreeMap<String, Text>>>,
}

#[derive(Serialize)]
struct Uploaded {
    msg: &'static str,
    id: String,
    /// As in `/v1`. Iron's clients ignore these two.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped_settings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

pub(super) async fn upload(call: Call, body: form::Upload) -> Result<Reply, Refusal> {
    let form = body.form(&call, &FORM).await?;
    let asked: Upload = parse(&needed("The part data", form.settings)?)?;
    let file = form.package.filter(|file| !file.is_empty());
    let name = needed("name", asked.name.given())?;
    let image = asked.image.or_empty();
    if file.is_none() && image.is_empty() {
        return Err(Refusal::Missing("image is required, or a file".into()));
    }
    if image.contains(char::is_whitespace) {
        return Err(Refusal::Bad("Invalid image name format".into()));
    }
    let env = asked.env_vars.unwrap_or_default().0.into_iter();
    // A stack is a runtime in one version, or comes with what says better how it is run.
    let (runtime, stack) = (asked.runtime.or_empty(), asked.stack.or_empty());
    let runtime = if stack.starts_with(&*runtime) { stack.clone() } else { runtime };
    let settings = CodeSettings {
        program: Program {
            image: image.into(),
            command: asked.command.or_empty().into(),
            runtime: runtime.into(),
            stack: stack.into(),
            file_name: asked.file_name.or_empty().into(),
            old_flags: true,
            config: asked.config.or_empty().into(),
            env: env.map(|(name, value)| (name.into(), value.or_empty().into())).collect(),
            ..Program::default()
        },
        scheduling: Scheduling {
            concurrency_max: asked.max_concurrency.count(),
            retries: asked.retries.count().filter(|count| *count > 0),
            retry_delay: asked.retries_delay.seconds().unwrap_or(Millis::ZERO),
            priority: asked.default_priority.priority().unwrap_or_default(),
            ..Scheduling::default()
        },
        git_commit: Box::default(),
    };
    let name = CodeName::new(name);
    let package = PackageChange::Remove;
    // An upload by an old client must not silently cut a chain, or stop calling a handler.
    let keep = Some(Keep::for_iron());
    let new = NewRevision { name, settings, upload: Default::default(), package, keep };
    let merged = merged(&call, &new).await?;
    let (revised, warnings) = store(&call, new, merged, file).await?;
    let (id, dropped_settings) = (revised.id.to_string(), revised.dropped);
    Ok(Reply::ok(&Uploaded { msg: "Upload successful.", id, dropped_settings, warnings }))
}

/// What a code and a revision have in common.
#[derive(Serialize)]
struct Settings<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    image: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    runtime: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    stack: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    command: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    file_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    config: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env_vars: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_concurrency: Option<i64>,
    retries: u32,
    retries_delay: u64,
    priority: u8,
}

impl Settings<'_> {
    fn of(settings: &CodeSettings) -> Settings<'_> {
        Settings {
            image: &settings.program.image,
            runtime: &settings.program.runtime,
            stack: &settings.program.stack,
            command: &settings.program.command,
            file_name: &settings.program.file_name,
            config: &settings.program.config,
            env_vars: settings
                .program
                .env
                .iter()
                .map(|(name, value)| (&**name, &**value))
                .collect(),
            max_concurrency: settings.scheduling.concurrency_max.map(i64::from),
            retries: settings.scheduling.retries(),
            retries_delay: seconds(settings.scheduling.retry_delay),
            priority: settings.scheduling.priority as u8,
        }
    }
}

#[derive(Serialize)]
struct ShownCode<'a> {
    id: String,
    project_id: &'a str,
    name: &'a str,
    created_at: String,
    rev: u32,
    latest_history_id: String,
    latest_change: String,
    #[serde(flatten)]
    settings: Settings<'a>,
}

#[derive(Serialize)]
struct Codes<'a> {
    codes: Vec<ShownCode<'a>>,
}

#[derive(Serialize)]
struct ShownRevision<'a> {
    id: String,
    project_id: &'a str,
    code_id: String,
    name: &'a str,
    created_at: String,
    rev: u32,
    /// Bytes of its zip.
    #[serde(skip_serializing_if = "Option::is_none")]
    code_size: Option<u64>,
    #[serde(flatten)]
    settings: Settings<'a>,
}

#[derive(Serialize)]
struct Revisions<'a> {
    revisions: Vec<ShownRevision<'a>>,
}

/// A revision's id: 24 hex digits, like all others.
pub(super) fn revision_id(code: CodeId, revision: u32) -> String {
    format!("{:016x}{revision:08x}", code.0)
}

fn show<'a>(project: &'a str, code: &'a CodeView) -> ShownCode<'a> {
    let mut settings = Settings::of(&code.settings);
    if code.paused {
        settings.max_concurrency = Some(-1);
    }
    ShownCode {
        id: code.id.to_string(),
        project_id: project,
        name: code.name.as_str(),
        created_at: time::show(code.created_at),
        rev: code.revision,
        latest_history_id: revision_id(code.id, code.revision),
        latest_change: time::show(code.changed_at),
        settings,
    }
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let (project, page) = (call.project(), page(&call)?);
    let codes = call.service.codes(&call.caller, &project, &page, Freshness::Current).await?;
    let codes = codes.iter().map(|code| show(project.as_str(), code)).collect();
    Ok(Reply::ok(&Codes { codes }))
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let (project, id) = (call.project(), code(&call));
    let found = call.service.code(&call.caller, &project, &id, Freshness::Current).await?;
    Ok(Reply::ok(&show(project.as_str(), &found)))
}

/// The code the path names. What is no id is the id of no code.
fn code(call: &Call) -> CodeRef {
    CodeRef::Id(call.name("code_id").parse().unwrap_or(CodeId(0)))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    call.service.delete_code(&call.caller, &call.project(), code(&call), call.key()).await?;
    Ok(Reply::ok(&Msg { msg: "Deleted" }))
}

pub(super) async fn revisions(call: Call) -> Result<Reply, Refusal> {
    let (project, id, page) = (call.project(), code(&call), page(&call)?);
    let asked = call.service.revisions(&call.caller, &project, &id, &page, Freshness::Current);
    let (code, found) = asked.await?;
    let shown = |revision: &RevisionView| revision_id(code.id, revision.number);
    let revisions = found.iter().map(|revision| ShownRevision {
        id: shown(revision),
        project_id: project.as_str(),
        code_id: code.id.to_string(),
        name: code.name.as_str(),
        created_at: time::show(revision.created_at),
        rev: revision.number,
        code_size: revision.package_bytes,
        settings: Settings::of(&revision.settings),
    });
    Ok(Reply::ok(&Revisions { revisions: revisions.collect() }))
}

pub(super) async fn download(call: Call) -> Result<Reply, Refusal> {
    let revision = call.query.number("revision", 0, u32::MAX)?;
    let revision = (revision > 0).then_some(revision);
    let (project, id) = (call.project(), code(&call));
    let package = call.service.package(&call.caller, &project, &id, revision).await?;
    let package = package.ok_or(Refusal::NoPackage)?;
    Ok(file(call.service.clone(), package))
}

pub(super) async fn pause(call: Call) -> Result<Reply, Refusal> {
    let paused = pausing(&call, true).await?;
    Ok(Reply::ok(&Msg { msg: if paused { "Paused" } else { "Already paused" } }))
}

pub(super) async fn resume(call: Call) -> Result<Reply, Refusal> {
    let resumed = pausing(&call, false).await?;
    Ok(Reply::ok(&Msg { msg: if resumed { "Resumed" } else { "Already resumed" } }))
}

async fn pausing(call: &Call, paused: bool) -> Result<bool, Refusal> {
    let (project, code) = (call.project(), code(call));
    Ok(call.service.pause_code(&call.caller, &project, code, paused, call.key()).await?)
}

pub(super) async fn cancel_all(call: Call) -> Result<Reply, Refusal> {
    call.service.cancel_all(&call.caller, &call.project(), &code(&call)).await?;
    Ok(Reply::ok(&Msg { msg: "Cancelled" }))
}

#[derive(Serialize, Default)]
struct Stats {
    queued: u64,
    /// None: as tasks say.
    preparing: u64,
    running: u64,
    cancelled: u64,
    timeout: u64,
    error: u64,
    complete: u64,
}

impl Stats {
    fn count(&mut self, state: TaskState) {
        *match state {
            TaskState::Delayed { .. }
            | TaskState::Waiting
            | TaskState::Assigned
            | TaskState::Preparing => &mut self.queued,
            TaskState::Running => &mut self.running,
            TaskState::Ended(End::Complete) => &mut self.complete,
            TaskState::Ended(End::Error) => &mut self.error,
            TaskState::Ended(End::TimedOut) => &mut self.timeout,
            TaskState::Ended(End::Cancelled) => &mut self.cancelled,
        } += 1;
    }
}

pub(super) async fn stats(call: Call) -> Result<Reply, Refusal> {
    const DAY_S: u64 = 86_400;
    let project = call.project();
    let found = call.service.code(&call.caller, &project, &code(&call), Freshness::Current).await?;
    let to = call.query.seconds("end_date")?.unwrap_or(call.service.now(&project));
    let day_before = Millis(to.0.saturating_sub(Millis::from_secs(DAY_S).0));
    let list = ListTasks {
        code: Some(found.name),
        pool: None,
        label: None,
        from: call.query.seconds("start_date")?.unwrap_or(day_before),
        to,
        states: StateSet::default(),
        page: Page::first(usize::MAX),
    };
    let mut stats = Stats::default();
    let mut list = Some(list);
    while let Some(page) = list {
        let tasks;
        (tasks, list) = call.service.some_tasks(&call.caller, &project, page).await?;
        tasks.iter().for_each(|task| stats.count(task.state));
    }
    Ok(Reply::ok(&stats))
}
