//! Commands that share an entry with an upgrade, so that the rules change in the middle of it.
//!
//! A node batches the commands that are proposed in one poll, in the order in which their projects
//! first appear. So one project proposes just before each poll of the upgrade, and another just
//! after it. One of those polls proposes the upgrade itself.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use bessemer_model::work::{CodeSettings, NewTask, Program};
use bessemer_model::{
    CodeName, Command, Millis, NewMessage, ProjectId, QueueName, QueuePatch, QueueWorker, Quota,
    Request, WorkCommand, WorkerPatch,
};
use bessemer_node::Node;
use bessemer_seam::consensus::Consensus;
use bessemer_service::{Caller, PackageChange, group_of};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::node::{PATIENCE, SimWorld};
use crate::seed::Rng;
use crate::tasks::pool;
use crate::workload::Workload;

/// An upgrade needs fewer polls, unless it waits for a member that does not respond.
const POLLS_MAX: u32 = 24;

/// The two projects. Both are in Raft group 0, which is upgraded first.
fn projects(groups: usize) -> [ProjectId; 2] {
    let all = (0..).map(|number| ProjectId::new(format!("upgrade-{number}")));
    let mut in_first = all.filter(|project| group_of(project, groups) == 0);
    std::array::from_fn(|_| in_first.next().expect("the names never end"))
}

fn code() -> CodeName {
    CodeName::new("failing")
}

/// Creates the projects, each with a code package.
pub async fn set_up(workload: &Workload, rng: &mut Rng) {
    for project in projects(workload.groups()) {
        let create = workload.insist(rng, |service| {
            let id = Some(project.clone());
            Box::pin(async move {
                let quota = Quota::default();
                service.create_project(Caller::admin(), id, "upgrade", quota, None).await.map(drop)
            })
        });
        create.await;
        let put = workload.insist(rng, |service| {
            let project = project.clone();
            Box::pin(async move {
                let settings = CodeSettings {
                    program: Program { command: "fail".into(), ..Program::default() },
                    ..CodeSettings::default()
                };
                let (admin, package) = (Caller::admin(), PackageChange::Remove);
                service.put_code(admin, &project, code(), settings, package, None).await.map(drop)
            })
        });
        put.await;
    }
}

/// Deletes the projects, so that none of their messages and tasks is left at the end.
pub async fn clean_up(workload: &Workload, rng: &mut Rng) {
    for project in projects(workload.groups()) {
        let delete = workload.insist(rng, |service| {
            let project = project.clone();
            Box::pin(async move { service.delete_project(Caller::admin(), &project, None).await })
        });
        delete.await;
    }
}

/// Drives `upgrade`, which runs on `node`, and proposes commands before and after each poll of it.
pub async fn surround<T>(
    node: &Node<SimWorld>,
    upgrade: impl Future<Output = T>,
    mut rng: Rng,
) -> T {
    let [before, after] = projects(node.replicas().len());
    let (mut upgrade, mut proposals, mut polls) = (pin!(upgrade), FuturesUnordered::new(), 0);
    let mut propose = |project: &ProjectId| {
        for command in commands(&mut rng) {
            let request = Request { project: project.clone(), retry: None, origin: None, command };
            proposals.push(node.replicas()[0].propose(request, PATIENCE));
        }
        // A first poll submits a command. Its outcome must not wake the upgrade: that would use up
        // the polls. The oracle checks the outcome in the log.
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        while let Poll::Ready(Some(_)) = proposals.poll_next_unpin(&mut context) {}
    };
    poll_fn(|context| {
        polls += 1;
        if polls > POLLS_MAX {
            return upgrade.as_mut().poll(context);
        }
        propose(&before);
        let result = upgrade.as_mut().poll(context);
        propose(&after);
        result
    })
    .await
}

/// Two to five commands that change queues, triggers and tasks.
fn commands(rng: &mut Rng) -> Vec<Command> {
    (0..rng.between(2, 5)).map(|_| command(rng)).collect()
}

fn command(rng: &mut Rng) -> Command {
    // Triggered queues stay empty, because their tasks would fail and be repeated without end.
    let (queue, triggered) = (QueueName::new("plain"), format!("triggered-{}", rng.below(8)));
    let timeout = Millis::from_secs(60);
    let put_trigger = |worker| Command::PutQueue {
        queue: QueueName::new(&*triggered),
        patch: QueuePatch { worker: Some(worker), ..QueuePatch::default() },
    };
    match rng.below(10) {
        0..3 => {
            let worker = QueueWorker {
                task: Box::new(NewTask { pool: pool(), timeout, ..NewTask::of(code()) }),
                batch: None,
            };
            put_trigger(WorkerPatch::Set(worker))
        }
        3 => put_trigger(WorkerPatch::Remove),
        4 => Command::DeleteQueue { queue: QueueName::new(&*triggered) },
        5 => {
            let message = NewMessage { body: b"upgrade".into(), ..NewMessage::default() };
            Command::PostMessages { queue, messages: vec![message] }
        }
        6 => {
            Command::ReserveMessages { queue, count: 1, timeout: None, delete: rng.chance(500_000) }
        }
        // The payload is no errand, so the task fails as soon as a runner has it.
        _ => Command::Work(WorkCommand::SubmitTasks {
            tasks: vec![NewTask {
                code: code(),
                payload: Vec::new(),
                priority: None,
                timeout,
                delay: Millis::ZERO,
                pool: pool(),
                label: "".into(),
                trace: None,
                options: Default::default(),
            }],
        }),
    }
}
