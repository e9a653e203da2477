//! Examines a cluster through the API of each of its nodes.
//!
//! Invariants: all nodes are asked at once, each under a timeout; a response counts only for the
//! node that it names, since a URL may be a load balancer's.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_connection::access::Target;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::{Session, TLS_FAILED};
use bessemer_doctor::cluster::{self, Survey};
use bessemer_doctor::machine::clock_against_own;
use bessemer_doctor::{Check, Finding, Status, services};
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1::{
    CheckNodeRequest, ClusterStatus, GetBackupStatusRequest, GetStatusRequest, Health,
    ListEgressRequest, ListPoolsRequest, ListQueuesRequest, ListRunnersRequest,
};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::now_ms;
use super::report::{Report, Scope};
use crate::exit::{Exit, code_of, ended, has_code};

/// Without quorum, a node takes a second to accept an operator token.
const STATUS_TIMEOUT: Duration = Duration::from_secs(4);
/// A node responds within 10 seconds.
const CHECKS_TIMEOUT: Duration = Duration::from_secs(13);
/// Longer than an election, and than the 2.5 s after which a silent member counts as unreachable.
const SETTLE_TIME: Duration = Duration::from_secs(4);
const SETTLE_PAUSE: Duration = Duration::from_millis(250);
const MEMBERS_MAX: usize = 64;

/// Sends a request once.
pub async fn ask<O: Routed<Response: Object>>(
    session: &Session,
    request: O,
    limit: Duration,
) -> anyhow::Result<O::Response> {
    let mut session = session.clone().without_retries();
    let late = || ended(Exit::Unreachable, format!("no response within {} s", limit.as_secs()));
    timeout(limit, session.call(request)).await.unwrap_or_else(|_| Err(late()))
}

fn reason(error: &anyhow::Error) -> String {
    error.to_string().trim_start_matches("no node is reachable: ").to_owned()
}

struct Nodes<'a> {
    target: &'a Target,
    token: String,
    /// The last response from each address.
    replies: BTreeMap<String, anyhow::Result<ClusterStatus>>,
    survey: Survey,
}

impl Nodes<'_> {
    fn session(&self, address: &str) -> Session {
        Session::new(&[address.to_owned()], &self.token).trusting(&self.target.trust)
    }

    /// Each member's id and its own address.
    fn members(&self) -> Vec<(u64, String)> {
        let members = self.survey.members().iter().take(MEMBERS_MAX);
        members.map(|it| (it.node, self.target.member_address(&it.http_address))).collect()
    }

    async fn poll(&mut self, addresses: Vec<String>) {
        let sessions: Vec<Session> = addresses.iter().map(|it| self.session(it)).collect();
        let asked = sessions.iter().map(|it| ask(it, GetStatusRequest {}, STATUS_TIMEOUT));
        self.replies.extend(addresses.into_iter().zip(join_all(asked).await));
        let statuses = self.replies.values().flatten().map(|status| (status.me, status.clone()));
        self.survey = Survey { statuses: statuses.collect(), ..Survey::default() };
    }

    /// Asks the given URLs and the members that they name, until the picture is stable.
    async fn survey(&mut self) {
        let started = Instant::now();
        let mut addresses = self.target.addresses.clone();
        loop {
            let is_last = started.elapsed() >= SETTLE_TIME;
            self.poll(addresses).await;
            let named = self.members().into_iter().map(|(_, address)| address);
            self.poll(named.filter(|it| !self.replies.contains_key(it)).collect()).await;
            if is_last || self.survey.statuses.is_empty() || self.survey.is_settled() {
                break;
            }
            sleep(SETTLE_PAUSE).await;
            addresses = self.replies.keys().cloned().collect();
        }
        for (node, address) in self.members() {
            let why = match self.replies.get(&address) {
                _ if self.survey.statuses.contains_key(&node) => continue,
                Some(Ok(other)) => format!("node {} responds at its address {address}", other.me),
                Some(Err(error)) => {
                    self.survey.unverified.extend(has_code(error, "NoLeader").then_some(node));
                    reason(error)
                }
                None => format!("{address} was not asked"),
            };
            self.survey.errors.insert(node, why);
        }
    }

    /// A session that fails over between all addresses, and starts with a healthy node.
    fn healthy_session(&self) -> Session {
        let mut addresses: Vec<String> = self.replies.keys().cloned().collect();
        let is_healthy = |status: &ClusterStatus| status.health() == Health::Healthy;
        addresses.sort_by_key(|address| !self.replies[address].as_ref().is_ok_and(is_healthy));
        Session::new(&addresses, &self.token).trusting(&self.target.trust)
    }

    /// A session with `node`: at its own address, or else at a given URL that led to it.
    fn session_of(&self, node: u64) -> Option<Session> {
        let own = self.members().into_iter().find(|(id, _)| *id == node).map(|(_, it)| it);
        let leads_there = |address: &&String| matches!(self.replies.get(*address), Some(Ok(status)) if status.me == node);
        own.iter().chain(self.replies.keys()).find(leads_there).map(|it| self.session(it))
    }
}

/// With `smoke`, it also runs the smoke test, and waits that long for its tasks.
pub async fn examine(target: &Target, smoke: Option<Duration>) -> anyhow::Result<Report> {
    let token = target.admin_token()?;
    let mut nodes = Nodes { target, token, replies: BTreeMap::new(), survey: Survey::default() };
    nodes.survey().await;
    let (survey, mut report) = (&nodes.survey, Report::default());
    let Some(reference) = survey.reference().and_then(|status| nodes.session_of(status.me)) else {
        return unreachable(nodes.replies.into_values().filter_map(Result::err).collect());
    };
    report.add(Scope::Cluster, cluster::quorum(survey));
    for member in survey.members() {
        report.add(Scope::Node(member.node), [cluster::member(survey, member)]);
    }
    report.add(Scope::Cluster, urls(&nodes));
    report.add(Scope::Cluster, cluster::versions(survey));
    report.add(Scope::Cluster, bessemer_doctor::settings::agreement(survey));
    for (node, status) in &survey.statuses {
        report.add(Scope::Node(*node), cluster::warnings(status));
    }
    // Before the nodes' checks, which then see the images that it pulled.
    match smoke.zip(survey.reference()) {
        Some(_) if survey.needs_upgrade() => {
            report.add(Scope::Cluster, Check::OF_SMOKE.map(needs_upgrade))
        }
        Some((wait, status)) if survey.has_quorum() => {
            let found = super::smoke::run(nodes.healthy_session(), status, wait).await?;
            report.add(Scope::Cluster, found);
        }
        Some(_) => report.add(Scope::Cluster, Check::OF_SMOKE.map(needs_quorum)),
        None => {}
    }
    let mut ids: Vec<u64> = survey.statuses.keys().chain(survey.errors.keys()).copied().collect();
    ids.sort_unstable();
    let sessions: Vec<_> = ids.iter().map(|node| nodes.session_of(*node)).collect();
    let checked = ids.iter().zip(&sessions).map(|(node, it)| node_checks(*node, it.as_ref()));
    let (checked, backup, egress, runners) = tokio::join!(
        join_all(checked),
        backup(sessions.iter().flatten().collect(), survey),
        egress(&reference, survey),
        runners(&reference, survey),
    );
    report.add(Scope::Cluster, [runners, backup, egress].concat());
    for (node, findings) in ids.into_iter().zip(checked) {
        report.add(Scope::Node(node), findings);
    }
    Ok(report)
}

/// The report when no node gave its status. A refused token is an error, not a finding.
fn unreachable(mut errors: Vec<anyhow::Error>) -> anyhow::Result<Report> {
    let is_refusal = |it: &anyhow::Error| {
        matches!(code_of(it), Exit::Unauthorized | Exit::Forbidden | Exit::Usage)
    };
    if let Some(at) = errors.iter().position(is_refusal) {
        return Err(errors.swap_remove(at));
    }
    let fix = if errors.iter().all(|error| has_code(error, TLS_FAILED)) {
        "Check --ca-file and the URLs. `bessemer doctor --config FILE` on a node's machine checks \
         its certificates"
    } else if errors.iter().any(|error| cluster::reports_rejection(&reason(error))) {
        "Give the URL of another node, and see docs/operate/nodes.md#replacing-a-node"
    } else if errors.iter().any(|error| has_code(error, "NoLeader")) {
        "These nodes reach no leader, and cannot verify this token. Use the admin token"
    } else {
        "Check the URLs and the network, and run `bessemer doctor --config FILE` on each machine"
    };
    let reasons = errors.iter().map(reason).collect::<Vec<_>>().join("; ");
    let message = format!("no node gave its status, so nothing else was checked: {reasons}");
    let mut report = Report::default();
    report.add(Scope::Cluster, [Check::CONNECTION.failure(message, fix)]);
    report.is_unreachable = true;
    Ok(report)
}

/// Given URLs that lead to no member, unless a member's own finding says so.
fn urls(nodes: &Nodes<'_>) -> Vec<Finding> {
    let members = nodes.members();
    let given = nodes.target.addresses.iter();
    let others = given.filter(|address| !members.iter().any(|(_, own)| own == *address));
    let found = others.filter_map(|address| match nodes.replies.get(address)? {
        Ok(status) if members.iter().any(|(node, _)| *node == status.me) => None,
        Ok(status) => Some(Check::CONNECTION.warning(
            format!("node {} at {address} is not a member", status.me),
            "Add it with `bessemer cluster join`, or remove the URL from your clients",
        )),
        Err(error) => Some(Check::CONNECTION.warning(
            format!("the URL {address} gave no status: {}", reason(error)),
            "If it is not the URL of a member that is down, correct or remove it",
        )),
    });
    found.collect()
}

/// One finding stands for all checks of a node that could not be examined.
async fn node_checks(node: u64, session: Option<&Session>) -> Vec<Finding> {
    let skipped =
        |why: &str, fix: &str| vec![Check::NODE.unknown(format!("not examined: {why}"), fix)];
    let locally = "Run `bessemer doctor --config FILE` on its machine";
    let Some(session) = session else { return skipped("it gave no status", locally) };
    let sent_ms = now_ms();
    let checks = match ask(session, CheckNodeRequest {}, CHECKS_TIMEOUT).await {
        Ok(checks) if checks.node == node => checks,
        Ok(_) => return skipped("only a load balancer leads to it", locally),
        Err(error) if has_code(&error, "UpgradeRequired") => {
            return vec![needs_upgrade(Check::NODE)];
        }
        Err(error) => return skipped(&reason(&error), locally),
    };
    let mut findings = checks.findings;
    let is_clock = |it: &&mut Finding| it.check == Check::CLOCK.0 && it.status() < Status::Warning;
    if let Some(differs) = clock_against_own(checks.wall_clock_ms, sent_ms, now_ms())
        && let Some(own) = findings.iter_mut().find(is_clock)
    {
        *own = differs;
    }
    findings
}

async fn backup(sessions: Vec<&Session>, survey: &Survey) -> Vec<Finding> {
    // Log time stands still without a quorum. With one, it is more reliable than a laptop's clock.
    let status = survey.reference().filter(|_| survey.has_quorum());
    let time_ms = status.map_or_else(now_ms, |status| status.log_time_ms);
    let asked = sessions.into_iter().map(|it| ask(it, GetBackupStatusRequest {}, CHECKS_TIMEOUT));
    let replies = join_all(asked).await;
    let statuses: Vec<_> = replies.iter().flatten().cloned().collect();
    match replies.iter().find_map(|reply| reply.as_ref().err()) {
        Some(error) if statuses.is_empty() => vec![not_read(Check::BACKUP, error)],
        _ => services::backup(&statuses, time_ms),
    }
}

async fn egress(session: &Session, survey: &Survey) -> Vec<Finding> {
    if !survey.has_quorum() {
        return vec![needs_quorum(Check::EGRESS)];
    }
    let deadline = Instant::now() + CHECKS_TIMEOUT;
    let list = match ask(session, ListEgressRequest::default(), CHECKS_TIMEOUT).await {
        Ok(list) => list,
        Err(error) => return vec![not_read(Check::EGRESS, &error)],
    };
    let mut found = services::egress(&list);
    for project in services::projects_without_push(&list) {
        match timeout_at(deadline, pushes(session, project)).await {
            Ok(Ok(blocked)) => found.extend(blocked),
            Ok(Err(error)) if has_code(&error, "ProjectMissing") => {}
            Ok(Err(error)) => found.push(not_read(Check::EGRESS, &error)),
            Err(_) => {
                let message = "the push queues of some projects were not read in time";
                found.push(Check::EGRESS.unknown(message, "Run the command again"));
                break;
            }
        }
    }
    found
}

async fn pushes(session: &Session, project: &str) -> anyhow::Result<Option<Finding>> {
    let (mut session, paging) = (session.clone().in_project_with_id(project), Paging::ALL);
    let queues = paging.fetch(async |previous, per_page| {
        let request = ListQueuesRequest { previous, per_page, counts: true, ..Default::default() };
        Ok(Page::new(session.call(request).await?.queues, per_page, |it| it.name.clone()))
    });
    Ok(services::blocked_pushes(project, &queues.await?.entries))
}

async fn runners(session: &Session, survey: &Survey) -> Vec<Finding> {
    if !survey.has_quorum() {
        return vec![needs_quorum(Check::RUNNERS)];
    }
    let lists = tokio::try_join!(
        ask(session, ListPoolsRequest::default(), CHECKS_TIMEOUT),
        ask(session, ListRunnersRequest::default(), CHECKS_TIMEOUT),
    );
    match lists {
        Ok((pools, runners)) => services::runners(&pools.pools, &runners.runners),
        Err(error) => vec![not_read(Check::RUNNERS, &error)],
    }
}

fn needs_quorum(check: Check) -> Finding {
    check.unknown("cannot be checked without a quorum", "Restore the quorum")
}

fn needs_upgrade(check: Check) -> Finding {
    check.unknown(
        "cannot be checked until the cluster is upgraded",
        "Run `bessemer cluster upgrade`",
    )
}

fn not_read(check: Check, error: &anyhow::Error) -> Finding {
    match has_code(error, "UpgradeRequired") {
        true => needs_upgrade(check),
        false => check.unknown(reason(error), "Run the command again"),
    }
}
