//! The tokens and consumers that this node has seen lately, and which of them to report.
//!
//! Invariants: a known token or consumer costs a request one lock and no allocation; an entry is
//! due when it is new, and then once per period in which it was seen; one project cannot displace
//! the entries of another.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::activity::{CONSUMERS_MAX, Consumer, Seen};
use bessemer_model::audit::bounded;
use bessemer_model::limits::QUEUE_NAME_BYTES_MAX;
use bessemer_model::{ProjectId, QueueName, TokenId};

use crate::caller::{Caller, Credential, Principal};

/// Further projects, and further queues of a project, are not tracked. Tokens have a quota.
const PROJECTS_MAX: usize = 100_000;
const QUEUES_MAX: usize = 100_000;
/// Beyond this many in a project, a new consumer replaces the oldest one of its queue.
const PROJECT_CONSUMERS_MAX: usize = 50_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Round {
    /// Only what has never been reported.
    New,
    /// All that was seen since its last report. The rest is forgotten.
    Full,
}

#[derive(Default)]
pub(crate) struct Tracker(Mutex<BTreeMap<ProjectId, Project>>);

#[derive(Default)]
struct Project {
    tokens: BTreeMap<TokenId, Mark>,
    queues: BTreeMap<QueueName, Vec<(Caller, Mark)>>,
    /// At least the number of entries in `queues`; exact after a `take`.
    consumers: usize,
    /// Some mark may be new.
    has_new: bool,
}

struct Mark {
    /// By the runtime's elapsed time.
    seen: Duration,
    is_new: bool,
    is_reported: bool,
}

impl Mark {
    fn new(seen: Duration) -> Mark {
        Mark { seen, is_new: true, is_reported: false }
    }

    fn see(&mut self, now: Duration) {
        (self.seen, self.is_reported) = (now, false);
    }

    /// Calls `report` if it is due. Returns whether to keep it.
    fn take(&mut self, round: Round, report: impl FnOnce(Duration)) -> bool {
        if round == Round::New && !self.is_new {
            return true;
        }
        let is_due = !self.is_reported;
        if is_due {
            report(self.seen);
        }
        (self.is_new, self.is_reported) = (false, true);
        is_due
    }
}

impl Tracker {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ProjectId, Project>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, id: &ProjectId, change: impl FnOnce(&mut Project)) {
        let mut projects = self.lock();
        if let Some(project) = projects.get_mut(id) {
            change(project);
        } else if projects.len() < PROJECTS_MAX {
            change(projects.entry(id.clone()).or_default());
        }
    }

    pub fn used(&self, project: &ProjectId, token: &TokenId, now: Duration) {
        self.change(project, |project| match project.tokens.get_mut(token) {
            Some(mark) => mark.see(now),
            None => {
                project.tokens.insert(token.clone(), Mark::new(now));
                project.has_new = true;
            }
        });
    }

    pub fn polled(&self, project: &ProjectId, queue: &QueueName, caller: &Caller, now: Duration) {
        self.change(project, |project| project.polled(queue, caller, now));
    }

    /// The queue does not exist. If it is created, each of its consumers is new.
    pub fn forget(&self, project: &ProjectId, queue: &QueueName) {
        if let Some(project) = self.lock().get_mut(project) {
            project.queues.remove(queue);
        }
    }

    /// The projects for which `take` may have something to do.
    pub(super) fn due(&self, round: Round) -> Vec<ProjectId> {
        let projects = self.lock();
        let due = projects.iter().filter(|(_, project)| round == Round::Full || project.has_new);
        due.map(|(id, _)| id.clone()).collect()
    }

    /// What is due, and when it was last seen. It counts as reported until `retry`.
    pub(super) fn take(&self, id: &ProjectId, round: Round) -> Vec<(Seen, Duration)> {
        let (mut projects, mut due) = (self.lock(), Vec::new());
        let Some(project) = projects.get_mut(id) else { return due };
        project.tokens.retain(|token, mark| {
            mark.take(round, |at| due.push((Seen::Token(token.clone()), at)))
        });
        project.queues.retain(|queue, callers| {
            callers.retain_mut(|(caller, mark)| {
                let seen = || Seen::Consumer(queue.clone(), Box::new(consumer(caller)));
                mark.take(round, |at| due.push((seen(), at)))
            });
            !callers.is_empty()
        });
        project.consumers = project.queues.values().map(Vec::len).sum();
        project.has_new = false;
        if project.tokens.is_empty() && project.queues.is_empty() {
            projects.remove(id);
        }
        due
    }

    /// A report failed: makes all of the project due again.
    pub(super) fn retry(&self, project: &ProjectId) {
        self.change(project, |project| {
            let of_queues = project.queues.values_mut().flatten().map(|(_, mark)| mark);
            for mark in project.tokens.values_mut().chain(of_queues) {
                *mark = Mark::new(mark.seen);
            }
            project.has_new = true;
        });
    }
}

impl Project {
    fn polled(&mut self, queue: &QueueName, caller: &Caller, now: Duration) {
        let copy = || Caller { credential: Credential::default(), trace: None, ..caller.clone() };
        if let Some(known) = self.queues.get_mut(queue) {
            if let Some((_, mark)) = known.iter_mut().find(|(one, _)| is_same(one, caller)) {
                return mark.see(now);
            }
            if (known.len() >= CONSUMERS_MAX || self.consumers >= PROJECT_CONSUMERS_MAX)
                && let Some((oldest, mark)) = known.iter_mut().min_by_key(|(_, mark)| mark.seen)
            {
                // It does not count as new, or a large fleet would cause a report every second.
                *oldest = copy();
                return mark.see(now);
            }
        } else if self.queues.len() >= QUEUES_MAX || queue.as_str().len() > QUEUE_NAME_BYTES_MAX {
            return;
        }
        self.queues.entry(queue.clone()).or_default().push((copy(), Mark::new(now)));
        self.consumers += 1;
        self.has_new = true;
    }
}

/// Whether both are the same `consumer`.
fn is_same(one: &Caller, other: &Caller) -> bool {
    one.address == other.address
        && one.protocol == other.protocol
        && match (&one.principal, &other.principal) {
            (Principal::Token { id, .. }, Principal::Token { id: other, .. }) => id == other,
            (Principal::Task { attempt, .. }, Principal::Task { attempt: other, .. }) => {
                attempt.code == other.code
            }
            (one, other) => one == other,
        }
}

fn consumer(caller: &Caller) -> Consumer {
    let (actor, name) = caller.actor();
    Consumer {
        actor: if caller.attempt().is_some() { "task".into() } else { bounded(&actor) },
        name: bounded(name),
        protocol: caller.protocol.into(),
        address: bounded(&caller.address),
    }
}
