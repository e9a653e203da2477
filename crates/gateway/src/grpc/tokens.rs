//! Tokens: create, list, revoke. The secret is in the answer to the creation, and nowhere else.

use bessemer_model::{ProjectId, Role, TokenId, TokenRecord};
use bessemer_service::NewToken;
use bessemer_wire::v1::{
    self, CreateTokenRequest, ListTokensRequest, ListTokensResponse, RevokeTokenRequest,
    RevokeTokenResponse, Token,
};

use super::services::Call;
use super::shapes::{key, per_page};
use crate::names::moment;
use crate::respond::Refusal;

fn role(given: v1::Role) -> Result<Role, Refusal> {
    match given {
        v1::Role::Reader => Ok(Role::Reader),
        v1::Role::Member => Ok(Role::Member),
        v1::Role::Owner => Ok(Role::Owner),
        v1::Role::Unspecified => {
            Err(Refusal::Bad("A token needs a role: reader, member or owner".to_owned()))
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

pub(super) async fn create(call: Call<CreateTokenRequest>) -> Result<Token, Refusal> {
    let Call { service, entered, body } = call;
    let new = NewToken {
        name: body.name.as_str().into(),
        // A number that is no role reads as none.
        role: role(body.role())?,
        expires_at: moment("expires_at_ms", body.expires_at_ms)?,
    };
    let (project, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let minted = service.create_token(&entered.caller, &project, new, key).await?;
    Ok(Token {
        id: minted.id.to_string(),
        role: body.role,
        name: body.name,
        expires_at_ms: body.expires_at_ms,
        token: Some(minted.token),
    })
}

pub(super) async fn list(call: Call<ListTokensRequest>) -> Result<ListTokensResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (per_page, freshness) = (per_page(body.per_page)?, entered.freshness(body.stale));
    let project = ProjectId::new(body.project);
    let caller = &entered.caller;
    let found = service.list_tokens(caller, &project, &body.previous, per_page, freshness).await?;
    let show = |record: TokenRecord| Token {
        id: record.id.to_string(),
        role: shown(record.role).into(),
        name: record.name.into(),
        expires_at_ms: record.expires_at.map(|end| end.0),
        token: None,
    };
    Ok(ListTokensResponse { tokens: found.into_iter().map(show).collect() })
}

pub(super) async fn revoke(call: Call<RevokeTokenRequest>) -> Result<RevokeTokenResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (project, id) = (ProjectId::new(body.project), TokenId::new(body.token));
    let key = key(&body.idempotency_key);
    service.revoke_token(&entered.caller, &project, id, key).await?;
    Ok(RevokeTokenResponse {})
}
