//! The token for `bessemer worker` on a development cluster. `cluster.json` keeps it between runs.

use bessemer_cli::commands::token::{texts, worker_permissions};
use bessemer_connection::session::Session;
use bessemer_model::{Permission, ScopedAction};
use bessemer_wire_core::v1::{CreateTokenRequest, ListTokensRequest};

use super::ready::{Waiting, ask_until};
use crate::exit::has_code;

/// `known` if the project of `session` still has it, or else a new token. `None`, after a warning,
/// for a cluster of an older release or a project at its quota.
pub async fn ensure(
    mut session: Session,
    known: Option<String>,
    waiting: &mut Waiting,
) -> anyhow::Result<Option<String>> {
    if let Some(id) = known.as_ref().and_then(|token| token.split('_').nth(1)) {
        // At most 16 ids start like this one, and they come first.
        let mut previous = id.to_owned();
        previous.pop();
        let list = ListTokensRequest { previous, per_page: 16, ..Default::default() };
        if ask_until(&mut session, list, waiting).await?.tokens.iter().any(|it| it.id == id) {
            return Ok(known);
        }
    }
    let (name, allow) = ("dev worker".into(), texts(&ScopedAction::ALL.map(Permission::all)));
    let mut create = CreateTokenRequest { name, allow, ..Default::default() };
    let is_lasting =
        |error: &anyhow::Error| has_code(error, "UpgradeRequired") || has_code(error, "OverQuota");
    let mut created = session.call(create.clone()).await;
    // Below cluster version 5, the newest actions are unknown.
    if created.as_ref().is_err_and(|error| has_code(error, "UpgradeRequired")) {
        create.allow = texts(&worker_permissions());
        created = session.call(create.clone()).await;
    }
    // `ask_until` would wait for these to pass.
    let created = match created {
        Err(error) if !is_lasting(&error) => ask_until(&mut session, create, waiting).await,
        result => result,
    };
    match created {
        Ok(token) => Ok(Some(token.token().to_owned())),
        Err(error) if is_lasting(&error) => {
            tracing::warn!("no token for `bessemer worker` was created: {error:#}");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
