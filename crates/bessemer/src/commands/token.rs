//! `bessemer token`: a project's access tokens.

use bessemer_wire::reflect::Word;
use bessemer_wire::v1::{
    CreateTokenRequest, ListTokensRequest, ListTokensResponse, RevokeTokenRequest, Role,
};

use super::output::{hint_more, or_dash, row, show, table};
use super::schedule::word;
use crate::cli::examples;
use crate::client::access::Access;
use crate::client::pages::{Page, Paging};

#[derive(Debug, clap::Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it. The secret cannot be shown again.
    #[command(after_help = examples(&["token create --role reader --name dashboard"]))]
    Create {
        /// A reader can only read. A member can also use queues, code packages, tasks and schedules.
        /// An owner can also delete queues and manage tokens.
        #[arg(long, value_parser = word::<Role>(), default_value = "member")]
        role: Role,
        /// Description of the token's purpose.
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Revoke a token.
    #[command(after_help = examples(&["token revoke 0123456789abcdef"]))]
    Revoke {
        /// Token id, from `token list`. It is also the part of the token between the underscores.
        id: String,
    },
    /// List the project's tokens, without their secrets.
    List(Paging),
}

pub async fn run(command: TokenCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        TokenCommand::Create { role, name } => {
            let request = CreateTokenRequest { role: role.into(), name, ..Default::default() };
            let new = session.call(request).await?;
            show(json, &new, new.token());
        }
        TokenCommand::Revoke { id: token } => {
            target.confirm(&format!("Revoke token {token:?}"))?;
            let request = RevokeTokenRequest { token, ..Default::default() };
            show(json, &session.call(request).await?, "revoked");
        }
        TokenCommand::List(paging) => {
            let page = paging.fetch(async |previous, per_page| {
                let request = ListTokensRequest { previous, per_page, ..Default::default() };
                Ok(Page::new(session.call(request).await?.tokens, per_page, |one| one.id.clone()))
            });
            let Page { entries: tokens, next } = page.await?;
            let rows = tokens.iter().map(|token| {
                row![token.id, token.role().word(), token.name, or_dash(token.expires_at_ms)]
            });
            let text = table(["id", "role", "name", "expires_at_ms"], rows);
            show(json, &ListTokensResponse { tokens }, text);
            hint_more("tokens", next.as_deref());
        }
    }
    Ok(())
}
