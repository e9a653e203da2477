//! Codes of `/v1`. What they do is in `work/codes.rs`.

use std::collections::BTreeMap;

use bessemer_service::Keep;
use bessemer_wire::v1::{
    CancelTasksRequest, Code, CodeSettings, DeleteCodeRequest, GetCodeRequest, GetPackageRequest,
    ListCodesRequest, ListRevisionsRequest, PauseCodeRequest, Priority, PutCodeRequest,
    PutCodeResponse, ResumeCodeRequest, Revision, RollbackCodeRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::form::{Form, Layout, Upload, is_form};
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::words::Word;
use crate::work::{codes, revisions};

const FORM: Layout = Layout { settings: "settings", package: "package", is_lenient: false };

#[derive(Serialize, Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    #[serde(skip_serializing_if = "String::is_empty")]
    image: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    command: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    file_name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    runtime: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    config: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    concurrency_max: Option<u32>,
    retries: u32,
    retry_delay_ms: u64,
    priority: Option<Word<Priority>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reuse: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    stack: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    writable_root: bool,
    /// Of a request only.
    #[serde(skip_serializing)]
    keep_settings: bool,
    #[serde(skip_serializing)]
    drop_settings: Vec<String>,
}

impl Settings {
    fn read(self) -> CodeSettings {
        CodeSettings {
            image: self.image,
            command: self.command,
            file_name: self.file_name,
            runtime: self.runtime,
            config: self.config,
            env: self.env,
            concurrency_max: self.concurrency_max,
            retries: self.retries,
            retry_delay_ms: self.retry_delay_ms,
            priority: self.priority.map_or(0, |word| word.0.into()),
            reuse: self.reuse,
            stack: self.stack,
            writable_root: self.writable_root,
        }
    }

    fn of(settings: Option<CodeSettings>) -> Settings {
        let settings = settings.unwrap_or_default();
        Settings {
            priority: Some(Word(settings.priority())),
            image: settings.image,
            command: settings.command,
            file_name: settings.file_name,
            runtime: settings.runtime,
            config: settings.config,
            env: settings.env,
            concurrency_max: settings.concurrency_max,
            retries: settings.retries,
            retry_delay_ms: settings.retry_delay_ms,
            reuse: settings.reuse,
            stack: settings.stack,
            writable_root: settings.writable_root,
            ..Settings::default()
        }
    }
}

#[derive(Serialize)]
struct Put {
    name: String,
    revision: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    restored_revision: Option<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped_settings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// A form, or JSON alone.
pub(super) async fn put(call: Call, upload: Upload) -> Result<Reply, Refusal> {
    let (json, package) = if is_form(&call) {
        let Form { settings, package } = upload.form(&call, &FORM).await?;
        let why = "The form has no part settings, which says what to run";
        (settings.ok_or_else(|| Refusal::Bad(why.into()))?, package)
    } else {
        (upload.settings(&call).await?.to_vec(), None)
    };
    let mut settings: Settings = parse(&json)?;
    let mut drop_settings = std::mem::take(&mut settings.drop_settings);
    if settings.keep_settings {
        // A key that is given wins, even with a value such as 0.
        let given: Map<String, Value> = parse(&json)?;
        let is_given = |name: &&str| given.get(*name).is_some_and(|value| !value.is_null());
        drop_settings.extend(Keep::names().filter(is_given).map(str::to_owned));
    }
    let body = PutCodeRequest {
        project: call.text("project"),
        code: call.text("code"),
        keep_settings: settings.keep_settings,
        drop_settings,
        settings: Some(settings.read()),
        package: None,
        idempotency_key: call.given_key(),
    };
    let PutCodeResponse { name, revision, dropped_settings, warnings } =
        revisions::put(&call.service, &call.caller, body, package).await?;
    Ok(Reply::ok(&Put { name, revision, restored_revision: None, dropped_settings, warnings }))
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Rollback {
    revision: u32,
}

pub(super) async fn rollback(call: Call) -> Result<Reply, Refusal> {
    let Rollback { revision } = parse(&call.body)?;
    let (project, code, idempotency_key) =
        (call.text("project"), call.text("code"), call.given_key());
    let body = RollbackCodeRequest { project, code, revision, idempotency_key };
    let done = revisions::rollback(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Put {
        name: done.name,
        revision: done.revision,
        restored_revision: Some(done.restored_revision),
        dropped_settings: done.dropped_settings,
        warnings: done.warnings,
    }))
}

#[derive(Serialize)]
struct ShownCode {
    name: String,
    revision: u32,
    #[serde(flatten)]
    settings: Settings,
    #[serde(skip_serializing_if = "Option::is_none")]
    package_bytes: Option<u64>,
    paused: bool,
    created_at_ms: u64,
    changed_at_ms: u64,
    waiting: u64,
    running: u64,
}

fn show(code: Code) -> ShownCode {
    ShownCode {
        name: code.name,
        revision: code.revision,
        settings: Settings::of(code.settings),
        package_bytes: code.package_bytes,
        paused: code.paused,
        created_at_ms: code.created_at_ms,
        changed_at_ms: code.changed_at_ms,
        waiting: code.waiting,
        running: code.running,
    }
}

#[derive(Serialize)]
struct Codes {
    codes: Vec<ShownCode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let (per_page, stale) = (call.per_page()?, call.query.is("stale"));
    let (project, previous) = (call.text("project"), call.asked("previous"));
    let body = ListCodesRequest { project, previous, per_page, stale };
    let found = codes::list(&call.service, &call.caller, body).await?;
    let codes = found.codes.into_iter().map(show).collect();
    Ok(Reply::ok(&Codes { codes, next: found.next }).stale(stale))
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let body = GetCodeRequest { project: call.text("project"), code: call.text("code"), stale };
    let found = codes::get(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&show(found)).stale(stale))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    let body = DeleteCodeRequest {
        project: call.text("project"),
        code: call.text("code"),
        idempotency_key: call.given_key(),
    };
    codes::remove(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

#[derive(Serialize)]
struct ShownRevision {
    revision: u32,
    #[serde(flatten)]
    settings: Settings,
    #[serde(skip_serializing_if = "Option::is_none")]
    package_bytes: Option<u64>,
    created_at_ms: u64,
}

#[derive(Serialize)]
struct Revisions {
    revisions: Vec<ShownRevision>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<u32>,
}

pub(super) async fn revisions(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let body = ListRevisionsRequest {
        project: call.text("project"),
        code: call.text("code"),
        previous: call.query.number("previous", 0, u32::MAX)?,
        per_page: call.per_page()?,
        stale,
    };
    let show = |revision: Revision| ShownRevision {
        revision: revision.revision,
        settings: Settings::of(revision.settings),
        package_bytes: revision.package_bytes,
        created_at_ms: revision.created_at_ms,
    };
    let found = codes::revisions(&call.service, &call.caller, body).await?;
    let revisions = found.revisions.into_iter().map(show).collect();
    Ok(Reply::ok(&Revisions { revisions, next: found.next }).stale(stale))
}

pub(super) async fn package(call: Call) -> Result<Reply, Refusal> {
    let body = GetPackageRequest {
        project: call.text("project"),
        code: call.text("code"),
        revision: call.query.number("revision", 0, u32::MAX)?,
    };
    let package = codes::package(&call.service, &call.caller, body).await?;
    Ok(codes::file(call.service, package))
}

#[derive(Serialize)]
struct Changed {
    changed: bool,
}

pub(super) async fn pause(call: Call) -> Result<Reply, Refusal> {
    let body = PauseCodeRequest {
        project: call.text("project"),
        code: call.text("code"),
        idempotency_key: call.given_key(),
    };
    let changed = codes::pause(&call.service, &call.caller, body).await?.changed;
    Ok(Reply::ok(&Changed { changed }))
}

pub(super) async fn resume(call: Call) -> Result<Reply, Refusal> {
    let body = ResumeCodeRequest {
        project: call.text("project"),
        code: call.text("code"),
        idempotency_key: call.given_key(),
    };
    let changed = codes::resume(&call.service, &call.caller, body).await?.changed;
    Ok(Reply::ok(&Changed { changed }))
}

#[derive(Serialize)]
struct Cancelled {
    cancelled: u32,
}

pub(super) async fn cancel_tasks(call: Call) -> Result<Reply, Refusal> {
    let body = CancelTasksRequest { project: call.text("project"), code: call.text("code") };
    let cancelled = codes::cancel_tasks(&call.service, &call.caller, body).await?.cancelled;
    Ok(Reply::ok(&Cancelled { cancelled }))
}
