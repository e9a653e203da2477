//! Tokens: create, list, revoke. The secret is in the answer to the creation, and nowhere else.

use bessemer_model::{Role, TokenId, TokenRecord};
use bessemer_service::NewToken;
use bessemer_wire::v1::{
    self, CreateTokenRequest, ListTokensRequest, ListTokensResponse, RevokeTokenRequest,
    RevokeTokenResponse, Token,
};

use super::{Handled, Handler};
use crate::names::moment;
use crate::names::per_page;
use crate::pipeline::Context;
use crate::respond::Refusal;

fn role(given: v1::Role) -> Result<Role, Refusal> {
    match given {
        v1::Role::Reader => Ok(Role::Reader),
        v1::Role::Member => Ok(Role::Member),
        v1::Role::Owner => Ok(Role::Owner),
        v1::Role::Unspecified => {
            Err(Refusal::Bad("A token requires a role: reader, member or owner".to_owned()))
        }
    }
}

fn shown(role: Role) -> v1::Role {
    match role {
        Role::Reader => v1::Role::Reader,
        Role::Member => v1::Role::Member,
        Role::Owner => v1::Role::Owner,
    }
}

impl Handler for CreateTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let new = NewToken {
            name: self.name.as_str().into(),
            // A number that is no role reads as none.
            role: role(self.role())?,
            expires_at: moment("expires_at_ms", self.expires_at_ms)?,
        };
        let minted = cx.service.create_token(&cx.caller, &cx.project, new, cx.key()).await?;
        Ok(Token {
            id: minted.id.to_string(),
            role: self.role,
            name: self.name,
            expires_at_ms: self.expires_at_ms,
            token: Some(minted.token),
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
        let show = |record: TokenRecord| Token {
            id: record.id.to_string(),
            role: shown(record.role).into(),
            name: record.name.into(),
            expires_at_ms: record.expires_at.map(|end| end.0),
            token: None,
        };
        Ok(ListTokensResponse { tokens: found.into_iter().map(show).collect() })
    }
}

impl Handler for RevokeTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = TokenId::new(self.token);
        cx.service.revoke_token(&cx.caller, &cx.project, id, cx.key()).await?;
        Ok(RevokeTokenResponse {})
    }
}
