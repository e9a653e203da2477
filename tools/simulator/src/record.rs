//! The record of a run: what clients heard, what logs applied, what nodes said of themselves.
//!
//! Not here: judging (`bessemer_history`). Each group has a history of its own: no project is in two.
//! All times of one operation come from one true clock; log times come from the node that was asked,
//! read before the call and after its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_engine::{PartResult, PartTold, Told, decode_batch};
use bessemer_history::event::{Answer, Applied, History, Operation, Rules, Sighting, Uid};
use bessemer_history::work::{CodeNumber, Kept, Look, Run, Schedule, Work};
use bessemer_model::push::Dispatched;
use bessemer_model::{GroupId, LogIndex, NodeId, Outcome, TaskId};
use bessemer_seam::consensus::ClusterStatus;
use bessemer_service::group_of;

use crate::doors::Door;
use crate::queues::project_of;
use crate::security::Ledger;
use crate::{ahead, egress, flow, ordering, push, refill, remote, tasks, warm, workload};

/// What was seen of one group.
#[derive(Default)]
struct Group {
    operations: Vec<Operation>,
    applied: Vec<Applied>,
    /// What each entry brought about where it was applied first, and where that was.
    told: BTreeMap<LogIndex, (NodeId, Vec<PartTold>)>,
    sightings: Vec<Sighting>,
    work: Work,
    last_seen: BTreeMap<NodeId, Sighting>,
}

#[derive(Default)]
struct Inner {
    groups: Vec<Group>,
    /// Entries applied again elsewhere, or after a restart, and compared.
    compared: u64,
    conflicts: Vec<String>,
    /// Parts of lanes that came again, and were recognized.
    doubled: u64,
    /// Keyed requests that were answered twice.
    repeated: u64,
    /// How much the worker of each attempt wrote.
    written: BTreeMap<(TaskId, u32), u64>,
    /// Logs that were read, and what was wrong with them.
    logs: (u64, Vec<String>),
    /// Polls of tasks in the busiest second of virtual time.
    busiest: u64,
}

/// Only the node that proposed a reserve or a dispatch reads the bodies and their metadata.
fn without_bodies(part: &PartTold) -> PartTold {
    let mut part = part.clone();
    if let PartResult::Fresh(answers) = &mut part.result {
        answers.iter_mut().flatten().for_each(take_bodies);
    }
    part
}

fn take_bodies(outcome: &mut Outcome) {
    match outcome {
        Outcome::Reserved { messages } => {
            messages.iter_mut().for_each(|one| (one.body, one.metadata) = Default::default());
        }
        Outcome::ReservedOne(one) => (one.message.body, one.message.metadata) = Default::default(),
        Outcome::Dispatched(Dispatched { leases, .. }) => {
            leases.iter_mut().for_each(|one| (one.body, one.metadata) = Default::default());
        }
        // The same holds for the push settings in a repeated outcome.
        Outcome::QueuePut { settings, .. } => settings.push = None,
        Outcome::Transacted { outcomes } => outcomes.iter_mut().for_each(take_bodies),
        _ => {}
    }
}

/// Shared by all clients and nodes.
#[derive(Clone)]
pub struct Record {
    inner: Arc<Mutex<Inner>>,
    pub security: Ledger,
    pub push: push::Ledger,
    pub egress: egress::Ledger,
    pub ordering: ordering::Ledger,
    pub warm: warm::Ledger,
    pub streams: flow::streams::Ledger,
    pub ahead: ahead::ledger::Ledger,
}

impl Record {
    pub fn new(groups: usize) -> Record {
        let groups = (0..groups).map(|_| Group::default()).collect();
        let inner = Arc::new(Mutex::new(Inner { groups, ..Inner::default() }));
        Record {
            inner,
            security: Ledger::default(),
            push: push::Ledger::default(),
            egress: egress::Ledger::default(),
            ordering: ordering::Ledger::default(),
            warm: warm::Ledger::default(),
            streams: flow::streams::Ledger::default(),
            ahead: ahead::ledger::Ledger::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `group` keeps the project that was asked for.
    pub fn operation(&self, group: usize, operation: Operation) {
        self.lock().groups[group].operations.push(operation);
    }

    /// `node` applied `batch`: the first to do so is recorded, all others must be told the same.
    pub fn applied(
        &self,
        node: NodeId,
        group: GroupId,
        index: LogIndex,
        batch: &[u8],
        told: &Told,
    ) {
        let parts: Vec<PartTold> = told.parts.iter().map(without_bodies).collect();
        let mut guard = self.lock();
        let inner = &mut *guard;
        let number = usize::from(group.0);
        let group = &mut inner.groups[number];
        if let Some((first, known)) = group.told.get(&index) {
            if *known != parts {
                let text = format!(
                    "entry {index} brought about {known:?} on node {first} and {parts:?} on node \
                     {node}"
                );
                inner.conflicts.push(text);
            }
            inner.compared += 1;
            return;
        }
        let is_double = |part: &&PartTold| part.result == PartResult::Duplicate;
        inner.doubled += parts.iter().filter(is_double).count() as u64;
        match decode_batch(batch) {
            Ok(batch) => {
                for (part, told_part) in batch.parts.into_iter().zip(&parts) {
                    let PartResult::Fresh(answers) = &told_part.result else { continue };
                    let each = part.requests.into_iter().zip(answers.iter().cloned());
                    for (place, (request, answer)) in each.enumerate() {
                        let lane = part.lane.map(|lane| (lane, place as u32));
                        let applied = Applied { index, log_time: told.now, lane, request, answer };
                        self.egress.applied(number, &applied);
                        group.applied.push(applied);
                    }
                }
            }
            Err(error) => inner.conflicts.push(format!("entry {index} was applied, yet: {error}")),
        }
        if let Some(applied) = refill::as_applied(index, told) {
            inner.conflicts.extend(refill::check(&group.applied, told));
            self.egress.applied(number, &applied);
            group.applied.push(applied);
        }
        group.told.insert(index, (node, parts));
    }

    /// What a node says of itself; kept when it says something new. A node whose disks were harmed
    /// is another node to the judge: it may go back, and its peers must see to that.
    pub fn sighting(&self, at_ns: u64, group: usize, door: &Door, status: &ClusterStatus) {
        let sighting = Sighting {
            at_ns,
            node: NodeId(status.me.0 + door.harms * 1_000),
            boot: door.boot.0,
            term: status.term,
            leads: status.leader == Some(status.me),
            committed: status.committed,
            applied: status.applied,
            chain: status.chain,
            log_time: status.log_time,
            members: status.members.iter().map(|member| member.node).collect(),
        };
        let mut inner = self.lock();
        let group = &mut inner.groups[group];
        let known = group.last_seen.get(&sighting.node);
        let news = known.is_none_or(|known| Sighting { at_ns, ..known.clone() } != sighting);
        if news {
            group.last_seen.insert(sighting.node, sighting.clone());
            group.sightings.push(sighting);
        }
    }

    /// A keyed request was sent again: what was done before is answered alike. A refusal did nothing,
    /// and is not remembered.
    pub fn repeated(&self, first: &Operation, again: &Operation) {
        let refused = matches!(first.answer, Answer::Refused(_));
        if refused || ![first, again].iter().all(|each| workload::is_outcome(&each.answer)) {
            return;
        }
        let mut inner = self.lock();
        inner.compared += 1;
        inner.repeated += 1;
        if first.answer != again.answer {
            let text = format!("{again:?} was answered with {:?} before", first.answer);
            inner.conflicts.push(text);
        }
    }

    /// Keyed requests that were answered again, without those that the history has.
    pub fn answered_again(&self) -> u64 {
        self.lock().repeated
    }

    /// A worker begins. Gives its place, for `run_ends`.
    pub fn run_begins(&self, group: usize, run: Run) -> usize {
        let runs = &mut self.lock().groups[group].work.runs;
        runs.push(run);
        runs.len() - 1
    }

    pub fn run_ends(&self, group: usize, place: usize, ended_ns: u64, completed: bool) {
        let run = &mut self.lock().groups[group].work.runs[place];
        (run.ended_ns, run.completed) = (ended_ns, completed);
    }

    /// The worker of an attempt has ended, and wrote so many bytes.
    pub fn wrote(&self, task: TaskId, attempt: u32, bytes: u64) {
        self.lock().written.insert((task, attempt), bytes);
    }

    /// 0 of one that never began.
    pub fn written(&self, task: TaskId, attempt: u32) -> u64 {
        self.lock().written.get(&(task, attempt)).copied().unwrap_or_default()
    }

    /// A user read the log of an ended task; `wrong` says what was not as written.
    pub fn read_log(&self, wrong: Option<String>) {
        let mut inner = self.lock();
        inner.logs.0 += 1;
        inner.logs.1.extend(wrong);
    }

    pub fn logs(&self) -> (u64, Vec<String>) {
        self.lock().logs.clone()
    }

    /// A user looked at a task.
    pub fn grace(&self, group: usize, grace: bessemer_history::work::Grace) {
        self.lock().groups[group].work.graces.push(grace);
    }

    pub fn loss(&self, group: usize, loss: bessemer_history::work::Loss) {
        self.lock().groups[group].work.losses.push(loss);
    }

    pub fn look(&self, group: usize, look: Look) {
        self.lock().groups[group].work.looks.push(look);
    }

    pub fn schedule(&self, group: usize, schedule: Schedule) {
        self.lock().groups[group].work.schedules.push(schedule);
    }

    /// Messages that are to be worked on.
    pub fn posted(&self, group: usize, uids: &[Uid]) {
        self.lock().groups[group].work.posted.extend(uids);
    }

    /// Those of them that are dead.
    pub fn dead(&self, group: usize, uids: &[Uid]) {
        self.lock().groups[group].work.dead.extend(uids);
    }

    /// A task has a batch. If it completes, these messages are done.
    pub fn batch(&self, group: usize, task: TaskId, done: Vec<Uid>) {
        self.lock().groups[group].work.batches.insert(task, done);
    }

    /// The worker of a task gave its message back.
    pub fn gave_back(&self, group: usize, task: TaskId) {
        self.lock().groups[group].work.gave_back.insert(task);
    }

    /// Tasks that were made of messages and have begun, with their codes.
    pub fn worked(&self) -> Vec<(TaskId, CodeNumber)> {
        let inner = self.lock();
        let works = inner.groups.iter().map(|group| &group.work);
        let runs = works.flat_map(|work| {
            let posted: BTreeSet<&Uid> = work.posted.iter().collect();
            work.runs.iter().filter(move |run| posted.contains(&run.uid))
        });
        runs.map(|run| (run.task, run.code)).collect()
    }

    /// Whether every schedule had the tasks it must have, and they have run.
    pub fn slots_ran(&self) -> bool {
        let inner = self.lock();
        inner.groups.iter().all(|group| {
            let Work { runs, schedules, .. } = &group.work;
            schedules.iter().all(|schedule| {
                let own =
                    runs.iter().filter(|run| run.uid == schedule.uid && run.ended_ns != u64::MAX);
                let newest = own.clone().map(|run| run.log_time).max().unwrap_or_default();
                let tasks = own.map(|run| run.task).collect::<BTreeSet<_>>().len();
                schedule.is_kept(tasks, newest)
            })
        })
    }

    /// Every task was waited for: what has not ended never will.
    pub fn waited(&self) {
        self.lock().groups.iter_mut().for_each(|group| group.work.waited = true);
    }

    /// Tasks were polled this often in a second of virtual time.
    pub fn polled(&self, times: u64) {
        let mut inner = self.lock();
        inner.busiest = inner.busiest.max(times);
    }

    pub fn busiest(&self) -> u64 {
        self.lock().busiest
    }

    /// Parts of lanes that came again, and were recognized.
    pub fn doubled(&self) -> u64 {
        self.lock().doubled
    }

    /// Entries that were compared, and those that brought about something else elsewhere.
    pub fn conflicts(&self) -> (u64, Vec<String>) {
        let inner = self.lock();
        (inner.compared, inner.conflicts.clone())
    }

    /// The history of each group, for the judge. Nothing is left here.
    pub fn take(
        &self,
        rules: &Rules,
        slots: u32,
        healed_ns: Option<u64>,
        drained_ns: Option<u64>,
    ) -> Vec<History> {
        let groups = std::mem::take(&mut self.lock().groups);
        let keeper = GroupId(group_of(&project_of(tasks::KEEPER), groups.len()) as u16);
        let history = |(group, seen): (GroupId, Group)| {
            let Group { operations, mut applied, sightings, mut work, .. } = seen;
            (work.codes, work.running_max) = (tasks::codes(), tasks::running_max());
            work.codes.extend(push::chain::rules());
            work.slots = slots as usize;
            work.kept = (group == keeper).then(|| Kept {
                runner: remote::MACHINE,
                project: tasks::KEEPER,
                others_max: work.slots.saturating_sub(1),
            });
            // A snapshot may let a node begin in the middle: entries come in any order of nodes.
            applied.sort_by_key(|applied| applied.index);
            let rules = rules.clone();
            History { rules, group, operations, applied, sightings, work, healed_ns, drained_ns }
        };
        (0..).map(GroupId).zip(groups).map(history).collect()
    }
}
