//! `bessemer queue`: messages and queues from the shell.
//!
//! Not here: the streaming commands (`stream.rs`). Bodies are text, or bytes as base64.

mod activity;
mod alert;
mod buried;
mod dead_letters;
mod explain;
mod hints;
mod metadata;
mod moves;
mod options;
mod push;
mod redrive;
mod replacement;
mod search;
mod sqs;

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::Message as _;
use bessemer_wire_core::v1::queue_patch::{DeadLetterChange, WorkerChange};
use bessemer_wire_core::v1::{
    AckMessagesRequest, ClearQueueRequest, DeadLetterPatch, DeleteEmptyQueueRequest,
    DeleteQueueRequest, ExtendMessageRequest, GetMessageRequest, GetQueueRequest, Handle,
    ListQueuesRequest, ListQueuesResponse, Message, NewMessage, PauseQueueRequest,
    PeekMessagesRequest, PostMessagesRequest, PostMessagesResponse, PutQueueRequest, QueuePatch,
    QueueWorker, ReleaseMessageRequest, ReserveMessagesRequest, ResumeQueueRequest,
    TouchMessageRequest,
};

use self::metadata::{ExtrasArgs, long_table};
use super::output::{hint_more, or_dash, row, show, show_all, table};
use super::stats::duration;
use super::{ms, stream};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum QueueCommand {
    /// Post messages and print their ids. Creates the queue if it does not exist.
    #[command(after_help = examples(&[
        "queue post jobs hello",
        "queue post jobs --file lines.txt --delay-ms 5000",
        "queue post jobs urgent --priority 10 --deduplication-id order-17",
        "queue post jobs hello --attribute region=eu --attribute total:Number=19.90",
    ]))]
    Post(PostArgs),
    /// Post each line of standard input as it arrives, and print its id.
    #[command(after_help = examples(&["queue feed jobs < lines.txt"]))]
    Feed {
        /// Queue name.
        queue: String,
        /// Send no idempotency keys. A batch whose response is lost is then not retried.
        #[arg(long)]
        no_keys: bool,
        #[command(flatten)]
        extras: ExtrasArgs,
    },
    /// Print messages as they arrive, and acknowledge each after printing it.
    #[command(after_help = examples(&["queue follow jobs -n 10"]))]
    Follow {
        /// Queue name.
        queue: String,
        /// Exit after this many messages. Default: no limit.
        #[arg(short = 'n', long)]
        count: Option<u64>,
        /// Maximum number of unacknowledged messages, 1 to 1000.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        window: u32,
    },
    /// Reserve messages, by priority and then oldest first.
    #[command(after_help = examples(&["queue reserve jobs -n 10 --wait-secs 20"]))]
    Reserve(ReserveArgs),
    /// Acknowledge a reserved message, or delete one that is not reserved.
    #[command(after_help = examples(&["queue ack jobs MESSAGE --reservation-id ID"]))]
    Ack {
        /// Queue name.
        queue: String,
        /// Message id, SQS message id or beanstalkd job id.
        message: String,
        /// Reservation id. Required while the message is reserved.
        #[arg(long, value_name = "ID")]
        reservation_id: Option<String>,
    },
    /// Extend a reservation and keep its id. Does not count as a delivery.
    #[command(after_help = examples(&[
        "queue extend jobs MESSAGE --reservation-id ID --timeout-secs 300",
    ]))]
    Extend(RenewArgs),
    /// Renew a reservation and print its new id. Counts as a delivery.
    #[command(after_help = examples(&["queue touch jobs 1000000000000000000 --reservation-id RESERVATION"]))]
    Touch(RenewArgs),
    /// Release a reserved message to its previous position in the queue.
    #[command(after_help = examples(&["queue release jobs 1000000000000000000 --reservation-id RESERVATION --delay-secs 30"]))]
    Release {
        #[command(flatten)]
        reserved: Reserved,
        /// Seconds until the message can be reserved again. Default: 0.
        #[arg(long, value_name = "SECS", value_parser = whole_number)]
        delay_secs: Option<u64>,
    },
    /// Set a reserved message aside. Until it is kicked, it is not delivered and does not expire.
    #[command(after_help = examples(&["queue bury jobs MESSAGE --reservation-id ID"]))]
    Bury(buried::BuryArgs),
    /// List buried messages, in the order of their burial.
    #[command(after_help = examples(&["queue buried jobs --all"]))]
    Buried(buried::ListArgs),
    /// Make buried messages ready, and print how many there were.
    #[command(after_help = examples(&[
        "queue kick jobs -n 10",
        "queue kick jobs --all",
        "queue kick jobs --id 1000000000000000000",
    ]))]
    Kick(buried::KickArgs),
    /// Show a queue's throughput and backlog over the last hour or day.
    Stats(activity::HistoryArgs),
    /// List the clients that recently asked a queue for messages.
    Consumers(activity::ConsumersArgs),
    /// Stop deliveries from a queue. Posts and acks continue, and messages still expire.
    #[command(after_help = examples(&["queue pause jobs", "queue pause jobs --duration-secs 600"]))]
    Pause {
        /// Queue name.
        queue: String,
        /// Length of the pause in seconds. Default: until `queue resume`.
        #[arg(long, value_name = "SECS", value_parser = whole_number)]
        duration_secs: Option<u64>,
    },
    /// End the pause of a queue.
    Resume(Named),
    /// Show where a message came from, its tasks or pushes, where it is now, and its last error.
    #[command(after_help = examples(&["queue lineage jobs 1000000000000000001"]))]
    Lineage(super::lineage::MessageArgs),
    /// Show the next available messages without reserving them.
    #[command(after_help = examples(&["queue peek jobs -n 10"]))]
    Peek {
        /// Queue name.
        queue: String,
        /// Maximum number of messages, 1 to 100.
        #[arg(short = 'n', long, default_value_t = 1)]
        count: u32,
        /// Also show times, attributes, and the source of a dead letter.
        #[arg(short, long)]
        long: bool,
    },
    /// List messages in any state without reserving them.
    #[command(after_help = examples(&["queue messages jobs --state reserved"]))]
    Messages(search::MessagesArgs),
    /// Find messages by text in their body, attributes, ordering key or deduplication id.
    #[command(after_help = examples(&["queue search orders 4711"]))]
    Search(search::SearchArgs),
    /// Print the body of one message, in any state.
    #[command(after_help = examples(&["queue get jobs 1000000000000000000"]))]
    Get {
        /// Queue name.
        queue: String,
        /// Message id, SQS message id or beanstalkd job id.
        message: String,
        /// Also show times, attributes, and the source of a dead letter.
        #[arg(short, long)]
        long: bool,
    },
    /// Show a queue's settings, its messages by state, their age and its counters.
    Info(Named),
    #[command(flatten)]
    Explain(explain::ExplainCommand),
    /// List queues by name: with their sizes and ages on a terminal, and only names in a pipe.
    #[command(after_help = examples(&["queue list --prefix mail --all --long"]))]
    List {
        /// Only queues whose name starts with this text.
        #[arg(long)]
        prefix: Option<String>,
        /// Show sizes and ages even if standard output is not a terminal.
        #[arg(short, long)]
        long: bool,
        #[command(flatten)]
        paging: Paging,
    },
    /// Create a queue, or change the given settings of an existing one.
    #[command(after_help = examples(&[
        "queue create jobs --dead-letter-queue failed --max-reservations 5",
        "queue create jobs --worker resize",
        "queue create clicks --worker count --batch 100",
        "queue create orders.fifo --fifo --content-based-deduplication --tag team=billing",
        "queue create events --subscriber billing=https://billing.example/hook --error-queue failed",
    ]))]
    Create(Box<CreateArgs>),
    /// Add, list and remove the subscribers of a push queue.
    #[command(subcommand, after_help = examples(&["queue subscriber list events"]))]
    Subscriber(push::SubscriberCommand),
    /// Show the delivery status of one message of a push queue, for each subscriber.
    #[command(after_help = examples(&["queue push-status events 1000000000000000000"]))]
    PushStatus {
        /// Queue name.
        queue: String,
        /// Message id, SQS message id or beanstalkd job id.
        message: String,
    },
    /// Add, list and remove alerts on the size of a pull queue.
    #[command(subcommand, after_help = examples(&["queue alert add jobs --trigger 1000 --to alerts"]))]
    Alert(alert::AlertCommand),
    /// Move dead letters and failed pushes back to their source queues, each atomically. Exits with
    /// 1 if some cannot be moved.
    #[command(after_help = examples(&[
        "queue redrive failed --dry-run",
        "queue redrive failed",
        "queue redrive events",
        "queue redrive failed --source orders --background --rate 50",
        "queue redrive failed --id 1000000000000000000 --to inspect",
    ]))]
    Redrive(redrive::RedriveArgs),
    /// List, wait for and cancel the move tasks that `queue redrive --background` starts.
    #[command(subcommand, after_help = examples(&["queue move wait failed"]))]
    Move(moves::MoveCommand),
    /// Count the messages of a dead-letter queue or error queue by source queue.
    #[command(after_help = examples(&["queue dead-letters failed"]))]
    DeadLetters(Named),
    /// Delete all messages of a queue, including reserved, delayed and buried ones.
    Clear(Named),
    /// Delete a queue and its messages.
    #[command(after_help = examples(&["queue delete jobs --yes"]))]
    Delete {
        #[command(flatten)]
        named: Named,
        /// Fail if the queue has messages, including reserved, delayed and buried ones.
        #[arg(long)]
        if_empty: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Queue name.
    queue: String,
}

#[derive(Debug, clap::Args)]
pub struct Reserved {
    /// Queue name.
    queue: String,
    /// Message id, SQS message id or beanstalkd job id.
    message: String,
    /// Reservation id, from `queue reserve`.
    #[arg(long, value_name = "ID")]
    reservation_id: String,
}

#[derive(Debug, clap::Args)]
pub struct RenewArgs {
    #[command(flatten)]
    reserved: Reserved,
    /// Seconds from now until the reservation expires. Default: the queue's message timeout.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    timeout_secs: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct PostArgs {
    /// Queue name.
    queue: String,
    /// Message bodies, one per argument. `-` reads one body from standard input.
    #[arg(required_unless_present = "file")]
    body: Vec<String>,
    /// Post each line of this file as a message. `-` reads standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "body")]
    file: Option<PathBuf>,
    /// Milliseconds until the messages can be reserved, at most 7 days. Default: the queue's delay.
    #[arg(long, value_name = "MS", value_parser = whole_number)]
    delay_ms: Option<u64>,
    /// Milliseconds until the messages expire. Default: the queue's setting.
    #[arg(long, value_name = "MS", value_parser = whole_number, conflicts_with = "never_expire")]
    expiration_ms: Option<u64>,
    /// For 5 minutes, a further message with this id is not stored, and gets the first one's id.
    /// Only for a single body.
    #[arg(long, value_name = "ID")]
    deduplication_id: Option<String>,
    #[command(flatten)]
    extras: ExtrasArgs,
}

#[derive(Debug, clap::Args)]
pub struct ReserveArgs {
    /// Queue name.
    queue: String,
    /// Maximum number of messages, 1 to 100.
    #[arg(short = 'n', long, default_value_t = 1)]
    count: u32,
    /// Seconds until the reservation expires. Default: the queue's message timeout.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    timeout_secs: Option<u64>,
    /// Seconds to wait for a message if none is available, at most 30. Default: 0.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    wait_secs: Option<u64>,
    /// Delete the messages immediately. They are lost if this command is interrupted.
    #[arg(long)]
    delete: bool,
    /// Also show times, attributes, and the source of a dead letter.
    #[arg(short, long)]
    long: bool,
}

#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Queue name.
    queue: String,
    /// Default duration of a reservation in seconds. Default for a new queue: 60.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    message_timeout_secs: Option<u64>,
    /// Default lifetime of a message in seconds. Default for a new queue: messages do not expire.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    message_expiration_secs: Option<u64>,
    /// Queue that receives messages after --max-reservations deliveries.
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// Deliveries before a message moves to the dead-letter queue, 1 to 1000. Default: 10.
    #[arg(long, value_name = "N")]
    max_reservations: Option<u32>,
    /// Function to run as a task for each message.
    #[arg(long, value_name = "FUNCTION")]
    worker: Option<String>,
    /// Runner pool of the trigger's tasks. Default: the function's, or default.
    #[arg(long, value_name = "POOL", requires = "worker")]
    worker_pool: Option<String>,
    /// Timeout of each of the trigger's tasks in seconds. Default: the function's.
    #[arg(long, value_name = "SECS", requires = "worker", value_parser = whole_number)]
    worker_timeout_secs: Option<u64>,
    /// Give each of the trigger's tasks up to N ready messages, 1 to 100, as an SQS event.
    #[arg(long, value_name = "N", requires = "worker")]
    batch: Option<u32>,
    /// Remove the queue's trigger.
    #[arg(long, conflicts_with = "worker")]
    no_worker: bool,
    #[command(flatten)]
    options: options::OptionsArgs,
    #[command(flatten)]
    push: push::PushArgs,
}

/// Messages, and bytes of bodies and attributes, in one request; more are posted in several.
const POST_COUNT: usize = 100;
const POST_BYTES: usize = 64 << 10;

pub async fn run(command: QueueCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        QueueCommand::Post(args) => post(&mut session, &args, json).await?,
        QueueCommand::Feed { queue, no_keys, extras } => {
            let (template, trace) = (extras.template()?, extras.trace.context()?);
            let queue = stream::queue(&target, &queue).await?;
            let queue = if no_keys { queue.without_keys() } else { queue };
            stream::feed(&queue, &template, trace, json).await?;
        }
        QueueCommand::Follow { queue, count, window } => {
            stream::follow(&stream::queue(&target, &queue).await?, window, count, json).await?;
        }
        QueueCommand::Reserve(args) => reserve(&mut session, args, json).await?,
        QueueCommand::Ack { queue, message, reservation_id } => {
            let messages = vec![Handle { id: message, reservation_id }];
            let request = AckMessagesRequest { queue, messages, ..Default::default() };
            show(json, &session.call(request).await?, "acknowledged");
        }
        QueueCommand::Extend(RenewArgs { reserved, timeout_secs }) => {
            let Reserved { queue, message, reservation_id } = reserved;
            let request = ExtendMessageRequest {
                queue,
                message,
                reservation_id,
                timeout_ms: ms(timeout_secs),
                ..Default::default()
            };
            show(json, &session.call(request).await?, "extended");
        }
        QueueCommand::Touch(RenewArgs { reserved, timeout_secs }) => {
            let Reserved { queue, message, reservation_id } = reserved;
            let request = TouchMessageRequest {
                queue,
                message,
                reservation_id,
                timeout_ms: ms(timeout_secs),
                ..Default::default()
            };
            let touched = session.call(request).await?;
            show(json, &touched, &touched.reservation_id);
        }
        QueueCommand::Release { reserved, delay_secs } => {
            let Reserved { queue, message, reservation_id } = reserved;
            let delay_ms = ms(delay_secs).unwrap_or(0);
            let request = ReleaseMessageRequest {
                queue,
                message,
                reservation_id,
                delay_ms,
                ..Default::default()
            };
            show(json, &session.call(request).await?, "released");
        }
        QueueCommand::Messages(args) => search::run(&mut session, args, "", json).await?,
        QueueCommand::Search(of) => search::run(&mut session, of.messages, &of.text, json).await?,
        QueueCommand::Bury(args) => buried::bury(&mut session, args, json).await?,
        QueueCommand::Buried(args) => buried::list(&mut session, args, json).await?,
        QueueCommand::Stats(args) => activity::history(&mut session, args, json).await?,
        QueueCommand::Consumers(args) => activity::consumers(&mut session, args, json).await?,
        QueueCommand::Kick(args) => buried::kick(&mut session, args, json).await?,
        QueueCommand::Pause { queue, duration_secs } => {
            let duration_ms = ms(duration_secs);
            let request = PauseQueueRequest { queue, duration_ms, ..Default::default() };
            show(json, &session.call(request).await?, "paused");
        }
        QueueCommand::Resume(Named { queue }) => {
            let request = ResumeQueueRequest { queue, ..Default::default() };
            show(json, &session.call(request).await?, "resumed");
        }
        QueueCommand::Peek { queue, count, long } => {
            let found =
                session.call(PeekMessagesRequest { queue, count, ..Default::default() }).await?;
            let rows = found.messages.iter().map(|message| {
                let (text, base64) = body(message);
                row![message.id, message.reserved_count, or_dash(text), or_dash(base64)]
            });
            let columns = ["id", "reserved_count", "body", "body_base64"];
            show(
                json,
                &found,
                if long { long_table(&found.messages) } else { table(columns, rows) },
            );
        }
        QueueCommand::Lineage(args) => super::lineage::of_message(&mut session, args, json).await?,
        QueueCommand::Get { queue, message, long } => {
            let found =
                session.call(GetMessageRequest { queue, message, ..Default::default() }).await?;
            let (text, base64) = body(&found);
            match long {
                true => show(json, &found, long_table(std::slice::from_ref(&found))),
                false => show(json, &found, or_dash(text.or(base64.as_deref()))),
            }
        }
        QueueCommand::Explain(command) => {
            explain::run(command, &target, &mut session, json).await?
        }
        QueueCommand::Info(Named { queue }) => {
            show_all(json, &session.call(GetQueueRequest { queue, ..Default::default() }).await?);
        }
        QueueCommand::List { prefix, long, paging } => {
            let counts = long || json || io::stdout().is_terminal();
            let request = ListQueuesRequest {
                prefix: prefix.unwrap_or_default(),
                counts,
                ..Default::default()
            };
            list(&mut session, request, &paging, json).await?;
        }
        QueueCommand::Create(args) => {
            let request = put(*args)?;
            sqs::check_fifo_name(&mut session, &request).await?;
            show_all(json, &push::put_queue(&mut session, request).await?);
        }
        QueueCommand::Subscriber(command) => {
            push::run(command, &target, &mut session, json).await?
        }
        QueueCommand::PushStatus { queue, message } => {
            push::status(&mut session, queue, message, json).await?;
        }
        QueueCommand::Alert(command) => alert::run(command, &mut session, json).await?,
        QueueCommand::Redrive(args) => redrive::run(&mut session, args, json).await?,
        QueueCommand::Move(command) => moves::run(command, &mut session, json).await?,
        QueueCommand::DeadLetters(it) => dead_letters::run(&mut session, it.queue, json).await?,
        QueueCommand::Clear(Named { queue }) => {
            target.confirm(&format!("Delete all messages of queue {queue:?}"))?;
            let request = ClearQueueRequest { queue, ..Default::default() };
            show(json, &session.call(request).await?, "cleared");
        }
        QueueCommand::Delete { named: Named { queue }, if_empty: true } => {
            target.confirm(&format!("Delete queue {queue:?}"))?;
            let request = DeleteEmptyQueueRequest { queue, ..Default::default() };
            show(json, &session.call(request).await?, "deleted");
        }
        QueueCommand::Delete { named: Named { queue }, if_empty: false } => {
            target.confirm(&format!("Delete queue {queue:?} and its messages"))?;
            let request = DeleteQueueRequest { queue, ..Default::default() };
            show(json, &session.call(request).await?, "deleted");
        }
    }
    Ok(())
}

async fn post(session: &mut Session, args: &PostArgs, json: bool) -> anyhow::Result<()> {
    session.set_trace(args.extras.trace.context()?);
    let (template, bodies) = (args.extras.template()?, bodies(args)?);
    if args.deduplication_id.is_some() && bodies.len() > 1 {
        let why = "--deduplication-id would drop every body but the first; post them one by one";
        return Err(ended(Exit::Usage, why));
    }
    let message = |body: &String| NewMessage {
        body: body.clone().into(),
        delay_ms: args.delay_ms.unwrap_or(0),
        expiration_ms: args.expiration_ms,
        deduplication_id: args.deduplication_id.clone(),
        ..template.clone()
    };
    let mut all = PostMessagesResponse::default();
    for chunk in chunks(&bodies, template.encoded_len()) {
        let (queue, messages) = (args.queue.clone(), chunk.iter().map(message).collect());
        let posted =
            session.call(PostMessagesRequest { queue, messages, ..Default::default() }).await;
        let progress = format!("{} of {} messages were posted before", all.ids.len(), bodies.len());
        all.ids.extend(if all.ids.is_empty() { posted } else { posted.context(progress) }?.ids);
    }
    show(json, &all, all.ids.join("\n"));
    Ok(())
}

async fn reserve(session: &mut Session, args: ReserveArgs, json: bool) -> anyhow::Result<()> {
    session.wait_longer(Duration::from_secs(args.wait_secs.unwrap_or(0)));
    let request = ReserveMessagesRequest {
        queue: args.queue,
        count: Some(args.count),
        timeout_ms: ms(args.timeout_secs),
        wait_ms: ms(args.wait_secs).unwrap_or(0),
        delete: args.delete,
        ..Default::default()
    };
    let reserved = session.call(request).await?;
    // A retry does not return the messages that its first attempt deleted.
    if args.delete && session.was_in_doubt() && reserved.messages.is_empty() {
        let why = "a response was lost; messages may have been deleted without being shown";
        return Err(ended(Exit::Unknown, why));
    }
    let rows = reserved.messages.iter().map(|message| {
        let ((text, base64), reservation) =
            (body(message), or_dash(message.reservation_id.as_ref()));
        row![message.id, reservation, message.reserved_count, or_dash(text), or_dash(base64)]
    });
    let columns = ["id", "reservation_id", "reserved_count", "body", "body_base64"];
    show(
        json,
        &reserved,
        if args.long { long_table(&reserved.messages) } else { table(columns, rows) },
    );
    Ok(())
}

async fn list(
    session: &mut Session,
    request: ListQueuesRequest,
    paging: &Paging,
    json: bool,
) -> anyhow::Result<()> {
    let page = paging.fetch(async |previous, per_page| {
        let page =
            session.call(ListQueuesRequest { previous, per_page, ..request.clone() }).await?;
        Ok(Page::new(page.queues, per_page, |queue| queue.name.clone()))
    });
    let Page { entries: queues, next } = page.await?;
    let text = if request.counts {
        let rows = queues.iter().map(|queue| {
            let [size, reserved, delayed, ready, buried] =
                [queue.size, queue.reserved, queue.delayed, queue.ready, queue.buried].map(or_dash);
            row![
                queue.name,
                size,
                reserved,
                delayed,
                ready,
                or_dash(queue.oldest_age_ms.map(duration)),
                buried,
                if queue.paused { "yes" } else { "no" },
                queue.failed,
            ]
        });
        table(
            [
                "name", "size", "reserved", "delayed", "ready", "oldest", "buried", "paused",
                "failed",
            ],
            rows,
        )
    } else {
        // Scripts read this form, including its header.
        table(["name"], queues.iter().map(|queue| row![queue.name]))
    };
    let blocked: u64 = queues.iter().map(|queue| queue.blocked).sum();
    show(json, &ListQueuesResponse { queues }, text);
    if blocked > 0 && !json {
        eprintln!("READY includes messages that their ordering key blocks; see `queue explain`");
    }
    hint_more("queues", next.as_deref());
    Ok(())
}

fn put(args: CreateArgs) -> anyhow::Result<PutQueueRequest> {
    let dead_letter =
        DeadLetterPatch { queue: args.dead_letter_queue, max_reservations: args.max_reservations };
    let (pool, timeout_ms) = (args.worker_pool.unwrap_or_default(), ms(args.worker_timeout_secs));
    let worker = args.worker.map(|code| {
        WorkerChange::Worker(QueueWorker { code, pool, timeout_ms, batch: args.batch, task: None })
    });
    let settings = QueuePatch {
        message_timeout_ms: ms(args.message_timeout_secs),
        message_expiration_ms: ms(args.message_expiration_secs),
        dead_letter_change: (dead_letter != DeadLetterPatch::default())
            .then_some(DeadLetterChange::DeadLetter(dead_letter)),
        worker_change: worker.or(args.no_worker.then_some(WorkerChange::WorkerRemoved(true))),
        r#type: args.push.kind.unwrap_or_default().into(),
        push: args.push.into_patch()?,
        ..args.options.into_patch()?
    };
    Ok(PutQueueRequest { queue: args.queue, settings: Some(settings), ..Default::default() })
}

/// The body as text, or else as base64.
pub(super) fn body(message: &Message) -> (Option<&str>, Option<String>) {
    let Some(bytes) = &message.body else { return (None, None) };
    let text = str::from_utf8(bytes).ok();
    (text, text.is_none().then(|| STANDARD.encode(bytes)))
}

/// Runs of `bodies` that fit into one request each, with `extra_bytes` for every message; a larger
/// body is alone.
fn chunks(bodies: &[String], extra_bytes: usize) -> Vec<&[String]> {
    let mut runs = Vec::new();
    let (mut from, mut bytes) = (0, 0);
    for (i, body) in bodies.iter().enumerate() {
        if i > from && (i - from == POST_COUNT || bytes + body.len() + extra_bytes > POST_BYTES) {
            runs.push(&bodies[from..i]);
            (from, bytes) = (i, 0);
        }
        bytes += body.len() + extra_bytes;
    }
    runs.push(&bodies[from..]);
    runs
}

/// The bodies to post, in order.
fn bodies(args: &PostArgs) -> anyhow::Result<Vec<String>> {
    match &args.file {
        Some(path) => {
            let text = if path.as_os_str() == "-" {
                stdin()?
            } else {
                as_text(bessemer_connection::text::read_file(path), &path.display().to_string())?
            };
            Ok(text.lines().map(str::to_owned).collect())
        }
        None if args.body == ["-"] => Ok(vec![stdin()?]),
        None => Ok(args.body.clone()),
    }
}

fn stdin() -> anyhow::Result<String> {
    as_text(bessemer_connection::text::read_stdin(), "standard input")
}

fn as_text(read: io::Result<String>, what: &str) -> anyhow::Result<String> {
    read.map_err(|e| ended(Exit::Usage, format!("{what} cannot be read as text: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_hold_all_in_order_and_within_bounds() {
        let bodies: Vec<String> =
            (0..450).map(|i| "x".repeat(if i == 300 { 3 * POST_BYTES } else { i * 7 })).collect();
        let runs = chunks(&bodies, 0);
        assert_eq!(runs.concat(), bodies);
        for run in runs {
            assert!(!run.is_empty() && run.len() <= POST_COUNT);
            let bytes: usize = run.iter().map(String::len).sum();
            assert!(bytes <= POST_BYTES || run.len() == 1);
        }
        assert_eq!(chunks(&[], 0), vec![&[] as &[String]]);
        assert_eq!(chunks(&bodies[..4], POST_BYTES / 3).len(), 2);
    }
}
