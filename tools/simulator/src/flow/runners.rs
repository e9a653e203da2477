//! Scripted runners that restart and fall silent, and their workers, which fail, return their
//! attempts, and create groups and members. A worker goes on reporting after its runner is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_engine::{Fault, read_work};
use bessemer_model::work::task_group::{GroupRef, TaskGroupCommand};
use bessemer_model::work::{
    Capabilities, Cause, End, Event, HeldTask, LossCause, Ran, Report, RetryHint, TaskResult, Took,
};
use bessemer_model::{
    AttemptId, Command, Millis, PoolName, ProjectId, Request, RunnerId, WorkCommand,
};
use bessemer_seam::kv::KvRead;
use serde_json::Value;

use super::clients::{new_group, new_member};
use super::restriction::RESTRICTED;
use super::{Client, pool, resources, text};
use crate::runtime::Life;
use crate::seed::Rng;

const SLOTS: u32 = 4;
const JOIN_PERIOD: Duration = Duration::from_secs(2);
/// Longer than the default lease.
const SILENCE: Duration = Duration::from_secs(13);

pub(super) fn runner_id(number: u64, project: Option<u64>) -> RunnerId {
    let name = format!("flow-{number}");
    project.map_or_else(|| RunnerId::new(&*name), |project| RunnerId::of_worker(project, &name))
}

impl Client {
    /// Acts as a runner forever, with failures of its own until virtual time `until`.
    /// With the number of a `project`, it is a worker.
    pub(super) async fn serve(mut self, number: u64, project: Option<u64>, until: Duration) {
        let (runner, sim) = (runner_id(number, project), self.workload.sim.clone());
        let (mut boot, mut started) = (1, BTreeSet::new());
        loop {
            self.join(&runner, boot, false).await;
            let next_join = sim.now() + JOIN_PERIOD;
            while sim.now() < next_join {
                let own = runner.clone();
                let found = self.read(false, move |rows| jobs(rows, &own)).await;
                for (held, payload) in found.unwrap_or_default() {
                    if started.insert((held.task, held.attempt)) {
                        let attempt = self.fork().attempt(runner.clone(), held, payload);
                        sim.spawn(Life::HARNESS, attempt);
                    }
                }
                self.sleep(200).await;
            }
            match self.rng.below(8) {
                _ if sim.now() >= until => {}
                0 => {
                    self.announce_stop(&runner, boot).await;
                    boot += 1;
                }
                1 if number == 0 => {
                    self.announce_stop(&runner, boot).await;
                    sim.sleep(SILENCE).await;
                }
                _ => {}
            }
        }
    }

    /// In every other start, a restart is a planned stop and a silence is a departure.
    async fn announce_stop(&mut self, runner: &RunnerId, boot: u64) {
        if !boot.is_multiple_of(2) {
            self.join(runner, boot, true).await;
        }
    }

    async fn join(&mut self, runner: &RunnerId, boot: u64, stopping: bool) {
        let join = WorkCommand::JoinRunner {
            runner: runner.clone(),
            boot,
            seen: boot - 1,
            slots: if stopping { 0 } else { SLOTS },
            pools: match runner.as_worker() {
                Some(_) => vec![pool()],
                None => vec![pool(), PoolName::new(RESTRICTED)],
            },
            capabilities: Some(Capabilities {
                resources: Some(resources::offered()),
                volumes: Some(resources::grants(runner)),
                handlers: true,
                concurrent_instances: true,
                architecture: super::architectures::of(runner),
                threads: runner.as_worker().map_or(0, |_| 1 + boot as u32 % 3),
                mixed_concurrency: runner.as_worker().is_some(),
                stopping,
                transient: true,
                worker: super::workers::offer(runner, boot),
                egress: super::egress::report(runner, boot),
                ..Capabilities::default()
            }),
        };
        self.send_as_runner(join).await;
    }

    pub(super) async fn send_as_runner(&mut self, command: WorkCommand) {
        let (project, command) = (ProjectId::new(""), Command::Work(command));
        self.propose(Request { project, retry: None, origin: None, command }).await;
    }

    /// A worker that completes returns its payload as its result.
    async fn attempt(mut self, runner: RunnerId, held: HeldTask, body: Vec<u8>) {
        let HeldTask { task, attempt, incarnation, .. } = held;
        let payload: Value = serde_json::from_slice(&body).unwrap_or_default();
        if payload["batched"] == true {
            return self.call_batch(runner, held).await;
        }
        if let Some(job) = super::superseding::job_of(&payload) {
            return self.attempt_for_document(runner, held, job).await;
        }
        if let Some(command) = spawned(&payload) {
            let command = Command::Work(WorkCommand::TaskGroup(Box::new(command)));
            self.send(command, Some(AttemptId { task, number: attempt })).await;
        }
        self.handle_guarded(AttemptId { task, number: attempt }, &payload).await;
        self.handle_durable(AttemptId { task, number: attempt }, &payload).await;
        self.handle_streaming(AttemptId { task, number: attempt }, &payload).await;
        self.sleep(300).await;
        let ended = |end, retry, result| {
            Event::Ended(Ran {
                end,
                message: "".into(),
                took: Took::default(),
                result,
                retry,
                cause: None,
            })
        };
        // The oracle has no retry hints for messages, which have no id.
        let hint = |hint| payload.get("id").map(|_| hint);
        let end = match self.rng.below(20) {
            0..2 => Event::Lost,
            2..6 => ended(End::Error, None, None),
            6 => ended(End::Error, hint(RetryHint::Never), None),
            7 => ended(End::Error, hint(RetryHint::After(Millis(1_000))), None),
            _ => {
                let successor = self.successor(&payload);
                let result = TaskResult { body, successor, ..TaskResult::default() };
                ended(End::Complete, None, Some(Box::new(result)))
            }
        };
        let end = match end {
            Event::Ended(ran @ Ran { end: End::Error, .. }) if payload.get("id").is_some() => {
                let causes = [Cause::Raised, Cause::Raised, Cause::Throttled, Cause::Killed];
                Event::Ended(Ran { cause: Some(*self.rng.pick(&causes)), ..ran })
            }
            Event::Lost if runner.as_worker().is_some() => Event::LostBy(LossCause::Tunnel),
            end => end,
        };
        let report = |event| Report { task, attempt, runner: runner.clone(), incarnation, event };
        let reports = vec![report(Event::Running(Took::default())), report(end)];
        self.send_as_runner(WorkCommand::ReportAttempts { reports }).await;
    }
}

fn jobs(rows: &dyn KvRead, runner: &RunnerId) -> Result<Vec<(HeldTask, Vec<u8>)>, Fault> {
    let with_payload = |held: HeldTask| {
        read_work::payload(rows, held.task).map(|payload| (held, payload.unwrap_or_default()))
    };
    read_work::held(rows, runner)?.into_iter().map(with_payload).collect()
}

/// What every attempt of every try with this payload requests: a member adds a member, and a
/// callback or another task creates a group.
fn spawned(payload: &Value) -> Option<TaskGroupCommand> {
    let (id, group) = (text(payload, "id"), text(payload, "group"));
    let mut rng = Rng::new(crc32c::crc32c(payload.to_string().as_bytes()).into());
    let mut create = |name: String| {
        let members = (0..2).map(|number| new_member(&name, &format!("{name}.{number}"), &mut rng));
        let (group, members) = (new_group(&name, false), members.collect());
        Some(TaskGroupCommand::Create { group, members, seal: true })
    };
    if payload["payload"] == "next" {
        create(format!("{group}-next"))
    } else if payload["spawns"] != true {
        None
    } else if group.is_empty() {
        create(id.into())
    } else {
        let members = vec![new_member(group, &format!("{id}.0"), &mut rng)];
        Some(TaskGroupCommand::Add { group: GroupRef::named(group), members, seal: false })
    }
}
