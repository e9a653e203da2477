//! What all clients share: the way to the nodes, the tokens, the record; making and emptying the
//! queues.
//!
//! Not here: what one client does (`client.rs`), judging answers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_history::event::{
    Answer, Held, Op, Operation, QueueKind, QueueNumber, Tenant, TokenNumber, Uid,
};
use bessemer_model::{DeadLetterPatch, Millis, NodeId, ProjectId, QueuePatch, Quota, TokenId};
use bessemer_service::{Caller, ServiceError, group_of};

use crate::calls::{self, Ask, Reply};
use crate::cluster::Cluster;
use crate::doors::Doors;
use crate::node::{ADMIN_TOKEN, PATIENCE};
use crate::queues::{QUEUES, TENANTS, project_of, project_of_queue, queue_name};
use crate::record::Record;
use crate::runtime::Sim;
use crate::seed::Rng;
use crate::tasks::{self, Book};

/// How often empty queues are looked into until they count as such.
const LOOKED_EVERY: Duration = Duration::from_secs(2);
/// How often a keyed request is sent before its client gives up.
pub const KEYED_TRIES_MAX: u32 = 20;

/// A token as its minter knows it.
#[derive(Clone)]
struct Token {
    project: ProjectId,
    id: TokenId,
    text: String,
}

/// What all clients share.
pub struct Workload {
    pub sim: Sim,
    pub doors: Doors,
    pub record: Record,
    /// Tasks that were asked for.
    pub book: Book,
    groups: usize,
    operations_left: AtomicU64,
    next_uid: AtomicU64,
    next_token: AtomicU64,
    tokens: Mutex<BTreeMap<TokenNumber, Token>>,
    stopped: AtomicBool,
    /// There are runners.
    works: bool,
    /// There is a machine that only runs tasks, and whose its slots are is said.
    machine_is_shared: AtomicBool,
}

impl Workload {
    /// Clients end after `operations_max` operations in all.
    pub fn new(cluster: &Cluster, operations_max: u64) -> Arc<Workload> {
        Arc::new(Workload {
            operations_left: AtomicU64::new(operations_max),
            sim: cluster.sim.clone(),
            doors: cluster.doors.clone(),
            record: cluster.record.clone(),
            book: Book::default(),
            groups: cluster.settings.groups,
            works: cluster.settings.slots > 0,
            machine_is_shared: AtomicBool::new(false),
            next_uid: AtomicU64::new(1),
            next_token: AtomicU64::new(1),
            tokens: Mutex::default(),
            stopped: AtomicBool::new(false),
        })
    }

    pub fn is_machine_shared(&self) -> bool {
        self.machine_is_shared.load(Ordering::Relaxed)
    }

    pub fn machine_is_shared(&self) {
        self.machine_is_shared.store(true, Ordering::Relaxed);
    }

    /// Groups of Raft.
    pub fn groups(&self) -> usize {
        self.groups
    }

    /// Lets every client end after what it is doing.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Whether clients shall end; counts one more operation when not.
    pub fn stopped(&self) -> bool {
        let left = self.operations_left.load(Ordering::Relaxed);
        self.operations_left.store(left.saturating_sub(1), Ordering::Relaxed);
        left == 0 || self.stopped.load(Ordering::Relaxed)
    }

    /// Notes the tasks that were made of messages, as if they were asked for.
    pub fn note_worked(&self) {
        for (task, code) in self.record.worked() {
            self.book.note(task, tasks::tenant_of(code), false);
        }
    }

    pub fn uid(&self) -> Uid {
        self.next_uid.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes the projects and their queues; tries until each is there.
    pub async fn set_up(&self, rng: &mut Rng) {
        for tenant in 0..TENANTS {
            self.insist(rng, |service| {
                Box::pin(async move {
                    let id = Some(project_of(tenant));
                    let made = service.create_project(
                        Caller::admin(),
                        id,
                        "simulation",
                        Quota::default(),
                        None,
                    );
                    made.await.map(drop)
                })
            })
            .await;
        }
        // The queue of the dead first: the dying name it.
        for queue in (0..QUEUES.len()).rev() {
            let dead_letter = match QUEUES[queue].kind {
                QueueKind::Dying { into, max_reservations } => Some(DeadLetterPatch::Set {
                    queue: Some(queue_name(into)),
                    max_reservations: Some(max_reservations),
                }),
                _ => None,
            };
            let patch = QueuePatch { dead_letter, ..QueuePatch::default() };
            self.insist(rng, |service| {
                let patch = patch.clone();
                Box::pin(async move {
                    let (project, name) = (project_of_queue(queue), queue_name(queue));
                    service.put_queue(Caller::admin(), &project, name, patch, None).await.map(drop)
                })
            })
            .await;
        }
        if self.works {
            tasks::set_up(self, rng).await;
        }
    }

    /// Asks some node until one says yes, or that it was done before.
    pub(crate) async fn insist(
        &self,
        rng: &mut Rng,
        ask: impl Fn(
            Arc<bessemer_service::Service>,
        ) -> bessemer_seam::BoxFuture<'static, Result<(), ServiceError>>,
    ) {
        loop {
            if let Some(door) = self.doors.door(self.doors.any(rng)) {
                let done = self.doors.call(door, PATIENCE, |node| ask(node.service().clone()));
                if let Some(Ok(()) | Err(ServiceError::Rejected(_))) = done.await {
                    return;
                }
            }
            self.sim.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Mints a token of `tenant`, unless it fails.
    pub async fn mint(&self, node: NodeId, tenant: Tenant) -> Option<TokenNumber> {
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let answer = self.call(node, Op::Mint { tenant, token }, None, None).await;
        (answer == Answer::Minted).then_some(token)
    }

    /// One call and its record. With `token` the client shows that one, else the operator's.
    pub async fn call(
        &self,
        node: NodeId,
        op: Op,
        token: Option<TokenNumber>,
        key: Option<String>,
    ) -> Answer {
        let (group, operation) = self.unrecorded(node, op, token, key).await;
        let answer = operation.answer.clone();
        self.record.operation(group, operation);
        answer
    }

    /// Sends `op` with an idempotency key until its outcome is known, to one node after the other: one
    /// operation, and one record. Some answers are forgotten: they must come again.
    pub async fn call_keyed(
        &self,
        op: Op,
        token: Option<TokenNumber>,
        key: &str,
        rng: &mut Rng,
    ) -> Answer {
        let mut earlier: Option<Operation> = None;
        for tries in 1.. {
            let (node, key) = (self.doors.any(rng), Some(key.into()));
            let (group, mut operation) = self.unrecorded(node, op.clone(), token, key).await;
            if let Some(earlier) = earlier {
                self.record.repeated(&earlier, &operation);
                operation.called_ns = earlier.called_ns;
                operation.log_low = earlier.log_low;
                if !is_outcome(&operation.answer) {
                    // What was done before stays done.
                    operation.answer = earlier.answer;
                }
            }
            let known = is_outcome(&operation.answer);
            // What was reserved may be another's when the answer comes again, and is left out then.
            let reserves = matches!(op, Op::Reserve { .. });
            if known && (reserves || !rng.chance(300_000)) || tries == KEYED_TRIES_MAX {
                let answer = operation.answer.clone();
                self.record.operation(group, operation);
                return answer;
            }
            if !known {
                // It may yet be done.
                operation.answer = Answer::Unknown;
            }
            if reserves {
                // That is what becomes of it.
                self.record.operation(group, operation.clone());
            }
            earlier = Some(operation);
            self.sim.sleep(Duration::from_millis(rng.below(500))).await;
        }
        unreachable!("the last try ends")
    }

    /// One call, and what is to be recorded of it, with the number of its group.
    async fn unrecorded(
        &self,
        node: NodeId,
        op: Op,
        token: Option<TokenNumber>,
        key: Option<String>,
    ) -> (usize, Operation) {
        let group = group_of(&self.project_asked(&op, token), self.groups);
        let called_ns = self.sim.now().as_nanos() as u64;
        let log_low = self.doors.log_time(node, group).unwrap_or_default();
        let reply = self.ask(node, op.clone(), token, key).await;
        if let Some(undo) = reply.undo {
            // Only what reached its client is not taken back.
            undo.delivered();
        }
        if let (Op::Mint { tenant, token }, Some((id, text))) = (&op, reply.token) {
            let known = Token { project: project_of(*tenant), id, text };
            self.tokens().insert(*token, known);
        }
        let log_high = self.doors.log_time(node, group).unwrap_or(Millis(u64::MAX));
        let answered_ns = self.sim.now().as_nanos() as u64;
        let answer = reply.answer;
        self.sim.note(format_args!("client {node} {token:?} {op:?} -> {answer:?}"));
        let operation =
            Operation { node, token, called_ns, answered_ns, log_low, log_high, op, answer };
        (group, operation)
    }

    /// Whose log tells what became of `op`: a token's project refuses what the token may not do.
    fn project_asked(&self, op: &Op, token: Option<TokenNumber>) -> ProjectId {
        let tokens = self.tokens();
        let of_token = |token: &TokenNumber| tokens.get(token).map(|token| token.project.clone());
        let of_op = || match op {
            Op::Mint { tenant, .. } => project_of(*tenant),
            Op::Revoke { token } => of_token(token).unwrap_or_else(|| project_of(0)),
            Op::Post { queue, .. } | Op::Reserve { queue, .. } | Op::Look { queue, .. } => {
                project_of_queue(*queue)
            }
            Op::Ack(held)
            | Op::Touch { held, .. }
            | Op::Release { held, .. }
            | Op::Swap { held, .. } => project_of_queue(held.queue),
        };
        token.as_ref().and_then(of_token).unwrap_or_else(of_op)
    }

    async fn ask(
        &self,
        node: NodeId,
        op: Op,
        token: Option<TokenNumber>,
        key: Option<String>,
    ) -> Reply {
        let Some(door) = self.doors.door(node) else {
            // Refused connections cost a client a little time.
            self.sim.sleep(Duration::from_millis(10)).await;
            return Reply::of(Answer::NotDone);
        };
        let (wait, is_read) = match &op {
            Op::Reserve { wait, .. } => (Duration::from_millis(wait.0), false),
            Op::Look { .. } => (Duration::ZERO, true),
            _ => (Duration::ZERO, false),
        };
        let ask = {
            let tokens = self.tokens();
            let text = |token| tokens.get(&token).map(|token| token.text.clone());
            let shown = token.and_then(text).unwrap_or_else(|| ADMIN_TOKEN.into());
            let revoked = match &op {
                Op::Revoke { token } => {
                    tokens.get(token).map(|token| (token.project.clone(), token.id.clone()))
                }
                _ => None,
            };
            Ask { op, token: shown, key, revoked }
        };
        // Who asks may be found out by a barrier of its own first.
        let patience = 2 * PATIENCE + wait;
        let reply = self
            .doors
            .call_lossy(door, patience, |node| Box::pin(calls::call(node.service().clone(), ask)));
        let lost = if is_read { Answer::NotDone } else { Answer::Unknown };
        reply.await.unwrap_or_else(|| Reply::of(lost))
    }

    fn tokens(&self) -> std::sync::MutexGuard<'_, BTreeMap<TokenNumber, Token>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the log has a word on what was asked.
pub(crate) fn is_outcome(answer: &Answer) -> bool {
    use Answer::{Forbidden, NotDone, Unauthorized, Unknown};
    !matches!(answer, NotDone | Unknown | Unauthorized | Forbidden)
}

/// One more message for `queue`.
fn last_post(workload: &Workload, queue: QueueNumber) -> Op {
    let key = (QUEUES[queue].kind == QueueKind::Keyed).then_some(0);
    Op::Post { queue, uids: vec![workload.uid()], delay: Millis::ZERO, key, keyed: false }
}

/// Posts to every queue after the faults, then empties them all; gives up at `limit` of true time.
/// Returns whether all were found empty, several times over a span longer than any reservation or delay.
pub async fn drain(workload: &Workload, rng: &mut Rng, limit: Duration) -> bool {
    let quiet = Duration::from_secs(12);
    let mut empty_since: Option<Duration> = None;
    let mut to_post: Vec<QueueNumber> =
        (0..QUEUES.len()).filter(|queue| QUEUES[*queue].kind != QueueKind::Dead).collect();
    while workload.sim.now() < limit {
        let mut left = Vec::new();
        for queue in to_post {
            let op = last_post(workload, queue);
            let answer = workload.call(workload.doors.any(rng), op, None, None).await;
            if !matches!(answer, Answer::Posted(_)) {
                left.push(queue);
            }
        }
        to_post = left;
        let mut found = false;
        let mut sure = to_post.is_empty();
        for queue in 0..QUEUES.len() {
            let node = workload.doors.any(rng);
            let (timeout, wait) = (Millis(5_000), Millis::ZERO);
            let op = Op::Reserve { queue, count: 8, timeout, wait };
            match workload.call(node, op, None, None).await {
                Answer::Reserved(gots) => {
                    found |= !gots.is_empty();
                    for got in gots {
                        let (message, reservation) = (got.message, got.reservation);
                        let node = workload.doors.any(rng);
                        let held = Held { queue, message, reservation };
                        workload.call(node, Op::Ack(held), None, None).await;
                    }
                }
                _ => sure = false,
            }
        }
        let now = workload.sim.now();
        if found || !sure {
            empty_since = None;
        } else if now - *empty_since.get_or_insert(now) > quiet {
            return true;
        }
        if !found {
            workload.sim.sleep(if sure { LOOKED_EVERY } else { Duration::from_millis(500) }).await;
        }
    }
    false
}
