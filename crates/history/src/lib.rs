//! The judge: recorded operations in, one verdict out.
//!
//! Not here: recording (`simulator`, `drill`), any code that is judged.

pub mod applied;
pub mod arranged;
pub mod checks;
pub mod event;
#[cfg(test)]
mod fixtures;
pub mod model;
pub mod oracle;
pub mod settled;
pub mod synthetic;
pub mod verdict;
pub mod work;

pub use event::History;
pub use verdict::{Check, Report, Summary, Verdict, Violation};

use applied::AppliedIndex;
use arranged::Arranged;
use event::{Answer, Op, Operation};
use verdict::Findings;

/// Judges one run.
///
/// `Report::verdict` is `Violation` when a promise was broken, `Unknown` when nothing was asked, or
/// more than 5 % of the operations are indeterminate, else `Valid`: the caller demands with
/// `Report::require` that checks had something to look at. A check that has nothing recorded to
/// judge by (no log, no sightings, no heal) has no opportunity.
///
/// Indeterminate is an operation whose answer is `Unknown`, and that the log does not settle; but
/// for reads, which change nothing; where the log was recorded, operations on messages, for they
/// stand in it or were never done; and in a run that was drained, posts, swaps and acks, since each
/// message was seen or is not there. Cost: n log n.
pub fn judge(history: &History) -> Report {
    judge_with(history, oracle::check)
}

/// As `judge`, for a history that was recorded from outside, without `History::applied`. A program
/// that calls only this links neither the oracle nor its model.
pub fn judge_without_log(history: &History) -> Report {
    judge_with(history, |_, _| ())
}

fn judge_with(history: &History, replay: fn(&History, &mut Findings)) -> Report {
    let applied = AppliedIndex::new(&history.applied);
    let own_names = settled::own_names(&history.operations);
    let settled = settled::settle(history, &applied, &own_names);
    let arranged = Arranged::new(history, applied, own_names, &settled);
    let mut findings = Findings::default();
    checks::all(&arranged, &mut findings);
    checks::of_work(history, &mut findings);
    replay(history, &mut findings);
    let info = arranged.operations.iter().filter(|each| is_info(history, each)).count();
    Report::new(findings, history.operations.len() as u64, info as u64)
}

/// Whether it stays unknown whether the operation was done.
fn is_info(history: &History, operation: &Operation) -> bool {
    let (logged, drained) = (!history.applied.is_empty(), history.drained_ns.is_some());
    let settled = match operation.op {
        Op::Look { .. } => true,
        Op::Post { .. } | Op::Swap { .. } | Op::Ack(_) => logged || drained,
        Op::Reserve { .. } | Op::Touch { .. } | Op::Release { .. } => logged,
        Op::Mint { .. } | Op::Revoke { .. } => false,
    };
    operation.answer == Answer::Unknown && !settled
}
