//! Push queues, alerts, redrive and chains under faults, in two projects of their own.
//!
//! `setup` creates the queues, `clients` post, change subscribers and redrive, `receiver` plays the
//! HTTP subscribers and `chain` the workers. After the faults `settle` empties the queues, and `check`
//! decides on the `history`. This file holds the names and the record that they share.

pub(crate) mod chain;
pub mod check;
mod clients;
pub mod history;
pub mod notify;
pub(crate) mod receiver;
mod settle;
mod setup;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_history::event::Uid;
use bessemer_model::{Attribute, ProjectId, QueueName};

pub(crate) use clients::run;
pub(crate) use setup::set_up;

use self::check::Findings;
use self::history::{Alert, History, Sink, Source};
use crate::calls::trace_of;
use crate::proofs::{self, Proofs};

/// The error queue of both push queues.
const ERRORS: &str = "errors";
const RETRIES: u32 = 2;
const ALERT_TRIGGER: usize = 3;
const ALERTS: [Alert; 3] =
    [Alert::FixedAscending, Alert::FixedDescending, Alert::ProgressiveAscending];

/// The project with push queues, alerts and the chain.
fn push_project() -> ProjectId {
    ProjectId::new("pushing")
}

/// The project with dead letters. It has only pull queues, so the oracle replays all of it.
fn jobs_project() -> ProjectId {
    ProjectId::new("redriving")
}

/// A queue and its project.
type Address = (ProjectId, QueueName);

impl Source {
    fn address(self) -> Address {
        match self {
            Source::Multicast => (push_project(), QueueName::new("multicast")),
            Source::Unicast => (push_project(), QueueName::new("unicast")),
            Source::Jobs => (jobs_project(), QueueName::new("jobs")),
        }
    }
}

impl Sink {
    fn address(self) -> Address {
        let project = if self == Sink::Dead { jobs_project() } else { push_project() };
        (project, QueueName::new(format!("{self:?}").to_lowercase()))
    }
}

impl Alert {
    fn address(self) -> Address {
        (push_project(), QueueName::new(format!("{self:?}")))
    }
}

fn errors_address() -> Address {
    (push_project(), QueueName::new(ERRORS))
}

fn body_of(uid: Uid) -> String {
    format!("message {uid}")
}

fn attribute_of(uid: Uid) -> Attribute {
    Attribute::text("uid", uid.to_string())
}

/// The uid of a body that is followed by exactly `suffix`.
fn uid_in_body(body: &[u8], suffix: &str) -> Option<Uid> {
    str::from_utf8(body).ok()?.strip_prefix("message ")?.strip_suffix(suffix)?.parse().ok()
}

/// The same, if the message also has the attribute that it was posted with.
fn uid_in(body: &[u8], suffix: &str, attributes: &[Attribute]) -> Option<Uid> {
    uid_in_body(body, suffix).filter(|uid| attributes.contains(&attribute_of(*uid)))
}

/// Whether `traceparent` is what the message was posted with.
fn is_trace_of(uid: Uid, traceparent: Option<&str>) -> bool {
    trace_of(uid).map(|trace| trace.traceparent()).as_deref() == traceparent
}

/// Shared by the clients, the receivers and the nodes. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Decides what the receivers do. `None` in a run without this workload.
    seed: Option<u64>,
    history: History,
    /// The push queues keep their failed messages instead of having an error queue.
    keeps_failed: bool,
    notifies: bool,
    notices: Vec<notify::Notice>,
    /// The queues were emptied, so the history is complete.
    is_settled: bool,
    proofs: Proofs,
    violations: Vec<String>,
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes every node that starts from now on deliver.
    pub fn enable(&self, seed: u64) {
        self.lock().seed = Some(seed);
    }

    pub fn is_enabled(&self) -> bool {
        self.lock().seed.is_some()
    }

    fn count(&self, proof: &'static str) {
        *self.lock().proofs.entry(proof).or_default() += 1;
    }

    fn blame(&self, violation: String) {
        self.lock().violations.push(violation);
    }

    /// Checks the run. `groups` tell which workers ran.
    pub fn findings(&self, groups: &[bessemer_history::History]) -> Findings {
        let entries = &mut *self.lock();
        let runs = groups.iter().flat_map(|group| &group.work.runs);
        entries.history.steps = runs.filter_map(chain::step).collect();
        let mut findings = Findings::default();
        if entries.is_settled {
            findings = check::check(&entries.history);
        } else if entries.seed.is_some() {
            findings.violations.push("the queues of the push workload did not drain".into());
        }
        findings.violations.extend(entries.violations.iter().cloned());
        proofs::add(&mut findings.proofs, &entries.proofs);
        findings
    }
}
