//! What applying an entry tells the process around the engine.
//!
//! Not here: who is told.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::work::Assignment;
use bessemer_model::{
    BootCount, ClusterState, Effect, LaneSeq, LogIndex, Millis, NodeId, Outcome, ProjectId,
    QueueName, Rejection, StoreId, TaskId,
};

/// How far the state has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Applied {
    pub index: LogIndex,
    /// Hash chain over all batches up to `index`, and what they wrote: h = blake3(h, index, digest of
    /// the rows written, batch).
    pub chain: [u8; 32],
    pub log_time: Millis,
    pub cluster: ClusterState,
}

/// What one entry brought about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Told {
    /// One per part, in the order of the entry.
    pub parts: Vec<PartTold>,
    /// What the engine assigned after the last part, with the number of each attempt.
    pub refilled: Vec<(Assignment, u32)>,
    /// Each at most once, in the order in which they first became true; counts come last.
    pub effects: Vec<Effect>,
    /// Log time at which the entry's commands were applied.
    pub now: Millis,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartTold {
    pub lane: Option<LaneSeq>,
    pub result: PartResult,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PartResult {
    /// Applied now: one result per request, in order.
    Fresh(Vec<Result<Outcome, Rejection>>),
    /// Applied before, by an earlier entry; ignored now.
    Duplicate,
    /// An earlier part is missing; ignored. The node sends again from `expected`.
    Gap { expected: u64 },
    /// The node has started again since; ignored, and never applied.
    OldBoot { current: BootCount },
}

/// Effects of the entry being applied: each once, in order.
#[derive(Default, Debug)]
pub struct Effects {
    list: Vec<Effect>,
    /// Without `TaskChanged`, which is the most frequent, and is cheaper to find by its id.
    seen: BTreeSet<Effect>,
    changed_tasks: BTreeSet<TaskId>,
    /// The store of the latest `add_ready`. A queue that is created again has another.
    ready: Option<StoreId>,
    expired: BTreeMap<(ProjectId, QueueName), u64>,
    rate_limit_used: BTreeMap<(ProjectId, NodeId), u64>,
}

impl Effects {
    pub fn add(&mut self, effect: Effect) {
        if let Effect::QueueDeleted { project, queue } = &effect {
            // A queue made again under the name may wake its waiters once more.
            let (project, queue) = (project.clone(), queue.clone());
            self.seen.remove(&Effect::MessagesReady { project, queue });
        }
        let is_new = match &effect {
            Effect::TaskChanged { task } => self.changed_tasks.insert(*task),
            _ => !self.seen.contains(&effect) && self.seen.insert(effect.clone()),
        };
        if is_new {
            self.list.push(effect);
        }
    }

    /// Not for `TaskChanged`, and neither is `remove`.
    pub fn has(&self, effect: &Effect) -> bool {
        self.seen.contains(effect)
    }

    pub fn remove(&mut self, effect: &Effect) {
        self.seen.remove(effect);
        self.list.retain(|other| other != effect);
    }

    /// Adds `MessagesReady`, at no cost for the further messages of a post.
    pub fn add_ready(&mut self, project: &ProjectId, queue: &QueueName, store: StoreId) {
        if self.ready.replace(store) != Some(store) {
            self.add(Effect::MessagesReady { project: project.clone(), queue: queue.clone() });
        }
    }

    pub fn count_expired(&mut self, project: &ProjectId, queue: &QueueName) {
        *self.expired.entry((project.clone(), queue.clone())).or_default() += 1;
    }

    pub fn count_rate_limit_used(&mut self, project: &ProjectId, node: NodeId, count: u64) {
        *self.rate_limit_used.entry((project.clone(), node)).or_default() += count;
    }

    pub fn append(&mut self, other: Effects) {
        for effect in other.list {
            self.add(effect);
        }
        for (queue, count) in other.expired {
            *self.expired.entry(queue).or_default() += count;
        }
        for ((project, node), count) in other.rate_limit_used {
            self.count_rate_limit_used(&project, node, count);
        }
    }

    pub fn into_list(mut self) -> Vec<Effect> {
        for ((project, queue), count) in self.expired {
            self.list.push(Effect::MessagesExpired { project, queue, count });
        }
        for ((project, node), count) in self.rate_limit_used {
            self.list.push(Effect::RateLimitUsed { project, node, count });
        }
        self.list
    }
}
