//! Verdicts on what runs on a cluster: backups, egress and runners.

use std::collections::BTreeSet;

use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    BackupStatus, EgressAddress, EgressResult, EgressState, ListEgressResponse, Pool, QueueType,
    RunnerInfo, RunnerState, list_queues_response,
};

use crate::{Check, Finding, Status, counted, node_names, or_else, span};

/// A scheduled backup may be this late, or a quarter of its interval, without a warning.
const BACKUP_SLACK_MS: u64 = 300_000;
/// A runner that was lost longer ago is taken as retired.
const LOST_MS_MAX: u64 = 3_600_000;
/// Of runners in one finding.
const NAMES_MAX: usize = 5;

/// `nodes` are the statuses of the nodes that gave one; at least one.
pub fn backup(nodes: &[BackupStatus], now_ms: u64) -> Vec<Finding> {
    let check = Check::BACKUP;
    let scheduled = || nodes.iter().filter(|node| !node.target.is_empty());
    let Some(interval_ms) = scheduled().map(|node| node.interval_ms).max() else {
        return vec![check.warning(
            "no backups are scheduled",
            "Set backup_target on every node, unless you run `bessemer backup create` yourself: \
             see docs/operate/backup.md",
        )];
    };
    let mut found = Vec::new();
    let newest = scheduled().filter_map(|node| node.last_success.as_ref());
    let newest = newest.max_by_key(|backup| backup.created_at_ms);
    let created_ms = newest.map(|backup| backup.created_at_ms);
    let age_ms = created_ms.map(|at| now_ms.saturating_sub(at));
    let late_ms = age_ms.map(|age| age.saturating_sub(interval_ms));
    let is_running = nodes.iter().any(|node| node.running > 0);
    let errors = scheduled().filter_map(|node| Some((node.node, node.last_error.as_ref()?)));
    for (node, error) in errors.filter(|(_, error)| Some(error.at_ms) >= created_ms) {
        // With a current backup, it is the retention or one node's access that fails.
        let status = if late_ms == Some(0) { Status::Warning } else { Status::Failure };
        let fix = "Check backup_target, its free space and the node's credentials: see docs/operate/backup.md";
        let mut finding = check.quoting(status, &error.message, fix);
        let verb = if late_ms == Some(0) { "report an error" } else { "fail" };
        finding.message = format!("scheduled backups {verb} on node {node}: {}", finding.message);
        found.push(finding);
    }
    let fix = "Read the leader's log, and take one now with `bessemer backup create TARGET`";
    let (age, every) = (span(age_ms.unwrap_or(0) / 1000), span(interval_ms / 1000));
    let stale = format!("the newest backup is {age} old, and one is due every {every}");
    match late_ms {
        None if !found.is_empty() => {}
        None if is_running => {
            found.push(check.unknown("the first backup is running", "Check again when it is done"));
        }
        None => found.push(check.warning("there is no scheduled backup yet", fix)),
        Some(late) if late > interval_ms.saturating_add(BACKUP_SLACK_MS) => {
            found.push(check.failure(stale, fix));
        }
        Some(late) if late > BACKUP_SLACK_MS.max(interval_ms / 4) && !is_running => {
            found.push(check.warning(stale, fix));
        }
        Some(_) => {}
    }
    if nodes.iter().map(|node| &node.target).collect::<BTreeSet<_>>().len() > 1 {
        let without = nodes.iter().filter(|node| node.target.is_empty());
        let message = match &without.map(|node| node.node).collect::<Vec<_>>()[..] {
            [] => "the nodes have different backup targets".to_owned(),
            ids => format!("backup_target is not set on {}", node_names(ids)),
        };
        found.push(check.warning(message, "Give every node the same backup_target"));
    }
    let location = newest.map_or("", |backup| &backup.location);
    or_else(found, check.ok(format!("the newest backup is {age} old: {location}")))
}

/// The states of the addresses and the problems of runners and workers, as `egress list` shows them.
pub fn egress(list: &ListEgressResponse) -> Vec<Finding> {
    let check = Check::EGRESS;
    let mut found = Vec::new();
    for one in &list.addresses {
        let detail =
            if one.detail.is_empty() { String::new() } else { format!(": {}", one.detail) };
        let fact = format!("{} is in state {}{detail}", one.address, one.state().word());
        let verification = one.verification.as_ref();
        found.extend(match one.state() {
            EgressState::Ready => verification
                .filter(|it| it.result() == EgressResult::Inconclusive && it.time.is_some())
                .map(|it| {
                    let message = format!("{} could not be verified: {}", one.address, it.detail);
                    check
                        .warning(message, "Check egress_echo_url, and run `bessemer egress verify`")
                }),
            EgressState::Claiming => {
                Some(check.warning(fact, "Wait, and run `bessemer egress verify`"))
            }
            EgressState::Unheld => Some(check.failure(
                fact,
                "Start a runner that lists it in egress_addresses, or release the address",
            )),
            EgressState::Mismatch | EgressState::Failed | EgressState::Unspecified => {
                Some(check.failure(
                    fact,
                    "Correct the holder's routing or provider settings, and run `bessemer egress \
                     verify`: see docs/cluster/egress.md",
                ))
            }
        });
    }
    for problem in &list.problems {
        let mut finding =
            check.quoting(Status::Failure, &problem.detail, "See docs/cluster/egress.md");
        let what = problem.address.as_deref().unwrap_or("its firewall");
        finding.message = match problem.runner.starts_with("worker/") {
            true => format!("{} starts no tasks: {}", problem.runner, finding.message),
            false => format!("runner {} cannot use {what}: {}", problem.runner, finding.message),
        };
        found.push(finding);
    }
    let warnings = list.warnings.iter();
    found.extend(
        warnings.map(|it| check.quoting(Status::Warning, it, "See `bessemer egress list`")),
    );
    let ok = match (list.addresses.len(), list.projects.len()) {
        (0, 0) => check.unused("no project has egress addresses or rules"),
        (0, _) => check.ok("no runner or worker reports a problem with egress"),
        (count, _) => check.ok(format!("{count} of {count} addresses ready")),
    };
    or_else(found, ok)
}

/// Projects that have egress addresses, of which no node holds any. Only nodes send pushes.
pub fn projects_without_push(list: &ListEgressResponse) -> impl Iterator<Item = &str> {
    let on_node = |one: &&EgressAddress| one.holders.iter().any(|it| it.starts_with("node-"));
    let held: BTreeSet<&String> =
        list.addresses.iter().filter(on_node).map(|it| &it.address).collect();
    let blocked = list.projects.iter().filter(move |project| {
        !project.addresses.is_empty() && !project.addresses.iter().any(|it| held.contains(it))
    });
    blocked.map(|project| &*project.project)
}

/// The verdict on such a project, if any of its `queues` is a push queue.
pub fn blocked_pushes(project: &str, queues: &[list_queues_response::Entry]) -> Option<Finding> {
    let mut pushing =
        queues.iter().filter(|it| matches!(it.r#type(), QueueType::Unicast | QueueType::Multicast));
    let waiting: u64 = pushing.clone().map(|it| it.size()).sum();
    let (count, first) = (pushing.clone().count(), &pushing.next()?.name);
    let message = format!(
        "project {project} cannot push, because no node holds one of its egress addresses: {} in \
         {}, such as {first}",
        counted(waiting as usize, "message"),
        counted(count, "push queue"),
    );
    let fix = "Dedicated runners send no pushes. Assign the project an address that only nodes \
               list in egress_addresses: see docs/cluster/egress.md";
    let check = Check::EGRESS;
    Some(if waiting > 0 { check.failure(message, fix) } else { check.warning(message, fix) })
}

/// Tasks that wait for a pool without slots wait forever, and a drain is easily forgotten.
pub fn runners(pools: &[Pool], runners: &[RunnerInfo]) -> Vec<Finding> {
    let check = Check::RUNNERS;
    let starved = pools.iter().filter(|pool| pool.slots == 0 && pool.waiting > 0).map(|pool| {
        let tasks = counted(pool.waiting as usize, "waiting task");
        check.warning(
            format!("pool {} has {tasks} and no runner", pool.name),
            "Start a runner for the pool, or cancel the tasks: see docs/cluster/runners.md",
        )
    });
    let mut found: Vec<Finding> = starved.collect();
    let mut warn = |applies: &dyn Fn(&RunnerInfo) -> bool, what: &str, fix: &str| {
        let names: Vec<&str> =
            runners.iter().filter(|it| applies(it)).map(|it| &*it.name).collect();
        if !names.is_empty() {
            let more = if names.len() > NAMES_MAX { ", ..." } else { "" };
            let (count, first) =
                (counted(names.len(), "runner"), &names[..names.len().min(NAMES_MAX)]);
            found.push(check.warning(format!("{count} {what}: {}{more}", first.join(", ")), fix));
        }
    };
    warn(
        &|it| it.drained && matches!(it.state(), RunnerState::Draining | RunnerState::Drained),
        "drained",
        "After the maintenance, run `bessemer runner undrain NAME`",
    );
    // Nodes have findings of their own, and may offer no slots by design.
    let is_dedicated = |it: &RunnerInfo| !it.name.starts_with("node-");
    let is_recent = |it: &RunnerInfo| it.last_contact_ms.is_none_or(|ms| ms < LOST_MS_MAX);
    let fix = "Run `bessemer doctor --config FILE` on the machine, unless you stopped it";
    warn(&|it| is_dedicated(it) && it.state() == RunnerState::Unavailable, "without slots", fix);
    warn(&|it| is_dedicated(it) && it.state() == RunnerState::Lost && is_recent(it), "lost", fix);
    let ok = match pools.iter().filter(|pool| pool.slots > 0).count() {
        0 => check.unused("there is no runner, and no task waits"),
        count => check
            .ok(format!("runners serve {}, and no task waits for another", counted(count, "pool"))),
    };
    or_else(found, ok)
}
