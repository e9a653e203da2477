//! Proof that faults fired: read from what was hurt, never from who hurt it.
//!
//! Not here: judging. A run that hurt nothing proves nothing by its silence.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_history::event::{History, Op, Uid};

use crate::cluster::Cluster;
use crate::world::state::StateCounters;

/// Names of what happened, and how often.
pub type Proofs = BTreeMap<&'static str, u64>;

/// What runs of so many seeds in a row as there are faults show for certain: each is in one's plan.
const CERTAIN: [&str; 39] = [
    "answers lost",
    "bits flipped",
    "checkpoints",
    "clocks drifting",
    "commands that came twice",
    "damaged rows read",
    "disks slow",
    "leaderships handed over",
    "log without room",
    "memberships changed",
    "messages delayed",
    "messages late",
    "messages lost",
    "messages overtaken",
    "messages stalled",
    "messages stalled by a bridge",
    "messages stalled by a flapping link",
    "messages stalled by a partition",
    "messages stalled by a ring",
    "messages stalled by isolation",
    "messages stalled one way",
    "power lost in a call",
    "processes held back",
    "reads failed",
    "requests sent again",
    "same outcomes",
    "same rows",
    "snapshots installed",
    "starts on an empty disk",
    "starts on an older disk",
    "state invariants",
    "state without room",
    "streams broken by a bad link",
    "streams reset",
    "syncs failed",
    "terms with a leader",
    "upgrades in busy entries",
    "wall clocks off",
    "writes lost with power",
];

/// What a hundred runs show as well.
const CERTAIN_IN_MANY: [&str; 3] = ["whole logs", "workers found again", "writes torn"];

/// What five hundred runs show of security: few have it and also lose an attempt.
pub const OF_SECURITY: [&str; 8] = [
    "changes audited",
    "posts of attempts",
    "posts of ended attempts rejected",
    "posts of superseded attempts rejected",
    "secrets given to jobs",
    "secrets re-encrypted",
    "tokens revoked",
    "tokens still valid",
];

/// What five hundred runs show of push queues, alerts, redrive and chains.
pub const OF_PUSH: [&str; 19] = [
    "alerts fired",
    "chains completed",
    "chains failed",
    "dead letters redriven",
    "failed pushes kept in their queue",
    "failed pushes redriven",
    "jobs checked",
    "multicast messages checked",
    "posts after a subscriber's removal",
    "pushes acknowledged after a 202",
    "pushes answered with Retry-After",
    "pushes delivered by a 202",
    "pushes in key order",
    "pushes left in the error queue",
    "pushes repeated after a success",
    "pushes that hung",
    "pushes to added subscribers",
    "unicast messages checked",
    "webhook ids repeated in a retry",
];

/// What a hundred runs show of FIFO groups, deduplication, priorities, waits and move tasks.
pub const OF_ORDERING: [&str; 10] = [
    "FIFO groups took turns",
    "FIFO heads in order",
    "FIFO runs in order",
    "duplicates dropped",
    "messages traced to the log",
    "move tasks completed",
    "priorities in order",
    "receive attempts repeated",
    "redeliveries after a holder",
    "waits on several queues woken",
];

/// What a hundred runs show of task limits, unique tasks, retries, task groups and durable steps.
pub const OF_FLOW: [&str; 74] = [
    "keys took turns across functions",
    "native tasks placed",
    "shared slots filled",
    "tasks run apart",
    "backoffs doubled",
    "callbacks after a retry",
    "groups retried",
    "callbacks skipped after a failure",
    "tasks expired",
    "lost tasks aborted",
    "successors created",
    "successors rejected",
    "retries submitted by tasks",
    "parts repeated",
    "references cancelled",
    "tasks refused by a restricted pool",
    "tasks started after a move",
    "tasks started on an older revision",
    "tasks started on workers",
    "tasks kept from a wrong runner",
    "tasks kept from a paused version",
    "tasks started on capturing workers",
    "deploys locked out",
    "deploys that lost their lock",
    "groups without a callback",
    "shared limits reached",
    "debts of shared limits",
    "once values of deleted tasks",
    "failures kept longer than successes",
    "failed tries deleted with their success",
    "key limits reached",
    "key rates reached",
    "members added after sealing",
    "permits of lost runners",
    "rates reached",
    "resources of another application",
    "batches filled",
    "batch limits reached",
    "neighbors of a crash in a batch",
    "runners' cores filled",
    "runners' devices filled",
    "runners' memory filled",
    "schedule names in use",
    "successors of unique tasks",
    "unique tasks replaced",
    "unique tasks returned",
    "journals dropped by a fresh retry",
    "second signals ignored",
    "signals after the timeout",
    "signals before their wait",
    "signals during their wait",
    "signals just before the timeout",
    "signals to ended runs",
    "sleeps ended",
    "stream items sent again",
    "streams restarted",
    "streams with a gap",
    "stale steps rejected",
    "steps kept after a lost runner",
    "steps kept for a retry",
    "steps rejected after an open wait",
    "waiting tasks cancelled",
    "waits ended before the suspension",
    "waits ended by children",
    "waits timed out",
    "late jobs superseded",
    "late outbox rows superseded",
    "unique runs of a schedule",
    "running jobs superseded",
    "suspended jobs superseded",
    "descendants superseded",
    "unfit jobs run again",
    "hooks of cancelled jobs",
    "hooks of failed jobs",
];

/// What runs show of assigning ahead: the first `AHEAD_CERTAIN` as `CERTAIN`, and the others in a hundred.
pub const OF_AHEAD: [&str; 6] = [
    "tasks assigned ahead",
    "tasks started after waiting on a worker",
    "tasks returned",
    "returns repeated after a new assignment",
    "tasks cancelled while they waited on a worker",
    "tasks returned by a drain",
];
const AHEAD_CERTAIN: usize = 4;

/// What a thousand runs show of egress.
pub const OF_EGRESS: [&str; 8] = [
    "addresses handed over",
    "addresses moved after a failure",
    "addresses moved after a lease",
    "addresses used by both projects",
    "attempts evicted",
    "attempts of restricted projects",
    "egress settled",
    "sources checked after a confirmation",
];

/// What a hundred runs show of warm instances.
pub const OF_INSTANCES: [&str; 4] = [
    "instances reused",
    "no instance left",
    "stale instances stopped",
    "standby instances started",
];

/// What never happened in `runs` in a row, though it does for certain in so many.
pub fn missing(all: &Proofs, runs: u64) -> Vec<&'static str> {
    let rare =
        CERTAIN_IN_MANY.iter().chain(&OF_ORDERING).chain(&OF_INSTANCES).filter(|_| runs >= 100);
    let rare = rare.chain(OF_FLOW.iter().filter(|_| runs >= 100));
    let rare = rare.chain(OF_SECURITY.iter().chain(&OF_PUSH).filter(|_| runs >= 500));
    let rare = rare.chain(OF_EGRESS.iter().filter(|_| runs >= 1_000));
    let rare = rare.chain(if runs >= 100 { &OF_AHEAD[..] } else { &OF_AHEAD[..AHEAD_CERTAIN] });
    let happened = |name: &str| all.get(name).is_some_and(|times| *times > 0);
    CERTAIN.iter().chain(rare).copied().filter(|name| !happened(name)).collect()
}

/// Adds what another run showed.
pub fn add(all: &mut Proofs, more: &Proofs) {
    for (name, times) in more {
        *all.entry(name).or_default() += times;
    }
}

/// What network, machines and processes went through, with those that are gone.
pub fn of_faults(cluster: &Cluster) -> Proofs {
    let (net, seen) = (cluster.net.counters(), cluster.witness.seen());
    let fell = cluster.accidents().iter().filter(|accident| accident.expected).count() as u64;
    let mut proofs = BTreeMap::from([
        ("connects", net.connects),
        ("connects failed", net.connects_failed),
        ("messages", net.messages),
        ("messages stalled", net.stalled),
        ("messages lost", net.lost),
        ("messages late", net.late),
        ("messages overtaken", net.overtaken),
        ("streams reset", net.resets),
        ("commands that came twice", cluster.record.doubled()),
        ("answers lost", cluster.doors.answers_lost()),
        ("answers repeated", cluster.record.answered_again()),
        ("processes ended by a fault", fell),
        ("processes held back", seen.pauses),
        ("disks slow", seen.slow_calls),
        ("wall clocks off", seen.wall_off),
        ("clocks drifting", seen.drifts),
        ("leaderships handed over", seen.transfers),
        ("workers found again", cluster.workers_found()),
    ]);
    proofs.extend(cluster.net.troubled());
    for (disk, states) in cluster.storage() {
        let disk = disk.counters();
        let count = |of: fn(StateCounters) -> u64| {
            states.iter().map(|state| of(state.counters())).sum::<u64>()
        };
        for (name, count) in [
            ("syncs", disk.syncs),
            ("syncs failed", disk.failed_syncs),
            ("reads failed", disk.failed_reads),
            ("power lost in a call", disk.halfway),
            ("writes lost with power", disk.lost),
            ("writes torn", disk.torn),
            ("log without room", disk.full),
            ("state without room", disk.state_full),
            ("bits flipped", disk.flips),
            ("starts on an older disk", disk.set_back),
            ("starts on an empty disk", disk.emptied),
            ("damaged rows read", count(|state| state.rotten)),
            ("snapshots refused", count(|state| state.refused)),
            ("checkpoints", count(|state| state.checkpoints)),
            ("snapshots installed", count(|state| state.installs)),
            ("snapshots resumed", count(|state| state.resumed)),
        ] {
            *proofs.entry(name).or_default() += count;
        }
    }
    proofs
}

/// What the record tells: elections, memberships, requests that were sent again.
pub fn of_history(history: &History) -> Proofs {
    let leaders = history.sightings.iter().filter(|sighting| sighting.leads);
    let terms: BTreeSet<u64> = leaders.map(|sighting| sighting.term).collect();
    let memberships: BTreeSet<_> =
        history.sightings.iter().map(|sighting| &sighting.members).collect();
    let (mut sent, mut again) = (BTreeSet::<Uid>::new(), 0);
    for operation in &history.operations {
        if let Op::Post { uids, keyed: true, .. } = &operation.op {
            again += u64::from(!sent.insert(uids[0]));
        }
    }
    BTreeMap::from([
        ("terms with a leader", terms.len() as u64),
        // The first is none, before a node knows any; the second is the one it begins with.
        ("memberships changed", (memberships.len() as u64).saturating_sub(2)),
        ("requests sent again", again),
        ("upgrades in busy entries", crate::upgrade::in_busy_entries(&history.applied)),
    ])
}
