//! Decides when a move starts, advances and ends. It does no I/O.

use core::net::Ipv4Addr;
use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_model::RunnerId;
use bessemer_model::egress::{AddressMove, AddressMoves, MoveCause, MoveStage};

use super::Situation;

/// How long a move waits for push requests. Those of other holders count too, and may never end.
pub(super) const PUSH_WAIT: Duration = Duration::from_secs(30);
/// How long a drained holder keeps an address from a standby that got it and gave it back.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(300);

/// Timers, by the runtime's `elapsed`. A new leader starts without them.
#[derive(Default)]
pub(super) struct Stages {
    awaits_pushes_since: BTreeMap<Ipv4Addr, Duration>,
    /// Recent handovers by runners that are still drained, by address, source and target.
    handed_over_at: BTreeMap<(Ipv4Addr, RunnerId, RunnerId), Duration>,
}

impl Stages {
    /// What to propose, by group number.
    pub fn changes(&mut self, found: &Situation, now: Duration) -> Vec<(usize, AddressMoves)> {
        let present = found.moves();
        self.awaits_pushes_since.retain(|address, _| {
            present.by_address.get(address).is_some_and(|it| it.stage == MoveStage::AwaitingPushes)
        });
        self.handed_over_at
            .retain(|(_, from, _), at| found.is_drained(from) && now < *at + RETRY_PAUSE);
        let mut by_address = BTreeMap::new();
        for &address in found.holders.keys() {
            let next = match present.by_address.get(&address) {
                Some(one) => self
                    .next_stage(found, address, one, now)
                    .map(|stage| AddressMove { stage, ..one.clone() }),
                None => self.start(found, address),
            };
            let next = match next {
                Some(AddressMove { stage: MoveStage::HandingOver, .. }) => next,
                _ => leave_broken_path(found, address).or(next),
            };
            by_address.extend(next.map(|one| (address, one)));
        }
        // A backup can have a later state of another group than of group 0.
        let is_behind = found.moves.iter().any(|it| it != present && it.version >= present.version);
        if is_behind || by_address != present.by_address {
            return vec![(0, AddressMoves { version: present.version + 1, by_address })];
        }
        let outdated = (0..found.moves.len()).filter(|group| found.moves[*group] != *present);
        outdated.map(|group| (group, present.clone())).collect()
    }

    fn start(&self, found: &Situation, address: Ipv4Addr) -> Option<AddressMove> {
        let from = found.holder(address).filter(|holder| found.is_drained(holder))?.clone();
        let to = found.standbys(address).into_iter().find(|&to| {
            found.is_substitute(address, to)
                && !self.handed_over_at.contains_key(&(address, from.clone(), to.clone()))
        })?;
        Some(AddressMove {
            from,
            to: to.clone(),
            cause: MoveCause::Drain,
            stage: MoveStage::AwaitingTasks,
        })
    }

    /// `None` ends the move.
    fn next_stage(
        &mut self,
        found: &Situation,
        address: Ipv4Addr,
        AddressMove { from, to, cause, stage }: &AddressMove,
        now: Duration,
    ) -> Option<MoveStage> {
        if *stage == MoveStage::HandingOver {
            self.handed_over_at.insert((address, from.clone(), to.clone()), now);
        }
        if found.holder(address) != Some(from) {
            // A group with an outdated report would still place tasks there.
            return found.ready_on_source.contains(&address).then_some(*stage);
        }
        let is_unwanted =
            found.is_drained(to) || (*cause == MoveCause::Drain && !found.is_drained(from));
        if !found.can_hold(to, address) || (is_unwanted && *stage < MoveStage::HandingOver) {
            return None;
        }
        let used = found.uses.get(&address)?;
        if used.has_tasks || found.moves.iter().any(|copy| copy != found.moves()) {
            return Some(*stage);
        }
        let awaits_pushes = match stage {
            MoveStage::AwaitingTasks => from.is_of_node() && used.has_subscribers,
            MoveStage::AwaitingPushes => {
                let since = *self.awaits_pushes_since.entry(address).or_insert(now);
                used.has_pushes_in_flight && now < since + PUSH_WAIT
            }
            MoveStage::HandingOver => false,
        };
        Some(if awaits_pushes { MoveStage::AwaitingPushes } else { MoveStage::HandingOver })
    }
}

/// An immediate move, if the holder's path is broken and a standby's works.
fn leave_broken_path(found: &Situation, address: Ipv4Addr) -> Option<AddressMove> {
    let from = found.holder(address).filter(|it| found.has_broken_path(it, address))?.clone();
    let mut standbys = found.standbys(address);
    standbys.retain(|to| found.report(to, address).is_some_and(|it| it.has_working_path()));
    let to = standbys.into_iter().min_by_key(|to| !found.is_substitute(address, to))?.clone();
    Some(AddressMove { from, to, cause: MoveCause::BrokenPath, stage: MoveStage::HandingOver })
}
