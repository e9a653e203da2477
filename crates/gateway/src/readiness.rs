//! Whether requests sent to this node can succeed, as far as it knows itself.
//!
//! Not here: how it is told; the ops port and gRPC each have their way.

use bessemer_model::ClusterVersion;
use bessemer_seam::consensus::ClusterStatus;
use bessemer_seam::health::LogTimeOffset;
use bessemer_service::Service;

/// Entries the node may be behind and still be ready.
const LAG_ENTRIES_MAX: u64 = 10_000;

/// One check of readiness. A warning does not make the node unready.
pub(crate) struct Check {
    pub name: &'static str,
    pub ok: bool,
    pub fatal: bool,
    pub detail: String,
}

/// Whether no check failed that matters.
pub(crate) fn is_ready(checks: &[Check]) -> bool {
    checks.iter().all(|check| check.ok || !check.fatal)
}

/// Entries committed and not applied here.
fn lag(status: &ClusterStatus) -> u64 {
    status.committed.0.saturating_sub(status.applied.0)
}

pub(crate) fn checks(service: &Service) -> Vec<Check> {
    let statuses: Vec<ClusterStatus> = service.statuses().collect();
    // Of several groups the worst counts: the first one's, when all are well.
    let worst = |is_bad: fn(&ClusterStatus) -> bool| {
        statuses.iter().find(|status| is_bad(status)).unwrap_or(&statuses[0])
    };
    let leaderless = worst(|status| status.leader.is_none());
    let leader = match leaderless.leader {
        Some(node) => format!("node {node}, term {}", leaderless.term),
        None => "no known leader".to_owned(),
    };
    let has_majority = worst(|status| !status.has_majority).has_majority;
    let health = worst(|status| !status.health.is_healthy()).health;
    let offset = LogTimeOffset::worst(statuses.iter().map(|status| status.log_time_offset));
    let clock = worst(|status| status.clock_wrong);
    let lag = statuses.iter().map(lag).max().unwrap_or(0);
    let disk_low = worst(|status| status.disk_low).disk_low;
    let draining = service.draining();
    let version = service.cluster_version();
    let alone = "this node is the leader, but cannot reach a majority";
    let (ok, low) = (
        "ok",
        "free space is below the low-water mark: only requests that free space are accepted",
    );
    vec![
        Check { name: "leader", ok: leaderless.leader.is_some(), fatal: true, detail: leader },
        Check {
            name: "majority",
            ok: has_majority,
            fatal: true,
            detail: if has_majority { ok } else { alone }.to_owned(),
        },
        Check {
            name: "replication",
            ok: health.is_healthy(),
            fatal: true,
            detail: health.to_string(),
        },
        Check {
            name: "cluster_version",
            ok: version.is_served(),
            fatal: true,
            detail: format!(
                "{version}; the oldest served one is {}",
                ClusterVersion::OLDEST_SERVED
            ),
        },
        Check {
            name: "log_time",
            ok: !offset.is_excessive(),
            fatal: false,
            detail: offset.to_string(),
        },
        Check {
            name: "clock",
            ok: !clock.clock_wrong,
            fatal: false,
            detail: format!("{} ms offset from the clocks of a majority", clock.clock_off.0),
        },
        Check {
            name: "applied",
            ok: lag <= LAG_ENTRIES_MAX,
            fatal: true,
            detail: format!("{lag} entries behind"),
        },
        Check {
            name: "draining",
            ok: !draining,
            fatal: true,
            detail: if draining { "the node is shutting down" } else { "no" }.to_owned(),
        },
        Check {
            name: "disk",
            ok: !disk_low,
            fatal: false,
            detail: if disk_low { low } else { ok }.to_owned(),
        },
    ]
}
