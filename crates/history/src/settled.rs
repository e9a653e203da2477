//! What became of operations whose answers were lost, as the log tells it.
//!
//! Not here: reserves, whose requests nobody can tell apart; `Arranged::perhaps_held` looks for what
//! they held.
//! No false alarm: only operations whose name no other operation has. The log has all that was done
//! while anybody looked (`History::applied`), so that what does not stand there was never done. When
//! it was done is known in log time; in true time only that it was asked before.

use crate::applied::{AppliedIndex, Content, answer_of, asks_for, name_of};
use crate::event::{Answer, History, Op, Operation};

/// Names of operations that nobody heard to be done, and that no other operation has; ascending.
pub fn own_names(operations: &[Operation]) -> Vec<Content> {
    use Answer::{Forbidden, NotDone, Unauthorized, Unknown};
    let unheard = operations
        .iter()
        .filter(|each| matches!(each.answer, Unknown | NotDone | Unauthorized | Forbidden));
    let mut names: Vec<(Content, u32)> =
        unheard.filter_map(|each| Some((name_of(&each.op)?, 0))).collect();
    names.sort_unstable();
    names.dedup();
    for name in operations.iter().filter_map(|each| name_of(&each.op)) {
        if let Ok(at) = names.binary_search_by_key(&name, |(name, _)| *name) {
            names[at].1 += 1;
        }
    }
    names.into_iter().filter(|(_, times)| *times == 1).map(|(name, _)| name).collect()
}

/// Operations of unknown outcome that the log settles, by their places, with the answers that they
/// would have had. What was done has no end in true time: `answered_ns` is the largest number.
pub fn settle(
    history: &History,
    applied: &AppliedIndex,
    own_names: &[Content],
) -> Vec<(usize, Operation)> {
    if history.applied.is_empty() {
        return Vec::new();
    }
    let unknown = history.operations.iter().enumerate();
    let unknown = unknown.filter(|(_, operation)| operation.answer == Answer::Unknown);
    let settled = unknown.filter_map(|(at, operation)| {
        let name = name_of(&operation.op).filter(|name| own_names.binary_search(name).is_ok())?;
        let asked =
            |place: &usize| asks_for(&history.applied[*place].request.command, &operation.op);
        let mut places = applied.find(name).filter(asked);
        let settled = match (places.next(), places.next()) {
            // Not every run writes the numbers of tokens into their names.
            (None, _) if matches!(operation.op, Op::Mint { .. } | Op::Revoke { .. }) => {
                return None;
            }
            (None, _) => Operation { answer: Answer::NotDone, ..operation.clone() },
            (Some(place), None) => {
                let done = &history.applied[place];
                Operation {
                    answer: answer_of(&operation.op, &done.answer),
                    answered_ns: u64::MAX,
                    log_low: done.log_time,
                    log_high: done.log_time,
                    ..operation.clone()
                }
            }
            (Some(_), Some(_)) => return None, // Done twice, which is for others to say.
        };
        Some((at, settled))
    });
    settled.collect()
}
