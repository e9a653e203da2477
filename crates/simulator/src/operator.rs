//! An operator who changes settings while faults happen, and a consumer who extends reservations.
//!
//! Not here: checks. The oracle replays these commands from the log, and the checks of tasks show
//! that attempts do not overlap while the lease changes.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::limits::{GENERATED_KEY_PREFIX, RUNNER_LEASE_MIN};
use bessemer_model::{
    ClusterCommand, Command, Handle, Millis, NewMessage, Outcome, ProjectId, QueueName, Quota,
    QuotaPatch, Request, RetryKey,
};
use bessemer_seam::consensus::Consensus;
use bessemer_service::{Caller, group_of};

use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::seed::Rng;
use crate::workload::Workload;

/// The consumer's project. It has room for one long-lived idempotency key.
fn project() -> ProjectId {
    ProjectId::new("operator")
}

/// Works until virtual time `until`.
pub async fn run(workload: Arc<Workload>, until: Duration, mut rng: Rng) {
    let quota = Quota { retry_keys_max: 1, ..Quota::default() };
    let create = Command::CreateProject { name: "operator".into(), quota };
    propose(&workload, &mut rng, project(), create, None).await;
    while workload.sim.now() < until {
        match rng.below(4) {
            0 => {
                let lease = Some(RUNNER_LEASE_MIN.after(Millis(rng.below(4) * 2_000)));
                let command =
                    Command::Cluster(ClusterCommand::Configure { lease, image_fallback: None });
                propose(&workload, &mut rng, ProjectId::new(""), command, None).await;
            }
            1 => {
                let posts_per_s_max = Some(*rng.pick(&[0, 50, 500]));
                let patch = QuotaPatch { posts_per_s_max, ..QuotaPatch::default() };
                let tenant = project_of(rng.below(TENANTS));
                propose(&workload, &mut rng, tenant, Command::UpdateQuota { patch }, None).await;
            }
            _ => consume(&workload, &mut rng).await,
        }
        workload.sim.sleep(Duration::from_millis(rng.below(1_000))).await;
    }
}

/// Deletes the consumer's project, so that none of its messages is left at the end.
pub async fn clean_up(workload: &Workload, rng: &mut Rng) {
    workload
        .insist(rng, |service| {
            Box::pin(async move { service.delete_project(&Caller::Admin, &project(), None).await })
        })
        .await;
}

/// Posts a message, reserves one, extends it early or too late, and acknowledges it.
async fn consume(workload: &Workload, rng: &mut Rng) {
    let (queue, timeout) = (QueueName::new("extended"), Some(Millis(1_000)));
    let message = NewMessage {
        body: b"operator".into(),
        delay: Millis::ZERO,
        expiration: None,
        ordering_key: None,
    };
    let post = Command::PostMessages { queue: queue.clone(), messages: vec![message] };
    let key = format!("{GENERATED_KEY_PREFIX}{}", workload.uid());
    propose(workload, rng, project(), post, Some(key)).await;
    let key = Some(format!("reserve-{}", workload.uid()));
    let reserve =
        Command::ReserveMessages { queue: queue.clone(), count: 1, timeout, delete: false };
    let Some(Outcome::Reserved { messages }) =
        propose(workload, rng, project(), reserve, key).await
    else {
        return;
    };
    let Some((message, reservation)) = messages.first().map(|one| (one.id, one.reservation)) else {
        return;
    };
    for _ in 0..2 {
        workload.sim.sleep(Duration::from_millis(rng.below(1_200))).await;
        let extend = Command::ExtendMessage { queue: queue.clone(), message, reservation, timeout };
        propose(workload, rng, project(), extend, None).await;
    }
    let ack =
        Command::AckMessage { queue, handle: Handle { message, reservation: Some(reservation) } };
    propose(workload, rng, project(), ack, Some(format!("ack-{}", workload.uid()))).await;
}

/// Proposes once, through any node; `None` unless it is known to have succeeded.
async fn propose(
    workload: &Workload,
    rng: &mut Rng,
    project: ProjectId,
    command: Command,
    key: Option<String>,
) -> Option<Outcome> {
    let group = match project.as_str() {
        "" => rng.below(workload.groups() as u64) as usize,
        _ => group_of(&project, workload.groups()),
    };
    let retry = key.map(|key| RetryKey { key: key.into(), request_hash: [0; 16] });
    let request = Request { project, retry, command };
    let door = workload.doors.door(workload.doors.any(rng))?;
    let proposed = workload.doors.call(door, PATIENCE, move |node| {
        let replica = node.replicas()[group].clone();
        Box::pin(async move { replica.propose(request, PATIENCE).await })
    });
    proposed.await?.ok()
}
