//! Tokens of a project: mint, list, revoke. The secret is shown once, to whoever minted it.

use bessemer_engine::read_activity::{TokenView, with_times};
use bessemer_engine::{read, read_security};
use bessemer_model::{
    Command, Millis, NotDone, Outcome, Permissions, ProjectId, Rejection, Request, Role, TokenId,
    TokenRecord,
};

use crate::authorize::Secret;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, keyed, mismatched, project_missing};

/// What a new token shall be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewToken {
    /// 0..=255 bytes.
    pub name: Box<str>,
    pub role: Role,
    /// Refused from this log time on.
    pub expires_at: Option<Millis>,
    /// If there are any, the token has these instead of `role`.
    pub allow: Permissions,
}

impl NewToken {
    /// A token with a role that does not expire.
    pub fn new(name: &str, role: Role) -> NewToken {
        NewToken { name: name.into(), role, expires_at: None, allow: Permissions::default() }
    }
}

/// A token as it is shown once.
#[derive(Clone, PartialEq, Eq)]
pub struct MintedToken {
    pub id: TokenId,
    /// `bsm_<id>_<secret>`: what its bearer sends.
    pub token: String,
}

/// Hides the secret.
impl std::fmt::Debug for MintedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MintedToken({}, …)", self.id)
    }
}

impl Service {
    /// Mints a token of `project`. The id is chosen by chance, so no id is ever minted twice. With a
    /// key, the secret is derived from it, the id and the caller's own token: a retry by the same
    /// caller gets the id of the first request, and so can be shown the same token.
    pub async fn create_token(
        &self,
        caller: &Caller,
        project: &ProjectId,
        new: NewToken,
        key: Option<&str>,
    ) -> Result<MintedToken, ServiceError> {
        caller.may(project, Role::Owner)?;
        let id = self.groups.token_of(project, self.runtime.random());
        let command = |token| Command::CreateToken { token };
        let secret = self.mint(caller, project, id, new, key, command).await?;
        Ok(MintedToken { id: secret.id.clone(), token: secret.show() })
    }

    /// Proposes the `command` that stores a new token's record.
    pub(crate) async fn mint(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TokenId,
        new: NewToken,
        key: Option<&str>,
        command: fn(TokenRecord) -> Command,
    ) -> Result<Secret, ServiceError> {
        let secret = match key {
            Some(key) => self.bind(caller, &self.secret_of_key(project, key, id).await?),
            None => self.mint_secret(id),
        };
        let id =
            match self.hand_in(caller, mint_request(project, new, key, &secret, command)).await? {
                Outcome::TokenCreated { id } => id,
                _ => mismatched("CreateToken"),
            };
        match key {
            Some(key) if id != secret.id => self.recover(caller, project, key, id).await,
            Some(_) | None => Ok(secret),
        }
    }

    /// The secret of the token that an earlier request with this key created.
    /// Refuses with `RetryKeyMismatch` if another caller sent that request.
    async fn recover(
        &self,
        caller: &Caller,
        project: &ProjectId,
        key: &str,
        id: TokenId,
    ) -> Result<Secret, ServiceError> {
        let bound = self.bind(caller, &self.secret_of_key(project, key, id.clone()).await?);
        let view = self.view(project, Freshness::Current).await?;
        let record = match read::find_token(view.as_ref(), &id)? {
            Some((_, record)) => Some(record),
            None => read_security::operator(view.as_ref(), &id)?,
        };
        // Without a record it was revoked, so no secret works.
        match record.is_none_or(|record| bound.hash() == record.secret_hash) {
            true => Ok(bound),
            false => Err(Rejection::RetryKeyMismatch.into()),
        }
    }

    /// All inputs of `secret_of_key` are in the log. With the caller's token mixed in, a copy of the
    /// data does not reveal the result.
    fn bind(&self, caller: &Caller, secret: &Secret) -> Secret {
        let credential = caller.credential.0.or(self.admin_hash).unwrap_or_default();
        let bytes = *blake3::keyed_hash(&secret.bytes, &credential).as_bytes();
        Secret { id: secret.id.clone(), bytes }
    }

    /// Revokes a token. Nodes that lag refuse it as soon as they have caught up.
    pub async fn revoke_token(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TokenId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let outcome =
            self.propose(caller, project, Command::RevokeToken { id: id.clone() }, key).await?;
        self.groups.of_project(project).tokens.forget(&id);
        match outcome {
            Outcome::Done => Ok(()),
            _ => mismatched("RevokeToken"),
        }
    }

    /// A page of the project's tokens, without their secrets, with ids strictly greater than
    /// `previous`, ascending.
    pub async fn list_tokens(
        &self,
        caller: &Caller,
        project: &ProjectId,
        previous: &str,
        per_page: u32,
        freshness: Freshness,
    ) -> Result<Vec<TokenView>, ServiceError> {
        caller.may(project, Role::Owner)?;
        let view = self.view(project, freshness).await?;
        let found = read::list_tokens(view.as_ref(), project, previous, per_page)?;
        let mut tokens = found.ok_or_else(|| project_missing(project))?;
        // They sort last, so a page is short only at the end.
        tokens.retain(|token| !token.id.is_access_key());
        Ok(with_times(view.as_ref(), project, tokens)?)
    }

    pub(crate) fn mint_secret(&self, id: TokenId) -> Secret {
        let mut bytes = [0; 32];
        for part in bytes.chunks_mut(8) {
            part.copy_from_slice(&self.runtime.random().to_be_bytes());
        }
        Secret { id, bytes }
    }

    async fn secret_of_key(
        &self,
        project: &ProjectId,
        key: &str,
        id: TokenId,
    ) -> Result<Secret, ServiceError> {
        let view = self.view(project, Freshness::Current).await?;
        let under = read::derived_secret(view.as_ref(), "Bessemer 2025 token of a retry key")?
            .ok_or(ServiceError::NotDone(NotDone::NoLeader))?;
        let text = [id.as_str(), project.as_str(), key].join("\0");
        let bytes = *blake3::keyed_hash(&under, text.as_bytes()).as_bytes();
        Ok(Secret { id, bytes })
    }
}

/// Keeps the record of `secret`. The request's hash covers what was asked for, not what was drawn
/// by chance: with the same key the same wish is the same request.
fn mint_request(
    project: &ProjectId,
    new: NewToken,
    key: Option<&str>,
    secret: &Secret,
    command: fn(TokenRecord) -> Command,
) -> Request {
    let NewToken { name, role, expires_at, allow } = new;
    let (id, secret_hash) = (TokenId::new(""), [0; 32]);
    let asked = TokenRecord { id, secret_hash, role, name, expires_at, allow };
    let token = TokenRecord { id: secret.id.clone(), secret_hash: secret.hash(), ..asked.clone() };
    let asked = keyed(project, command(asked), key);
    Request { command: command(token), ..asked }
}
