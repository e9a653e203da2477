//! Tokens: create, list, revoke. The secret is in the answer to the creation, and nowhere else.

use bessemer_model::{Permission, Permissions, Role, TokenId};
use bessemer_service::{NewToken, TokenView};
use bessemer_wire_core::v1::{
    self, CreateOperatorTokenRequest, CreateTokenRequest, ListOperatorTokensRequest,
    ListTokensRequest, ListTokensResponse, RevokeOperatorTokenRequest, RevokeTokenRequest,
    RevokeTokenResponse, Token,
};

use super::{Handled, Handler};
use crate::names::moment;
use crate::names::per_page;
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Without duplicates. Refuses one that is not `ACTION:PATTERN`.
pub(super) fn permissions(given: &[String]) -> Result<Permissions, Refusal> {
    let mut all: Vec<Permission> = Vec::new();
    for text in given {
        let one = text.parse().map_err(Refusal::Bad)?;
        if !all.contains(&one) {
            all.push(one);
        }
    }
    Ok(all.into())
}

/// The role to store. That of a scoped token has no effect, and is the lowest. `subject` starts
/// the sentence of an error.
pub(super) fn role(subject: &str, given: v1::Role, allow: &[Permission]) -> Result<Role, Refusal> {
    let bad = |why: &str| Err(Refusal::Bad(format!("{subject} {why}")));
    match (given, allow.is_empty()) {
        (v1::Role::Reader, true) | (v1::Role::Unspecified, false) => Ok(Role::Reader),
        (v1::Role::Member, true) => Ok(Role::Member),
        (v1::Role::Owner, true) => Ok(Role::Owner),
        (v1::Role::Unspecified, true) => {
            bad("requires a role (reader, member or owner), or permissions in allow")
        }
        (_, false) => bad("has either a role or permissions; omit role or allow"),
    }
}

/// The id in `given`, which may be a whole token: an error must not repeat the secret.
fn token_id(given: &str) -> TokenId {
    let rest = given.strip_prefix("bsm_op_").or_else(|| given.strip_prefix("bsm_"));
    TokenId::new(rest.and_then(|rest| rest.split('_').next()).unwrap_or(given))
}

/// `role` is left out for a scoped token, and where it is not asked for.
fn token(view: TokenView, has_role: bool) -> Token {
    let TokenView { record, created_at, used_at, unused_since } = view;
    let has_role = has_role && record.allow.is_empty();
    Token {
        id: record.id.to_string(),
        role: if has_role { shown(record.role) } else { v1::Role::Unspecified }.into(),
        name: record.name.into(),
        expires_at_ms: record.expires_at.map(|end| end.0),
        token: None,
        created_at_ms: created_at.map(|at| at.0),
        last_used_at_ms: used_at.map(|at| at.0),
        unused_since_ms: unused_since.map(|at| at.0),
        allow: record.allow.iter().map(ToString::to_string).collect(),
    }
}

pub(super) fn shown(role: Role) -> v1::Role {
    match role {
        Role::Reader => v1::Role::Reader,
        Role::Member => v1::Role::Member,
        Role::Owner => v1::Role::Owner,
    }
}

impl Handler for CreateTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let allow = permissions(&self.allow)?;
        let new = NewToken {
            name: self.name.as_str().into(),
            // A number that is no role reads as none.
            role: role("A token", self.role(), &allow)?,
            allow: allow.clone(),
            expires_at: moment("expires_at_ms", self.expires_at_ms)?,
        };
        let minted = cx.service.create_token(&cx.caller, &cx.project, new, cx.key()).await?;
        Ok(Token {
            id: minted.id.to_string(),
            role: self.role,
            name: self.name,
            expires_at_ms: self.expires_at_ms,
            token: Some(minted.token),
            allow: allow.iter().map(ToString::to_string).collect(),
            ..Token::default()
        })
    }
}

impl Handler for ListTokensRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let per_page = per_page(self.per_page)?;
        let found = cx
            .service
            .list_tokens(&cx.caller, &cx.project, &self.previous, per_page, cx.freshness)
            .await?;
        Ok(ListTokensResponse { tokens: found.into_iter().map(|one| token(one, true)).collect() })
    }
}

impl Handler for RevokeTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = token_id(&self.token);
        cx.service.revoke_token(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(RevokeTokenResponse {})
    }
}

impl Handler for CreateOperatorTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let CreateOperatorTokenRequest { name, expires_at_ms, .. } = self;
        let expires_at = moment("expires_at_ms", expires_at_ms)?;
        let minted =
            cx.service.create_operator_token(&cx.caller, &name, expires_at, cx.key()).await?;
        let (id, token) = (minted.id.to_string(), Some(minted.token));
        Ok(Token { id, name, expires_at_ms, token, ..Token::default() })
    }
}

impl Handler for ListOperatorTokensRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.operator_tokens(&cx.caller).await?;
        Ok(ListTokensResponse { tokens: found.into_iter().map(|one| token(one, false)).collect() })
    }
}

impl Handler for RevokeOperatorTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.revoke_operator_token(&cx.caller, token_id(&self.token), cx.key()).await?;
        Ok(RevokeTokenResponse {})
    }
}
