//! `bessemer queue explain`, `routes` and `unblock`.

use bessemer_connection::access::Target;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    ExplainQueueRequest, GetMessageRequest, ListQueueRoutesRequest, QueueExplanation,
    UnblockAction, UnblockMessageRequest,
};

use crate::cli::examples;
use crate::commands::output::{dash_if_empty, moment, row, show, table};

#[derive(Debug, clap::Subcommand)]
pub enum ExplainCommand {
    /// Show why a queue's messages wait, and what to do about it.
    #[command(after_help = examples(&["queue explain jobs"]))]
    Explain {
        /// Queue name.
        queue: String,
    },
    /// List the settings that send messages to a queue, and those that take them from it.
    #[command(after_help = examples(&["queue routes jobs"]))]
    Routes {
        /// Queue name.
        queue: String,
    },
    /// Release, dead-letter or delete a message that blocks its ordering key, whoever holds it.
    #[command(after_help = examples(&["queue unblock jobs 1000000000000000000 --dead-letter"]))]
    Unblock {
        /// Queue name.
        queue: String,
        /// Message id, from `queue explain`.
        message: String,
        #[command(flatten)]
        how: UnblockArgs,
    },
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct UnblockArgs {
    /// Deliver it again now. It stays the first of its key.
    #[arg(long)]
    release: bool,
    /// Move it to the queue's dead-letter queue.
    #[arg(long)]
    dead_letter: bool,
    /// Delete it.
    #[arg(long)]
    delete: bool,
}

pub async fn run(
    command: ExplainCommand,
    target: &Target,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    match command {
        ExplainCommand::Explain { queue } => {
            let request = ExplainQueueRequest { queue: queue.clone(), ..Default::default() };
            let found = session.call(request).await?;
            show(json, &found, explanation(&found));
            if found.causes.is_empty() && !json {
                super::hints::failures(session, &queue).await;
            }
        }
        ExplainCommand::Routes { queue } => {
            let found =
                session.call(ListQueueRoutesRequest { queue, ..Default::default() }).await?;
            let inbound = found.inbound.iter().map(|route| ("in", route));
            let all = inbound.chain(found.outbound.iter().map(|route| ("out", route)));
            let rows = all.map(|(direction, route)| {
                let [queue, code, name] =
                    [&route.queue, &route.code, &route.name].map(|text| dash_if_empty(text));
                row![direction, route.kind, queue, code, name]
            });
            show(json, &found, table(["direction", "kind", "queue", "function", "name"], rows));
            if found.partial {
                eprintln!("there may be more: the project is large, or the token lacks read:*");
            }
        }
        ExplainCommand::Unblock { queue, message, how } => {
            let request = GetMessageRequest {
                queue: queue.clone(),
                message: message.clone(),
                ..Default::default()
            };
            let metadata = session.call(request).await.ok().and_then(|found| found.metadata);
            if metadata.is_some_and(|it| it.blocked) {
                eprintln!("warning: an older message blocks this key; `queue explain` names it");
            }
            if how.delete {
                target.confirm(&format!("Delete message {message:?} of queue {queue:?}"))?;
            }
            let (action, done) = match (how.release, how.dead_letter) {
                (true, _) => (UnblockAction::Release, "released"),
                (_, true) => (UnblockAction::DeadLetter, "moved to the dead-letter queue"),
                _ => (UnblockAction::Delete, "deleted"),
            };
            let action = action.into();
            let request = UnblockMessageRequest { queue, message, action, ..Default::default() };
            show(json, &session.call(request).await?, done);
        }
    }
    Ok(())
}

fn explanation(found: &QueueExplanation) -> String {
    if found.causes.is_empty() {
        return "the queue is empty".to_owned();
    }
    let mut lines = Vec::new();
    for cause in &found.causes {
        let mark = if cause.needs_action { " (needs action)" } else { "" };
        let kind = dash_if_empty(cause.kind().word());
        lines.push(format!("{kind}{mark}: {}", escaped(&cause.detail)));
        if !cause.advice.is_empty() {
            lines.push(format!("  {}", escaped(&cause.advice)));
        }
    }
    if !found.blockers.is_empty() {
        let rows = found.blockers.iter().map(|one| {
            let behind = format!("{}{}", one.behind, if one.behind_partial { "+" } else { "" });
            let (state, until) = (one.state().word(), moment(one.until_ms));
            row![one.ordering_key, one.id, state, until, one.reserved_count, behind]
        });
        let columns = ["ordering_key", "message", "state", "until", "reserved_count", "behind"];
        lines.extend([String::new(), table(columns, rows)]);
    }
    if found.blockers_partial {
        lines.push("further ordering keys may be blocked".to_owned());
    }
    lines.join("\n")
}
