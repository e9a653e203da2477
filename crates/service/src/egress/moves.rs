//! Starts and cancels an operator's move of an address to a standby.
//!
//! Not here: advancing it, and moves that a drain starts (crate `duties`).

use core::net::Ipv4Addr;

use bessemer_duties::egress_moves::Situation;
use bessemer_model::egress::{AddressMove, MoveCause, MoveStage};
use bessemer_model::message::shortened;
use bessemer_model::{AuditClass, EgressCommand, Rejection, RunnerId};

use super::apply::Step;
use super::listed;
use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// Proposals for one request. One has no effect if another change of the moves precedes it.
const PROPOSALS_MAX: usize = 32;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MoveEgress {
    /// To this runner, or to the best standby.
    Start(Option<RunnerId>),
    Cancel,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressMoved {
    pub holder: Option<RunnerId>,
    /// `None` if the address stays where it is.
    pub moving_to: Option<RunnerId>,
    pub warnings: Vec<String>,
}

impl Service {
    /// Returns once the move is recorded. For operators. Rejects: `EgressAddressMissing`,
    /// `SettingInvalid`.
    pub async fn move_egress(
        &self,
        caller: &Caller,
        address: Ipv4Addr,
        request: MoveEgress,
    ) -> Result<EgressMoved, ServiceError> {
        caller.may_operate()?;
        let change = Change::new(AuditClass::Cluster, "move_egress", address);
        let change = match &request {
            MoveEgress::Start(to) => change.with("to", to.as_ref()),
            MoveEgress::Cancel => change.with("cancel", Some(true)),
        };
        self.audited(caller, change, self.record_move(address, request)).await
    }

    async fn record_move(
        &self,
        address: Ipv4Addr,
        mut request: MoveEgress,
    ) -> Result<EgressMoved, ServiceError> {
        let mut groups = Vec::new();
        for group in self.groups.all() {
            self.catch_up(group, Freshness::Current).await?;
            groups.push(group.consensus.clone());
        }
        for _ in 0..PROPOSALS_MAX {
            let found = Situation::read(&groups, Some(address))?;
            let wanted = wanted(&found, address, &request)?;
            if wanted.as_ref() == found.moves().by_address.get(&address) {
                return Ok(result(&found, address));
            }
            let mut moves = found.moves().clone();
            moves.version += 1;
            moves.by_address.remove(&address);
            if let Some(wanted) = wanted {
                // If the move is over before the next read, it must not start another.
                request = MoveEgress::Start(Some(wanted.to.clone()));
                moves.by_address.insert(address, wanted);
            }
            let step = Step::of_cluster(0, &EgressCommand::SetMoves(moves));
            self.propose_steps(vec![step], None).await?;
        }
        Err(ServiceError::Unknown)
    }
}

/// The address's move as the request leaves it.
fn wanted(
    found: &Situation,
    address: Ipv4Addr,
    request: &MoveEgress,
) -> Result<Option<AddressMove>, Rejection> {
    if !found.is_assigned(address) {
        return Err(Rejection::EgressAddressMissing { address });
    }
    let (recorded, holder) = (found.moves().by_address.get(&address), found.holder(address));
    let active = recorded.filter(|one| Some(&one.from) == holder);
    let (stays, named) = match request {
        MoveEgress::Start(to) => (to.is_some() && to.as_ref() == holder, to.as_ref()),
        MoveEgress::Cancel => (true, None),
    };
    let why = match (active, holder) {
        (None, _) if stays => return Ok(recorded.cloned()),
        (Some(one), _) if !stays && named.is_none_or(|to| *to == one.to) => {
            return Ok(Some(AddressMove { cause: MoveCause::Request, ..one.clone() }));
        }
        (Some(AddressMove { to, stage: MoveStage::HandingOver, .. }), _) => {
            format!(
                "{address} is already being handed over to runner {to}. Move it again afterwards"
            )
        }
        (Some(AddressMove { from, .. }), _) if stays && found.is_drained(from) => format!(
            "{address} is moving because runner {from} is drained. End the drain with `bessemer \
             runner undrain`"
        ),
        (Some(_), _) if stays => return Ok(None),
        (_, Some(from)) => {
            let (from, to) = (from.clone(), target(found, address, named)?.clone());
            let stage = MoveStage::AwaitingTasks;
            return Ok(Some(AddressMove { from, to, cause: MoveCause::Request, stage }));
        }
        (_, None) => format!(
            "{address} cannot move: no live runner holds it, or it is a NAT gateway's. See \
             `bessemer egress list`"
        ),
    };
    Err(Rejection::setting(why))
}

fn target<'a>(
    found: &'a Situation,
    address: Ipv4Addr,
    named: Option<&RunnerId>,
) -> Result<&'a RunnerId, Rejection> {
    let standbys = found.standbys(address);
    let chosen = standbys.iter().copied().find(|standby| match named {
        Some(named) => named == *standby,
        None => found.is_substitute(address, standby),
    });
    chosen.ok_or_else(|| {
        Rejection::setting(match named {
            _ if standbys.is_empty() => format!(
                "{address} has no standby that is live, healthy and not drained. Add it to another \
                 machine's egress_addresses, or see `bessemer egress list`"
            ),
            Some(named) => format!(
                "Runner {:?} is drained, or is not a standby of {address}. Choose from: {}",
                shortened(named.as_str()),
                listed(&standbys)
            ),
            None => format!(
                "No standby of {address} can take over both its holder's tasks and its push \
                 deliveries. To move it anyway, name one of: {}",
                listed(&standbys)
            ),
        })
    })
}

fn result(found: &Situation, address: Ipv4Addr) -> EgressMoved {
    let holder = found.holder(address);
    let active = found.moves().by_address.get(&address).filter(|one| Some(&one.from) == holder);
    let mut warnings = Vec::new();
    if let Some(AddressMove { to, .. }) = active {
        if found.stops_pushes(address, to) {
            warnings.push(format!(
                "Runner {to} is not a node, so push deliveries that need {address} will wait"
            ));
        }
        let pools = found.lost_pools(address, to);
        if !pools.is_empty() {
            warnings.push(format!(
                "Tasks that need {address} will wait in the pools that runner {to} cannot serve: {}",
                listed(pools)
            ));
        }
    }
    EgressMoved { holder: holder.cloned(), moving_to: active.map(|one| one.to.clone()), warnings }
}
