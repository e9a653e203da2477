//! An operator who assigns, moves and releases the tenants' addresses without waiting for
//! confirmations, and a watcher who records when the runners have confirmed a change.

use core::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::{Fault, read_egress, read_work};
use bessemer_history::event::Tenant;
use bessemer_model::egress::{Action, EgressOwner, EgressRules, EgressSource};
use bessemer_model::{Command, EgressCommand, Failure, NodeId, ProjectId, Request};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::KvRead;
use bessemer_service::{Caller, MoveEgress, group_of};

use super::history::{Confirmation, Use};
use super::machine::{FIXED, GATEWAY, MOVABLE, SPARES, declared};
use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::remote;
use crate::runtime::Life;
use crate::seed::Rng;
use crate::signal::Signal;
use crate::workload::Workload;

const SET: &str = "shared";
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// With a healthy cluster, the longest lease ends and a standby claims the address within this.
const HELD_WITHIN: Duration = Duration::from_secs(30);

/// Starts them. The operator works until virtual time `until`, then gives each owner its spare
/// addresses and sets the returned signal.
pub(crate) fn start(workload: &Arc<Workload>, until: Duration, mut rng: Rng) -> Signal {
    for tenant in 0..TENANTS {
        workload.sim.spawn(Life::HARNESS, watch(workload.clone(), tenant, rng.fork()));
    }
    workload.sim.spawn(Life::HARNESS, request_moves(workload.clone(), until, rng.fork()));
    let (own, finished) = (workload.clone(), Signal::default());
    let signal = finished.clone();
    workload.sim.spawn(Life::HARNESS, async move {
        let mut operator = Operator { workload: &own, rng };
        while own.sim.now() < until {
            operator.change().await;
            own.sim.sleep(Duration::from_millis(operator.rng.below(2_500))).await;
        }
        own.record.egress.with(|entries| entries.is_healed = true);
        let projects = (0..TENANTS).map(|tenant| EgressOwner::Project(project_of(tenant)));
        for (owner, spares) in projects.chain([EgressOwner::Set(SET.into())]).zip(SPARES) {
            operator.assign(owner, spares.into()).await;
        }
        signal.set();
    });
    finished
}

/// Starts and cancels moves until virtual time `until`. Any request may be rejected or lost.
async fn request_moves(workload: Arc<Workload>, until: Duration, mut rng: Rng) {
    let Workload { doors, sim, .. } = &*workload;
    while sim.now() < until {
        let address = *rng.pick(&MOVABLE);
        let request = if rng.below(4) == 0 { MoveEgress::Cancel } else { MoveEgress::Start(None) };
        if let Some(door) = doors.door(doors.any(&mut rng)) {
            let requested = doors.call(door, PATIENCE, |node| {
                let request = request.clone();
                Box::pin(async move {
                    node.service().move_egress(Caller::admin(), address, request).await.ok()
                })
            });
            let moved = requested.await.flatten();
            sim.note(format_args!("egress operator: {request:?} of {address}: {moved:?}"));
        }
        sim.sleep(Duration::from_millis(rng.between(200, 4_000))).await;
    }
}

struct Operator<'a> {
    workload: &'a Workload,
    rng: Rng,
}

impl Operator<'_> {
    async fn change(&mut self) {
        let project = project_of(self.rng.below(TENANTS));
        let [first, second, third] = MOVABLE;
        let address = *self.rng.pick(&[first, first, second, second, third, FIXED, GATEWAY]);
        let source = |source| EgressCommand::SetSource { source, replace: true };
        match self.rng.below(12) {
            choice @ 0..8 => {
                let shared = EgressSource::Set(SET.into());
                let to = if choice < 2 { shared } else { EgressSource::Own };
                let owner = to.owner(&project).expect("it is not the host");
                if !self.assign(owner.clone(), vec![address]).await {
                    self.release(address).await;
                    self.assign(owner, vec![address]).await;
                }
                self.of_project(project, source(to)).await;
            }
            8 => self.release(address).await,
            9 => self.of_project(project, source(EgressSource::Host)).await,
            10 => {
                let default = *self.rng.pick(&[Action::Allow, Action::Deny]);
                let rules = EgressRules { rules: Vec::new(), default };
                self.of_project(project, EgressCommand::SetRules { rules }).await;
            }
            _ => _ = self.propose(0, ProjectId::new(""), EgressCommand::Verify).await,
        }
    }

    /// Returns whether every group accepted it.
    async fn assign(&mut self, owner: EgressOwner, addresses: Vec<Ipv4Addr>) -> bool {
        let command = EgressCommand::Assign { owner, addresses };
        for group in 0..self.workload.groups() {
            if !self.propose(group, ProjectId::new(""), command.clone()).await {
                return false;
            }
        }
        true
    }

    async fn release(&mut self, address: Ipv4Addr) {
        for group in (0..self.workload.groups()).rev() {
            let command = EgressCommand::Release { addresses: vec![address] };
            self.propose(group, ProjectId::new(""), command).await;
        }
    }

    async fn of_project(&mut self, project: ProjectId, command: EgressCommand) {
        self.propose(group_of(&project, self.workload.groups()), project, command).await;
    }

    /// Repeats the command until it is applied or rejected. Returns whether it was applied.
    async fn propose(&mut self, group: usize, project: ProjectId, command: EgressCommand) -> bool {
        let Workload { doors, sim, .. } = self.workload;
        sim.note(format_args!("egress operator in group {group}: {project} {command:?}"));
        let command = Command::Egress(command);
        let request = Request { project, retry: None, origin: None, command };
        loop {
            if let Some(door) = doors.door(doors.any(&mut self.rng)) {
                let proposed = doors.call(door, PATIENCE, |node| {
                    let (replica, request) = (node.replicas()[group].clone(), request.clone());
                    Box::pin(async move { replica.propose(request, PATIENCE).await })
                });
                match proposed.await {
                    Some(Ok(_)) => return true,
                    Some(Err(Failure::Rejected(_))) => return false,
                    Some(Err(_)) | None => {}
                }
            }
            sim.sleep(POLL_PERIOD).await;
        }
    }
}

/// After each change of the tenant's settings, waits until all live runners report a plan with it.
async fn watch(workload: Arc<Workload>, tenant: Tenant, mut rng: Rng) {
    let (ledger, sim) = (&workload.record.egress, &workload.sim);
    let group = group_of(&project_of(tenant), workload.groups());
    let versions = || ledger.with(|entries| entries.history.settings[tenant as usize].len());
    let (mut confirmed, mut awaited) = (versions(), None);
    loop {
        sim.sleep(POLL_PERIOD).await;
        let (version, now) = (versions(), sim.now());
        if version == confirmed {
            continue;
        }
        let Some(door) = workload.doors.door(workload.doors.any(&mut rng)) else { continue };
        let read = workload.doors.call(door, PATIENCE, |node| {
            let replica: Arc<dyn Consensus> = node.replicas()[group].clone();
            Box::pin(async move {
                replica.barrier(PATIENCE).await.ok()?;
                replica.find(revisions).ok()
            })
        });
        let Some((newest, reported)) = read.await.flatten() else { continue };
        let (version, since, revision) = *awaited.get_or_insert((version, now, newest));
        if reported >= revision {
            let confirmation = Confirmation { tenant, since, at: sim.now() };
            ledger.with(|entries| entries.history.confirmations.push(confirmation));
            (confirmed, awaited) = (version, None);
        }
    }
}

/// The group's revision, and the oldest that a live runner reports.
fn revisions(rows: &dyn KvRead) -> Result<(u64, u64), Fault> {
    let live = read_work::runners(rows)?.into_iter().filter(|runner| !runner.lost);
    let reported = live.filter_map(|runner| Some(runner.capabilities?.egress?.revision));
    Ok((read_egress::assignments(rows)?.revision, reported.min().unwrap_or(u64::MAX)))
}

/// After the faults and the operator: waits until each assigned address is held, if one of `nodes`
/// or the remote machine declares it, and records those that are not.
pub async fn settle(workload: &Workload, mut nodes: Vec<NodeId>, has_remote: bool) {
    nodes.extend(has_remote.then_some(remote::MACHINE));
    let offered: Vec<Ipv4Addr> = nodes.into_iter().flat_map(declared).map(|(it, _)| it).collect();
    let limit = workload.sim.now() + HELD_WITHIN;
    loop {
        let is_settled = workload.record.egress.with(|entries| {
            let is_held = |it: &Ipv4Addr| entries.open.keys().any(|(_, of)| *of == Use::Holds(*it));
            let assigned = entries.groups[0].owners.keys().copied();
            let unheld = assigned.filter(|it| offered.contains(it) && !is_held(it)).collect();
            entries.history.unheld.insert(unheld).is_empty()
        });
        if is_settled != Some(false) || workload.sim.now() > limit {
            return;
        }
        workload.sim.sleep(POLL_PERIOD).await;
    }
}
