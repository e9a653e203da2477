//! Codes: look, list, pause, delete; their packages. New revisions are in `revisions.rs`.

use std::sync::Arc;

use axum::body::Body;
use bessemer_model::work::{CodeRef, CodeSettings};
use bessemer_model::{CodeName, ProjectId, Rejection};
use bessemer_service::{Caller, CodeView, RevisionView, Service, ServiceError, StoredPackage};
use bessemer_wire::v1::{
    self, CancelTasksRequest, CancelTasksResponse, Code, DeleteCodeRequest, DeleteCodeResponse,
    GetCodeRequest, GetPackageRequest, ListCodesRequest, ListCodesResponse, ListRevisionsRequest,
    ListRevisionsResponse, PauseCodeRequest, PauseCodeResponse, ResumeCodeRequest,
    ResumeCodeResponse, Revision,
};
use futures_util::stream;

use super::{freshness, last_of_full, page, shown_priority};
use crate::names::key;
use crate::reply::Reply;
use crate::respond::Refusal;

fn named(code: &str) -> CodeRef {
    CodeRef::Name(CodeName::new(code))
}

fn shown(settings: CodeSettings) -> v1::CodeSettings {
    v1::CodeSettings {
        image: settings.image.into(),
        command: settings.command.into(),
        file_name: settings.file_name.into(),
        runtime: settings.runtime.into(),
        config: settings.config.into(),
        env: settings.env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
        concurrency_max: settings.concurrency_max,
        retries: settings.retries,
        retry_delay_ms: settings.retry_delay.0,
        priority: shown_priority(settings.priority),
        reuse: settings.reuse,
        stack: settings.stack.into(),
        writable_root: settings.writable_root,
    }
}

fn code(view: CodeView) -> Code {
    Code {
        name: view.name.to_string(),
        revision: view.revision,
        settings: Some(shown(view.settings)),
        package_bytes: view.package_bytes,
        paused: view.paused,
        created_at_ms: view.created_at.0,
        changed_at_ms: view.changed_at.0,
        waiting: view.waiting,
        running: view.running,
    }
}

pub(crate) async fn list(
    service: &Service,
    caller: &Caller,
    body: ListCodesRequest,
) -> Result<ListCodesResponse, Refusal> {
    let page = page((!body.previous.is_empty()).then_some(body.previous), body.per_page)?;
    let (project, freshness) = (ProjectId::new(body.project), freshness(body.stale));
    let found = service.codes(caller, &project, &page, freshness).await?;
    let next = last_of_full(&page, &found).map(|last| last.name.to_string());
    Ok(ListCodesResponse { codes: found.into_iter().map(code).collect(), next })
}

pub(crate) async fn get(
    service: &Service,
    caller: &Caller,
    body: GetCodeRequest,
) -> Result<Code, Refusal> {
    let (project, freshness) = (ProjectId::new(body.project), freshness(body.stale));
    Ok(code(service.code(caller, &project, &named(&body.code), freshness).await?))
}

pub(crate) async fn remove(
    service: &Service,
    caller: &Caller,
    body: DeleteCodeRequest,
) -> Result<DeleteCodeResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    service.delete_code(caller, &project, named(&body.code), key).await?;
    Ok(DeleteCodeResponse {})
}

pub(crate) async fn revisions(
    service: &Service,
    caller: &Caller,
    body: ListRevisionsRequest,
) -> Result<ListRevisionsResponse, Refusal> {
    let page = page((body.previous > 0).then_some(body.previous), body.per_page)?;
    let (project, freshness) = (ProjectId::new(body.project), freshness(body.stale));
    let code = named(&body.code);
    let (_, found) = service.revisions(caller, &project, &code, &page, freshness).await?;
    let revision = |view: RevisionView| Revision {
        revision: view.number,
        settings: Some(shown(view.settings)),
        package_bytes: view.package_bytes,
        created_at_ms: view.created_at.0,
    };
    let next = last_of_full(&page, &found).map(|last| last.number);
    Ok(ListRevisionsResponse { revisions: found.into_iter().map(revision).collect(), next })
}

pub(crate) async fn pause(
    service: &Service,
    caller: &Caller,
    body: PauseCodeRequest,
) -> Result<PauseCodeResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let changed = service.pause_code(caller, &project, named(&body.code), true, key).await?;
    Ok(PauseCodeResponse { changed })
}

pub(crate) async fn resume(
    service: &Service,
    caller: &Caller,
    body: ResumeCodeRequest,
) -> Result<ResumeCodeResponse, Refusal> {
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let changed = service.pause_code(caller, &project, named(&body.code), false, key).await?;
    Ok(ResumeCodeResponse { changed })
}

pub(crate) async fn cancel_tasks(
    service: &Service,
    caller: &Caller,
    body: CancelTasksRequest,
) -> Result<CancelTasksResponse, Refusal> {
    let project = ProjectId::new(body.project);
    let cancelled = service.cancel_all(caller, &project, &named(&body.code)).await?;
    Ok(CancelTasksResponse { cancelled })
}

/// The package that was asked for. Refuses a revision without one: `NoPackage`.
pub(crate) async fn package(
    service: &Service,
    caller: &Caller,
    body: GetPackageRequest,
) -> Result<StoredPackage, Refusal> {
    let (project, code) = (ProjectId::new(body.project), named(&body.code));
    let revision = (body.revision > 0).then_some(body.revision);
    let found = service.package(caller, &project, &code, revision).await?;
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
