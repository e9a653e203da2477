//! The groups of a cluster together: all have the members of the first one, and their leaders are
//! spread over the nodes.
//!
//! Not here: how members change (`membership.rs`).
//! Invariant: what is followed was committed before the look, and a node that left the first group
//! never comes back to it: so whoever leads, and however late it acts, no group takes in a node that
//! the cluster has lost, for longer than until the next look.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::consensus::Consensus;

use crate::cluster::membership::{become_like, hand_over};
use crate::cluster::watch::{membership_of, voters};
use crate::event::{lock, unless, within};
use crate::raft::types::Membership;
use crate::replica::Replica;
use crate::shared::Shared;
use crate::world::World;

/// How often a leader compares its group with the first.
const LOOK_MS: u64 = 1_000;
/// A look may take this long: a new node catches up in several.
const LOOK_WITHIN: Duration = Duration::from_secs(10);
/// The first group's members are asked for this long.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// Looks in a row without an answer of the first group after which a leader gives way. It may be no
/// member there any more, and then nobody tells it.
const BLIND_LOOKS_MAX: u32 = 3;
/// A leader stays at least this long before it gives way for balance.
const LED_MIN: Duration = Duration::from_secs(10);

/// Has the group at `place` follow the first, while this node leads it, until it stops.
pub(crate) async fn run<W: World>(groups: Arc<[Arc<Shared<W>>]>, place: usize) {
    let shared = &groups[place];
    let mut blind_looks = 0;
    let pause = Duration::from_millis(LOOK_MS);
    while unless(&shared.stop, shared.runtime.sleep(pause)).await.is_some() {
        if !shared.role.leading() {
            blind_looks = 0;
            continue;
        }
        let look = within(&*shared.runtime, LOOK_WITHIN, look(&groups, place));
        match unless(&shared.stop, look).await {
            None => return,
            Some(Some(Seen::Nothing)) => blind_looks += 1,
            // It took too long: a new node has much to catch up with.
            Some(Some(Seen::Members) | None) => blind_looks = 0,
        }
        if blind_looks >= BLIND_LOOKS_MAX {
            blind_looks = 0;
            let heard = trusted(shared);
            // By chance: another may be no member either.
            let place = shared.runtime.random().checked_rem(heard.len() as u64);
            let Some(to) = place.map(|place| heard[place as usize]) else { continue };
            tracing::info!(
                group = %shared.options.group,
                %to,
                "transferring leadership: the current membership is unknown"
            );
            hand_over(shared, to).await;
        }
    }
}

enum Seen {
    /// The first group did not answer.
    Nothing,
    Members,
}

async fn look<W: World>(groups: &Arc<[Arc<Shared<W>>]>, place: usize) -> Seen {
    let (first, shared) = (&groups[0], &groups[place]);
    let asked = Replica { shared: first.clone(), groups: groups.clone() };
    if asked.barrier(ASK_WITHIN).await.is_err() {
        return Seen::Nothing;
    }
    let applied = lock(&first.book).meta().last_membership;
    let wanted = applied.membership();
    if wanted.get_joint_config().len() > 1 {
        // A change is under way.
        return Seen::Members;
    }
    if is_like(membership_of(shared).membership(), wanted) {
        balance(groups, place).await;
    } else if let Err(error) = become_like(shared, wanted).await {
        let group = shared.options.group;
        tracing::debug!(
            %group,
            ?error,
            "the membership does not match that of the first group yet"
        );
    }
    Seen::Members
}

/// Whether both have the same voters, learners and addresses.
fn is_like(own: &Membership, wanted: &Membership) -> bool {
    own.get_joint_config() == wanted.get_joint_config() && own.nodes().eq(wanted.nodes())
}

/// Voters that answered this node lately, with clocks that may lead.
fn trusted<W: World>(shared: &Shared<W>) -> Vec<NodeId> {
    let me = (shared.options.node, shared.runtime.wall_ms());
    let (all, now) = (voters(shared), shared.runtime.elapsed());
    let off_ms_max = shared.options.clock_off_ms_max;
    let is_trusted = |voter: &NodeId| shared.steering.trusts(*voter, me, &all, now, off_ms_max);
    all.iter().copied().filter(is_trusted).collect()
}

/// Hands the group to the voter that leads the fewest groups, if this node leads two more than that.
/// One at a time: the last of those that this node leads.
async fn balance<W: World>(groups: &[Arc<Shared<W>>], place: usize) {
    let shared = &groups[place];
    let led_for = shared.runtime.elapsed().saturating_sub(shared.role.get().since);
    if led_for < LED_MIN || groups[place + 1..].iter().any(|later| later.role.leading()) {
        return;
    }
    let leaders: Vec<_> = groups.iter().map(|group| group.role.get().leader).collect();
    let led = |node: NodeId| leaders.iter().filter(|leader| **leader == Some(node)).count();
    let least = trusted(shared).into_iter().min_by_key(|voter| (led(*voter), *voter));
    let Some(to) = least else { return };
    if led(to) + 2 <= led(shared.options.node) {
        tracing::info!(
            group = %shared.options.group,
            %to,
            "transferring leadership to a node that leads fewer groups"
        );
        hand_over(shared, to).await;
    }
}
