//! New revisions of a code: uploads and rollbacks, and moves of waiting tasks to them.
//!
//! Invariant: a package is validated before any of it is stored, so a bad one replaces nothing.

use super::new_task::destination;
use bessemer_model::work::WayIn;
use std::collections::BTreeSet;

use bessemer_model::security::check_secret_name;
use bessemer_model::work::cause::RETRY_DELAY_MAX_DEFAULT;
use bessemer_model::work::{
    CodeRef, CodeSettings, Cpus, DeviceRequest, Program, RevisionPolicy, Scheduling, TaskDefaults,
    Upload, Volumes,
};
use bessemer_model::{CodeName, Millis, ProjectId, Rejection, ScopedAction, runtimes};
use bessemer_package::{Entry, Start};
use bessemer_service::{Freshness, Keep, NewRevision, PackageChange, Revised, ServiceError};
use bessemer_wire_core::v1::{
    self, MoveWaitingTasksRequest, MoveWaitingTasksResponse, PutCodeRequest, PutCodeResponse,
    RollbackCodeRequest, RollbackCodeResponse,
};

use super::tokens::permissions;
use super::{Handled, Handler};
use super::{code_limits, listed, priority};
use crate::names::pool;
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::spool::{Spool, package_bytes_max};

/// What runtimes and stacks there are, runners know: operators add theirs.
fn settings(given: v1::CodeSettings, project: &ProjectId) -> Result<CodeSettings, Refusal> {
    let secrets: BTreeSet<String> = given.secrets.into_iter().collect();
    secrets.iter().try_for_each(|name| check_secret_name(name))?;
    if let Some(name) = secrets.iter().find(|name| given.env.contains_key(*name)) {
        return Err(Refusal::Bad(format!("{name} is in both env and secrets; remove it from env")));
    }
    let architecture = (!given.architecture.is_empty()).then(|| given.architecture.parse());
    let mounts: Result<_, _> = given.volumes.iter().map(|text| text.parse()).collect();
    let devices: Result<_, _> = given.devices.iter().map(|text| text.parse()).collect();
    let mut devices: Vec<DeviceRequest> = devices.map_err(Refusal::Bad)?;
    devices.sort();
    Ok(CodeSettings {
        program: Program {
            image: given.image.into(),
            command: given.command.into(),
            runtime: given.runtime.into(),
            stack: given.stack.into(),
            file_name: given.file_name.into(),
            config: given.config.into(),
            env: given.env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            reuse: given.reuse,
            writable_root: given.writable_root,
            secrets: secrets.into_iter().map(Into::into).collect(),
            allow: permissions(&given.allow)?,
            warm: given.warm,
            handler: given.handler.into(),
            lambda_compat: given.lambda_compat,
            on_workers: given.on_workers,
            instance_concurrency: given.instance_concurrency,
            memory_mib: given.memory_mib,
            cpus: given
                .cpus
                .map(|cores| cores.to_string().parse::<Cpus>())
                .transpose()
                .map_err(Refusal::Bad)?,
            disk_mib: given.disk_mib,
            shm_mib: given.shm_mib,
            devices,
            volumes: Volumes::new(project.clone(), mounts.map_err(Refusal::Bad)?),
            ..Program::default()
        },
        scheduling: Scheduling {
            concurrency_max: given.concurrency_max,
            retries: given.retries,
            retry_delay: Millis(given.retry_delay_ms.unwrap_or(0)),
            retry_delay_max: Millis(given.retry_delay_max_ms),
            priority: priority(given.priority)?.unwrap_or_default(),
            on_success: given
                .on_success
                .map(|given| destination("on_success", given, WayIn::Trigger))
                .transpose()?,
            on_failure: given
                .on_failure
                .map(|given| destination("on_failure", given, WayIn::Trigger))
                .transpose()?,
            on_cancel: given
                .on_cancel
                .map(|given| destination("on_cancel", given, WayIn::Trigger))
                .transpose()?,
            aliases: given.aliases.into_iter().map(CodeName::new).collect(),
            warm_min: given.warm_min,
            architecture: architecture.transpose().map_err(Refusal::Bad)?,
            at_most_once: given.at_most_once,
            disconnect_grace: given.disconnect_grace_ms.map(Millis),
            batch: given.batch,
            batch_wait: given.batch_wait_ms.map(Millis),
            revision_policy: match listed("revision_policy", given.revision_policy)? {
                Some(v1::RevisionPolicy::Latest) => Some(RevisionPolicy::Latest),
                Some(v1::RevisionPolicy::Pinned) => Some(RevisionPolicy::Pinned),
                Some(v1::RevisionPolicy::Unspecified) | None => None,
            },
            on_abort: Some(given.on_abort).filter(|code| !code.is_empty()).map(CodeName::new),
            defaults: TaskDefaults {
                pool: Some(pool(&given.pool)).filter(|pool| !pool.is_inherited()),
                timeout: given.timeout_ms.map(Millis),
            },
        },
        ..CodeSettings::default()
    })
}

/// Refuses settings that do not say what to run, or say it twice.
fn check_start(settings: &CodeSettings) -> Result<(), Refusal> {
    let why = match (settings.program.command.is_empty(), settings.program.file_name.is_empty()) {
        // The package may say what a warm code runs.
        (true, true) if settings.program.image.is_empty() && !settings.implies_warm() => {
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

/// The package of a revision that uploads none. `code` is empty and `revision` 0 if not given.
fn package_from(
    code: &CodeName,
    revision: u32,
    has_upload: bool,
) -> Result<PackageChange<'_>, Refusal> {
    let revision = (revision > 0).then_some(revision);
    let why = match (code.as_str(), revision) {
        ("", None) => return Ok(PackageChange::Keep),
        ("", Some(_)) => "package_from_revision requires package_from",
        _ if has_upload => "Send either a package or package_from, not both",
        _ => return Ok(PackageChange::From { code, revision }),
    };
    Err(Refusal::Bad(why.to_owned()))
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
    let given = body.settings.unwrap_or_default();
    let has_retry_delay = given.retry_delay_ms.is_some();
    let settings =
        CodeSettings { git_commit: body.git_commit.into(), ..settings(given, &cx.project)? };
    let upload = Upload {
        policy: code_limits::policy(body.limits.as_ref())?,
        limits: code_limits::patch(body.limits)?,
        moves_waiting: body.move_waiting,
        ..Upload::default()
    };
    let name = CodeName::new(body.code.as_str());
    let keep = keep(body.keep_settings, body.drop_settings)?;
    let mut new = NewRevision { name, settings, upload, package: PackageChange::Keep, keep };
    let merged = merged(cx, &new).await?;
    let Scheduling { retry_delay, retry_delay_max, .. } = merged.scheduling;
    let has_delay = has_retry_delay || retry_delay.max(retry_delay_max) > Millis::ZERO;
    if new.settings.scheduling.retries() > 0 && !has_delay {
        new.settings.scheduling.retry_delay_max = RETRY_DELAY_MAX_DEFAULT;
    }
    // A function on workers always runs the code of the worker that takes its task.
    if merged.scheduling.revision_policy.is_none() && !new.settings.program.on_workers {
        new.settings.scheduling.revision_policy = Some(RevisionPolicy::Latest);
    }
    // `/2` stores a file name beside a command, so both may be kept together.
    let is_kept = new.keep.is_some()
        && new.settings.program.command.is_empty()
        && !merged.program.command.is_empty();
    if !is_kept {
        check_start(&merged)?;
    }
    let source = CodeName::new(body.package_from.as_str());
    let package = package_from(&source, body.package_from_revision, spool.is_some())?;
    let new = NewRevision { package, ..new };
    let (Revised { revision, dropped, moved, waiting_older, .. }, warnings) =
        store(cx, new, merged, spool).await?;
    Ok(PutCodeResponse {
        name: body.code,
        revision,
        dropped_settings: dropped,
        warnings,
        moved,
        waiting_on_older_revisions: waiting_older,
    })
}

/// The upload's settings, with those that it keeps.
pub(crate) async fn merged(cx: &Context, new: &NewRevision<'_>) -> Result<CodeSettings, Refusal> {
    let (given, code) = (new.settings.clone(), CodeRef::Name(new.name.clone()));
    let Some(keep) = &new.keep else { return Ok(given) };
    let (action, freshness) = (ScopedAction::Deploy, Freshness::Current);
    match cx.service.code_for(&cx.caller, action, &cx.project, &code, freshness).await {
        Ok(previous) => Ok(keep.merge(&previous.settings, given)),
        // `revise_code` refuses a forbidden upload, and audits that.
        Err(ServiceError::Rejected(Rejection::CodeMissing { .. }) | ServiceError::Forbidden(_)) => {
            Ok(given)
        }
        Err(error) => Err(error.into()),
    }
}

/// Infers what a warm code runs, and adds that to the upload and to its `merged` settings.
async fn complete_warm(
    cx: &Context,
    new: &mut NewRevision<'_>,
    merged: &mut CodeSettings,
    spool: Option<&mut Spool>,
) -> Result<(), Refusal> {
    let handler = merged.program.handler.clone();
    let entry = match spool {
        Some(spool) => Some(spool.inspect(move |zip| Entry::find(zip, &handler)).await?),
        None if merged.program.uses_loader() && merged.program.runtime.is_empty() => {
            stored_entry(cx, new).await
        }
        None => None,
    };
    let (given, before) = (&mut new.settings, merged.clone());
    Entry::complete(entry, merged).map_err(Refusal::Bad)?;
    if merged.program.runtime != before.program.runtime {
        given.program.runtime.clone_from(&merged.program.runtime);
    }
    if merged.program.command != before.program.command {
        (given.program.command, given.program.file_name) =
            (merged.program.command.clone(), Box::default());
    }
    Ok(())
}

/// A package that is already stored is taken to be in the language of the code that has it.
async fn stored_entry(cx: &Context, new: &NewRevision<'_>) -> Option<Entry> {
    let name = match new.package {
        PackageChange::Keep => &new.name,
        PackageChange::From { code, .. } => code,
        PackageChange::Remove | PackageChange::New(_) => return None,
    };
    let (code, action) = (CodeRef::Name(name.clone()), ScopedAction::Deploy);
    let found = cx.service.code_for(&cx.caller, action, &cx.project, &code, Freshness::Current);
    let Program { package, runtime, .. } = found.await.ok()?.settings.program;
    package.and(runtimes::loader_of(&runtime)).map(Entry::Module)
}

/// Validates the package in `spool`, if there is one, and creates the revision with it. `merged` is
/// what its settings will be. Also returns warnings for the user.
pub(crate) async fn store(
    cx: &Context,
    mut new: NewRevision<'_>,
    mut merged: CodeSettings,
    mut spool: Option<Spool>,
) -> Result<(Revised, Vec<String>), Refusal> {
    // A zip ends an `on_workers` that would only be kept.
    let has_zip = spool.is_some() || matches!(new.package, PackageChange::From { .. });
    merged.program.on_workers &= new.settings.program.on_workers || !has_zip;
    if merged.implies_warm() && !merged.program.on_workers {
        complete_warm(cx, &mut new, &mut merged, spool.as_mut()).await?;
    }
    let merged = &merged;
    let (package, mut warnings) = match spool {
        Some(spool) => {
            spool.check(Start::of(&merged.program)).await.map(|(zip, all)| (Some(zip), all))?
        }
        None => (None, Vec::new()),
    };
    let package = package.as_ref().map_or(new.package, |zip| PackageChange::New(zip));
    let revised = cx
        .service
        .revise_code(&cx.caller, &cx.project, NewRevision { package, ..new }, cx.key())
        .await?;
    // The revision exists: a failed read must not turn that into an error.
    warnings.extend(cx.service.image_warning(&cx.project, merged).ok().flatten());
    warnings.extend(cx.service.defaults_warning(&cx.project, merged).ok().flatten());
    warnings.extend(exposed_passwords(merged));
    Ok((revised, warnings))
}

/// A warning if the names of plain environment variables suggest that they hold credentials.
fn exposed_passwords(settings: &CodeSettings) -> Option<String> {
    const WORDS: [&str; 6] = ["PASSWORD", "PASSWD", "SECRET", "TOKEN", "API_KEY", "PRIVATE_KEY"];
    let is_sensitive = |name: &&str| WORDS.iter().any(|word| name.to_uppercase().contains(word));
    let name = settings.program.env.iter().map(|(name, _)| &**name).find(is_sensitive)?;
    Some(format!(
        "Every reader of the project can see the environment variable {name:.64?}. Store a \
         credential with `bessemer secret set`, and pass it with `bessemer code upload --secret`"
    ))
}

impl Handler for RollbackCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = CodeName::new(self.code.as_str());
        let revision = (self.revision > 0).then_some(self.revision);
        let done = cx
            .service
            .roll_back_code(&cx.caller, &cx.project, name, revision, self.move_waiting, cx.key())
            .await?;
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
            moved: done.revised.moved,
            waiting_on_older_revisions: done.revised.waiting_older,
        })
    }
}

impl Handler for MoveWaitingTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let code = CodeRef::Name(CodeName::new(self.code));
        let (revision, moved) =
            cx.service.move_waiting_tasks(&cx.caller, &cx.project, code, cx.key()).await?;
        Ok(MoveWaitingTasksResponse { revision, moved })
    }
}
