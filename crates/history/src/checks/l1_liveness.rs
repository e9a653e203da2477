//! L1, liveness: once every fault is over, writes succeed soon, and every queue can be emptied.
//!
//! Not here: posts by themselves (`l2_posts.rs`).
//! Source: reliability 2, L1; openraft's simulation (faults stop, and the cluster must heal).
//! No false alarm: only in a run that says when it was healed. A write counts as a failure when it
//! was asked after the time allowed, was not done, and none had succeeded since the heal. The time
//! begins with the first write after the heal: whether one would have succeeded while none was asked,
//! nobody knows. Refusals of what the log, or a token, does not allow are neither success nor failure.
//! A run that says `healed_ns` has tried to drain until `drained_within_ns` after it, or longer.

use std::fmt;

use crate::arranged::Arranged;
use crate::event::{Answer, Op, Operation};
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stuck {
    /// Asked long after the heal, and still no write succeeds.
    Write { healed_ns: u64, called_ns: u64, op: Op, answer: Answer },
    /// `drained_ns` is `None` when they never were.
    NotDrained { healed_ns: u64, drained_ns: Option<u64> },
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stuck::Write { healed_ns, called_ns, op, answer } => write!(
                f,
                "healed at {healed_ns} ns, and at {called_ns} ns {op:?} was {answer:?}; no write had \
                 succeeded"
            ),
            Stuck::NotDrained { healed_ns, drained_ns: None } => {
                write!(f, "healed at {healed_ns} ns, and the queues were never empty")
            }
            Stuck::NotDrained { healed_ns, drained_ns: Some(drained_ns) } => {
                write!(
                    f,
                    "healed at {healed_ns} ns, and the queues were empty at {drained_ns} ns only"
                )
            }
        }
    }
}

fn is_write(operation: &Operation) -> bool {
    match operation.op {
        Op::Post { .. } | Op::Reserve { .. } | Op::Ack(_) | Op::Touch { .. } => true,
        Op::Release { .. } | Op::Swap { .. } | Op::Mint { .. } | Op::Revoke { .. } => true,
        Op::Look { .. } => false,
    }
}

/// Whether nothing but the state of the cluster explains that it was not done.
fn failed(operation: &Operation) -> bool {
    match operation.answer {
        Answer::NotDone | Answer::Unknown | Answer::Nonsense(_) => true,
        // The operator may do everything.
        Answer::Unauthorized | Answer::Forbidden => operation.token.is_none(),
        // Reservations end, and names are taken; a post has nothing that could be refused.
        Answer::Refused(_) => matches!(operation.op, Op::Post { .. }),
        _ => false, // A success.
    }
}

/// The first of `writes`, all asked since the heal, that failed though it was asked more than
/// `within_ns` after the first one, while none had succeeded.
pub(super) fn still_failing<'a>(writes: &[&'a Operation], within_ns: u64) -> Option<&'a Operation> {
    let succeeded = writes.iter().filter(|each| each.answer.is_success());
    let first = succeeded.map(|each| each.answered_ns).min().unwrap_or(u64::MAX);
    let asked = writes.iter().map(|each| each.called_ns).min()?;
    let late = asked.saturating_add(within_ns);
    let mut failures = writes.iter().filter(|each| failed(each));
    failures.find(|each| each.called_ns > late && each.answered_ns < first).copied()
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    let history = arranged.history;
    let Some(healed_ns) = history.healed_ns else { return };
    let since = history.operations.iter().filter(|each| each.called_ns >= healed_ns);
    let writes: Vec<&Operation> = since.filter(|each| is_write(each)).collect();
    if let Some(write) = still_failing(&writes, history.rules.writes_within_ns) {
        let (op, answer) = (write.op.clone(), write.answer.clone());
        findings.blame(Stuck::Write { healed_ns, called_ns: write.called_ns, op, answer });
    }
    findings.looked(Check::Liveness, 1);
    let drained_ns = history.drained_ns;
    let late = healed_ns.saturating_add(history.rules.drained_within_ns);
    if drained_ns.is_none_or(|drained_ns| drained_ns > late) {
        findings.blame(Stuck::NotDrained { healed_ns, drained_ns });
    }
}

#[cfg(test)]
#[path = "l1_liveness_tests.rs"]
mod tests;
