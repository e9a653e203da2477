//! Lists the audit log.

use bessemer_model::{AuditEvent, AuditRecord, ProjectId};
use bessemer_service::AuditCursor;
use bessemer_wire_core::v1::{self, ListAuditRequest, ListAuditResponse, ListProjectAuditRequest};

use super::{Handled, Handler};
use crate::names::per_page;
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for ListAuditRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list(cx, None, &self.previous, self.per_page).await
    }
}

impl Handler for ListProjectAuditRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list(cx, Some(&cx.project), &self.previous, self.per_page).await
    }
}

async fn list(
    cx: &Context,
    project: Option<&ProjectId>,
    previous: &str,
    count: u32,
) -> Result<ListAuditResponse, Refusal> {
    let cursor: Result<AuditCursor, _> = previous.split_terminator('.').map(str::parse).collect();
    let cursor = cursor.map_err(|_| Refusal::Bad("previous must be the next of a page".into()))?;
    let count = per_page(count)? as usize;
    let (records, next) = cx.service.audit_records(&cx.caller, project, cursor, count).await?;
    let next = next.map(|next| next.iter().map(u64::to_string).collect::<Vec<_>>().join("."));
    Ok(ListAuditResponse { records: records.into_iter().map(shown).collect(), next })
}

fn shown((group, record): (usize, AuditRecord)) -> v1::AuditRecord {
    let AuditRecord { number, at, project, event } = record;
    let AuditEvent { class: _, actor, actor_name, address, action, target, detail, result } = event;
    v1::AuditRecord {
        id: format!("{group}-{number}"),
        at_ms: at.0,
        actor: actor.into(),
        actor_name: actor_name.into(),
        address: address.into(),
        action: action.into(),
        project: project.to_string(),
        target: target.into(),
        detail: detail.into(),
        result: result.into(),
    }
}
