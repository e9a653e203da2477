//! New revisions of a code: uploads and rollbacks.
//!
//! Invariant: a package is validated before any of it is stored, so a bad one replaces nothing.

use std::collections::BTreeSet;

use bessemer_model::push::Destination;
use bessemer_model::security::check_secret_name;
use bessemer_model::work::{CodeRef, CodeSettings};
use bessemer_model::{CodeName, Millis, QueueName, Rejection, ScopedAction};
use bessemer_package::Start;
use bessemer_service::{Freshness, Keep, NewRevision, PackageChange, Revised, ServiceError};
use bessemer_wire::v1::{
    self, PutCodeRequest, PutCodeResponse, RollbackCodeRequest, RollbackCodeResponse,
};

use super::priority;
use super::tokens::permissions;
use super::{Handled, Handler};
use crate::names::pool;
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::spool::{Spool, package_bytes_max};

/// What runtimes and stacks there are, runners know: operators add theirs.
fn settings(given: v1::CodeSettings) -> Result<CodeSettings, Refusal> {
    let secrets: BTreeSet<String> = given.secrets.into_iter().collect();
    secrets.iter().try_for_each(|name| check_secret_name(name))?;
    if let Some(name) = secrets.iter().find(|name| given.env.contains_key(*name)) {
        return Err(Refusal::Bad(format!("{name} is in both env and secrets; remove it from env")));
    }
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
        secrets: secrets.into_iter().map(Into::into).collect(),
        allow: permissions(&given.allow)?,
        on_success: given.on_success.map(|given| destination("on_success", given)).transpose()?,
        on_failure: given.on_failure.map(|given| destination("on_failure", given)).transpose()?,
        ..CodeSettings::default()
    })
}

fn destination(setting: &str, given: v1::TaskDestination) -> Result<Destination, Rejection> {
    match (given.queue.as_str(), given.code.as_str(), given.pool.as_str()) {
        (queue, "", "") if !queue.is_empty() => Ok(Destination::Queue(QueueName::new(queue))),
        ("", code, name) if !code.is_empty() => {
            Ok(Destination::Code { code: CodeName::new(code), pool: pool(name) })
        }
        _ => Err(Rejection::setting(format!(
            "{setting} needs either a queue, or a code with an optional pool"
        ))),
    }
}

/// Refuses settings that do not say what to run, or say it twice.
fn check_start(settings: &CodeSettings) -> Result<(), Refusal> {
    let why = match (settings.command.is_empty(), settings.file_name.is_empty()) {
        (true, true) if settings.image.is_empty() => {
            "Nothing to run. Set command, file_name (with its runtime) or image"
        }
        (false, false) => "Set either command or file_name, not both",
        _ => return Ok(()),
    };
    Err(Refusal::Bad(why.to_owned()))
}

fn keep(keep_settings: bool, except: Vec<String>) -> Result<Option<Keep>, Refusal> {
    let keep = Keep { except };
    if let Some(name) = keep.unknown() {
        let names = Keep::names().collect::<Vec<_>>().join(", ");
        let why = format!(
            "Unknown setting {name:.64}; expected one of {names}, env, env.NAME, secrets or secrets.NAME"
        );
        return Err(Refusal::Bad(why));
    }
    Ok(keep_settings.then_some(keep))
}

/// A spool for a package of `bytes`. Refuses at once one that is over the quota.
pub(crate) async fn spool(cx: &Context, bytes: u64) -> Result<Spool, Refusal> {
    let bytes_max = package_bytes_max(cx).await?;
    if bytes > bytes_max {
        return Err(Refusal::PackageTooLarge { bytes_max });
    }
    cx.bodies.spools.open(&cx.service, &cx.project, bytes_max).await
}

impl Handler for PutCodeRequest {
    async fn handle(mut self, cx: &Context) -> Handled<Self> {
        let mut package = None;
        if let Some(zip) = self.package.take() {
            package.insert(spool(cx, zip.len() as u64).await?).write(&zip).await?;
        }
        put(cx, self, package).await
    }
}

/// `PutCode`, with the package in `spool` instead of `body`.
pub(crate) async fn put(
    cx: &Context,
    body: PutCodeRequest,
    spool: Option<Spool>,
) -> Result<PutCodeResponse, Refusal> {
    let settings = settings(body.settings.unwrap_or_default())?;
    let name = CodeName::new(body.code.as_str());
    let keep = keep(body.keep_settings, body.drop_settings)?;
    let mut merged = settings.clone();
    if let Some(keep) = &keep {
        let code = CodeRef::Name(name.clone());
        match cx
            .service
            .code_for(&cx.caller, ScopedAction::Deploy, &cx.project, &code, Freshness::Current)
            .await
        {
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
    let (Revised { revision, dropped, .. }, warnings) = store(cx, new, &merged, spool).await?;
    Ok(PutCodeResponse { name: body.code, revision, dropped_settings: dropped, warnings })
}

/// Validates the package in `spool`, if there is one, and creates the revision with it. `merged` is
/// what its settings will be. Also returns warnings for the user.
pub(crate) async fn store(
    cx: &Context,
    new: NewRevision<'_>,
    merged: &CodeSettings,
    spool: Option<Spool>,
) -> Result<(Revised, Vec<String>), Refusal> {
    let (package, mut warnings) = match spool {
        Some(spool) => spool.check(Start::of(merged)).await.map(|(zip, all)| (Some(zip), all))?,
        None => (None, Vec::new()),
    };
    let package = package.as_ref().map_or(new.package, |zip| PackageChange::New(zip));
    let revised = cx
        .service
        .revise_code(&cx.caller, &cx.project, NewRevision { package, ..new }, cx.key())
        .await?;
    // The revision exists: a failed read must not turn that into an error.
    warnings.extend(cx.service.image_warning(&cx.project, merged).ok().flatten());
    warnings.extend(exposed_passwords(merged));
    Ok((revised, warnings))
}

/// A warning if the names of plain environment variables suggest that they hold credentials.
fn exposed_passwords(settings: &CodeSettings) -> Option<String> {
    const WORDS: [&str; 6] = ["PASSWORD", "PASSWD", "SECRET", "TOKEN", "API_KEY", "PRIVATE_KEY"];
    let is_sensitive = |name: &&str| WORDS.iter().any(|word| name.to_uppercase().contains(word));
    let name = settings.env.iter().map(|(name, _)| &**name).find(is_sensitive)?;
    Some(format!(
        "Every reader of the project can see the environment variable {name:.64?}. Store a \
         credential with `bessemer secret set`, and pass it with `bessemer code upload --secret`"
    ))
}

impl Handler for RollbackCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = CodeName::new(self.code.as_str());
        let revision = (self.revision > 0).then_some(self.revision);
        let done =
            cx.service.roll_back_code(&cx.caller, &cx.project, name, revision, cx.key()).await?;
        let done = done.ok_or(Refusal::NoRevision(revision))?;
        let pinned = done.pinned.map(|image| {
            let restored = done.restored;
            format!(
                "The image is pinned to {image}, which revision {restored} ran. Upload the tag to \
                 follow it again"
            )
        });
        Ok(RollbackCodeResponse {
            name: self.code,
            revision: done.revised.revision,
            restored_revision: done.restored,
            dropped_settings: done.revised.dropped,
            warnings: pinned.into_iter().collect(),
        })
    }
}
