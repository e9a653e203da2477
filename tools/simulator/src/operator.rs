//! An operator who changes settings while faults happen, a consumer who extends reservations, and a
//! developer who pauses and runs a schedule whose code has an image.
//!
//! Not here: checks. The oracle replays these commands from the log, and the checks of tasks show
//! that attempts do not overlap while the lease changes.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::limits::{GENERATED_KEY_PREFIX, RUNNER_LEASE_MIN, SCHEDULE_EVERY_V3_MIN};
use bessemer_model::work::{
    CatchUp, CodeSettings, NewSchedule, NewTask, Overlap, Program, Timetable,
};
use bessemer_model::{
    ClusterCommand, CodeName, Command, Handle, Millis, NewMessage, Outcome, ProjectId, QueueName,
    Quota, QuotaPatch, Request, RetryKey, WorkCommand, WorkOutcome,
};
use bessemer_seam::consensus::Consensus;
use bessemer_service::{Caller, group_of};

use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::seed::Rng;
use crate::workload::Workload;

/// The consumer's project. It has room for one long-lived idempotency key.
pub(crate) fn project() -> ProjectId {
    ProjectId::new("operator")
}

/// Works until virtual time `until`.
pub async fn run(workload: Arc<Workload>, until: Duration, mut rng: Rng) {
    let quota = Quota { retry_keys_max: 1, ..Quota::default() };
    let create = Command::CreateProject { name: "operator".into(), quota };
    propose(&workload, &mut rng, project(), create, None).await;
    while workload.sim.now() < until {
        match rng.below(6) {
            0 => {
                let lease = Some(RUNNER_LEASE_MIN.after(Millis(rng.below(4) * 2_000)));
                let image_fallback = Some(rng.chance(500_000));
                let command = Command::Cluster(ClusterCommand::Configure { lease, image_fallback });
                propose(&workload, &mut rng, ProjectId::new(""), command, None).await;
            }
            1 => {
                let posts_per_s_max = Some(*rng.pick(&[0, 50, 500]));
                let patch = QuotaPatch { posts_per_s_max, ..QuotaPatch::default() };
                let tenant = project_of(rng.below(TENANTS));
                propose(&workload, &mut rng, tenant, Command::UpdateQuota { patch }, None).await;
            }
            2 => operate_schedule(&workload, &mut rng).await,
            3 => _ = crate::retention::deploy_and_run(&workload, &mut rng).await,
            _ => consume(&workload, &mut rng).await,
        }
        workload.sim.sleep(Duration::from_millis(rng.below(1_000))).await;
    }
}

/// Deletes the consumer's project, so that none of its messages is left at the end.
pub async fn clean_up(workload: &Workload, rng: &mut Rng) {
    workload
        .insist(rng, |service| {
            Box::pin(async move { service.delete_project(Caller::admin(), &project(), None).await })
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
        extras: Default::default(),
        options: Default::default(),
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

/// Creates a schedule, pauses it around its first run, runs it by hand, resumes and cancels it.
/// Its tasks are no errands, so they fail as soon as a runner has them.
async fn operate_schedule(workload: &Workload, rng: &mut Rng) {
    let work = async |rng: &mut Rng, command| {
        propose(workload, rng, project(), Command::Work(command), None).await
    };
    let (name, stack) = (CodeName::new("imaged"), "stack".into());
    let settings = Box::new(CodeSettings {
        program: Program { image: "app".into(), stack, ..Program::default() },
        ..CodeSettings::default()
    });
    work(rng, WorkCommand::PutCode { name: name.clone(), settings, upload: Box::default() }).await;
    let task = NewTask {
        code: name,
        payload: Vec::new(),
        priority: None,
        timeout: Millis::from_secs(7_200),
        delay: Millis::ZERO,
        pool: crate::tasks::pool(),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    let group = group_of(&project(), workload.groups());
    let Some(now) = workload.doors.log_time(workload.doors.any(rng), group) else { return };
    let schedules = vec![NewSchedule {
        name: "".into(),
        requested_start: None,
        task,
        start: now.after(Millis(rng.below(1_000))),
        timetable: rng.pick(&[Timetable::Once, Timetable::Every(SCHEDULE_EVERY_V3_MIN)]).clone(),
        end: None,
        runs_max: None,
        overlap: *rng.pick(&[Overlap::Allow, Overlap::Replace]),
        catch_up: CatchUp::One,
    }];
    let created = work(rng, WorkCommand::CreateSchedules { schedules }).await;
    let Some(Outcome::Work(WorkOutcome::Scheduled { ids })) = created else { return };
    let schedule = ids[0];
    for command in [
        WorkCommand::PauseSchedule { schedule, paused: true },
        WorkCommand::RunSchedule { schedule },
        WorkCommand::PauseSchedule { schedule, paused: false },
        WorkCommand::CancelSchedule { schedule },
    ] {
        work(rng, command).await;
        workload.sim.sleep(Duration::from_millis(rng.below(500))).await;
    }
}

/// Proposes once, through any node; `None` unless it is known to have succeeded.
pub(crate) async fn propose(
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
    let request = Request { project, retry, origin: None, command };
    let door = workload.doors.door(workload.doors.any(rng))?;
    let proposed = workload.doors.call(door, PATIENCE, move |node| {
        let replica = node.replicas()[group].clone();
        Box::pin(async move { replica.propose(request, PATIENCE).await })
    });
    proposed.await?.ok()
}
