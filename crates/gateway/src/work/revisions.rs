//! New revisions of a code: uploads and rollbacks.
//!
//! Invariant: a package is validated before any of it is stored, so a bad one replaces nothing.

use bessemer_model::work::{CodeRef, CodeSettings};
use bessemer_model::{CodeName, Millis, ProjectId, Rejection};
use bessemer_package::Start;
use bessemer_service::{
    Caller, Freshness, Keep, NewRevision, PackageChange, Revised, Service, ServiceError,
};
use bessemer_wire::v1::{
    self, PutCodeRequest, PutCodeResponse, RollbackCodeRequest, RollbackCodeResponse,
};

use super::priority;
use crate::names::key;
use crate::respond::Refusal;
use crate::spool::Spool;

/// What runtimes and stacks there are, runners know: operators add theirs.
fn settings(given: v1::CodeSettings) -> Result<CodeSettings, Refusal> {
    Ok(CodeSettings {
        image: given.image.into(),
        command: given.command.into(),
        runtime: given.runtime.into(),
        stack: given.stack.into(),
        file_name: given.file_name.into(),
        config: given.config.into(),
        env: given.env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
        concurrency_max: given.concurrency_max,
        retries: given.retries,
        retry_delay: Millis(given.retry_delay_ms),
        priority: priority(given.priority)?.unwrap_or_default(),
        reuse: given.reuse,
        writable_root: given.writable_root,
        ..CodeSettings::default()
    })
}

/// Refuses settings that do not say what to run, or say it twice.
fn check_start(settings: &CodeSettings) -> Result<(), Refusal> {
    let why = match (settings.command.is_empty(), settings.file_name.is_empty()) {
        (true, true) if settings.image.is_empty() => {
            "Say what to run: command, or file_name and its runtime, or an image"
        }
        (false, false) => "A code has either command or file_name",
        _ => return Ok(()),
    };
    Err(Refusal::Bad(why.to_owned()))
}

fn keep(keep_settings: bool, except: Vec<String>) -> Result<Option<Keep>, Refusal> {
    let keep = Keep { except };
    if let Some(name) = keep.unknown() {
        let names = Keep::names().collect::<Vec<_>>().join(", ");
        let why = format!("There is no setting {name:.64}; there are {names}, env and env.NAME");
        return Err(Refusal::Bad(why));
    }
    Ok(keep_settings.then_some(keep))
}

/// `PutCode`, with the package in `spool` instead of `body`.
pub(crate) async fn put(
    service: &Service,
    caller: &Caller,
    body: PutCodeRequest,
    spool: Option<Spool>,
) -> Result<PutCodeResponse, Refusal> {
    let settings = settings(body.settings.unwrap_or_default())?;
    let (project, name) = (ProjectId::new(body.project), CodeName::new(body.code.as_str()));
    let keep = keep(body.keep_settings, body.drop_settings)?;
    let mut merged = settings.clone();
    if let Some(keep) = &keep {
        let code = CodeRef::Name(name.clone());
        match service.code(caller, &project, &code, Freshness::Current).await {
            Ok(previous) => merged = keep.merge(&previous.settings, merged),
            Err(ServiceError::Rejected(Rejection::CodeMissing { .. })) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // `/2` stores a file name beside a command, so both may be kept together.
    let is_kept = keep.is_some() && settings.command.is_empty() && !merged.command.is_empty();
    if !is_kept {
        check_start(&merged)?;
    }
    let new = NewRevision { name, settings, package: PackageChange::Keep, keep };
    let key = key(&body.idempotency_key);
    let (Revised { revision, dropped, .. }, warnings) =
        store(service, caller, &project, new, &merged, spool, key).await?;
    Ok(PutCodeResponse { name: body.code, revision, dropped_settings: dropped, warnings })
}

/// Validates the package in `spool`, if there is one, and creates the revision with it. `merged` is
/// what its settings will be. Also returns warnings for the user.
pub(crate) async fn store(
    service: &Service,
    caller: &Caller,
    project: &ProjectId,
    new: NewRevision<'_>,
    merged: &CodeSettings,
    spool: Option<Spool>,
    key: Option<&str>,
) -> Result<(Revised, Vec<String>), Refusal> {
    let (package, mut warnings) = match spool {
        Some(spool) => spool.check(Start::of(merged)).await.map(|(zip, all)| (Some(zip), all))?,
        None => (None, Vec::new()),
    };
    let package = package.as_ref().map_or(new.package, |zip| PackageChange::New(zip));
    let revised = service.revise_code(caller, project, NewRevision { package, ..new }, key).await?;
    // The revision exists: a failed read must not turn that into an error.
    warnings.extend(service.image_warning(project, merged).ok().flatten());
    Ok((revised, warnings))
}

pub(crate) async fn rollback(
    service: &Service,
    caller: &Caller,
    body: RollbackCodeRequest,
) -> Result<RollbackCodeResponse, Refusal> {
    let (project, name) = (ProjectId::new(body.project), CodeName::new(body.code.as_str()));
    let (revision, key) =
        ((body.revision > 0).then_some(body.revision), key(&body.idempotency_key));
    let done = service.roll_back_code(caller, &project, name, revision, key).await?;
    let done = done.ok_or(Refusal::NoRevision(revision))?;
    let pinned = done.pinned.map(|image| {
        let restored = done.restored;
        format!(
            "The image is {image}, as revision {restored} ran it. Upload the tag to follow it again"
        )
    });
    Ok(RollbackCodeResponse {
        name: body.code,
        revision: done.revised.revision,
        restored_revision: done.restored,
        dropped_settings: done.revised.dropped,
        warnings: pinned.into_iter().collect(),
    })
}
