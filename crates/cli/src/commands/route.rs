//! `bessemer route`: HTTP endpoints that run a code package or post to a queue.

use super::task::options::RouteFlags;
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::http::url;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::NewTask;
use bessemer_wire_core::v1::{
    DeleteRouteRequest, EventFormat, HttpRoute, ListRoutesRequest, PutRouteRequest, RouteAuth,
    RouteSettings,
};

use super::output::{dash_if_empty, row, show, table};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum RouteCommand {
    /// Create a route, or replace the one with the same method and path, and print its URL.
    #[command(after_help = examples(&[
        "route add GET /report --function report",
        "route add GET '/items/{id}' --function items --event-format http-api",
        "route add POST /slack --function slash --auth slack --secret SLACK_SECRET --wait-ms 2500",
        "route add POST /github --queue pushes --auth github --secret GITHUB_SECRET",
    ]))]
    Add(Box<AddArgs>),
    /// List the project's routes with their URLs.
    List,
    /// Remove a route.
    #[command(after_help = examples(&["route remove POST /slack"]))]
    Remove(Key),
}

#[derive(Debug, clap::Args)]
pub struct Key {
    /// HTTP method, or ANY for all of them.
    method: String,
    /// Path below /r/PROJECT. {name} matches one segment; a final /* or /{name+} matches the rest.
    path: String,
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("target").required(true).args(["code", "queue"]))]
pub struct AddArgs {
    #[command(flatten)]
    key: Key,
    /// Run a task of this function for each request, and respond with its result.
    #[arg(long = "function", alias = "code", value_name = "NAME")]
    code: Option<String>,
    /// Post each request to this queue.
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// How requests are authenticated: by a Bessemer token, or by the sender's signature.
    #[arg(long, default_value = "token")]
    auth: Auth,
    /// Secret that holds the sender's signing key. Required with a signature.
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// Rate limit per node, in requests per second. 0 disables the limit. Default: 100.
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// Drop requests that repeat a value of this header within 24 hours. Default: the signature,
    /// and so the body, for github; the delivery id for standard-webhooks.
    #[arg(long, value_name = "HEADER")]
    dedupe_header: Option<String>,
    /// Use no dedupe header. Exact replays of a request with a signed timestamp are still dropped.
    #[arg(long, conflicts_with = "dedupe_header")]
    no_dedupe: bool,
    /// Milliseconds that a request waits for the result before it gets 202. Default: 30000.
    #[arg(long, value_name = "MS", value_parser = whole_number, conflicts_with = "queue")]
    wait_ms: Option<u64>,
    /// When the wait ends, respond with 200 and this body instead of 202. It may be empty.
    #[arg(long, value_name = "BODY", conflicts_with = "queue")]
    reply: Option<String>,
    /// Content type of the reply. Default: JSON or plain text, according to the body.
    #[arg(long, value_name = "TYPE", requires = "reply")]
    reply_content_type: Option<String>,
    #[command(flatten)]
    task: RouteFlags,
    /// Apply the rules of an API Gateway HTTP API, or of a Lambda function URL, to a handler's
    /// event and response.
    #[arg(long, value_name = "FORMAT", conflicts_with = "queue")]
    event_format: Option<Format>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    #[value(alias = "http_api")]
    HttpApi,
    #[value(alias = "function_url")]
    FunctionUrl,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Auth {
    Token,
    Github,
    Slack,
    Stripe,
    #[value(alias = "standard_webhooks")]
    StandardWebhooks,
}

pub async fn run(command: RouteCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    let url_of = |route: &HttpRoute| url(&target.addresses[0]) + &route.url_path;
    match command {
        RouteCommand::Add(args) => {
            let request =
                PutRouteRequest { settings: Some(settings(*args)?), ..Default::default() };
            let route = session.call(request).await?;
            show(json, &route, url_of(&route));
        }
        RouteCommand::List => {
            let all = session.call(ListRoutesRequest::default()).await?;
            let rows = all.routes.iter().map(|route| {
                let own = route.settings.clone().unwrap_or_default();
                let target = match own.code.is_empty() {
                    true => format!("queue:{}", own.queue),
                    false => format!("code:{}", own.code),
                };
                let target = if own.paused { format!("{target} (paused)") } else { target };
                let (auth, dedupe) = (own.auth().word(), dash_if_empty(own.dedupe_header()));
                row![own.method, url_of(route), target, auth, own.rate_per_s(), dedupe]
            });
            show(json, &all, table(["method", "url", "target", "auth", "rate", "dedupe"], rows));
        }
        RouteCommand::Remove(Key { method, path }) => {
            target.confirm(&format!("Remove route {:?}", format!("{method} {path}")))?;
            let request = DeleteRouteRequest { method, path, ..Default::default() };
            show(json, &session.call(request).await?, "removed");
        }
    }
    Ok(())
}

fn settings(args: AddArgs) -> anyhow::Result<RouteSettings> {
    let auth = match args.auth {
        Auth::Token => RouteAuth::Token,
        Auth::Github => RouteAuth::Github,
        Auth::Slack => RouteAuth::Slack,
        Auth::Stripe => RouteAuth::Stripe,
        Auth::StandardWebhooks => RouteAuth::StandardWebhooks,
    };
    let event_format = match args.event_format {
        None => EventFormat::Unspecified,
        Some(Format::HttpApi) => EventFormat::HttpApi,
        Some(Format::FunctionUrl) => EventFormat::FunctionUrl,
    };
    if args.queue.is_some() && !args.task.is_empty() {
        return Err(ended(Exit::Usage, "the options of a task cannot be used with --queue"));
    }
    let plain = NewTask { code: args.code.unwrap_or_default(), ..NewTask::default() };
    let mut task = args.task.set_in(plain.clone())?;
    Ok(RouteSettings {
        paused: false,
        method: args.key.method,
        path: args.key.path,
        code: task.code.clone(),
        queue: args.queue.unwrap_or_default(),
        pool: std::mem::take(&mut task.pool),
        timeout_ms: task.timeout_ms.take(),
        task: Some(task).filter(|task| *task != plain),
        wait_ms: args.wait_ms,
        reply: args.reply,
        reply_content_type: args.reply_content_type.unwrap_or_default(),
        event_format: event_format.into(),
        auth: auth.into(),
        secret: args.secret.unwrap_or_default(),
        rate_per_s: args.rate,
        dedupe_header: args.dedupe_header.or(args.no_dedupe.then(String::new)),
    })
}
