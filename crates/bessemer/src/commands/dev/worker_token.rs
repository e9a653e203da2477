//! The token for `bessemer worker` on a development cluster. `cluster.json` keeps it between runs.

use bessemer_cli::commands::token::texts;
use bessemer_connection::session::Session;
use bessemer_model::{Permission, ScopedAction};
use bessemer_wire_core::v1::{CreateTokenRequest, ListTokensRequest};

use super::ready::{Waiting, ask_until};
use crate::exit::has_code;

/// `known` if the project of `session` still has it, or else a new token. `None`, after a warning,
/// for a project at its quota.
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
    let mut all = ScopedAction::ALL.map(Permission::all).to_vec();
    // `manage` includes it, and an older cluster would refuse it.
    all.retain(|one| one.action != ScopedAction::ManageFunctions);
    let (name, allow) = ("dev worker".into(), texts(&all));
    let create = CreateTokenRequest { name, allow, ..Default::default() };
    match ask_until(&mut session, create, waiting).await {
        Ok(token) => Ok(Some(token.token().to_owned())),
        Err(error) if has_code(&error, "OverQuota") => {
            tracing::warn!("no token for `bessemer worker` was created: {error:#}");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
