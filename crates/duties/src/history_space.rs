//! While this node leads, it deletes the oldest successful jobs before the disks fill up.
//!
//! Deleted rows free their space only after a compaction, so the deletion must begin well above the
//! low-water mark. The successes of a group may take as much space as is left above that mark, and
//! they need never leave more than `RESERVE_BYTES`.
//! Invariant: a trim that is late or repeated deletes nothing below the size that it names.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::{Fault, read, read_history};
use bessemer_model::{Command, ProjectId, Request, WorkCommand};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::health::{DiskSpace, GroupReport};
use bessemer_seam::kv::KvRead;
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, join_all, select};

use crate::PATIENCE;

const PERIOD: Duration = Duration::from_millis(500);
const RESERVE_BYTES: u64 = 1 << 30;
/// Each project keeps this much, so that callers can still read the newest results.
const PROJECT_BYTES_MIN: u64 = 16 << 20;
/// Deleted jobs count as still being on the disk for this many periods.
const RECLAIM_PERIODS: usize = 240;
/// Projects that are trimmed at the same time, and commands for each of them in one period.
const PROJECTS_MAX: usize = 16;
const TRIMS_MAX: usize = 50;
const PROJECTS_PER_PAGE: u32 = 1_000;

/// Runs for as long as its node does. `low_water_bytes` is this node's mark.
pub async fn trim_histories(
    group: Arc<dyn Consensus>,
    runtime: SharedRuntime,
    low_water_bytes: u64,
) {
    let (mut effects, mut totals) = (group.effects(|_| false), VecDeque::new());
    loop {
        if let Either::Left((None, _)) = select(effects.next(), runtime.sleep(PERIOD)).await {
            return;
        }
        let status = group.status();
        let is_leader = status.leader == Some(status.me);
        let disk = is_leader.then(|| deciding_disk(&group.report())).flatten();
        let room = disk
            .map(|it| if it.is_low { 0 } else { it.free_bytes.saturating_sub(low_water_bytes) });
        let Some(room) = room.filter(|room| *room < RESERVE_BYTES) else {
            totals.clear();
            continue;
        };
        // A state that cannot be read ends the node, and this with it.
        let Ok(sizes) = group.find(successes) else { return };
        totals.truncate(RECLAIM_PERIODS - 1);
        totals.push_front(sizes.iter().map(|(bytes, _)| bytes).sum::<u64>());
        let on_disk = totals.iter().copied().max().unwrap_or(0);
        let allowed = room + on_disk.saturating_sub(RESERVE_BYTES);
        let Some(max) = project_bytes_max(&Vec::from_iter(sizes.iter().map(|it| it.0)), allowed)
        else {
            continue;
        };
        let over = sizes.iter().take(PROJECTS_MAX).filter(|(bytes, _)| *bytes > max);
        join_all(Vec::from_iter(over.map(|(_, project)| trim(group.as_ref(), project, max)))).await;
    }
}

/// The fullest disk that would make every node refuse new work: the leader's, or that of the last
/// member that a majority needs. One follower's full disk is no reason to delete anything.
pub fn deciding_disk(report: &GroupReport) -> Option<DiskSpace> {
    let order = |disk: &DiskSpace| (!disk.is_low, disk.free_bytes);
    let mut disks = Vec::from_iter(report.members.iter().filter_map(|member| member.disk));
    disks.sort_by_key(order);
    let of_majority = disks.iter().rev().nth(report.members.len() / 2).or(disks.first()).copied();
    let leader = report.members.iter().find(|member| member.node == report.reported_by);
    of_majority.into_iter().chain(leader.and_then(|member| member.disk)).min_by_key(order)
}

/// The size of each project's successes, the largest first.
fn successes(view: &dyn KvRead) -> Result<Vec<(u64, ProjectId)>, Fault> {
    let mut sizes: Vec<(u64, ProjectId)> = Vec::new();
    loop {
        let previous = sizes.last().map_or("", |(_, project)| project.as_str());
        let page = read::list_projects(view, previous, PROJECTS_PER_PAGE)?;
        let is_last = page.len() < PROJECTS_PER_PAGE as usize;
        for project in page {
            sizes.push((read_history::load(view, &project.id)?.success_bytes, project.id));
        }
        if is_last {
            sizes.sort_by(|left, right| right.cmp(left));
            return Ok(sizes);
        }
    }
}

/// The size to which the largest projects must shrink, so that all fit into `allowed`. `None` if
/// they fit already. `sizes` are in descending order.
fn project_bytes_max(sizes: &[u64], mut allowed: u64) -> Option<u64> {
    for (index, bytes) in sizes.iter().enumerate().rev() {
        let share = allowed / (index as u64 + 1);
        if *bytes > share {
            return Some(share.max(PROJECT_BYTES_MIN));
        }
        allowed -= bytes;
    }
    None
}

async fn trim(group: &dyn Consensus, project: &ProjectId, bytes_max: u64) {
    let size = || group.find(|view| read_history::load(view, project)).map(|it| it.success_bytes);
    let mut before = u64::MAX;
    for _ in 0..TRIMS_MAX {
        let Some(bytes) = size().ok().filter(|bytes| bytes_max < *bytes && *bytes < before) else {
            return;
        };
        before = bytes;
        let command = Command::Work(WorkCommand::TrimHistory { bytes_max });
        let request = Request { project: project.clone(), retry: None, origin: None, command };
        if group.propose(request, PATIENCE).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::{LogIndex, NodeId};
    use bessemer_seam::health::{Health, MemberReport};

    use super::*;

    #[test]
    fn only_the_largest_projects_shrink_and_each_keeps_a_minimum() {
        let max = |allowed: u64| {
            project_bytes_max(&[900 << 20, 500 << 20, 100 << 20], allowed << 20).map(|it| it >> 20)
        };
        assert_eq!([1_500, 1_400, 700, 0].map(max), [None, Some(800), Some(300), Some(16)]);
    }

    #[test]
    fn the_leader_or_a_majority_decides() {
        let free = |all: [u64; 3]| {
            let members = (1..).zip(all).map(|(node, free_bytes)| MemberReport {
                node: NodeId(node),
                health: Health::Healthy,
                last_contact: None,
                matched: None,
                program: None,
                disk: Some(DiskSpace { free_bytes, total_bytes: 100, is_low: false }),
            });
            let (reported_by, committed) = (NodeId(1), LogIndex(0));
            let report = GroupReport { reported_by, committed, members: members.collect() };
            deciding_disk(&report).unwrap().free_bytes
        };
        assert_eq!([[9, 1, 8], [2, 9, 9], [9, 3, 1]].map(free), [8, 2, 3]);
    }
}
