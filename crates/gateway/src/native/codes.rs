//! Codes of `/v1`. What they do is in `work/codes.rs`.

use std::collections::BTreeMap;

use bessemer_wire::v1::{
    CancelTasksRequest, Code, CodeSettings, DeleteCodeRequest, GetCodeRequest, GetPackageRequest,
    ListCodesRequest, ListRevisionsRequest, PauseCodeRequest, Priority, PutCodeRequest,
    ResumeCodeRequest, Revision,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::form::{each_part, is_form};
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::words::Word;
use crate::work::codes;

/// What a code says is short; what is large beside it is the package.
const SETTINGS_BYTES_MAX: usize = 1 << 20;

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
        }
    }
}

/// The settings and the package of a put: a form, or JSON alone.
async fn parts(call: &Call) -> Result<(Bytes, Option<Bytes>), Refusal> {
    if !is_form(call) {
        return Ok((call.body.bytes(), None));
    }
    let (mut settings, mut package) = (None, None);
    each_part(call, |name, bytes| {
        match name {
            "settings" => settings = Some(bytes),
            "package" => package = Some(bytes),
            _ => {
                let why = format!("The form has a part {name:.32}; there are settings and package");
                return Err(Refusal::Bad(why));
            }
        }
        Ok(())
    })
    .await?;
    let missing = || Refusal::Bad("The form has no part settings, which says what to run".into());
    Ok((settings.ok_or_else(missing)?, package))
}

#[derive(Serialize)]
struct Put<'a> {
    name: &'a str,
    revision: u32,
}

pub(super) async fn put(call: Call) -> Result<Reply, Refusal> {
    let (settings, package) = parts(&call).await?;
    if settings.len() > SETTINGS_BYTES_MAX {
        return Err(Refusal::TooLarge { bytes_max: SETTINGS_BYTES_MAX });
    }
    let settings: Settings = parse(&settings)?;
    let body = PutCodeRequest {
        project: call.text("project"),
        code: call.text("code"),
        settings: Some(settings.read()),
        package,
        idempotency_key: call.given_key(),
    };
    let put = codes::put(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Put { name: &put.name, revision: put.revision }))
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
