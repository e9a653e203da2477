//! What goes wrong, when: a few kinds of faults per run, drawn from the seed, one after another
//! and at the same time; then everything is healed.
//!
//! Not here: how a fault begins and passes (`faults/begin.rs`, `faults/links.rs`), how it works
//! (`world`, `cluster`). Faults that would break what the design promises to tolerate only from a
//! majority are held back: at most a minority loses its disk's word, while any number may lose power.
//! Disks that were harmed stay so until their node is replaced.

mod begin;
pub(crate) mod links;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::runtime::{BLOCKING_NS, ClockChange};
use crate::seed::Rng;

use begin::{Lasting, begin, can_begin};

/// Chance that a plan has a scene among its kinds, in a million: one lasts as long as ten faults.
const SCENES_PER_MILLION: u32 = 40_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    KillOne,
    KillAll,
    /// A clean stop, as for an upgrade.
    Stop,
    /// Power fails in the middle of some call to the disk.
    PowerInCall,
    /// Every sync fails: the process must end at the first.
    SyncFails,
    /// One machine alone.
    Isolate,
    /// Two sides.
    Part,
    /// One direction of one link.
    OneWay,
    /// One link, cut and healed again and again.
    Flap,
    SlowLink,
    /// Streams break at random.
    BadLink,
    SlowDisk,
    /// No new segment of the log fits on the disk.
    DiskLow,
    /// Others fill the disk to the last byte: the process must end, and comes back when there is room.
    DiskFull,
    /// The process stands still.
    Pause,
    WallJump,
    Drift,
    Transfer,
    /// A snapshot now, whatever else happens.
    Snapshot,
    /// A new node joins, or takes the place of another; or one leaves.
    Membership,
    /// The streams that carry commands to the leader break.
    DropForward,
    /// A link delivers late what its sender gave up and sends again elsewhere: messages twice,
    /// and out of order between streams.
    Late,
    /// Two sides, and one node that both can reach.
    Bridge,
    /// Each node reaches its two neighbors alone. Of three, each has all for neighbors.
    Ring,
    /// The wall clock jumps to and fro.
    Strobe,
    /// Leadership is handed on and on.
    TransferStorm,
    /// Some reads of the disk fail: the process must end, or do without.
    ReadFails,
    /// Answers get lost on their way to clients.
    LoseAnswers,
    /// Bits of the state turn over, and of the snapshot that lies in the same files.
    RottenState,
    /// Bits of a log turn over while its node is off.
    Flip,
    /// A node comes back on empty disks, under its old id.
    Wipe,
    /// A node comes back on a copy of its disks from earlier.
    OldCopy,
    // Scenes: see `scenes.rs`.
    OtherMajority,
    ForgottenVote,
    StaleMember,
    LearnerMajority,
}

impl Fault {
    /// What plans by chance draw from: all but scenes.
    pub const ALL: [Fault; 32] = [
        Fault::KillOne,
        Fault::KillAll,
        Fault::Stop,
        Fault::PowerInCall,
        Fault::SyncFails,
        Fault::Isolate,
        Fault::Part,
        Fault::OneWay,
        Fault::Flap,
        Fault::SlowLink,
        Fault::BadLink,
        Fault::SlowDisk,
        Fault::DiskLow,
        Fault::DiskFull,
        Fault::Pause,
        Fault::WallJump,
        Fault::Drift,
        Fault::Transfer,
        Fault::Snapshot,
        Fault::Membership,
        Fault::DropForward,
        Fault::Late,
        Fault::Bridge,
        Fault::Ring,
        Fault::Strobe,
        Fault::TransferStorm,
        Fault::ReadFails,
        Fault::LoseAnswers,
        Fault::RottenState,
        Fault::Flip,
        Fault::Wipe,
        Fault::OldCopy,
    ];

    pub const SCENES: [Fault; 4] =
        [Fault::OtherMajority, Fault::ForgottenVote, Fault::StaleMember, Fault::LearnerMajority];

    /// By the name that `Debug` gives it; letters of either case.
    pub fn named(name: &str) -> Option<Fault> {
        Fault::ALL
            .into_iter()
            .chain(Fault::SCENES)
            .find(|fault| format!("{fault:?}").eq_ignore_ascii_case(name))
    }

    /// The cluster may have other members afterwards.
    pub fn changes_members(self) -> bool {
        matches!(
            self,
            Fault::Membership
                | Fault::RottenState
                | Fault::Flip
                | Fault::Wipe
                | Fault::OldCopy
                | Fault::OtherMajority
                | Fault::StaleMember
                | Fault::LearnerMajority
        )
    }

    /// A random choice of up to six: runs with few kinds reach deeper than runs with all. So many
    /// seeds in a row as there are kinds have each kind at least once; scenes are rare.
    pub fn some(seed: u64, rng: &mut Rng) -> Vec<Fault> {
        let own = Fault::ALL[(seed % Fault::ALL.len() as u64) as usize];
        let mut others: Vec<Fault> = Fault::ALL.into_iter().filter(|fault| *fault != own).collect();
        rng.shuffle(&mut others);
        others.truncate(rng.below(6) as usize);
        others.push(own);
        if rng.chance(SCENES_PER_MILLION) {
            others.push(*rng.pick(&Fault::SCENES));
        }
        others.sort();
        others
    }
}

/// What happened, and how many faults were drawn for it: some find nothing to hurt.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Happened {
    pub faults: BTreeMap<Fault, u64>,
    pub drawn: u64,
}

/// Makes faults of `kinds` happen until `until`, but for those whose number (0 is the first) is in
/// `skip`.
pub async fn run(
    cluster: &Cluster,
    kinds: &[Fault],
    skip: &BTreeSet<u64>,
    until: Duration,
    rng: &mut Rng,
) -> Happened {
    let (mut happened, lasting) = (Happened::default(), Lasting::default());
    for number in 0.. {
        // Now and then a burst, now and then peace.
        let pause_ms = if rng.chance(300_000) { rng.below(50) } else { rng.between(100, 3_000) };
        cluster.sim.sleep(Duration::from_millis(pause_ms)).await;
        if cluster.sim.now() >= until {
            break;
        }
        if kinds.is_empty() {
            continue;
        }
        let fault = *rng.pick(kinds);
        let mut own_rng = rng.fork();
        happened.drawn = number + 1;
        let one = *own_rng.pick(&cluster.nodes());
        if skip.contains(&number) || !can_begin(cluster, fault, one) {
            continue;
        }
        cluster.sim.note(format_args!("fault {number} {fault:?}"));
        *happened.faults.entry(fault).or_default() += 1;
        // Some last long enough for others to purge what the victim lacks.
        let longest_ms = if own_rng.chance(200_000) { 15_000 } else { 4_000 };
        let length = Duration::from_millis(own_rng.between(50, longest_ms));
        // None outlasts the heal.
        let length = length.min(until - cluster.sim.now());
        begin(cluster, &lasting, (fault, one), length, &mut own_rng).await;
    }
    happened
}

/// Ends every fault: links, disks and clocks are right again, and all machines on.
pub fn heal(cluster: &Cluster) {
    reach(cluster);
    for node in cluster.nodes() {
        cluster.sim.change_clock(node, ClockChange::SetRight);
    }
}

/// Ends every fault but those of clocks.
fn reach(cluster: &Cluster) {
    cluster.sim.note(format_args!("heal"));
    cluster.net.heal_all();
    cluster.doors.lose_answers(0);
    for node in cluster.nodes() {
        cluster.set_blocking_ns(node, BLOCKING_NS);
        let disk = cluster.disk(node);
        disk.leave_free(None);
        disk.works_again();
        if let Some(life) = cluster.life(node) {
            cluster.sim.set_paused(life, false);
        }
    }
    cluster.start_all_soon();
}
