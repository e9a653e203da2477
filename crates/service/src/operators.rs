//! Operator tokens: named and revocable, with the rights of the admin token.
//!
//! They are stored in the group of the empty project id, and written `bsm_op_<id>_<secret>`.

use std::time::Duration;

use bessemer_engine::read_activity::{TokenView, with_times};
use bessemer_engine::read_security;
use bessemer_model::{Command, Millis, Outcome, Role, SecurityCommand, TokenId};
use bessemer_seam::health::REJECTED_BY_PEER;

use crate::audit::cluster;
use crate::authorize::Secret;
use crate::caller::{Caller, Credential, Principal};
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, keyed, mismatched};
use crate::tokens::{MintedToken, NewToken};

const PREFIX: &str = "bsm_op_";
/// Short, so that `cluster status` responds during a quorum loss.
pub(crate) const CONFIRM_WAIT: Duration = Duration::from_secs(1);

pub(crate) fn parse(token: &str) -> Option<Secret> {
    Secret::parse_after(PREFIX, token)
}

impl Service {
    /// Refuses: `LengthOutOfRange` unless the name has 1..=255 bytes; `OverQuota`.
    pub async fn create_operator_token(
        &self,
        caller: &Caller,
        name: &str,
        expires_at: Option<Millis>,
        key: Option<&str>,
    ) -> Result<MintedToken, ServiceError> {
        caller.may_operate()?;
        let new = NewToken { expires_at, ..NewToken::new(name, Role::Owner) };
        let id = TokenId::new(format!("{:016x}", self.runtime.random()));
        let command = |token| Command::Security(SecurityCommand::CreateOperator { token });
        let secret = self.mint(caller, &cluster(), id, new, key, command).await?;
        Ok(MintedToken { token: secret.show_after(PREFIX), id: secret.id })
    }

    /// Takes effect on every node with its next request. Refuses: `TokenMissing`.
    pub async fn revoke_operator_token(
        &self,
        caller: &Caller,
        id: TokenId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Security(SecurityCommand::RevokeOperator { id });
        match self.hand_in(caller, keyed(&cluster(), command, key)).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("RevokeOperator"),
        }
    }

    /// All of them, by ascending id.
    pub async fn operator_tokens(&self, caller: &Caller) -> Result<Vec<TokenView>, ServiceError> {
        caller.may_operate()?;
        let view = self.view(&cluster(), Freshness::Current).await?;
        Ok(with_times(view.as_ref(), &cluster(), read_security::operators(view.as_ref())?)?)
    }

    /// Asks the leader every time: operators send few requests, and a revocation must not lag.
    pub(crate) async fn authenticate_operator(
        &self,
        secret: Secret,
    ) -> Result<Caller, ServiceError> {
        let group = self.groups.of_project(&cluster());
        let confirmed = group.consensus.barrier(CONFIRM_WAIT).await;
        let found = group.consensus.find(|rows| read_security::operator(rows, &secret.id))?;
        let Some(record) = found else {
            if group.consensus.warnings().iter().any(|warning| warning == REJECTED_BY_PEER) {
                return Err(ServiceError::NodeRejected);
            }
            confirmed?;
            return Err(ServiceError::Unauthorized);
        };
        self.verify(group, &secret, &record)?;
        group.activity.used(&cluster(), &record.id, self.runtime.elapsed());
        let principal = Principal::Operator { id: record.id, name: record.name.into() };
        let credential = Credential(Some(secret.bytes));
        Ok(Caller { is_unconfirmed: confirmed.is_err(), credential, ..Caller::new(principal) })
    }
}
