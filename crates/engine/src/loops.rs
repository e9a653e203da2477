//! Refuses settings that would pass messages or tasks around in a circle.
//!
//! Invariant: the stored settings have no loop, so a new one passes through what is being changed.

use std::collections::BTreeMap;

use bessemer_model::Rejection;
use bessemer_model::limits::DOWNSTREAM_MAX;

use crate::fault::{Fault, Refusal};

/// Searches from `start`, which is to have these `targets`. `targets_of` reads those of any other.
/// Rejects: `DeliveryLoop`, and `SettingInvalid` beyond `DOWNSTREAM_MAX`.
pub(crate) fn check(
    start: &str,
    targets: Vec<Box<str>>,
    targets_of: impl Fn(&str) -> Result<Vec<Box<str>>, Fault>,
) -> Result<(), Refusal> {
    let mut reached_from: BTreeMap<Box<str>, Box<str>> = BTreeMap::new();
    let mut pending = vec![(Box::<str>::from(start), targets)];
    while let Some((from, targets)) = pending.pop() {
        for target in targets {
            if *target == *start {
                let back = std::iter::successors(Some(&from), |name| reached_from.get(*name));
                let mut path: Vec<Box<str>> = back.cloned().collect();
                path.reverse();
                path.push(target);
                return Err(Rejection::DeliveryLoop { path }.into());
            }
            if reached_from.contains_key(&target) {
                continue;
            }
            if reached_from.len() == DOWNSTREAM_MAX {
                let why = format!("{start} would lead to more than {DOWNSTREAM_MAX} destinations");
                return Err(Rejection::setting(why).into());
            }
            reached_from.insert(target.clone(), from.clone());
            let next = targets_of(&target)?;
            pending.push((target, next));
        }
    }
    Ok(())
}
