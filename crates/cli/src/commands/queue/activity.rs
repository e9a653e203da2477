//! `bessemer queue stats` and `bessemer queue consumers`: a queue's history, and who polls it.

use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{
    GetQueueStatsRequest, ListConsumersRequest, QueueHistory, QueueStatsPoint,
};

use crate::commands::output::{dash_if_empty, moment, row, show, table};
use crate::commands::stats::{Range, Windows};

#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// Queue name.
    queue: String,
    /// How far back to look. With --json, an hour has steps of 15 seconds, and a day of 15 minutes.
    #[arg(long, default_value = "hour")]
    range: Range,
}

#[derive(Debug, clap::Args)]
pub struct ConsumersArgs {
    /// Queue name.
    queue: String,
}

pub async fn history(session: &mut Session, args: HistoryArgs, json: bool) -> anyhow::Result<()> {
    let (range, windows) = args.range.windows();
    let request =
        GetQueueStatsRequest { queue: args.queue, range: range.into(), ..Default::default() };
    let history = session.call(request).await?;
    show(json, &history, summary(&history, windows));
    if !json && history.recorded_since_ms.is_some() {
        let since = moment(history.recorded_since_ms);
        eprintln!("counted only since the cluster was upgraded at {since}");
    }
    Ok(())
}

fn summary(history: &QueueHistory, windows: Windows) -> String {
    let line = |name: &str, value: fn(&QueueStatsPoint) -> u64, join: fn(u64, u64) -> u64| {
        let [short, medium, long] = windows.map(|(_, minutes)| {
            let steps = minutes * 60_000 / history.step_ms.max(1);
            history.points.iter().rev().take(steps as usize).map(value).reduce(join).unwrap_or(0)
        });
        row![name, short, medium, long]
    };
    let sum = u64::saturating_add;
    let rows = [
        line("posted", |point| point.posted, sum),
        line("acked", |point| point.acked, sum),
        line("redelivered", |point| point.redelivered, sum),
        line("expired", |point| point.expired, sum),
        line("dead_lettered", |point| point.dead_lettered, sum),
        line("push_delivered", |point| point.push_delivered, sum),
        line("push_failed", |point| point.push_failed, sum),
        line("messages_min", |point| point.messages, u64::min),
        line("messages_max", |point| point.messages, u64::max),
    ];
    let [short, medium, long] = windows.map(|(name, _)| name);
    table(["in the last", short, medium, long], rows)
}

pub async fn consumers(
    session: &mut Session,
    args: ConsumersArgs,
    json: bool,
) -> anyhow::Result<()> {
    let request = ListConsumersRequest { queue: args.queue, ..Default::default() };
    let found = session.call(request).await?;
    let rows = found.consumers.iter().map(|one| {
        let (name, address) = (dash_if_empty(&one.name), dash_if_empty(&one.address));
        let active = if one.active { "yes" } else { "no" };
        row![name, one.actor, one.protocol, address, moment(Some(one.last_seen_at_ms)), active]
    });
    show(
        json,
        &found,
        table(["name", "actor", "protocol", "address", "last_seen", "active"], rows),
    );
    if !json && found.consumers.is_empty() {
        let since = moment(Some(found.recorded_since_ms));
        eprintln!(
            "no poll is recorded since {since}; queue triggers and push subscribers do not poll"
        );
    } else if !json && found.truncated {
        eprintln!("there may be more consumers; a queue keeps the last {}", found.consumers.len());
    }
    Ok(())
}
