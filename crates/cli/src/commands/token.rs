//! `bessemer token`: tokens of a project, and of the cluster's operators.

use std::io::{self, IsTerminal};

use bessemer_connection::access::Access;
use bessemer_connection::exit::has_code;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::terminal::warn;
use bessemer_model::{Permission, ScopedAction};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    CreateOperatorTokenRequest, CreateTokenRequest, ListOperatorTokensRequest, ListTokensRequest,
    ListTokensResponse, RevokeOperatorTokenRequest, RevokeTokenRequest, Role, Token,
};

use super::expiry::Expiry;
use super::output::{dash_if_empty, hint_more, moment, or_dash, row, show, table};
use super::schedule::word;
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it. The secret cannot be shown again.
    #[command(after_help = examples(&[
        "token create --allow \"post:orders-*\" --expires 90d --name shop",
        "token create --client --name web",
        "token create --role reader --name dashboard",
        "token create --worker --name shop",
        "token create --operator --name on-call",
    ]))]
    Create {
        /// A reader can only read. A member can also use queues, functions, secrets, tasks and
        /// schedules. An owner can also delete queues and manage tokens. Default: member.
        #[arg(long, value_parser = word::<Role>(), conflicts_with_all = ["allow", "operator"])]
        role: Option<Role>,
        /// Give the token this permission instead of a role. Repeatable. ACTION is post, consume,
        /// invoke, read, deploy, manage, manage-functions, signal, work, reference, erase or limit;
        /// PATTERN matches the names of queues, functions, references and limits, with * for any
        /// text.
        #[arg(long, value_name = "ACTION:PATTERN", value_parser = permission, conflicts_with = "operator")]
        allow: Vec<Permission>,
        /// Create a token for `bessemer worker`: every action on every name, so that it can
        /// register and run functions. It cannot manage tokens, and has `erase` and `limit` only if
        /// --allow adds them.
        #[arg(long, conflicts_with_all = ["role", "operator"])]
        worker: bool,
        /// Create a token for an application's web code: invoke, read, reference, signal and
        /// manage-functions on every name. It can submit, cancel and retry jobs, read their
        /// results, use references, send signals and set schedules. It cannot deploy or run
        /// functions, or change queues. --allow adds permissions.
        #[arg(long, conflicts_with_all = ["role", "operator", "worker"])]
        client: bool,
        #[command(flatten)]
        expiry: Expiry,
        /// Description of the token's purpose. The audit log shows it.
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
        /// Create an operator token, which has the rights of the admin token. Requires --name.
        #[arg(long, requires = "name")]
        operator: bool,
    },
    /// Revoke a token.
    #[command(after_help = examples(&["token revoke 0123456789abcdef"]))]
    Revoke {
        /// Token id from `token list`, or the whole token or webhook URL.
        id: String,
        /// Revoke an operator token.
        #[arg(long)]
        operator: bool,
    },
    /// List the people who are signed in to the console through single sign-on. For operators.
    SignIns,
    /// End all of a person's console sign-ins, on every node. For operators.
    #[command(after_help = examples(&["token sign-out 248289761001"]))]
    SignOut {
        /// The person's subject, from `token sign-ins`.
        subject: String,
    },
    /// List the project's tokens, without their secrets.
    List {
        #[command(flatten)]
        paging: Paging,
        /// Also show when each was created and last used.
        #[arg(long)]
        long: bool,
        /// List all operator tokens instead.
        #[arg(long)]
        operator: bool,
    },
}

pub async fn run(command: TokenCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json) = (access.target()?, access.json);
    match command {
        TokenCommand::Create { role, allow, worker, client, expiry, name, operator } => {
            let allow = if worker { [worker_permissions(), allow].concat() } else { allow };
            let allow = if client { [client_permissions(), allow].concat() } else { allow };
            let expires_at_ms = expiry.at_ms();
            let new = if operator {
                let request =
                    CreateOperatorTokenRequest { name, expires_at_ms, ..Default::default() };
                target.admin_session()?.call(request).await?
            } else {
                if role.is_none() && allow.is_empty() && io::stderr().is_terminal() {
                    warn("a member token can run code and use every secret; --allow grants less");
                }
                let default = if allow.is_empty() { Role::Member } else { Role::Unspecified };
                let (role, allow) = (role.unwrap_or(default).into(), texts(&allow));
                let request =
                    CreateTokenRequest { role, name, expires_at_ms, allow, ..Default::default() };
                target.session()?.call(request).await?
            };
            show(json, &new, new.token());
        }
        TokenCommand::Revoke { id, operator } => {
            // A whole token is accepted, and its secret is neither shown nor sent.
            let is_operator = operator || id.starts_with("bsm_op_");
            let token = token_id(&id).to_owned();
            let mut session =
                if is_operator { target.admin_session()? } else { target.session()? };
            target.confirm(&format!("Revoke token {token:?}"))?;
            let revoked = match is_operator {
                true => {
                    session.call(RevokeOperatorTokenRequest { token, ..Default::default() }).await
                }
                false => session.call(RevokeTokenRequest { token, ..Default::default() }).await,
            };
            if !is_operator && revoked.as_ref().is_err_and(|error| has_code(error, "TokenMissing"))
            {
                warn("for an operator token, add --operator");
            }
            show(json, &revoked?, "revoked");
        }
        TokenCommand::SignIns => super::sign_ins::list(access).await?,
        TokenCommand::SignOut { subject } => super::sign_ins::end(subject, access).await?,
        TokenCommand::List { operator: true, long, .. } => {
            let all = target.admin_session()?.call(ListOperatorTokensRequest {}).await?;
            let rows =
                all.tokens.iter().map(|one| row![one.id, one.name, moment(one.expires_at_ms)]);
            let text =
                if long { with_times(&all.tokens) } else { table(["id", "name", "expires"], rows) };
            show(json, &all, text);
        }
        TokenCommand::List { paging, long, .. } => {
            let mut session = target.session()?;
            let page = paging.fetch(async |previous, per_page| {
                let request = ListTokensRequest { previous, per_page, ..Default::default() };
                Ok(Page::new(session.call(request).await?.tokens, per_page, |one| one.id.clone()))
            });
            let Page { entries: tokens, next } = page.await?;
            let text = if long { with_times(&tokens) } else { project_tokens(&tokens) };
            show(json, &ListTokensResponse { tokens }, text);
            hint_more("tokens", next.as_deref());
        }
    }
    Ok(())
}

/// What a worker needs to register any application and to run it.
pub fn worker_permissions() -> Vec<Permission> {
    // `manage` includes the last of these.
    let omitted = [ScopedAction::Erase, ScopedAction::Limit, ScopedAction::ManageFunctions];
    ScopedAction::ALL
        .into_iter()
        .filter(|action| !omitted.contains(action))
        .map(Permission::all)
        .collect()
}

/// What web code needs for everything that the SDKs do with jobs and schedules.
fn client_permissions() -> Vec<Permission> {
    use ScopedAction::{Invoke, ManageFunctions, Read, Reference, Signal};
    [Invoke, Read, Reference, Signal, ManageFunctions].map(Permission::all).to_vec()
}

/// Parses `--allow`. A list or a stray space would be a valid pattern, but never the intended one.
pub fn permission(text: &str) -> Result<Permission, String> {
    let permission: Permission = text.trim_start().parse()?;
    let pattern = &*permission.pattern;
    if pattern.split([',', ';', ' ']).skip(1).any(|rest| rest.parse::<Permission>().is_ok()) {
        return Err("give one permission, and repeat --allow for each further one".to_owned());
    }
    if pattern.trim() != pattern && !pattern.contains('\\') {
        return Err("remove the space around the pattern, or escape it with a backslash".to_owned());
    }
    Ok(permission)
}

/// The id in `typed`, which may also be a whole token or a webhook URL.
fn token_id(typed: &str) -> &str {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let token = typed.rsplit(|letter| !is_part(letter)).find(|word| word.starts_with("bsm_"));
    let parts = token.map(|token| token.split('_').skip(1));
    parts.and_then(|mut parts| parts.find(|part| *part != "op")).unwrap_or(typed.trim())
}

/// Permissions as requests have them.
pub fn texts(allow: &[Permission]) -> Vec<String> {
    allow.iter().map(ToString::to_string).collect()
}

/// The cells `created` and `last_used`. Only a token that was observed from its creation on was
/// `never` used.
pub fn times(created: Option<u64>, used: Option<u64>, unused_since: Option<u64>) -> [String; 2] {
    let last_used = match (used, created, unused_since) {
        (Some(_), ..) => moment(used),
        (None, Some(_), _) => "never".to_owned(),
        (None, None, Some(_)) => format!("not since {}", moment(unused_since)),
        (None, None, None) => "unknown".to_owned(),
    };
    [if created.is_some() { moment(created) } else { "unknown".to_owned() }, last_used]
}

fn with_times(tokens: &[Token]) -> String {
    let rows = tokens.iter().map(|one| {
        let role = match one.role() {
            _ if !one.allow.is_empty() => "scoped",
            Role::Unspecified => "operator",
            role => role.word(),
        };
        let [created, used] = times(one.created_at_ms, one.last_used_at_ms, one.unused_since_ms);
        let (name, allow) = (dash_if_empty(&one.name), one.allow.join(" "));
        row![one.id, role, name, created, used, moment(one.expires_at_ms), dash_if_empty(&allow)]
    });
    table(["id", "role", "name", "created", "last_used", "expires", "allow"], rows)
}

/// The last column appears only with a scoped token, so that scripts find the columns they know.
fn project_tokens(tokens: &[Token]) -> String {
    if tokens.iter().all(|one| one.allow.is_empty()) {
        let cells =
            |one: &Token| row![one.id, one.role().word(), one.name, or_dash(one.expires_at_ms)];
        return table(["id", "role", "name", "expires_at_ms"], tokens.iter().map(cells));
    }
    let cells = |one: &Token| {
        let role = if one.allow.is_empty() { one.role().word() } else { "scoped" };
        let allow = one.allow.join(" ");
        row![one.id, role, one.name, or_dash(one.expires_at_ms), dash_if_empty(&allow)]
    };
    table(["id", "role", "name", "expires_at_ms", "allow"], tokens.iter().map(cells))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_or_a_stray_space_is_not_a_permission() {
        for bad in ["post:a,consume:a", "post:a read:a", "post:a, read:*", "post: a", "post:a "] {
            assert!(permission(bad).is_err(), "{bad}");
        }
        for good in ["post:a,b", "post:my queue", "invoke:pool:gpu", r"post:\ a"] {
            assert_eq!(permission(good).unwrap().to_string(), good);
        }
    }

    #[test]
    fn a_token_from_before_the_upgrade_does_not_read_as_never_used() {
        assert_eq!(times(None, None, None), ["unknown", "unknown"]);
        assert_eq!(times(None, None, Some(0)), ["unknown", "not since 1970-01-01T00:00:00Z"]);
        assert_eq!(times(Some(0), None, Some(0)), ["1970-01-01T00:00:00Z", "never"]);
    }

    #[test]
    fn only_the_id_of_a_token_is_used() {
        let url = "https://mq/v1/projects/p/codes/bsm_x/webhook?pool=a&token=bsm_01_ff";
        for typed in [" 01\n", "bsm_01_ff", "bsm_op_01_ff", "bsm_01", url] {
            assert_eq!(token_id(typed), "01", "{typed}");
        }
    }
}
