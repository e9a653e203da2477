//! Codes: look, list, pause, delete; their packages. New revisions are in `revisions.rs`.

use super::new_task::shown_destination;
use std::sync::Arc;

use axum::body::Body;
use bessemer_model::work::{CodeRef, CodeSettings, RevisionPolicy};
use bessemer_model::{CodeName, Rejection};
use bessemer_service::{CodeView, RevisionView, Service, ServiceError, StoredPackage};
use bessemer_wire_core::v1::{
    self, CancelTasksRequest, CancelTasksResponse, Code, DeleteCodeRequest, DeleteCodeResponse,
    GetCodeRequest, GetPackageRequest, ListCodesRequest, ListCodesResponse, ListRevisionsRequest,
    ListRevisionsResponse, PauseCodeRequest, PauseCodeResponse, ResumeCodeRequest,
    ResumeCodeResponse, Revision,
};
use futures_util::stream;

use super::pages::cut;
use super::{Handled, Handler};
use super::{code_limits, last_of_full, page, shown_priority};
use crate::pipeline::Context;
use crate::reply::Reply;
use crate::respond::Refusal;

pub(super) fn named(code: &str) -> CodeRef {
    CodeRef::Name(CodeName::new(code))
}

fn shown(cx: &Context, mut settings: CodeSettings) -> v1::CodeSettings {
    cx.show_destinations(&mut settings);
    v1::CodeSettings {
        image: settings.program.image.into(),
        command: settings.program.command.into(),
        file_name: settings.program.file_name.into(),
        runtime: settings.program.runtime.into(),
        config: settings.program.config.into(),
        env: settings
            .program
            .env
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
        concurrency_max: settings.scheduling.concurrency_max,
        retries: settings.scheduling.retries,
        retry_delay_ms: Some(settings.scheduling.retry_delay.0),
        retry_delay_max_ms: settings.scheduling.retry_delay_max.0,
        priority: shown_priority(settings.scheduling.priority),
        reuse: settings.program.reuse,
        stack: settings.program.stack.into(),
        writable_root: settings.program.writable_root,
        secrets: settings.program.secrets.into_iter().map(Into::into).collect(),
        allow: settings.program.allow.iter().map(ToString::to_string).collect(),
        on_success: settings.scheduling.on_success.map(shown_destination),
        on_failure: settings.scheduling.on_failure.map(shown_destination),
        on_cancel: settings.scheduling.on_cancel.map(shown_destination),
        aliases: settings.scheduling.aliases.iter().map(ToString::to_string).collect(),
        warm: settings.program.warm,
        handler: settings.program.handler.into(),
        warm_min: settings.scheduling.warm_min,
        lambda_compat: settings.program.lambda_compat,
        architecture: settings.scheduling.architecture.map(|it| it.to_string()).unwrap_or_default(),
        on_workers: settings.program.on_workers,
        at_most_once: settings.scheduling.at_most_once,
        disconnect_grace_ms: settings.scheduling.disconnect_grace.map(|grace| grace.0),
        revision_policy: i32::from(match settings.scheduling.revision_policy {
            Some(RevisionPolicy::Latest) => v1::RevisionPolicy::Latest,
            Some(RevisionPolicy::Pinned) => v1::RevisionPolicy::Pinned,
            None => v1::RevisionPolicy::Unspecified,
        }),
        instance_concurrency: settings.program.instance_concurrency,
        batch: settings.scheduling.batch,
        batch_wait_ms: settings.scheduling.batch_wait.map(|wait| wait.0),
        on_abort: settings.scheduling.on_abort.map(|code| code.to_string()).unwrap_or_default(),
        pool: settings.scheduling.defaults.pool.map(|pool| pool.to_string()).unwrap_or_default(),
        timeout_ms: settings.scheduling.defaults.timeout.map(|timeout| timeout.0),
        memory_mib: settings.program.memory_mib,
        cpus: settings.program.cpus.map(|cpus| bessemer_wire_core::cores(cpus.0)),
        disk_mib: settings.program.disk_mib,
        shm_mib: settings.program.shm_mib,
        devices: settings.program.devices.iter().map(ToString::to_string).collect(),
        volumes: (settings.program.volumes.iter())
            .flat_map(|volumes| volumes.mounts.iter().map(ToString::to_string))
            .collect(),
    }
}

fn checksum(digest: Option<[u8; 32]>) -> String {
    digest.map(|digest| blake3::Hash::from(digest).to_string()).unwrap_or_default()
}

pub(super) fn code(cx: &Context, view: CodeView) -> Code {
    Code {
        limits: (view.limits != Default::default() || view.policy != Default::default())
            .then(|| code_limits::shown(&view)),
        name: view.name.to_string(),
        revision: view.revision,
        package_checksum: checksum(view.package_digest),
        git_commit: view.settings.git_commit.to_string(),
        settings: Some(shown(cx, view.settings)),
        package_bytes: view.package_bytes,
        paused: view.paused,
        created_at_ms: view.created_at.0,
        changed_at_ms: view.changed_at.0,
        waiting: view.waiting,
        running: view.running,
        application: String::new(),
        waiting_on_older_revisions: 0,
    }
}

impl Handler for ListCodesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let page = page((!self.previous.is_empty()).then_some(self.previous), self.per_page)?;
        let found = cx.service.codes(&cx.caller, &cx.project, &page, cx.freshness).await?;
        let next = last_of_full(&page, &found).map(|last| last.name.to_string());
        let mut codes = found.into_iter().map(|view| code(cx, view)).collect();
        let next = cut(cx.response_bytes_max, &mut codes).map(|last| last.name.clone()).or(next);
        Ok(ListCodesResponse { codes, next })
    }
}

impl Handler for GetCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let view =
            cx.service.code(&cx.caller, &cx.project, &named(&self.code), cx.freshness).await?;
        let older = cx.service.waiting_on_older_revisions(&cx.project, view.id)?;
        let owner = cx.service.application_of(&cx.caller, &cx.project, &view.name)?;
        let application = owner.unwrap_or_default();
        Ok(Code { waiting_on_older_revisions: older, application, ..code(cx, view) })
    }
}

impl Handler for DeleteCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_code(&cx.caller, &cx.project, named(&self.code), cx.key()).await?;
        Ok(DeleteCodeResponse {})
    }
}

impl Handler for ListRevisionsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let page = page((self.previous > 0).then_some(self.previous), self.per_page)?;
        let code = named(&self.code);
        let (_, found) =
            cx.service.revisions(&cx.caller, &cx.project, &code, &page, cx.freshness).await?;
        let revision = |view: RevisionView| Revision {
            revision: view.number,
            package_checksum: checksum(view.package_digest),
            git_commit: view.settings.git_commit.to_string(),
            settings: Some(shown(cx, view.settings)),
            package_bytes: view.package_bytes,
            created_at_ms: view.created_at.0,
        };
        let next = last_of_full(&page, &found).map(|last| last.number);
        let mut revisions = found.into_iter().map(revision).collect();
        let next = cut(cx.response_bytes_max, &mut revisions).map(|last| last.revision).or(next);
        Ok(ListRevisionsResponse { revisions, next })
    }
}

impl Handler for PauseCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let changed = cx
            .service
            .pause_code(&cx.caller, &cx.project, named(&self.code), true, cx.key())
            .await?;
        Ok(PauseCodeResponse { changed })
    }
}

impl Handler for ResumeCodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let changed = cx
            .service
            .pause_code(&cx.caller, &cx.project, named(&self.code), false, cx.key())
            .await?;
        Ok(ResumeCodeResponse { changed })
    }
}

impl Handler for CancelTasksRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let cancelled = cx.service.cancel_all(&cx.caller, &cx.project, &named(&self.code)).await?;
        Ok(CancelTasksResponse { cancelled })
    }
}

/// The package that was asked for. Refuses a revision without one: `NoPackage`.
pub(crate) async fn package(
    cx: &Context,
    body: GetPackageRequest,
) -> Result<StoredPackage, Refusal> {
    let code = named(&body.code);
    let revision = (body.revision > 0).then_some(body.revision);
    let found = cx.service.package(&cx.caller, &cx.project, &code, revision).await?;
    found.ok_or(Refusal::NoPackage)
}

/// The package as a file.
pub(crate) fn file(service: Arc<Service>, package: StoredPackage) -> Reply {
    let is_plain = |char: &char| char.is_ascii_alphanumeric() || "-_.".contains(*char);
    let name: String = package.code.as_str().chars().filter(is_plain).collect();
    let disposition = format!("filename={name}_{}.zip", package.revision);
    let bytes = package.bytes;
    let parts = parts(service, package).map(|part| part.map_err(|refusal| refusal.to_string()));
    let body = Body::from_stream(stream::iter(parts));
    Reply::file("application/zip", bytes, body, &disposition)
}

/// A package part by part, each read when it is wanted. Ends early, with an error, when it was forgotten
/// meanwhile.
pub(crate) fn parts(
    service: Arc<Service>,
    package: StoredPackage,
) -> impl Iterator<Item = Result<Vec<u8>, Refusal>> + Send {
    (0..package.parts()).map(move |part| {
        let found = service.package_part(&package, part)?;
        Ok(found
            .ok_or(ServiceError::Rejected(Rejection::PackageMissing { package: package.id }))?)
    })
}
