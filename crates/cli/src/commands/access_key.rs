//! `bessemer access-key`: credentials for SQS clients.

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::pages::{Page, Paging};
use bessemer_model::{Permission, ScopedAction, TokenId};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    AccessKey, CreateAccessKeyRequest, ListAccessKeysRequest, ListAccessKeysResponse,
    RevokeAccessKeyRequest, Role,
};

use super::expiry::Expiry;
use super::output::{dash_if_empty, hint_more, moment, row, show, table};
use super::schedule::word;
use super::token::{permission, texts, times};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum AccessKeyCommand {
    /// Create an access key and print it as environment variables. The secret cannot be shown again.
    #[command(after_help = examples(&[
        "access-key create --name celery > sqs.env",
        "access-key create --allow \"post:orders-*\" --expires 90d --name shop",
    ]))]
    Create {
        /// A reader can only read. A member can also create and use queues. An owner can also
        /// delete them. Default: member.
        #[arg(long, value_parser = word::<Role>(), conflicts_with = "allow")]
        role: Option<Role>,
        /// Give the access key this permission instead of a role. Repeatable. ACTION is post,
        /// consume, read or manage; PATTERN matches queue names, with * for any text.
        #[arg(long, value_name = "ACTION:PATTERN", value_parser = queue_permission)]
        allow: Vec<Permission>,
        #[command(flatten)]
        expiry: Expiry,
        /// Description of the access key's purpose. The audit log shows it.
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Revoke an access key.
    #[command(after_help = examples(&["access-key revoke BSMK0123456789ABCDEF"]))]
    Revoke {
        /// Access key id from `access-key list`.
        id: String,
    },
    /// List the project's access keys, without their secrets.
    List {
        #[command(flatten)]
        paging: Paging,
        /// Also show when each was created and last used.
        #[arg(long)]
        long: bool,
    },
}

pub async fn run(command: AccessKeyCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json) = (access.target()?, access.json);
    let mut session = target.session()?;
    match command {
        AccessKeyCommand::Create { role, allow, expiry, name } => {
            let default = if allow.is_empty() { Role::Member } else { Role::Unspecified };
            let request = CreateAccessKeyRequest {
                role: role.unwrap_or(default).into(),
                name,
                expires_at_ms: expiry.at_ms(),
                allow: texts(&allow),
                ..Default::default()
            };
            let new = session.call(request).await?;
            let (id, secret) = (&new.id, new.secret());
            show(json, &new, format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}"));
        }
        AccessKeyCommand::Revoke { id } => {
            let access_key = id.trim().to_owned();
            // It may be the secret, which must be neither shown nor sent.
            if !TokenId::new(access_key.as_str()).is_access_key() {
                let why =
                    "an access key id is BSMK and 16 hex digits; see `bessemer access-key list`";
                return Err(ended(Exit::Usage, why));
            }
            target.confirm(&format!("Revoke access key {access_key}"))?;
            let request = RevokeAccessKeyRequest { access_key, ..Default::default() };
            show(json, &session.call(request).await?, "revoked");
        }
        AccessKeyCommand::List { paging, long } => {
            let page = paging.fetch(async |previous, per_page| {
                let request = ListAccessKeysRequest { previous, per_page, ..Default::default() };
                let found = session.call(request).await?.access_keys;
                Ok(Page::new(found, per_page, |one| one.id.clone()))
            });
            let Page { entries: access_keys, next } = page.await?;
            let text = listing(&access_keys, long);
            show(json, &ListAccessKeysResponse { access_keys }, text);
            hint_more("access keys", next.as_deref());
        }
    }
    Ok(())
}

fn queue_permission(text: &str) -> Result<Permission, String> {
    let permission = permission(text)?;
    if matches!(
        permission.action,
        ScopedAction::Invoke
            | ScopedAction::Deploy
            | ScopedAction::Signal
            | ScopedAction::Erase
            | ScopedAction::ManageFunctions
            | ScopedAction::Limit
    ) {
        return Err("an access key works only on queues: use post, consume, read or manage".into());
    }
    Ok(permission)
}

fn listing(keys: &[AccessKey], long: bool) -> String {
    let cells = |one: &AccessKey| {
        let role = if one.allow.is_empty() { one.role().word() } else { "scoped" };
        let (name, allow) = (dash_if_empty(&one.name), one.allow.join(" "));
        row![one.id, one.account, role, name, moment(one.expires_at_ms), dash_if_empty(&allow)]
    };
    if long {
        let rows = keys.iter().map(|one| {
            let [id, account, role, name, expires, allow] = cells(one);
            let [created, used] =
                times(one.created_at_ms, one.last_used_at_ms, one.unused_since_ms);
            [id, account, role, name, created, used, expires, allow]
        });
        let names = ["id", "account", "role", "name", "created", "last_used", "expires", "allow"];
        return table(names, rows);
    }
    table(["id", "account", "role", "name", "expires", "allow"], keys.iter().map(cells))
}
