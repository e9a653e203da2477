//! Authentication with an access key: the keyed part of AWS Signature Version 4.
//!
//! Not here: the canonical form of a request (crate `gateway`).
//! Invariants: an access key yields a `Caller` only for a valid signature, compared in constant
//! time; its decrypted secret is cached with its token record, and no longer.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::{ProjectId, TokenId, TokenRecord};
use ring::hmac::{self, HMAC_SHA256};

use crate::account_number;
use crate::caller::{Caller, Principal};
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::service::Service;

/// Signing keys cached per access key. There is one for each day and region.
const SIGNING_KEYS_MAX: usize = 8;
/// Lookups of unknown access keys ask the leader together, once in this period.
const LOOKUP_PERIOD: Duration = Duration::from_millis(50);

/// The decrypted secret of an access key, and what is derived from it.
pub(crate) struct SigningSecret {
    root: hmac::Key,
    account: u64,
    /// By credential scope, oldest first. Only a valid signature adds one.
    derived: Mutex<Vec<(Box<str>, hmac::Key)>>,
}

impl SigningSecret {
    fn new(secret: &str, account: u64) -> SigningSecret {
        let root = hmac::Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        SigningSecret { root, account, derived: Mutex::default() }
    }

    fn derived(&self) -> MutexGuard<'_, Vec<(Box<str>, hmac::Key)>> {
        self.derived.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_valid(&self, scope: &str, string_to_sign: &[u8], signature: &[u8]) -> bool {
        let cached = self.derived().iter().find(|one| &*one.0 == scope).map(|one| one.1.clone());
        if let Some(key) = cached {
            return hmac::verify(&key, string_to_sign, signature).is_ok();
        }
        let key = scope.split('/').fold(self.root.clone(), |key, part| {
            hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
        });
        if hmac::verify(&key, string_to_sign, signature).is_err() {
            return false;
        }
        let mut derived = self.derived();
        if derived.len() >= SIGNING_KEYS_MAX {
            derived.remove(0);
        }
        derived.push((scope.into(), key));
        true
    }
}

/// A live access key that a request names. The request has not yet proved that it has the secret.
pub struct AccessKey {
    project: ProjectId,
    record: TokenRecord,
    secret: Arc<SigningSecret>,
    is_unconfirmed: bool,
}

impl AccessKey {
    pub fn id(&self) -> &TokenId {
        &self.record.id
    }

    pub fn project(&self) -> &ProjectId {
        &self.project
    }

    /// The project's `account_number`.
    pub fn account(&self) -> u64 {
        self.secret.account
    }

    /// The key's caller, if `signature` is the HMAC of `string_to_sign` under the signing key for
    /// `scope`, which is `DATE/REGION/SERVICE/aws4_request`.
    pub fn verify(self, scope: &str, string_to_sign: &[u8], signature: &[u8]) -> Option<Caller> {
        let AccessKey { project, record, secret, is_unconfirmed } = self;
        let TokenRecord { id, role, name, allow, .. } = record;
        secret.is_valid(scope, string_to_sign, signature).then(|| {
            let principal = Principal::Token { project, id, name: name.into(), role, allow };
            Caller { is_unconfirmed, ..Caller::new(principal) }
        })
    }
}

impl Service {
    /// Looks up the access key `id`, as `authenticate` does for a token.
    /// Refuses: `Unauthorized` for an unknown or expired key; `KeyMissing` if this node cannot
    /// decrypt its secret; `NotDone` if there is no leader to confirm that it is unknown.
    pub async fn access_key(&self, id: &str) -> Result<AccessKey, ServiceError> {
        let id = TokenId::new(id);
        if !id.is_access_key() {
            return Err(ServiceError::Unauthorized);
        }
        let group = self.groups.of_token(&id);
        let is_unconfirmed = !self.is_in_touch(group).await;
        let (project, record) = match self.record(group, &id)? {
            Some(known) => known,
            None => Box::pin(self.look_up_again(group, &id)).await?,
        };
        if !self.is_alive(group, &record) {
            return Err(ServiceError::Unauthorized);
        }
        let secret = match group.tokens.signing_secret(&id) {
            Some(secret) => secret,
            None => {
                let secret = self.access_key_secret(&project, &id)?;
                let secret = secret.ok_or(ServiceError::Unauthorized)?;
                let secret = Arc::new(SigningSecret::new(&secret, account_number(&project)));
                group.tokens.keep_signing_secret(&id, secret.clone());
                secret
            }
        };
        Ok(AccessKey { project, record, secret, is_unconfirmed })
    }

    /// The key may just have been created through another node. Barriers that start together share
    /// a round, so any number of requests with unknown keys cost the leader a bounded rate of them.
    async fn look_up_again(
        &self,
        group: &Group,
        id: &TokenId,
    ) -> Result<(ProjectId, TokenRecord), ServiceError> {
        let wait = group.tokens.lookup_delay(self.runtime.elapsed(), LOOKUP_PERIOD);
        if !wait.is_zero() {
            self.runtime.sleep(wait).await;
        }
        group.consensus.barrier(self.options.patience).await?;
        self.record(group, id)?.ok_or(ServiceError::Unauthorized)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sign(secret: &str, scope: &str, text: &str) -> Vec<u8> {
        let mac = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        scope.split('/').chain([text]).fold(format!("AWS4{secret}").into_bytes(), mac)
    }

    #[test]
    fn only_valid_signatures_fill_the_bounded_cache() {
        let secret = SigningSecret::new("secret", 0);
        for region in 0..2 * SIGNING_KEYS_MAX {
            let scope = &format!("20260101/r{region}/sqs/aws4_request");
            let (valid, cached) = (sign("secret", scope, "text"), secret.derived().len());
            assert!(!secret.is_valid(scope, b"text", &sign("other", scope, "text")));
            assert_eq!(secret.derived().len(), cached);
            for _ in 0..2 {
                assert!(secret.is_valid(scope, b"text", &valid));
                assert!(!secret.is_valid(scope, b"other", &valid));
                assert!(!secret.is_valid(scope, b"text", &valid[..31]));
            }
            assert_eq!(secret.derived().len(), SIGNING_KEYS_MAX.min(region + 1));
        }
    }
}
