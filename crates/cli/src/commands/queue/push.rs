//! Push queues from the shell: their settings, their subscribers, and the status of a message.

use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    AddSubscribersRequest, GetPushStatusRequest, ListSubscribersRequest, PushAttempt, PushPatch,
    PutQueueRequest, Queue, QueueType, RemoveSubscriberRequest, Subscriber, SubscriberState,
    Subscribers, WebhookId,
};

use super::metadata::headers;
use super::replacement::{current, keep_options, refuse_drops, starts_tasks};
use crate::cli::examples;
use crate::commands::output::{dash_if_empty, moment, or_dash, row, show, table};

/// The push options of `queue create`.
#[derive(Debug, clap::Args)]
pub struct PushArgs {
    /// Queue type: pull, unicast (push to one subscriber) or multicast (push to all). It cannot be
    /// changed later. Default: multicast with --subscriber, and otherwise pull.
    #[arg(long = "type", value_name = "TYPE", value_parser = QueueType::from_word)]
    pub kind: Option<QueueType>,
    /// Subscriber of a push queue. Repeatable. It must name every existing subscriber, and each
    /// keeps its options; to change one, use `queue subscriber add`.
    #[arg(long, value_name = "NAME=URL")]
    subscriber: Vec<String>,
    /// Push attempts after the first, 0 to 100. Default for a new queue: as many as span three days.
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Milliseconds before a push is retried, and to acknowledge after a 202. Default for a new
    /// queue: 60000.
    #[arg(long, value_name = "MS", value_parser = whole_number)]
    retries_delay_ms: Option<u64>,
    /// Double the delay with each retry, up to this many milliseconds. 0 keeps it constant.
    /// Default for a new queue: 3600000, or 0 with --retries.
    #[arg(long, value_name = "MS", value_parser = whole_number)]
    retries_delay_max_ms: Option<u64>,
    /// Let a subscriber's Retry-After header lengthen the delay. Default for a new queue: false.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    honor_retry_after: Option<bool>,
    /// Timeout of one push attempt in milliseconds. Default for a new queue: 10000.
    #[arg(long, value_name = "MS", value_parser = whole_number)]
    push_timeout_ms: Option<u64>,
    /// Queue that receives a report of each message whose last retry failed.
    #[arg(long, value_name = "QUEUE")]
    error_queue: Option<String>,
    /// Remove the error queue setting.
    #[arg(long, conflicts_with = "error_queue")]
    no_error_queue: bool,
    /// Without an error queue, keep a message whose last retry failed, for `queue redrive`. Default
    /// for a new queue: true.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    keep_failed: Option<bool>,
}

impl PushArgs {
    /// `None` if no push option was given.
    pub fn into_patch(self) -> anyhow::Result<Option<PushPatch>> {
        let subscribers = self.subscriber.iter().map(|text| named_url(text));
        let subscribers = subscribers.collect::<anyhow::Result<Vec<_>>>()?;
        let patch = PushPatch {
            replace: (!subscribers.is_empty()).then_some(Subscribers { subscribers }),
            retries: self.retries,
            retries_delay_ms: self.retries_delay_ms,
            retries_delay_max_ms: self.retries_delay_max_ms,
            honor_retry_after: self.honor_retry_after,
            timeout_ms: self.push_timeout_ms,
            error_queue: self.error_queue.or(self.no_error_queue.then(String::new)),
            keep_failed: self.keep_failed,
        };
        Ok((patch != PushPatch::default()).then_some(patch))
    }
}

/// Sends the request, unless its list of subscribers would drop something.
pub(super) async fn put_queue(
    session: &mut Session,
    mut request: PutQueueRequest,
) -> anyhow::Result<Queue> {
    if let Some(given) = request.settings.as_mut().and_then(|it| it.push.as_mut()?.replace.as_mut())
    {
        keep_options(current(session, &request.queue).await?, &mut given.subscribers)?;
    }
    session.call(request).await
}

/// Not a parser for clap, which would print the URL and its credentials with an error.
fn named_url(text: &str) -> anyhow::Result<Subscriber> {
    match text.split_once('=') {
        Some((name, url)) if !name.contains("://") => {
            Ok(Subscriber { name: name.to_owned(), url: url.to_owned(), ..Subscriber::default() })
        }
        _ => Err(ended(Exit::Usage, "--subscriber needs a name: use NAME=URL")),
    }
}

#[derive(Debug, clap::Subcommand)]
pub enum SubscriberCommand {
    /// Add a subscriber, or replace the one with this name. Repeat the options that it has.
    #[command(after_help = examples(&[
        "queue subscriber add events billing https://billing.example/hook --signing-secret HOOK_KEY",
        "queue subscriber add events archive ironmq:///archive",
    ]))]
    Add(AddArgs),
    /// List the subscribers with their backlogs and last failures.
    List {
        /// Queue name.
        queue: String,
    },
    /// Remove a subscriber and drop its waiting deliveries.
    #[command(after_help = examples(&["queue subscriber remove events billing --yes"]))]
    Remove {
        /// Queue name.
        queue: String,
        /// Subscriber name.
        name: String,
    },
}

#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// Name of an existing push queue.
    queue: String,
    /// Subscriber name, unique in the queue.
    name: String,
    /// An http:// or https:// URL, ironmq:///QUEUE, or ironworker:///FUNCTION.
    #[arg(value_name = "URL")]
    endpoint: String,
    /// Header of each request. Repeatable.
    #[arg(long, value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// Maximum requests in flight, 1 to 1000. Not for ironworker:///FUNCTION. Default: 32.
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// Maximum attempts per second. 0 disables the limit.
    #[arg(long, value_name = "N", default_value_t = 0)]
    rate_per_s: u32,
    /// Name of the secret that signs each request (Standard Webhooks). See `bessemer secret set`.
    #[arg(long, value_name = "SECRET")]
    signing_secret: Option<String>,
    /// Count a 202 response as delivered. This is the default for a new subscriber, and a known
    /// one keeps its setting.
    #[arg(long)]
    delivered_on_202: bool,
    /// After a 202 response, wait for the subscriber to acknowledge the message.
    #[arg(long, conflicts_with = "delivered_on_202")]
    acknowledge_later: bool,
    /// Form of the webhook-id header: unique or message_id. Default: unchanged, and unique for a
    /// new subscriber.
    #[arg(long, value_name = "FORM", value_parser = WebhookId::from_word)]
    webhook_id: Option<WebhookId>,
    /// Drop the options of an existing subscriber that this command does not repeat.
    #[arg(long)]
    replace: bool,
}

async fn add(session: &mut Session, args: AddArgs) -> anyhow::Result<Subscribers> {
    let mut new = Subscriber {
        task: None,
        paused: false,
        name: args.name,
        url: args.endpoint,
        headers: headers("--header", &args.header)?,
        concurrency: args.concurrency,
        rate_per_s: args.rate_per_s,
        signing_secret: args.signing_secret,
        delivered_on_202: (args.delivered_on_202 || args.acknowledge_later)
            .then_some(args.delivered_on_202),
        webhook_id: args.webhook_id.unwrap_or_default().into(),
    };
    if new.concurrency.is_some() && starts_tasks(&new) {
        let why = "--concurrency cannot limit running tasks, because a delivery ends when its task \
                   is queued. Set --max-concurrency on the function instead";
        return Err(ended(Exit::Usage, why));
    }
    if args.replace {
        // The API keeps these two unless they are given as empty.
        new.signing_secret.get_or_insert_default();
        new.task = starts_tasks(&new).then(Default::default);
    } else {
        refuse_drops(&current(session, &args.queue).await?, &new)?;
    }
    let (queue, subscribers) = (args.queue, vec![new]);
    session.call(AddSubscribersRequest { queue, subscribers, ..Default::default() }).await
}

pub(super) async fn run(
    command: SubscriberCommand,
    target: &Target,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    match command {
        SubscriberCommand::Add(args) => show(json, &add(session, args).await?, "subscribed"),
        SubscriberCommand::List { queue } => {
            let found =
                session.call(ListSubscribersRequest { queue, ..Default::default() }).await?;
            let columns = [
                "name",
                "url",
                "state",
                "waiting",
                "in_flight",
                "delivered",
                "failures",
                "last_failure",
                "error",
            ];
            let text = table(columns, found.subscribers.iter().map(subscriber_row));
            show(json, &found, with_hint(text, &found.hint));
        }
        SubscriberCommand::Remove { queue, name } => {
            target.confirm(&format!(
                "Remove subscriber {name:?} of queue {queue:?} and drop its waiting deliveries"
            ))?;
            let request = RemoveSubscriberRequest { queue, subscriber: name, ..Default::default() };
            show(json, &session.call(request).await?, "removed");
        }
    }
    Ok(())
}

fn with_hint(table: String, hint: &str) -> String {
    if hint.is_empty() { table } else { format!("{table}\n\n{}", escaped(hint)) }
}

fn subscriber_row(state: &SubscriberState) -> [String; 9] {
    let (subscriber, failure) = (state.subscriber.as_ref(), state.last_failure.as_ref());
    let word = match (state.throttled, state.paused_until_ms) {
        _ if subscriber.is_some_and(|one| one.paused) => "undeclared",
        (true, _) => "throttled",
        (false, Some(_)) => "paused",
        (false, None) => "active",
    };
    row![
        or_dash(subscriber.map(|one| &one.name)),
        or_dash(subscriber.map(|one| &one.url)),
        word,
        state.waiting,
        state.in_flight,
        state.delivered,
        state.failures,
        moment(failure.map(|failure| failure.at_ms)),
        or_dash(failure.map(result)),
    ]
}

/// The HTTP status, if there was a response, and the detail.
fn result(attempt: &PushAttempt) -> String {
    match attempt.status_code {
        0 => dash_if_empty(&attempt.detail).to_owned(),
        status => format!("{status} {}", attempt.detail).trim_end().to_owned(),
    }
}

pub(super) async fn status(
    session: &mut Session,
    queue: String,
    message: String,
    json: bool,
) -> anyhow::Result<()> {
    let found = session.call(GetPushStatusRequest { queue, message, ..Default::default() }).await?;
    let rows = found.subscribers.iter().map(|status| {
        let last = status.last_attempt.as_ref();
        row![
            status.name,
            status.state().word(),
            status.tries,
            status.retries_remaining,
            moment(last.map(|last| last.at_ms)),
            moment(status.next_try_at_ms),
            or_dash(last.map(result)),
        ]
    });
    let columns =
        ["subscriber", "state", "tries", "retries_left", "last_try", "next_try", "result"];
    show(json, &found, with_hint(table(columns, rows), &found.hint));
    Ok(())
}
