//! Queues whose messages are worked on: each project has one, and one for its dead.
//!
//! Not here: running the tasks (`workers.rs`), judging. What a message holds is an errand, as of a task.

use bessemer_model::work::NewTask;
use std::collections::BTreeMap;

use bessemer_engine::read::MessageView;
use bessemer_history::event::{Tenant, Uid};
use bessemer_model::{
    DeadLetterPatch, Handle, Held, Millis, NewMessage, OrderingKey, ProjectId, QueueName,
    QueuePatch, QueueWorker, WorkerPatch,
};
use bessemer_seam::BoxFuture;
use bessemer_service::{Caller, Freshness, Release, ServiceError, group_of};

use crate::doors::Doors;
use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::seed::Rng;
use crate::tasks::{self, Errand, until_known};
use crate::workload::Workload;

const WORKED: &str = "worked";
const DEAD: &str = "worked-dead";
const MAX_RESERVATIONS: u32 = 3;
/// The code of the project that is run: of the last two tasks run at once, with those of others.
const CODE: usize = 2;
/// As many dead as one look shows.
const DEAD_MAX: u32 = 100;

/// Makes the queues of every project; tries until each is there.
pub async fn set_up(workload: &Workload, rng: &mut Rng) {
    for tenant in 0..TENANTS {
        let patch = QueuePatch {
            dead_letter: Some(DeadLetterPatch::Set {
                queue: Some(QueueName::new(DEAD)),
                max_reservations: Some(MAX_RESERVATIONS),
            }),
            worker: Some(worker(None)),
            ..QueuePatch::default()
        };
        workload
            .insist(rng, |service| {
                let (patch, project) = (patch.clone(), project_of(tenant));
                Box::pin(async move {
                    let name = QueueName::new(WORKED);
                    service.put_queue(Caller::admin(), &project, name, patch, None).await.map(drop)
                })
            })
            .await;
    }
}

fn worker(batch: Option<u32>) -> WorkerPatch {
    let (code, pool) = (tasks::code_name(CODE), tasks::pool());
    WorkerPatch::Set(QueueWorker {
        task: Box::new(NewTask { pool, timeout: Millis::from_secs(30), ..NewTask::of(code) }),
        batch,
    })
}

/// Tries once to change the batch size while tasks run.
async fn resize(workload: &Workload, tenant: Tenant, rng: &mut Rng) {
    let batch = *rng.pick(&[None, Some(2), Some(10)]);
    let patch = QueuePatch { worker: Some(worker(batch)), ..QueuePatch::default() };
    let put = look(workload, rng, move |service| {
        Box::pin(async move {
            let (project, name) = (project_of(tenant), QueueName::new(WORKED));
            service.put_queue(Caller::admin(), &project, name, patch, None).await.map(drop)
        })
    });
    put.await;
}

/// Posts some errands; one in three waits for others of its key.
pub async fn post(workload: &Workload, tenant: Tenant, rng: &mut Rng) {
    if rng.chance(500_000) {
        resize(workload, tenant, rng).await;
    }
    let errands: Vec<Errand> = (0..1 + rng.below(3))
        .map(|_| Errand::of_message(workload.uid(), (tenant, CODE), rng))
        .collect();
    let messages: Vec<NewMessage> = errands
        .iter()
        .map(|errand| NewMessage {
            body: errand.encode(),
            delay: Millis::ZERO,
            expiration: None,
            ordering_key: rng.chance(300_000).then(|| OrderingKey::new("key")),
            extras: Default::default(),
            options: Default::default(),
        })
        .collect();
    let (key, project) = (format!("worked-{}", errands[0].uid), project_of(tenant));
    let group = group_of(&project, workload.groups());
    let posted = until_known(workload, rng, move |service| {
        let (key, project, messages) = (key.clone(), project.clone(), messages.clone());
        Box::pin(async move {
            let queue = QueueName::new(WORKED);
            service.post(Caller::admin(), &project, queue, messages, Some(&key)).await
        })
    });
    if posted.await.is_some() {
        let uids: Vec<Uid> = errands.iter().map(|errand| errand.uid).collect();
        workload.record.posted(group, &uids);
    }
}

/// Whether nothing is left to be worked on; false also when nobody says so.
pub async fn is_done(workload: &Workload, rng: &mut Rng) -> bool {
    for tenant in 0..TENANTS {
        let size = look(workload, rng, move |service| {
            Box::pin(async move {
                let (project, queue) = (project_of(tenant), QueueName::new(WORKED));
                service.queue(Caller::admin(), &project, &queue, Freshness::Current).await
            })
        });
        if size.await.is_none_or(|queue| queue.size > 0) {
            return false;
        }
    }
    true
}

/// Writes down which messages are dead; tries until it is known. Removes them: who waits for one of its
/// ordering key is not seen before.
pub async fn count_dead(workload: &Workload, rng: &mut Rng) {
    for tenant in 0..TENANTS {
        let group = group_of(&project_of(tenant), workload.groups());
        let mut dead = BTreeMap::new();
        loop {
            let seen = until_known(workload, rng, move |service| {
                Box::pin(async move {
                    let (project, queue) = (project_of(tenant), QueueName::new(DEAD));
                    let (caller, current) = (Caller::admin().clone(), Freshness::Current);
                    service.peek(&caller, &project, &queue, DEAD_MAX, current).await
                })
            });
            // Without any, the queue was never made.
            let seen = seen.await.unwrap_or_default();
            if seen.is_empty() {
                break;
            }
            let handle = |message: &MessageView| Handle { message: message.id, reservation: None };
            let handles: Vec<Handle> = seen.iter().map(handle).collect();
            let errand =
                |message: &MessageView| Some((message.id, Errand::decode(&message.body)?.uid));
            dead.extend(seen.iter().filter_map(errand));
            // Refused when a try before it was done: then it is not seen again.
            let removed = until_known(workload, rng, move |service| {
                let handles = handles.clone();
                Box::pin(async move {
                    let (project, queue) = (project_of(tenant), QueueName::new(DEAD));
                    service.ack_all(Caller::admin(), &project, queue, handles, None).await
                })
            });
            removed.await;
        }
        workload.record.dead(group, &dead.into_values().collect::<Vec<Uid>>());
    }
}

/// Asks some node once.
async fn look<T: Send + 'static>(
    workload: &Workload,
    rng: &mut Rng,
    ask: impl FnOnce(
        std::sync::Arc<bessemer_service::Service>,
    ) -> BoxFuture<'static, Result<T, ServiceError>>,
) -> Option<T> {
    let door = workload.doors.door(workload.doors.any(rng))?;
    let asked = workload.doors.call(door, PATIENCE, |node| ask(node.service().clone()));
    asked.await?.ok()
}

/// Where the message of a task is, by what its worker finds in its environment.
#[derive(Clone, Debug)]
pub struct Hold {
    queue: QueueName,
    held: Held,
}

impl Hold {
    pub fn find(env: &[(Box<str>, Box<str>)]) -> Option<Hold> {
        let of = |name: &str| env.iter().find(|(known, _)| **known == *name).map(|(_, text)| text);
        let (message, reservation) =
            (of("MESSAGE_ID")?.parse().ok()?, of("RESERVATION_ID")?.parse().ok()?);
        let queue = QueueName::new(&**of("QUEUE_NAME")?);
        Some(Hold { queue, held: Held { message, reservation } })
    }

    /// Gives the message back, as its worker may. True when that is certain.
    pub async fn give_back(
        self,
        doors: &Doors,
        tenant: Tenant,
        node: bessemer_model::NodeId,
    ) -> bool {
        let Some(door) = doors.door(node) else { return false };
        let project: ProjectId = project_of(tenant);
        let Hold { queue, held: Held { message, reservation } } = self;
        let release = Release { message, reservation, delay: Millis::ZERO };
        let given = doors.call(door, PATIENCE, |node| {
            let service = node.service().clone();
            Box::pin(async move {
                service.release(Caller::admin(), &project, queue, release, None).await
            })
        });
        matches!(given.await, Some(Ok(())))
    }
}
