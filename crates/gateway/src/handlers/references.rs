//! References: read and await them, store values and parts, cancel and delete.

use bessemer_model::Millis;
use bessemer_model::work::reference::{
    NAME_BYTES_MAX, READ_BYTES_MAX, READ_COUNT_MAX, ReferenceChange, TTL_DEFAULT,
};
use bessemer_service::{AddedPart, FoundReference, ReadReferences};
use bessemer_wire_core::v1::{
    AddReferencePartRequest, AddReferencePartResponse, CancelReferenceRequest,
    CancelReferenceResponse, DeleteReferenceRequest, DeleteReferenceResponse, GetReferenceRequest,
    ListReferencePartsRequest, ListReferencePartsResponse, PutReferenceRequest,
    PutReferenceResponse, ReadReferencesRequest, ReadReferencesResponse, Reference, ReferencePart,
    Task,
};

use super::pages::cut;
use super::tasks::{shown_error, task};
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

fn check_name(name: &str) -> Result<(), Refusal> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains('\0') {
        return Ok(());
    }
    Err(Refusal::Bad(format!("A reference must have 1 to {NAME_BYTES_MAX} bytes, and no NUL")))
}

fn ttl(given: Option<u64>) -> Millis {
    given.map_or(TTL_DEFAULT, Millis)
}

fn shown((name, found): (&String, FoundReference)) -> Reference {
    let FoundReference { view, value, result, error } = found;
    let error = error.as_deref().and_then(shown_error);
    Reference {
        name: name.clone(),
        version: view.version,
        settled: view.is_settled,
        value: value.map(Into::into),
        is_final: view.is_final,
        value_task: view.value_task.map(|id| id.to_string()),
        cancelled: view.is_cancelled,
        parts: view.parts,
        task: view.task.map(|view| Task { error, ..task(view) }),
        result: result.map(Into::into),
    }
}

async fn read(cx: &Context, read: ReadReferences<'_>) -> Result<Vec<Reference>, Refusal> {
    read.names.iter().try_for_each(|name| check_name(name))?;
    let found = cx.service.read_references(&cx.caller, &cx.project, &read, cx.freshness).await?;
    Ok(read.names.iter().zip(found).map(shown).collect())
}

async fn apply(
    cx: &Context,
    name: &str,
    change: ReferenceChange,
) -> Result<Option<AddedPart>, Refusal> {
    check_name(name)?;
    Ok(cx.service.change_reference(&cx.caller, &cx.project, name, change, cx.key()).await?)
}

impl Handler for GetReferenceRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (names, wait) = ([self.reference], Millis(self.wait_ms));
        Ok(read(cx, ReadReferences { names: &names, versions: &[], wait }).await?.remove(0))
    }
}

impl Handler for ReadReferencesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (names, versions, wait) = (&self.references, &self.versions, Millis(self.wait_ms));
        if !(1..=READ_COUNT_MAX).contains(&names.len()) {
            return Err(Refusal::Bad(format!("references must have 1 to {READ_COUNT_MAX} names")));
        }
        if !versions.is_empty() && versions.len() != names.len() {
            let why = "versions and references differ in length. Give one version for each name";
            return Err(Refusal::Bad(why.to_owned()));
        }
        let mut references = read(cx, ReadReferences { names, versions, wait }).await?;
        cut(Some(READ_BYTES_MAX), &mut references);
        Ok(ReadReferencesResponse { references })
    }
}

impl Handler for PutReferenceRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (value, is_final, ttl) = (self.value.into(), self.is_final, ttl(self.ttl_ms));
        apply(cx, &self.reference, ReferenceChange::Put { value, is_final, ttl }).await?;
        Ok(PutReferenceResponse {})
    }
}

impl Handler for AddReferencePartRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (part, value, ttl) = (self.part.into(), self.value.into(), ttl(self.ttl_ms));
        let added =
            apply(cx, &self.reference, ReferenceChange::AddPart { part, value, ttl }).await?;
        let AddedPart { parts, position, existed, value } = added.expect("AddPart has an outcome");
        Ok(AddReferencePartResponse { parts, position, existed, value: value.map(Into::into) })
    }
}

impl Handler for ListReferencePartsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (name, previous) = (&self.reference, Some(&*self.previous).filter(|it| !it.is_empty()));
        check_name(name)?;
        let page = cx
            .service
            .reference_parts(&cx.caller, &cx.project, name, previous, cx.freshness)
            .await?;
        let parts = page.parts.into_iter();
        let mut parts: Vec<_> = parts
            .map(|(part, value)| ReferencePart { part: part.into(), value: value.into() })
            .collect();
        let last_kept = cut(Some(READ_BYTES_MAX), &mut parts).map(|last| last.part.clone());
        Ok(ListReferencePartsResponse { parts, next: last_kept.or(page.next.map(Into::into)) })
    }
}

impl Handler for CancelReferenceRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (keep_running, ttl) = (self.keep_running, ttl(self.ttl_ms));
        apply(cx, &self.reference, ReferenceChange::Cancel { keep_running, ttl }).await?;
        Ok(CancelReferenceResponse {})
    }
}

impl Handler for DeleteReferenceRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        apply(cx, &self.reference, ReferenceChange::Delete).await?;
        Ok(DeleteReferenceResponse {})
    }
}
