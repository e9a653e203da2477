//! `bessemer code webhook`: a URL that can start one code package and do nothing else.

use bessemer_connection::access::Target;
use bessemer_connection::terminal::warn;
use bessemer_model::permission::pool_resource;
use bessemer_model::{Permission, ScopedAction};
use bessemer_wire_core::http::path_and_query;
use bessemer_wire_core::v1::{CreateTokenRequest, GetCodeRequest};

use super::expiry::Expiry;
use super::output::print;

#[derive(Debug, clap::Args)]
pub struct WebhookArgs {
    /// Name of the function.
    name: String,
    /// Run the tasks in this pool instead of the default one.
    #[arg(long)]
    pool: Option<String>,
    #[command(flatten)]
    expiry: Expiry,
}

pub async fn run(args: WebhookArgs, target: &Target, json: bool) -> anyhow::Result<()> {
    let mut session = target.session()?;
    let code = GetCodeRequest { code: args.name.clone(), ..Default::default() };
    // A mistyped name must not leave a token behind.
    session.call(code.clone()).await?;
    let mut name = format!("webhook {}", args.name);
    while name.len() > bessemer_model::limits::TOKEN_NAME_BYTES_MAX {
        name.pop();
    }
    let names = [Some(args.name.clone()), args.pool.as_deref().and_then(pool_resource)];
    let permission = |name: String| Permission::exactly(ScopedAction::Invoke, &name).to_string();
    let allow = names.into_iter().flatten().map(permission).collect();
    let expires_at_ms = args.expiry.at_ms();
    let request = CreateTokenRequest { name, expires_at_ms, allow, ..Default::default() };
    let token = session.call(request).await?;
    let path = path_and_query(&GetCodeRequest { project: session.project().to_owned(), ..code });
    let address = &target.addresses[0];
    let scheme = if address.contains("://") { "" } else { "http://" };
    if !scheme.is_empty()
        && !["127.", "localhost:", "[::1]"].iter().any(|host| address.starts_with(host))
    {
        warn("the URL is not https, so its token travels in clear text");
    }
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(args.pool.map(|pool| ("pool", pool))).append_pair("token", token.token());
    let url = format!("{scheme}{address}{path}/webhook?{}", query.finish());
    match json {
        true => print(
            serde_json::json!({ "url": url, "token_id": token.id, "expires_at_ms": expires_at_ms }),
        ),
        false => print(url),
    }
    Ok(())
}
