//! Workers whose functions change with each start, functions that move between workers and
//! runners, arbitrary assignments beside the placer's, and their checker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::read_workers::{self, batch_function_id, function_id};
use bessemer_history::event::Applied;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::{VersionId, WorkerVersion};
use bessemer_model::work::{Assignment, CodeSettings, MessageTask, Program, Scheduling};
use bessemer_model::{CodeName, Command, Outcome, RunnerId, TaskId, WorkCommand, WorkOutcome};
use serde_json::json;

use super::check::Findings;
use super::runners::runner_id;
use super::{
    Client, KEYED, QUEUED, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, new_task, pool, project,
};

/// The last one belongs to another project.
pub(super) const COUNT: u64 = 3;
const FUNCTIONS: [&str; 2] = ["function-a", "function-b"];
/// The versions that are paused and resumed at random. Worker 0 runs another one.
const PAUSED_VERSIONS: [&str; 2] = ["v1", "v2"];

/// Worker 0 has every function, so that all tasks end. All claim code packages of runners too.
pub(super) fn offer(runner: &RunnerId, boot: u64) -> Option<Box<WorkerOffer>> {
    let (project, _) = runner.as_worker()?;
    let has_all = *runner == runner_id(0, Some(project));
    let own = if has_all { &FUNCTIONS[..] } else { &FUNCTIONS[boot as usize % 2..][..1] };
    let names = own.iter().chain(&[KEYED, QUEUED, super::batches::CODE]);
    let mut ids: BTreeSet<_> = names.map(|name| function_id(&CodeName::new(*name))).collect();
    ids.insert(batch_function_id(&CodeName::new(super::batches::CODE)));
    // Workers with one digest have the same functions.
    let digest = (2 * u128::from(boot) + u128::from(has_all)).to_be_bytes();
    let name = if has_all { "stable" } else { PAUSED_VERSIONS[boot as usize / 2 % 2] };
    let version = Some(WorkerVersion {
        id: version_id(name),
        git_commit: "".into(),
        registration: "".into(),
    });
    Some(Box::new(WorkerOffer { project, digest, functions: Vec::from_iter(ids), version }))
}

fn version_id(name: &str) -> VersionId {
    VersionId::new("jobs", name).expect("both are identifiers")
}

impl Client {
    pub(super) async fn serve_as_worker(mut self, number: u64, until: Duration) {
        loop {
            let found = self.read(false, |rows| read_workers::project_number(rows, &project()));
            if let Some(own) = found.await.flatten() {
                let project = if number + 1 == COUNT { own + 1 } else { own };
                return self.serve(number, Some(project), until).await;
            }
            self.sleep(1_000).await;
        }
    }

    /// Submits tasks of the functions until virtual time `until`.
    pub(super) async fn use_functions(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            self.sleep(1_500).await;
            let name = *self.rng.pick(&FUNCTIONS);
            self.put_function(name).await;
            let version = version_id(self.rng.pick::<&str>(&PAUSED_VERSIONS));
            let paused = self.rng.below(2) == 0;
            self.work(WorkCommand::PauseVersion { version, paused }).await;
            let tasks = vec![new_task(name, &json!({"id": self.workload.uid().to_string()}))];
            // Races the placer with a proposal for every runner.
            let runners = self.read(false, read_workers::with_runners).await.unwrap_or_default();
            let submitted = match self.rng.below(3) {
                0 => self.submit_from_outbox(tasks).await,
                _ => self.work(WorkCommand::SubmitTasks { tasks }).await,
            };
            let Some(Outcome::Work(WorkOutcome::Submitted { ids })) = submitted else { continue };
            let of_pool = runners.into_iter().filter(|it| it.pools.contains(&pool()));
            let mut assignments = Vec::from_iter(of_pool.map(|it| Assignment {
                task: ids[0],
                runner: it.id,
                incarnation: it.incarnation,
                slot: None,
            }));
            if !assignments.is_empty() {
                let first = self.rng.below(assignments.len() as u64);
                assignments.rotate_left(first as usize);
                self.send_as_runner(WorkCommand::AssignTasks { assignments }).await;
            }
        }
    }

    async fn put_function(&mut self, name: &str) {
        let mut settings = Box::new(CodeSettings {
            program: Program {
                on_workers: self.rng.below(4) > 0,
                warm: true,
                instance_concurrency: *self.rng.pick(&[None, Some(2), Some(4)]),
                ..Program::default()
            },
            scheduling: Scheduling {
                retries: Some(RETRIES),
                retry_delay: RETRY_DELAY,
                retry_delay_max: RETRY_DELAY_MAX,
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        });
        settings.scheduling.defaults.pool = Some(pool());
        let name = CodeName::new(name);
        self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
    }
}

/// A worker gets only tasks of its project's functions that it has, and no other runner gets them.
/// It gets none while its version is paused.
/// `number` is that of the flow project, and `codes` names the code package of each of its tasks.
pub fn check(
    log: &[Applied],
    number: u64,
    codes: &BTreeMap<TaskId, CodeName>,
    findings: &mut Findings,
) {
    let (mut on_workers, mut workers, mut keys) =
        (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    let (mut started, mut paused_versions) = (BTreeSet::new(), BTreeMap::new());
    for Applied { request, answer, .. } in log {
        if let Command::Work(WorkCommand::PauseVersion { version, paused }) = &request.command
            && answer.is_ok()
            && keys.insert(request.retry.as_ref().map(|it| &it.key))
        {
            paused_versions.insert(version, *paused);
        }
        let (Command::Work(command), Ok(Outcome::Work(outcome))) = (&request.command, answer)
        else {
            continue;
        };
        match (command, outcome) {
            // A repeated idempotency key repeats the outcome, and changes nothing.
            (WorkCommand::PutCode { name, settings, .. }, _)
                if request.project == project()
                    && keys.insert(request.retry.as_ref().map(|it| &it.key)) =>
            {
                on_workers.insert(name, settings.program.on_workers);
            }
            (
                WorkCommand::JoinRunner { runner, capabilities: Some(known), .. },
                WorkOutcome::RunnerJoined { incarnation: Some(_) },
            ) if crate::ahead::worker_index(runner).is_none() => {
                workers.extend(known.worker.as_deref().map(|worker| (runner, worker)));
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (Assignment { task, runner, .. }, attempt) in assignments.iter().zip(attempts) {
                    let function =
                        codes.get(task).filter(|code| on_workers.get(code) == Some(&true));
                    let fits = match (workers.get(runner), function) {
                        (Some(worker), Some(name)) => {
                            worker.project == number
                                && worker.functions.contains(&function_id(name))
                        }
                        (worker, function) => worker.is_none() && function.is_none(),
                    };
                    let version = workers.get(runner).and_then(|worker| worker.version.as_ref());
                    let is_paused =
                        version.is_some_and(|it| paused_versions.get(&it.id) == Some(&true));
                    let is_wanted = fits && !started.contains(task);
                    findings.count("tasks kept from a paused version", is_wanted && is_paused);
                    findings.require((fits && !is_paused) || attempt.is_none(), || {
                        format!("task {task} was assigned to {runner}, which must not run it")
                    });
                    findings.count("tasks started on workers", function.and(*attempt).is_some());
                    findings
                        .count("tasks kept from a wrong runner", !fits && !started.contains(task));
                    started.extend(attempt.map(|_| *task));
                }
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                // No queue of any workload feeds a function.
                for (slot, task) in slots.iter().zip(tasks) {
                    let is_wrong =
                        workers.contains_key(&slot.runner) && *task != MessageTask::Refused;
                    findings.require(!is_wrong, || format!("worker {} got a message", slot.runner));
                }
            }
            _ => {}
        }
    }
}
