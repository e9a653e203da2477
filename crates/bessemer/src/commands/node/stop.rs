//! Drains a node: the order in which its parts end, and how long each may take.
//!
//! Not here: a failure, which ends the process at once.
//! Everything acknowledged is durable before it is acknowledged, so running out of time here
//! costs nothing but speed: open connections are cut, replay at the next start is longer.

use std::time::Duration;

use bessemer_runner::LEAVE_TIME_MAX;
use tokio::time::{Instant, sleep};

use super::{Running, Signals, fatal};
use crate::config::{NodeConfig, TasksOnStop};
use crate::systemd;

/// Requests in flight may finish for this long, or for half of the time that is left.
pub const HTTP_DRAIN: Duration = Duration::from_secs(2);
/// Handing over leadership, and ending tasks, may each take this long.
pub const REPLICA_STOP_MS: u64 = 2_500;

/// Serves as usual until its tasks have ended. Then fails readiness but keeps serving until the drain
/// delay is over or a second signal has arrived, and stops everything. That part takes at most
/// `config.drain_times().total`.
pub async fn drain(running: Running, config: &NodeConfig, mut signals: Signals) {
    let tasks = async {
        running.node.step_down().await;
        let tunnels = running.tunnels.drain();
        running.runners.end_tasks(config.drain_on_stop_ms, tunnels, &mut signals).await;
    };
    tokio::select! {
        () = tasks => {}
        failure = running.failed() => fatal(&failure),
    }
    let (started, times) = (Instant::now(), config.drain_times());
    tracing::info!(delay = ?times.delay, "draining");
    systemd::stopping(times.total);
    running.node.service().announce_drain();
    // A task started now would only be interrupted. Kept tasks need their lease until the end.
    if config.tasks_on_stop == TasksOnStop::HandOver {
        running.runners.leave();
    }
    tokio::select! {
        () = sleep(times.delay) => {}
        () = signals.repeated() => tracing::info!("skipping the rest of the drain delay"),
        failure = running.failed() => fatal(&failure),
    }
    let left = times.total.saturating_sub(started.elapsed());
    let longest = left.min(Duration::from_millis(config.drain_ms_max));
    running.drain_limit.set(longest / 2);
    if tokio::time::timeout(longest, in_order(running)).await.is_err() {
        tracing::warn!("not drained within {} ms; exiting anyway", started.elapsed().as_millis());
    }
}

async fn in_order(running: Running) {
    let Running {
        node,
        runtime,
        mut driver,
        end_recorder,
        http_stop,
        ops_stop,
        http,
        beanstalkd,
        ops,
        runners,
        spans,
        ..
    } = running;
    node.drain();
    http_stop.send_replace(true);
    // They need this node to say that they leave, and not to remove their containers afterwards.
    let mut runners = tokio::spawn(runners.stop());
    let left = tokio::time::timeout(LEAVE_TIME_MAX, &mut runners);
    let listeners = async {
        ended(http, "the API listener").await;
        if let Some(beanstalkd) = beanstalkd {
            ended(beanstalkd, "the beanstalkd listener").await;
        }
    };
    let ((), (), left) = tokio::join!(listeners, node.finish_pushes(), left);
    tokio::join!(node.stop(), spans.finish());
    runtime.stop();
    // The log's threads take no new work now: what is queued is written and sealed.
    let stopping = tokio::task::spawn_blocking(move || {
        driver.stop();
        end_recorder.stop();
    });
    ended(stopping, "the log").await;
    ops_stop.send_replace(true);
    ended(ops, "the ops listener").await;
    if left.is_err() {
        ended(runners, "the runners").await;
    }
}

async fn ended(task: tokio::task::JoinHandle<()>, what: &str) {
    if let Err(e) = task.await {
        tracing::warn!(error = %e, "{what} did not stop cleanly");
    }
}
