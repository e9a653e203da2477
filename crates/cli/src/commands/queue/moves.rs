//! `bessemer queue move`: the move tasks that redrive a queue in the background.

use std::time::Duration;

use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::session::Session;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    CancelMoveRequest, ListMovesRequest, MoveState, MoveTask, StartMoveRequest,
};

use super::redrive::{Progress, explanation, messages};
use crate::commands::output::{moment, or_dash, row, show, table};

const POLL_PERIOD: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Subcommand)]
pub enum MoveCommand {
    /// List the last 10 move tasks of a queue, newest first.
    List {
        /// Dead-letter queue or error queue.
        queue: String,
    },
    /// Show the progress of a move task until it ends. Exits with 1 if it was cancelled, failed or
    /// skipped a message. Interrupting this command does not stop the task.
    Wait(Chosen),
    /// Stop a move task. Moved messages stay moved.
    Cancel(Chosen),
}

#[derive(Debug, clap::Args)]
pub struct Chosen {
    /// Dead-letter queue or error queue.
    queue: String,
    /// Move task id. Default: the newest.
    id: Option<String>,
}

pub(super) async fn start(
    session: &mut Session,
    request: StartMoveRequest,
    json: bool,
) -> anyhow::Result<()> {
    let result = session.call(request.clone()).await;
    if result.as_ref().is_err_and(|error| has_code(error, "QueueMissing"))
        && let Some(target) = request.to.or(request.source)
    {
        // The server does not say which queue is missing. This fails if it is the first.
        session.call(ListMovesRequest { queue: request.queue, ..Default::default() }).await?;
        return Err(ended(Exit::NotFound, format!("Queue not found: {target:?}")));
    }
    let task = result?;
    show(json, &task, &task.id);
    if !json {
        eprintln!(
            "started; `queue move wait` shows its progress, and `queue move cancel` stops it"
        );
    }
    Ok(())
}

pub(super) async fn run(
    command: MoveCommand,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    match command {
        MoveCommand::List { queue } => {
            let all = session.call(ListMovesRequest { queue, ..Default::default() }).await?;
            let rows = all.moves.iter().map(|task| {
                let skipped: u64 = task.skipped.iter().map(|one| one.count).sum();
                row![
                    task.id,
                    task.state().word(),
                    or_dash(task.source.as_ref()),
                    or_dash(task.to.as_ref()),
                    or_dash(task.rate_per_s),
                    task.moved,
                    or_dash((!task.strict).then_some(skipped)),
                    format!("{}/{}", task.examined, task.total),
                    moment(Some(task.started_at_ms)),
                ]
            });
            let columns =
                ["id", "state", "source", "to", "rate", "moved", "skipped", "examined", "started"];
            show(json, &all, table(columns, rows));
        }
        MoveCommand::Wait(chosen) => wait(session, chosen, json).await?,
        MoveCommand::Cancel(Chosen { queue, id }) => {
            let move_task = match id {
                Some(id) => id,
                None => find(session, &queue, None).await?.id,
            };
            let request = CancelMoveRequest { queue, move_task, ..Default::default() };
            let task = session.call(request).await?;
            show(json, &task, summary(&task));
        }
    }
    Ok(())
}

async fn find(session: &mut Session, queue: &str, id: Option<&str>) -> anyhow::Result<MoveTask> {
    let all = session.call(ListMovesRequest { queue: queue.into(), ..Default::default() }).await?;
    all.moves.into_iter().find(|task| id.is_none_or(|id| task.id == id)).ok_or_else(|| {
        let which = id.map(|id| format!(" {id:?} among its last 10")).unwrap_or_default();
        ended(Exit::NotFound, format!("queue {queue:?} has no move task{which}"))
    })
}

async fn wait(session: &mut Session, chosen: Chosen, json: bool) -> anyhow::Result<()> {
    let mut task = find(session, &chosen.queue, chosen.id.as_deref()).await?;
    let mut progress = Progress::new();
    while task.state() == MoveState::Running {
        progress.report(task.examined, task.total);
        tokio::time::sleep(POLL_PERIOD).await;
        task =
            find(session, &chosen.queue, Some(&task.id)).await.inspect_err(|_| progress.end())?;
    }
    progress.end();
    show(json, &task, summary(&task));
    if task.state() == MoveState::Completed && task.skipped.is_empty() && uncounted(&task) == 0 {
        return Ok(());
    }
    Err(ended(Exit::Failure, format!("move task {} did not move all messages", task.id)))
}

/// Messages that a strict task has passed over.
fn uncounted(task: &MoveTask) -> u64 {
    let is_known = task.strict && task.state() == MoveState::Completed;
    if is_known { task.total.saturating_sub(task.moved) } else { 0 }
}

fn summary(task: &MoveTask) -> String {
    let mut lines = vec![format!("{}: moved {}", task.state().word(), messages(task.moved))];
    for one in &task.skipped {
        lines.push(format!("skipped {}: {}", messages(one.count), explanation(one.reason())));
    }
    if uncounted(task) > 0 {
        lines.push(format!("skipped {}: reserved, buried or gone", messages(uncounted(task))));
    }
    if task.state() == MoveState::Failed {
        lines.push(format!("stopped at a message: {}", explanation(task.failure())));
    }
    lines.join("\n")
}
