//! Access keys: create, list, revoke. Only the response to the creation has the secret.

use bessemer_model::{Permission, Role, TokenId};
use bessemer_service::{NewToken, TokenView, account_number};
use bessemer_wire_core::v1::{
    self, AccessKey, CreateAccessKeyRequest, ListAccessKeysRequest, ListAccessKeysResponse,
    RevokeAccessKeyRequest, RevokeAccessKeyResponse,
};

use super::tokens::{permissions, role, shown};
use super::{Handled, Handler};
use crate::names::{moment, per_page};
use crate::pipeline::Context;

/// With its rights and its account, and nothing else.
fn granted(cx: &Context, role: Role, allow: &[Permission]) -> AccessKey {
    AccessKey {
        role: if allow.is_empty() { shown(role) } else { v1::Role::Unspecified }.into(),
        allow: allow.iter().map(ToString::to_string).collect(),
        account: account_number(&cx.project).to_string(),
        ..AccessKey::default()
    }
}

impl Handler for CreateAccessKeyRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let allow = permissions(&self.allow)?;
        let role = role("An access key", self.role(), &allow)?;
        let rights = granted(cx, role, &allow);
        let expires_at = moment("expires_at_ms", self.expires_at_ms)?;
        let new = NewToken { name: self.name.as_str().into(), role, allow, expires_at };
        let minted = cx.service.create_access_key(&cx.caller, &cx.project, new, cx.key()).await?;
        Ok(AccessKey {
            id: minted.id.to_string(),
            name: self.name,
            expires_at_ms: self.expires_at_ms,
            secret: Some(minted.secret.into()),
            ..rights
        })
    }
}

impl Handler for ListAccessKeysRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let per_page = per_page(self.per_page)?;
        let found = cx
            .service
            .list_access_keys(&cx.caller, &cx.project, &self.previous, per_page, cx.freshness)
            .await?;
        let access_keys =
            found.iter().map(|TokenView { record, created_at, used_at, unused_since }| AccessKey {
                id: record.id.to_string(),
                name: record.name.to_string(),
                expires_at_ms: record.expires_at.map(|end| end.0),
                created_at_ms: created_at.map(|at| at.0),
                last_used_at_ms: used_at.map(|at| at.0),
                unused_since_ms: unused_since.map(|at| at.0),
                ..granted(cx, record.role, &record.allow)
            });
        Ok(ListAccessKeysResponse { access_keys: access_keys.collect() })
    }
}

impl Handler for RevokeAccessKeyRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = TokenId::new(self.access_key);
        cx.service.revoke_access_key(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(RevokeAccessKeyResponse {})
    }
}
