//! The loop that applies the agent's state to the kernel, and publishes what it has applied.
//!
//! Invariant: a report never precedes the firewall. The revision and the address states in it
//! come from the same snapshot as the rulesets that were applied before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::egress::{AddressReport, EgressPlan};
use bessemer_model::limits::RUNNER_DENIED_MAX;
use tokio::time::timeout;

use crate::agent::{Shared, TICK};
use crate::firewall::{Leases, Nft, Ruleset, Source, Table};
use crate::state::{GroupState, State};

/// How long after the start other groups wait for the plan of group 0. Reporting their revision
/// without it would evict kept tasks, because no address is held yet.
const FIRST_PLAN_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of one reconciliation.
#[derive(Clone, Default)]
pub(crate) struct Applied {
    /// `State::serial` when it started.
    pub serial: u64,
    pub addresses: Vec<AddressReport>,
    pub groups: Vec<AppliedGroup>,
    pub repairs: u64,
}

#[derive(Clone, Default)]
pub(crate) struct AppliedGroup {
    pub revision: u64,
    pub enforces: bool,
    pub problem: Option<String>,
    /// The nftables generation id at which the table is known to be right.
    pub generation: Option<u32>,
    pub lease_until: Duration,
    /// Projects that have addresses, of which none is ready.
    pub blocked: BTreeSet<u64>,
    /// By project number; at most `RUNNER_DENIED_MAX`.
    pub denied: BTreeMap<u64, Denied>,
}

#[derive(Clone)]
pub(crate) struct Denied {
    /// For metrics.
    pub label: String,
    pub count: u64,
}

impl Applied {
    pub fn initial(state: &State) -> Applied {
        Applied { addresses: reports(state), ..Applied::default() }
    }
}

/// What one group needs, taken from the state at one instant.
struct Wanted {
    plan: Option<Arc<EgressPlan>>,
    leases: Leases,
    blocked: BTreeSet<u64>,
    firewall: Firewall,
}

enum Firewall {
    Off,
    /// The plan or the bridge is not known yet.
    Pending,
    NoBridge(String),
    On(Box<Ruleset>),
    Closed,
}

fn reports(state: &State) -> Vec<AddressReport> {
    state.addresses.iter().map(|address| address.report()).collect()
}

fn wanted(shared: &Shared, state: &State, group: &GroupState) -> Wanted {
    let firewall = match group.site.as_ref().map(|site| (site.is_closed, &site.bridge)) {
        None => Firewall::Off,
        Some((true, _)) => Firewall::Closed,
        Some((_, Some(Err(problem)))) => Firewall::NoBridge(problem.clone()),
        Some(_) => {
            let ruleset = state.ruleset(group, &shared.settings);
            ruleset.map_or(Firewall::Pending, |ruleset| Firewall::On(Box::new(ruleset)))
        }
    };
    let projects = group.plan.iter().flat_map(|plan| &plan.projects);
    let blocked =
        projects.filter(|(_, it)| state.source(it.addresses.as_deref()) == Source::Blocked);
    Wanted {
        plan: group.plan.clone(),
        leases: [group.lease_until, state.address_lease()],
        blocked: blocked.map(|(number, _)| *number).collect(),
        firewall,
    }
}

/// `tables` has one for each group, or none.
pub(crate) async fn run(shared: Arc<Shared>, mut tables: Vec<Table>) {
    let (mut nft, started) = (Nft::new(shared.generation.clone()), shared.now());
    let mut applied = Applied::default();
    loop {
        let all: Vec<Wanted> = {
            let mut state = shared.state();
            state.refresh(shared.now(), shared.wall());
            (applied.serial, applied.addresses) = (state.serial, reports(&state));
            state.groups.iter().map(|group| wanted(&shared, &state, group)).collect()
        };
        let awaits_first_plan = shared.settings.has_addresses()
            && all.first().is_some_and(|first| first.plan.is_none())
            && shared.now() < started + FIRST_PLAN_TIMEOUT;
        applied.groups.resize_with(all.len(), AppliedGroup::default);
        for (index, (wanted, group)) in all.into_iter().zip(&mut applied.groups).enumerate() {
            if !awaits_first_plan {
                apply(&mut nft, tables.get_mut(index), wanted, group).await;
            }
        }
        for (table, group) in tables.iter_mut().zip(&mut applied.groups) {
            group.generation = table.verified_generation(&nft);
            applied.repairs += std::mem::take(&mut table.repairs);
        }
        note_trouble(&shared, &applied);
        shared.applied.send_replace(applied.clone());
        let _ = timeout(TICK, shared.changed.notified()).await;
    }
}

async fn apply(nft: &mut Nft, table: Option<&mut Table>, wanted: Wanted, group: &mut AppliedGroup) {
    let Wanted { plan, leases, blocked, firewall } = wanted;
    let plan = plan.unwrap_or_default();
    let enforces = match (firewall, table) {
        (Firewall::Pending, _) => return,
        (Firewall::NoBridge(problem), table) => {
            if let Some(table) = table {
                table.block().await;
            }
            Err(problem)
        }
        (Firewall::On(ruleset), Some(table)) => {
            let result = table.reconcile(nft, &ruleset, leases).await;
            add_denied(&mut group.denied, std::mem::take(&mut table.denied), &plan);
            result.map(|()| true)
        }
        (Firewall::Closed, Some(table)) => {
            if let Err(why) = table.remove(nft).await {
                tracing::warn!(why, "cannot remove the egress firewall rules");
            }
            Ok(false)
        }
        (Firewall::Off, _) | (_, None) => Ok(false),
    };
    match &enforces {
        Err(why) if group.problem.as_ref() != Some(why) => {
            tracing::error!(why, "cannot enforce egress rules; accepting no tasks");
        }
        Ok(true) if !group.enforces => tracing::info!("egress rules are in place"),
        _ => {}
    }
    (group.revision, group.lease_until, group.blocked) = (plan.revision, leases[0], blocked);
    (group.enforces, group.problem) = (enforces == Ok(true), enforces.err());
}

/// At the limit, a project without egress settings makes room.
fn add_denied(totals: &mut BTreeMap<u64, Denied>, new: BTreeMap<u64, u64>, plan: &EgressPlan) {
    for (project, count) in new.into_iter().filter(|(_, count)| *count > 0) {
        let total =
            totals.entry(project).or_insert(Denied { label: format!("#{project}"), count: 0 });
        total.count += count;
        if let Some(known) = plan.projects.get(&project) {
            total.label = known.id.to_string();
        }
        if totals.len() > RUNNER_DENIED_MAX {
            let unlisted = totals.keys().find(|number| !plan.projects.contains_key(number));
            totals.remove(&unlisted.copied().unwrap_or(project));
        }
    }
}

fn note_trouble(shared: &Shared, applied: &Applied) {
    let now = shared.now();
    for (group, applied) in shared.state().groups.iter_mut().zip(&applied.groups) {
        let since = group.trouble.as_ref().map_or(now, |(since, _)| *since);
        let why = group.engine_problem.clone().or_else(|| applied.problem.clone());
        group.trouble = why.map(|why| (since, why));
    }
}
