//! Waits on several empty queues at one node, while a message becomes ready through any node.
//!
//! A wait that is never woken still finds its message when it times out, so its duration is what
//! `check` examines.

use std::pin::pin;
use std::time::Duration;

use bessemer_model::{Action, KickFrom, Millis, NewMessage, Priority, ReservedOne};
use bessemer_service::Caller;
use futures_util::future::join;

use super::check::WOKEN_WITHIN;
use super::clients::{change, kick, message, note_received, pause, post};
use super::history::Wait;
use super::{IDLE, project, queue};
use crate::node::PATIENCE;
use crate::seed::Rng;
use crate::workload::Workload;

const WAIT: Duration = WOKEN_WITHIN.saturating_mul(2);
const SHORT: Millis = Millis(400);
/// Rounds that begin after the cluster has recovered.
const HEALTHY_ROUNDS: u32 = 3;

/// What makes the message ready.
#[derive(Clone, Copy)]
enum Trigger {
    Post,
    DelayEnds,
    Kick,
    Resume,
    PauseEnds,
}

pub(super) async fn run(workload: &Workload, mut rng: Rng) {
    use Trigger::*;
    let mut healthy_rounds = 0;
    while healthy_rounds < HEALTHY_ROUNDS {
        healthy_rounds += u32::from(workload.record.ordering.lock().history.recovered_at.is_some());
        let trigger = *rng.pick(&[Post, DelayEnds, Kick, Resume, PauseEnds]);
        let waiting = wait(workload, rng.fork());
        let ((job, spans), ready_at) = join(waiting, make_ready(workload, trigger, &mut rng)).await;
        let waits =
            spans.into_iter().map(|(began_at, ended_at)| Wait { began_at, ready_at, ended_at });
        workload.record.ordering.lock().history.waits.extend(waits);
        note_received(workload, &job.message);
        let remove = Action::Remove { reservation: Some(job.message.reservation) };
        change(workload, job.queue.as_str(), vec![(job.message.id, remove)], &mut rng).await;
        workload.sim.sleep(Duration::from_millis(rng.below(2_000))).await;
    }
}

/// Returns the time from which a message is ready for certain.
async fn make_ready(workload: &Workload, trigger: Trigger, rng: &mut Rng) -> Duration {
    let name = *rng.pick(&IDLE);
    workload.sim.sleep(Duration::from_millis(rng.between(100, 1_000))).await;
    if matches!(trigger, Trigger::Resume | Trigger::PauseEnds) {
        pause(workload, name, Millis::NEVER, rng).await;
    }
    let delay = match trigger {
        Trigger::DelayEnds => SHORT,
        Trigger::Kick => Millis::from_secs(3_600),
        Trigger::Post | Trigger::Resume | Trigger::PauseEnds => Millis::ZERO,
    };
    let new = NewMessage { delay, ..message(workload, None, Priority::DEFAULT) };
    post(workload, name, &[new], rng).await;
    match trigger {
        Trigger::Post | Trigger::DelayEnds => {}
        Trigger::Kick => kick(workload, name, KickFrom::Delayed, rng).await,
        Trigger::Resume => pause(workload, name, Millis::ZERO, rng).await,
        Trigger::PauseEnds => pause(workload, name, SHORT, rng).await,
    }
    workload.sim.now() + Duration::from_millis(SHORT.0)
}

/// Waits until it gets a message. Also returns the start and end of each wait that did not fail.
async fn wait(workload: &Workload, mut rng: Rng) -> (ReservedOne, Vec<(Duration, Duration)>) {
    let mut spans = Vec::new();
    loop {
        if let Some(door) = workload.doors.door(workload.doors.any(&mut rng)) {
            let (sim, began_at) = (workload.sim.clone(), workload.sim.now());
            let waited = workload.doors.call(door, WAIT + PATIENCE, |node| {
                Box::pin(async move {
                    let (project, queues) = (project(), IDLE.map(queue));
                    let until = pin!(sim.sleep(WAIT));
                    let granted =
                        node.service().reserve_any(Caller::admin(), &project, &queues, until);
                    Some(granted.await.ok()?.map(|granted| {
                        granted.undo.delivered();
                        granted.reserved
                    }))
                })
            });
            if let Some(job) = waited.await.flatten() {
                spans.push((began_at, workload.sim.now()));
                if let Some(job) = job {
                    return (job, spans);
                }
            }
        }
        workload.sim.sleep(Duration::from_millis(100)).await;
    }
}
