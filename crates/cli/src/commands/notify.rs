//! `bessemer notify`: requests to a URL when a problem appears and when it clears.
//!
//! Invariant: no output or error has a receiver's URL or a key.

use std::path::PathBuf;

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_connection::text;
use bessemer_deploy::receivers::{
    FORMATS, changes_receiver, format_of, open_alerts_warning, variable,
};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{self, Notification, NotificationFormat, NotificationSettings};
use clap::{Arg, ArgAction};
use jiff::{Span, SpanRelativeTo};

use super::output::{dash_if_empty, moment, row, show, show_all, table};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum NotifyCommand {
    /// Create a notification, or change the given settings of an existing one.
    ///
    /// Here --url is the receiver, and --cluster-url selects the cluster.
    #[command(arg = cluster_url(), after_help = examples(&[
        "notify add oncall --url https://alerts.example/hook",
        "notify add chat --url-env SLACK_WEBHOOK_URL --format slack --kind tasks_failed",
        "notify add pager --routing-key-env PAGERDUTY_KEY",
        "notify add ops --cluster --url-file hook.txt",
    ]))]
    Add(Box<AddArgs>),
    /// List notifications with their delivery status.
    List(Scope),
    /// Show a notification's settings, and the reported problems that have not cleared.
    Show(Named),
    /// Delete a notification.
    #[command(alias = "delete")]
    Remove(Named),
    /// Send nothing for a time. Heartbeats continue.
    #[command(after_help = examples(&["notify mute oncall --for 2h"]))]
    Mute {
        #[command(flatten)]
        named: Named,
        /// A duration such as 30m, 2h or 1d, up to 30d.
        #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = millis)]
        duration_ms: u64,
    },
    /// End a mute early.
    Unmute(Named),
    /// Send a test message. Exits with 1 unless it is delivered within 10 seconds.
    Test(Named),
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Scope {
    /// Notifications about the cluster instead of a project. Requires an operator token.
    #[arg(long)]
    cluster: bool,
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Name of the notification.
    name: String,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, clap::Args)]
pub struct AddArgs {
    #[command(flatten)]
    named: Named,
    /// URL that gets the messages. Other users of this machine can see arguments.
    #[arg(long = "url", value_name = "URL", group = "source")]
    receiver: Option<String>,
    /// Read that URL from a file. `-` reads standard input.
    #[arg(long, value_name = "FILE", group = "source")]
    url_file: Option<PathBuf>,
    /// Read that URL from an environment variable.
    #[arg(long, value_name = "VARIABLE", group = "source")]
    url_env: Option<String>,
    /// Format of the messages. Default: that of the service which the URL belongs to, pagerduty
    /// with --routing-key-env, or else json.
    #[arg(long, value_parser = FORMATS)]
    format: Option<String>,
    /// Send to PagerDuty, with the integration key in this environment variable. Needs no URL.
    #[arg(long, value_name = "VARIABLE")]
    routing_key_env: Option<String>,
    /// Report only these comma-separated kinds of problems. `default` removes the filter.
    #[arg(long = "kind", alias = "kinds", value_name = "KINDS", value_delimiter = ',')]
    kinds: Option<Vec<String>>,
    /// Also send error texts, which may contain users' data. `=false` turns that off.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    include_errors: Option<bool>,
    /// URL that gets a request every minute while the cluster works. Empty removes it.
    #[arg(long, value_name = "URL")]
    heartbeat_url: Option<String>,
    /// Read the heartbeat URL from an environment variable.
    #[arg(long, value_name = "VARIABLE", conflicts_with = "heartbeat_url")]
    heartbeat_url_env: Option<String>,
    /// Sign requests (Standard Webhooks) with the base64 key in this environment variable.
    #[arg(long, value_name = "VARIABLE")]
    signing_key_env: Option<String>,
    /// Remove the signing key.
    #[arg(long, conflicts_with = "signing_key_env")]
    unsigned: bool,
}

/// `Access::url` under another flag. Because it has the same id, it replaces that global option.
fn cluster_url() -> Arg {
    Arg::new("url")
        .long("cluster-url")
        .value_name("URL")
        .value_delimiter(',')
        .action(ArgAction::Append)
        .help("URL of a node or load balancer, as --url of other commands")
}

fn millis(text: &str) -> Result<u64, &'static str> {
    let span = text.parse::<Span>().ok();
    let duration = span.and_then(|it| it.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
    let ms = duration.and_then(|it| it.as_millis().try_into().ok());
    ms.ok_or("expected a duration such as 30m, 2h or 1d")
}

impl AddArgs {
    /// The settings of `old`, with the given ones replaced.
    fn settings(self, old: Notification) -> anyhow::Result<NotificationSettings> {
        // Errors name the flag, because its argument may be the secret itself by mistake.
        let from_env = |flag: &str, name: Option<String>| {
            let why = format!("the environment variable that {flag} names is unset or empty");
            name.map(|name| variable(&name).ok_or_else(|| ended(Exit::Usage, why))).transpose()
        };
        let from_file = self.url_file.map(|path| match path.to_str() {
            Some("-") => text::read_stdin(),
            _ => text::read_file(path),
        });
        let unreadable = |why| ended(Exit::Usage, format!("cannot read --url-file: {why}"));
        let url = self.receiver.or(from_file.transpose().map_err(unreadable)?);
        let heartbeat_url = from_env("--heartbeat-url-env", self.heartbeat_url_env)?;
        let signing_key = from_env("--signing-key-env", self.signing_key_env)?;
        let format = self.format.and_then(|word| NotificationFormat::from_word(&word).ok());
        let routing_key = from_env("--routing-key-env", self.routing_key_env)?;
        let format = format.or(routing_key.as_ref().map(|_| NotificationFormat::Pagerduty));
        let url = url.map(|url| url.trim().to_owned()).or(from_env("--url-env", self.url_env)?);
        let format = format.or(url.as_deref().and_then(format_of));
        let kinds = self.kinds.unwrap_or(old.kinds);
        Ok(NotificationSettings {
            url,
            format: format.map_or(old.format, Into::into),
            kinds: if kinds == ["default"] { Vec::new() } else { kinds },
            include_errors: self.include_errors.unwrap_or(old.include_errors),
            heartbeat_url: self.heartbeat_url.or(heartbeat_url),
            signing_key: signing_key.or(self.unsigned.then(String::new)),
            routing_key,
        })
    }
}

impl Scope {
    fn session(self, access: &Access) -> anyhow::Result<Session> {
        let target = access.target()?;
        if self.cluster { target.admin_session() } else { target.session() }
    }

    async fn list(self, access: &Access) -> anyhow::Result<v1::ListNotificationsResponse> {
        let mut session = self.session(access)?;
        match self.cluster {
            true => session.call(v1::ListClusterNotificationsRequest {}).await,
            false => session.call(v1::ListNotificationsRequest::default()).await,
        }
    }
}

impl Named {
    async fn find(&self, access: &Access) -> anyhow::Result<Option<Notification>> {
        let all = self.scope.list(access).await?.notifications;
        Ok(all.into_iter().find(|one| one.name == self.name))
    }
}

/// Sends the project's or the cluster's form of a request about one notification.
macro_rules! call {
    ($access:expr, $named:expr, $project:ident | $cluster:ident { $($field:ident),* }) => {{
        let (mut session, notification) = ($named.scope.session($access)?, $named.name.clone());
        if $named.scope.cluster {
            session.call(v1::$cluster { notification, $($field,)* ..Default::default() }).await?
        } else {
            session.call(v1::$project { notification, $($field,)* ..Default::default() }).await?
        }
    }};
}

pub async fn run(command: NotifyCommand, access: &Access) -> anyhow::Result<()> {
    match command {
        NotifyCommand::Add(args) => add(*args, access).await?,
        NotifyCommand::List(scope) => {
            let all = scope.list(access).await?;
            let names = ["name", "format", "kinds", "open", "pending", "last_delivery", "status"];
            show(access.json, &all, table(names, all.notifications.iter().map(list_row)));
        }
        NotifyCommand::Show(named) => {
            let why = format!("there is no notification {:?}", named.name);
            let found = named.find(access).await?.ok_or_else(|| ended(Exit::NotFound, why))?;
            show_all(access.json, &found);
        }
        NotifyCommand::Remove(named) => {
            access.target()?.confirm(&format!("Delete notification {:?}", named.name))?;
            // The deletion reports an error better.
            let old = named.find(access).await.ok().flatten();
            let done = call!(
                access,
                named,
                DeleteNotificationRequest | DeleteClusterNotificationRequest {}
            );
            show(access.json, &done, "deleted");
            old.as_ref().and_then(open_alerts_warning).iter().for_each(|warning| warn(warning));
        }
        NotifyCommand::Mute { named, duration_ms } => mute(named, duration_ms, access).await?,
        NotifyCommand::Unmute(named) => mute(named, 0, access).await?,
        NotifyCommand::Test(named) => test(named, access).await?,
    }
    Ok(())
}

async fn add(args: AddArgs, access: &Access) -> anyhow::Result<()> {
    let named = Named { name: args.named.name.clone(), ..args.named };
    let old = named.find(access).await?;
    let (is_new, mut warning) = (old.is_none(), old.as_ref().and_then(open_alerts_warning));
    let settings = args.settings(old.unwrap_or_default())?;
    if is_new && settings.routing_key.is_none() {
        if settings.format() == NotificationFormat::Pagerduty {
            return Err(ended(Exit::Usage, "the format pagerduty needs --routing-key-env"));
        }
        if settings.url.is_none() {
            let why = "a new notification needs --url, --url-file, --url-env or --routing-key-env";
            return Err(ended(Exit::Usage, why));
        }
    }
    let settings = Some(settings);
    if warning.is_some() {
        // Only the cluster can compare URLs and keys.
        let (settings, dry_run) = (settings.clone(), true);
        let planned = call!(
            access,
            named,
            PutNotificationRequest | PutClusterNotificationRequest { settings, dry_run }
        );
        warning = warning.filter(|_| changes_receiver(&planned.changes));
    }
    let done =
        call!(access, named, PutNotificationRequest | PutClusterNotificationRequest { settings });
    let verb = if is_new { "created" } else { "updated" };
    let (name, flag) = (named.name, if named.scope.cluster { " --cluster" } else { "" });
    show(access.json, &done, format!("{verb}; check it with `bessemer notify test {name}{flag}`"));
    warning.iter().for_each(|warning| warn(warning));
    Ok(())
}

async fn mute(named: Named, duration_ms: u64, access: &Access) -> anyhow::Result<()> {
    let done = call!(
        access,
        named,
        MuteNotificationRequest | MuteClusterNotificationRequest { duration_ms }
    );
    show(access.json, &done, muted(&done).unwrap_or_else(|| "not muted".to_owned()));
    Ok(())
}

async fn test(named: Named, access: &Access) -> anyhow::Result<()> {
    let result = call!(access, named, TestNotificationRequest | TestClusterNotificationRequest {});
    let outcome = if result.accepted { "accepted" } else { "delivered" };
    show(access.json, &result, if result.delivered { outcome } else { "" });
    if result.accepted && !access.json {
        eprintln!("the receiver processes the message later, so check that it arrives");
    }
    let why = match &*result.error {
        _ if result.delivered => return Ok(()),
        "" => "the receiver is slow, or pushes are paused",
        error => &escaped(error),
    };
    Err(ended(Exit::Failure, format!("the test message was not delivered: {why}")))
}

fn muted(one: &Notification) -> Option<String> {
    one.muted_until_ms.map(|until| format!("muted until {}", moment(Some(until))))
}

fn list_row(one: &Notification) -> [String; 7] {
    let mut status = Vec::from_iter(muted(one));
    let refused = format!("refused a message at {}", moment(one.last_failure_at_ms));
    for (what, error) in [
        ("failing", &one.last_error),
        (&refused, &one.last_refusal),
        ("heartbeat failing", &one.heartbeat_error),
    ] {
        status.extend((!error.is_empty()).then(|| format!("{what}: {error}")));
    }
    let kinds = if one.kinds.is_empty() { "default".to_owned() } else { one.kinds.join(",") };
    let (last, status) = (moment(one.last_success_at_ms), status.join("; "));
    let (format, open) = (one.format().word(), one.active.len());
    row![one.name, format, kinds, open, one.pending, last, dash_if_empty(&status)]
}
