//! T5, no needless loss: a task fails as lost only if its runner confirmed the start, and a
//! disconnection kills no attempt within its grace.
//!
//! Source: P15.
//! No false alarm: an attempt that ends with its machine, or because its runner stops, does not
//! count as killed. A cancellation or a timeout has an outcome, so it does not count either.

use std::fmt;
use std::time::Duration;

use bessemer_model::TaskId;

use crate::event::History;
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NeedlessLoss {
    Unconfirmed { task: TaskId },
    KilledInGrace { task: TaskId, attempt: u32, left: Duration },
}

impl fmt::Display for NeedlessLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NeedlessLoss::Unconfirmed { task } => {
                write!(f, "task {task} failed as lost, but no runner confirmed its start")
            }
            NeedlessLoss::KilledInGrace { task, attempt, left } => {
                write!(
                    f,
                    "attempt {attempt} of task {task} was killed {left:?} before its grace ended"
                )
            }
        }
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let work = &history.work;
    findings.looked(Check::NoNeedlessLoss, (work.losses.len() + work.graces.len()) as u64);
    for loss in work.losses.iter().filter(|loss| !loss.was_confirmed) {
        findings.blame(NeedlessLoss::Unconfirmed { task: loss.task });
    }
    for grace in &work.graces {
        if let Some(at) = grace.killed_at.filter(|at| *at < grace.ends_at) {
            let (task, attempt, left) = (grace.task, grace.attempt, grace.ends_at - at);
            findings.blame(NeedlessLoss::KilledInGrace { task, attempt, left });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::*;
    use crate::work::{Grace, Loss};

    /// The grace ends in second 30.
    fn killed(second: Option<u64>) -> Story {
        let (mut story, ends_at) = (story(), Duration::from_secs(30));
        let killed_at = second.map(Duration::from_secs);
        story.history.work.graces.push(Grace { task: TaskId(1), attempt: 1, ends_at, killed_at });
        story
    }

    fn lost(was_confirmed: bool) -> Story {
        let mut story = story();
        story.history.work.losses.push(Loss { task: TaskId(1), was_confirmed });
        story
    }

    #[test]
    fn kept() {
        let cases = vec![
            ("it finishes", killed(None)),
            ("it is killed when the grace ends", killed(Some(30))),
            ("it is lost after a confirmed start", lost(true)),
        ];
        keeps(Check::NoNeedlessLoss, cases);
    }

    #[test]
    fn broken() {
        let cases = vec![
            ("it is killed with the lease", killed(Some(10))),
            ("it is killed just too early", killed(Some(29))),
            ("it is lost without a confirmed start", lost(false)),
        ];
        breaks(Check::NoNeedlessLoss, cases);
    }
}
