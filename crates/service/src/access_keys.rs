//! Access keys of a project: create, list, revoke.
//!
//! Not here: authentication with one (`signing.rs`).
//! Invariants: the secret is random and is encrypted before it is proposed, so neither the log nor
//! a snapshot reveals it; only the caller that created a key ever receives its secret.

use std::fmt;

use bessemer_duties::Owner;
use bessemer_engine::read_activity::{TokenView, with_times};
use bessemer_engine::read_security;
use bessemer_model::{
    AccessKeyRecord, Command, KeyId, Outcome, ProjectId, Rejection, Request, Role, SecurityCommand,
    TokenId, TokenRecord,
};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::secrets::KeyMissing;
use crate::service::{Freshness, Service, keyed, mismatched};
use crate::tokens::NewToken;

/// As long as a secret of AWS. Hex digits need no escaping in a broker URL or in a shell.
const SECRET_DIGITS: usize = 40;

/// An access key as it is shown once.
#[derive(Clone, PartialEq, Eq)]
pub struct MintedAccessKey {
    pub id: TokenId,
    pub secret: Box<str>,
}

/// Hides the secret.
impl fmt::Debug for MintedAccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MintedAccessKey({}, …)", self.id)
    }
}

impl Service {
    /// Creates an access key. A retry with the same idempotency `key` by the same caller returns
    /// the same access key.
    /// Refuses: `KeyMissing`, `OverQuota`; for a retry, `RetryKeyMismatch`, or
    /// `TokenMissing` if the access key was revoked in between.
    pub async fn create_access_key(
        &self,
        caller: &Caller,
        project: &ProjectId,
        new: NewToken,
        key: Option<&str>,
    ) -> Result<MintedAccessKey, ServiceError> {
        self.check_role(caller, project, Role::Owner, "create_access_key").await?;
        let active = self.encryption_key(project).await?;
        let active = active.ok_or(ServiceError::KeyMissing(KeyMissing::NotConfigured))?;
        let id = TokenId::of_access_key(self.groups.number_in(project, self.runtime.random()));
        let digits = [(); 3].map(|()| format!("{:016x}", self.runtime.random())).concat();
        let secret = &digits[..SECRET_DIGITS];
        let ciphertext = active.encrypt(Owner::AccessKey { project, id: id.as_str() }, secret);

        let NewToken { name, role, expires_at, allow } = new;
        let command = |id: TokenId, ciphertext: Vec<u8>| {
            let (name, allow) = (name.clone(), allow.clone());
            let token = TokenRecord { id, secret_hash: [0; 32], role, name, expires_at, allow };
            let key = AccessKeyRecord { token, ciphertext };
            Command::Security(SecurityCommand::CreateAccessKey { key })
        };
        // The request's hash covers the caller instead of what is random: a retry matches, but not
        // one by another owner who has learned the idempotency key.
        let hashed = keyed(project, command(TokenId::new(""), caller.actor().0.into_bytes()), key);
        let request = Request { command: command(id.clone(), ciphertext), ..hashed };
        let created = match self.hand_in(caller, request).await? {
            Outcome::TokenCreated { id } => id,
            _ => mismatched("CreateAccessKey"),
        };
        if created == id {
            return Ok(MintedAccessKey { id, secret: secret.into() });
        }
        self.catch_up_for(project, Freshness::Current).await?;
        let secret = self.access_key_secret(project, &created)?;
        let secret = secret.ok_or_else(|| Rejection::TokenMissing { token: created.clone() })?;
        Ok(MintedAccessKey { id: created, secret })
    }

    /// Revokes an access key, with the same delay as a token. Refuses: `TokenMissing`.
    pub async fn revoke_access_key(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: TokenId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.check_role(caller, project, Role::Owner, "revoke_access_key").await?;
        if !id.is_access_key() {
            // Users paste the secret where the id belongs, so the error does not repeat it.
            let start: String = id.as_str().chars().take(4).collect();
            return Err(Rejection::TokenMissing { token: TokenId::new(start + "…") }.into());
        }
        self.revoke_token(caller, project, id, key).await
    }

    /// A page of the project's access keys, without their secrets, with ids strictly greater than
    /// `previous`, ascending.
    pub async fn list_access_keys(
        &self,
        caller: &Caller,
        project: &ProjectId,
        previous: &str,
        per_page: u32,
        freshness: Freshness,
    ) -> Result<Vec<TokenView>, ServiceError> {
        caller.may(project, Role::Owner)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let keys = read_security::access_keys(view.as_ref(), project, previous, per_page as usize)?;
        Ok(with_times(view.as_ref(), project, keys.into_iter().map(|key| key.token))?)
    }

    /// The decrypted secret, if this node's state has the access key. Refuses: `KeyMissing`.
    pub(crate) fn access_key_secret(
        &self,
        project: &ProjectId,
        id: &TokenId,
    ) -> Result<Option<Box<str>>, ServiceError> {
        let found = self.look(project, |rows| read_security::access_key(rows, project, id))?;
        let Some(AccessKeyRecord { ciphertext, .. }) = found else { return Ok(None) };
        let owner = Owner::AccessKey { project, id: id.as_str() };
        let missing = KeyId::of(&ciphertext).map_or(KeyMissing::NotConfigured, KeyMissing::Active);
        self.keyring.decrypt(owner, &ciphertext).map(Some).ok_or(ServiceError::KeyMissing(missing))
    }
}
