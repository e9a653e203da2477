//! One run: a cluster, its clients and its faults, all from one seed; then heal, drain, judge.
//!
//! Invariants: the same seed gives the same trace hash; a run without violations has shown that
//!   its faults and its checks had something to do (`Report::proofs`).

use std::collections::BTreeSet;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Engine;
use bessemer_history::{Check, Report as Judgement, Verdict, judge};
use bessemer_model::{BootCount, GroupId, NodeId};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_seam::mutants::{self, Mutant};
use futures_util::FutureExt;
use futures_util::future::select;
use openraft_rt::AsyncRuntime;

use crate::ahead;
use crate::client;
use crate::cluster::{Cluster, Settings};
use crate::egress;
use crate::faults::{self, Fault, Happened};
use crate::flow;
use crate::membership;
use crate::mishaps::{Kind, Mishaps};
use crate::node::PATIENCE;
use crate::operator;
use crate::ordering;
use crate::proofs::{self, Proofs};
use crate::push;
use crate::queues::{TENANTS, rules};
use crate::remote;
use crate::runtime::{Life, Sim, SimRuntime};
use crate::security;
use crate::seed::Rng;
use crate::signal::Signal;
use crate::tasks;
use crate::trace::TraceTo;
use crate::warm;
use crate::workload::{self, Workload};
use crate::world::links::Link;

/// A cluster without faults has a leader, and answers, within this.
const READY_WITHIN: Duration = Duration::from_secs(20);
/// Polls in one second of virtual time beyond which something runs in a circle: several times what
/// the busiest second of a healthy run takes.
const POLLS_PER_SECOND_MAX: u64 = 250_000;
/// After the heal it has emptied its queues within this: reservations last 9 s, delays 5 s, and
/// log time may lag by as much as clocks were wrong.
const DRAINED_WITHIN: Duration = Duration::from_secs(240);
/// The rows of a deleted project are gone within this.
const SWEPT_WITHIN: Duration = Duration::from_secs(3);

/// Tasks that a node runs at once, where there are any.
const SLOTS: u32 = 3;

/// What every run has a case of, however short it is; a campaign has one of every check.
const REQUIRED: [Check; 9] = [
    Check::NoLoss,
    Check::NoGhost,
    Check::AckFinal,
    Check::SameState,
    Check::Agreement,
    Check::Liveness,
    Check::Posts,
    Check::HonestAnswers,
    Check::Oracle,
];

/// What one run does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    pub seed: u64,
    pub settings: Settings,
    pub clients: u64,
    /// Clients that have tasks run.
    pub task_clients: u64,
    /// Whether a machine that is no node runs tasks, too.
    pub remote: bool,
    /// Whether an operator changes settings, drains runners and pauses the cluster meanwhile.
    pub operator: bool,
    /// Whether the cluster starts at the oldest served version, and is upgraded meanwhile.
    pub upgrade: bool,
    /// Whether operators manage secrets, keys and tokens, and workers use their task tokens.
    pub security: bool,
    /// Whether push queues, alerts, redrive and, with task clients, chains are used.
    pub push: bool,
    /// Whether machines declare egress addresses and an operator assigns them. It needs task clients.
    pub egress: bool,
    /// Whether FIFO groups, deduplication, priorities and move tasks are used.
    pub ordering: bool,
    /// Whether the code packages of task clients are warm.
    pub warm: bool,
    /// Whether task limits, unique tasks, retries and task groups are used.
    pub flow: bool,
    /// Whether workers run short tasks, and get some of them ahead.
    pub ahead: bool,
    /// How long clients work while faults happen.
    pub work: Duration,
    pub kinds: Vec<Fault>,
    /// Numbers of faults that are left out.
    pub skip: BTreeSet<u64>,
    /// Clients stop after this many operations in all.
    pub operations_max: u64,
    /// The planted bug that has its way in this run.
    pub mutant: Option<Mutant>,
}

impl Plan {
    /// The plan of `seed`.
    pub fn of(seed: u64) -> Plan {
        // Another stream than the simulation's own.
        let mut rng = Rng::new(seed ^ 0x706c_616e);
        let slow = rng.chance(300_000);
        let mut distance = Rng::new(seed ^ 0x0064_6973_7461_6e74);
        let link = match slow {
            // From the first start on, and up to the slowest network that the defaults support.
            true if distance.chance(330_000) => {
                Link::distant(*distance.pick(&[24, 40, 60]), *distance.pick(&[0, 500]))
            }
            true => Link { delay_us: (500, 20_000), ..Link::default() },
            false => Link::default(),
        };
        let kinds = Fault::some(seed, &mut rng);
        // Of three nodes, each is a neighbor of all.
        let many = rng.chance(300_000) || kinds.contains(&Fault::Ring);
        let several = Rng::new(seed ^ 0x6772_6f75_7073).chance(200_000);
        let works = Rng::new(seed ^ 0x7461_736b_7300).chance(250_000);
        let plan = Plan {
            seed,
            settings: Settings {
                nodes: if many { 5 } else { 3 },
                groups: if several { 2 } else { 1 },
                slots: 0,
                link,
                election_ms: bessemer_replica::ELECTION_TIMEOUT_MS,
                disk_bytes: 64 << 20,
                segment_bytes: *rng.pick(&[64 << 10, 256 << 10]),
                snapshot_every_bytes: *rng.pick(&[10_000, 40_000, 1 << 20]),
                log_bytes_max: *rng.pick(&[10_000, 60_000, 4 << 20]),
                log_bytes_keep: *rng.pick(&[0, 2_000, 30_000]),
                drift_ppm_max: 500,
                wall_off_ms_max: *rng.pick(&[0, 50, 400]),
            },
            clients: rng.between(2, 6),
            task_clients: 0,
            remote: works && Rng::new(seed ^ 0x7265_6d6f_7465).chance(500_000),
            operator: Rng::new(seed ^ 0x6f70_6572).chance(250_000),
            upgrade: Rng::new(seed ^ 0x0075_7067_7261).chance(330_000),
            security: Rng::new(seed ^ 0x7365_6375_7265).chance(if works {
                600_000
            } else {
                150_000
            }),
            push: Rng::new(seed ^ 0x7075_7368).chance(if works { 450_000 } else { 180_000 }),
            egress: works && Rng::new(seed ^ 0x6567_7265_7373).chance(500_000),
            ordering: Rng::new(seed ^ 0x006f_7264_6572).chance(300_000),
            warm: Rng::new(seed ^ 0x7761_726d).chance(500_000),
            flow: Rng::new(seed ^ 0x666c_6f77).chance(200_000),
            // Not by chance, so that every campaign has it.
            ahead: seed % 9 == 8,
            work: Duration::from_secs(rng.between(8, 20)),
            kinds,
            skip: BTreeSet::new(),
            operations_max: u64::MAX,
            mutant: None,
        };
        plan.with_task_clients(if works { 2 } else { 0 })
    }

    /// The same with so many clients that have tasks run. Without any, no node runs tasks.
    pub fn with_task_clients(mut self, clients: u64) -> Plan {
        let (had, has) = (self.settings.slots > 0, clients > 0);
        self.task_clients = clients;
        self.settings.slots = if has { SLOTS } else { 0 };
        // The largest part of a task's log, or of a package, fits into half of a segment.
        match (had, has) {
            (false, true) => self.settings.segment_bytes *= 16,
            (true, false) => self.settings.segment_bytes /= 16,
            (true, true) | (false, false) => {}
        }
        self
    }
}

/// What a run showed.
#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    pub hash: u64,
    pub trace_lines: u64,
    pub polls: u64,
    pub virtual_time: Duration,
    pub events: u64,
    pub deaths: u64,
    pub happened: Happened,
    /// What the faults did, as network, disks and states saw it.
    pub proofs: Proofs,
    pub judged: Judgement,
    pub mishaps: Mishaps,
    /// How often the mutant had its way.
    pub strikes: u64,
    /// The newest lines of the trace.
    pub tail: Vec<String>,
}

impl Report {
    /// `Violation` also when something happened that no run may show.
    pub fn verdict(&self) -> Verdict {
        if self.mishaps.list.is_empty() { self.judged.verdict } else { Verdict::Violation }
    }

    /// Names of what was broken, each once.
    pub fn broken(&self) -> BTreeSet<String> {
        let mishaps = self.mishaps.list.iter().map(|mishap| mishap.kind.name().to_string());
        self.judged.broken.keys().map(Check::to_string).chain(mishaps).collect()
    }

    /// One line for each thing that is wrong, or unknown.
    pub fn complaints(&self) -> Vec<String> {
        let mishaps = self.mishaps.list.iter().map(|mishap| format!("violation: {mishap}"));
        let violations = self.judged.violations.iter().map(|each| format!("violation: {each}"));
        let unknown = self.judged.why_unknown.iter().map(|why| format!("unknown: {why}"));
        mishaps.chain(violations).chain(unknown).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {} hash {:016x}: {} events, {} deaths, {} trace lines, {} polls, {:.1} s",
            self.seed,
            self.hash,
            self.events,
            self.deaths,
            self.trace_lines,
            self.polls,
            self.virtual_time.as_secs_f32()
        )
    }
}

/// Runs `plan` from beginning to end.
///
/// Panics when the plan has a mutant and none is compiled in.
pub fn run(plan: &Plan, trace: TraceTo) -> Report {
    mutants::choose(plan.mutant);
    let mut runtime = SimRuntime::with_seed(plan.seed, trace);
    let sim = runtime.sim();
    sim.note(format_args!("{plan:?}"));
    let end = runtime.block_on(live(&sim, plan));
    let strikes = mutants::strikes();
    mutants::choose(None);
    let End { cluster, happened, mut mishaps, healed_ns, drained_ns, states } = end;
    no_accidents(&cluster, &mut mishaps);
    crate::invariants::check(&cluster, "at the end", &mut mishaps);
    let mut proofs = proofs::of_faults(&cluster);
    let histories = cluster.record.take(&rules(), plan.settings.slots, healed_ns, drained_ns);
    histories.iter().for_each(|history| proofs::add(&mut proofs, &proofs::of_history(history)));
    histories.iter().for_each(|history| security::checks::posts(history, &cluster.record.security));
    let (counts, violations) = cluster.record.security.findings();
    proofs.extend(counts);
    violations.into_iter().for_each(|text| mishaps.blame(Kind::Security, text));
    for (rows, history) in states.iter().zip(&histories) {
        if let Some(rows) = rows {
            crate::stats::check(rows, &history.applied, &mut mishaps);
        }
    }
    let pushed = cluster.record.push.findings(&histories);
    proofs.extend(pushed.proofs);
    pushed.violations.into_iter().for_each(|text| mishaps.blame(Kind::Push, text));
    let egress = cluster.record.egress.findings(histories.iter().flat_map(|one| &one.work.runs));
    proofs.extend(egress.proofs);
    egress.violations.into_iter().for_each(|text| mishaps.blame(Kind::Egress, text));
    let (counts, violations) = cluster.record.ordering.findings(&histories);
    proofs.extend(counts);
    violations.into_iter().for_each(|text| mishaps.blame(Kind::Ordering, text));
    let group = flow::raft_group(plan.settings.groups);
    if let Some(Some(rows)) = states.get(group).filter(|_| plan.flow) {
        let readings = cluster.record.streams.readings();
        let found = flow::findings(&histories[group].applied, rows, group, &readings);
        proofs.extend(found.proofs);
        found.violations.into_iter().for_each(|text| mishaps.blame(Kind::Flow, text));
    }
    let group = ahead::raft_group(plan.settings.groups);
    if let Some(Some(rows)) = states.get(group).filter(|_| plan.ahead) {
        let observed = cluster.record.ahead.lock();
        let found = ahead::check::findings(&histories[group].applied, rows, &observed);
        proofs.extend(found.proofs);
        found.violations.into_iter().for_each(|text| mishaps.blame(Kind::Ahead, text));
    }
    proofs.extend(cluster.record.warm.proofs());
    proofs.extend(mishaps.looked.iter().map(|(kind, times)| (kind.name(), *times)));
    let judged = histories.iter().map(judge).reduce(Judgement::with).expect("there is a group");
    let judged = judged.require(&REQUIRED);
    let report = Report {
        seed: plan.seed,
        hash: sim.trace_hash(),
        trace_lines: sim.trace_lines(),
        polls: sim.polls(),
        virtual_time: sim.now(),
        events: judged.operations,
        deaths: cluster.turnover().0,
        happened,
        proofs,
        judged,
        mishaps,
        strikes,
        tail: sim.trace_tail(),
    };
    report.complaints().iter().for_each(|complaint| sim.note(format_args!("{complaint}")));
    Report { hash: sim.trace_hash(), trace_lines: sim.trace_lines(), ..report }
}

/// What a run leaves behind.
struct End {
    cluster: Cluster,
    happened: Happened,
    mishaps: Mishaps,
    healed_ns: Option<u64>,
    drained_ns: Option<u64>,
    /// The last rows of each group, if its nodes converged.
    states: Vec<Option<MemoryKv>>,
}

async fn live(sim: &Sim, plan: &Plan) -> End {
    let rng = sim.fork_rng();
    let cluster = Cluster::new(sim, plan.settings.clone());
    if plan.upgrade {
        crate::upgrade::prepare(&cluster);
    }
    if plan.push {
        cluster.record.push.enable(plan.seed);
        if plan.security {
            cluster.record.push.enable_notifications();
        }
    }
    if plan.egress && plan.settings.slots > 0 {
        cluster.record.egress.enable(sim, plan.settings.groups);
    }
    let workload = Workload::new(&cluster, plan.operations_max);
    let circle = Signal::default();
    sim.spawn(Life::HARNESS, cluster.clone().supervise());
    sim.spawn(Life::HARNESS, observe(cluster.clone(), circle.clone()));
    let (happened, mishaps) = (Happened::default(), Mishaps::default());
    let mut end =
        End { cluster, happened, mishaps, healed_ns: None, drained_ns: None, states: Vec::new() };
    // In a circle, what is left of the run would take long, and show no more.
    select(pin!(circle.wait()), pin!(work(plan, workload, rng, &mut end))).await;
    end
}

/// Clients and faults, the heal, the drain.
async fn work(plan: &Plan, workload: Arc<Workload>, mut rng: Rng, end: &mut End) {
    let sim = end.cluster.sim.clone();
    let mut set_up_rng = rng.fork();
    let set_up = workload.set_up(&mut set_up_rng);
    if SimRuntime::timeout(READY_WITHIN, Box::pin(set_up)).await.is_err() {
        end.mishaps.blame(Kind::Beyond, format!("not ready after {READY_WITHIN:?}"));
        return;
    }
    if plan.upgrade {
        let set_up = Box::pin(crate::upgrade::busy::set_up(&workload, &mut set_up_rng));
        if SimRuntime::timeout(READY_WITHIN, set_up).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no upgrade projects after {READY_WITHIN:?}"));
            return;
        }
    }
    // Its own stream, so that runs without it draw the same numbers as ever.
    let mut security_rng = Rng::new(plan.seed ^ 0x006c_6564_6765);
    if plan.security {
        let (until, rng) = (sim.now() + plan.work, security_rng.fork());
        let start = Box::pin(security::operator::start(&workload, until, rng));
        if SimRuntime::timeout(READY_WITHIN, start).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no secret is set after {READY_WITHIN:?}"));
            return;
        }
    }
    let pushed = Signal::default();
    let pushes = workload.record.push.is_enabled();
    if pushes {
        let mut rng = Rng::new(plan.seed ^ 0x6465_6c69_7665);
        let set_up = Box::pin(push::set_up(&workload, plan.settings.slots > 0, &mut rng));
        if SimRuntime::timeout(READY_WITHIN, set_up).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no push queues after {READY_WITHIN:?}"));
            return;
        }
        let (workload, pushed, until) = (workload.clone(), pushed.clone(), sim.now() + plan.work);
        sim.spawn(Life::HARNESS, async move {
            push::run(&workload, until, rng).await;
            pushed.set();
        });
    }
    let ordered = Signal::default();
    if plan.ordering {
        let mut rng = Rng::new(plan.seed ^ 0x6669_666f);
        let set_up = Box::pin(ordering::set_up(&workload, &mut rng));
        if SimRuntime::timeout(READY_WITHIN, set_up).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no FIFO queue after {READY_WITHIN:?}"));
            return;
        }
        let (workload, ordered, until) = (workload.clone(), ordered.clone(), sim.now() + plan.work);
        sim.spawn(Life::HARNESS, async move {
            ordering::run(&workload, until, rng).await;
            ordered.set();
        });
    }
    let flowed = Signal::default();
    if plan.flow {
        let mut client = flow::Client::new(workload.clone(), Rng::new(plan.seed ^ 0x6b65_7973));
        if SimRuntime::timeout(READY_WITHIN, Box::pin(client.set_up())).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no task limits after {READY_WITHIN:?}"));
            return;
        }
        let (flowed, until) = (flowed.clone(), sim.now() + plan.work);
        sim.spawn(Life::HARNESS, async move {
            client.run(until).await;
            flowed.set();
        });
    }
    let ran_ahead = Signal::default();
    if plan.ahead {
        let rng = Rng::new(plan.seed ^ 0x0061_6865_6164);
        let mut application = ahead::Application::new(workload.clone(), rng);
        if SimRuntime::timeout(READY_WITHIN, Box::pin(application.set_up())).await.is_err() {
            end.mishaps.blame(Kind::Beyond, format!("no functions after {READY_WITHIN:?}"));
            return;
        }
        let (ran_ahead, until) = (ran_ahead.clone(), sim.now() + plan.work);
        sim.spawn(Life::HARNESS, async move {
            application.run(until).await;
            ran_ahead.set();
        });
    }
    for number in 0..plan.clients {
        let client = client::run(workload.clone(), number % TENANTS, rng.fork());
        sim.spawn(Life::HARNESS, client);
    }
    for number in 0..plan.task_clients {
        let client = tasks::run(workload.clone(), number % TENANTS, rng.fork());
        sim.spawn(Life::HARNESS, client);
    }
    let is_warm = plan.warm && plan.task_clients > 0;
    if is_warm {
        sim.spawn(Life::HARNESS, warm::run(workload.clone(), rng.fork()));
    }
    if plan.remote {
        let machine = remote::run(end.cluster.clone(), workload.clone(), rng.fork());
        sim.spawn(Life::HARNESS, machine);
    }
    let until = sim.now() + plan.work;
    if plan.operator {
        sim.spawn(Life::HARNESS, operator::run(workload.clone(), until, rng.fork()));
        let rng = Rng::new(plan.seed ^ 0x0064_7261_696e);
        sim.spawn(Life::HARNESS, crate::maintenance::run(workload.clone(), until, rng));
    }
    if plan.upgrade {
        sim.spawn(Life::HARNESS, crate::upgrade::run(end.cluster.clone(), until, rng.fork()));
    }
    let has_egress = workload.record.egress.is_enabled();
    let addressed = has_egress.then(|| egress::operator::start(&workload, until, rng.fork()));
    end.happened = faults::run(&end.cluster, &plan.kinds, &plan.skip, until, &mut rng).await;
    crate::invariants::check(&end.cluster, "after the faults", &mut end.mishaps);
    workload.stop();
    faults::heal(&end.cluster);
    let limit = sim.now() + DRAINED_WITHIN;
    // What some faults do again and again has its last time then.
    sim.sleep(Duration::from_secs(2)).await;
    faults::heal(&end.cluster);
    end.healed_ns = Some(sim.now().as_nanos() as u64);
    end.mishaps.looked(Kind::Beyond, 1);
    if !membership::repair(&end.cluster, limit).await {
        end.mishaps.blame(Kind::Beyond, "harmed members are not replaced");
    }
    if plan.kinds.iter().any(|kind| kind.changes_members())
        && !membership::settle(&end.cluster, limit).await
    {
        end.mishaps.blame(Kind::Beyond, "the membership does not settle");
    }
    workload.record.ordering.recovered(sim.now());
    if plan.operator {
        let clean_up = Box::pin(operator::clean_up(&workload, &mut rng));
        if SimRuntime::timeout(limit.saturating_sub(sim.now()), clean_up).await.is_err() {
            end.mishaps.blame(Kind::Beyond, "the operator's project is not deleted");
        }
    }
    if plan.upgrade {
        let clean_up = Box::pin(crate::upgrade::busy::clean_up(&workload, &mut rng));
        if SimRuntime::timeout(limit.saturating_sub(sim.now()), clean_up).await.is_err() {
            end.mishaps.blame(Kind::Beyond, "the upgrade's projects are not deleted");
        }
    }
    if workload::drain(&workload, &mut rng, limit).await {
        end.drained_ns = Some(sim.now().as_nanos() as u64);
    }
    if plan.settings.slots > 0 {
        tasks::wait(&workload, &mut rng, limit).await;
        end.cluster.record.waited();
    }
    // After a timeout its history is not settled, which is a violation.
    if let Some(addressed) = addressed
        && SimRuntime::timeout(READY_WITHIN, Box::pin(addressed.wait())).await.is_ok()
    {
        egress::operator::settle(&workload, end.cluster.nodes(), plan.remote).await;
    }
    if plan.security {
        let checks = Box::pin(security::checks::at_the_end(&workload, &mut security_rng));
        if SimRuntime::timeout(DRAINED_WITHIN, checks).await.is_err() {
            end.mishaps.blame(Kind::Beyond, "secrets, tokens or the audit log cannot be read");
        }
    }
    // After a timeout its ledger is not settled, which is a violation.
    if pushes && SimRuntime::timeout(DRAINED_WITHIN, Box::pin(pushed.wait())).await.is_ok() {
        sim.sleep(SWEPT_WITHIN).await;
    }
    // The same holds for this ledger.
    if plan.ordering {
        let _late = SimRuntime::timeout(DRAINED_WITHIN, Box::pin(ordered.wait())).await;
    }
    if plan.flow && SimRuntime::timeout(DRAINED_WITHIN, Box::pin(flowed.wait())).await.is_err() {
        end.mishaps.blame(Kind::Flow, format!("work is left after {DRAINED_WITHIN:?}"));
    }
    if plan.ahead && SimRuntime::timeout(DRAINED_WITHIN, Box::pin(ran_ahead.wait())).await.is_err()
    {
        end.mishaps.blame(Kind::Ahead, format!("tasks are left after {DRAINED_WITHIN:?}"));
    }
    if is_warm {
        end.mishaps.looked(Kind::Instances, 1);
        match SimRuntime::timeout(DRAINED_WITHIN, Box::pin(warm::retire(&workload, &mut rng))).await
        {
            Ok(Ok(())) => {}
            Ok(Err(idle)) => end.mishaps.blame(Kind::Instances, format!("still idle: {idle:?}")),
            Err(_) => end.mishaps.blame(Kind::Beyond, "code packages cannot be changed"),
        }
    }
    for group in 0..plan.settings.groups {
        // The tasks of these workloads keep their payloads.
        let drained = end.drained_ns.is_some() && !plan.flow && !plan.ahead;
        end.states.push(same_everywhere(&end.cluster, group, drained, &mut end.mishaps).await);
    }
}

/// Looks at every node's status, often. Sets `circle` when tasks run in one.
async fn observe(cluster: Cluster, circle: Signal) {
    let (mut since, mut polls) = (cluster.sim.now(), cluster.sim.polls());
    loop {
        let now = cluster.sim.now();
        if now >= since + Duration::from_secs(1) {
            let polled = cluster.sim.polls() - polls;
            cluster.record.polled(polled);
            if polled > POLLS_PER_SECOND_MAX {
                circle.set();
            }
            (since, polls) = (now, cluster.sim.polls());
        }
        for group in 0..cluster.settings.groups {
            for (door, status) in cluster.doors.statuses(group) {
                cluster.record.sighting(now.as_nanos() as u64, group, &door, &status);
            }
        }
        cluster.sim.sleep(Duration::from_millis(25)).await;
    }
}

/// In the end all nodes have applied the same of a group, and hold the same rows. Returns a copy.
async fn same_everywhere(
    cluster: &Cluster,
    group: usize,
    drained: bool,
    mishaps: &mut Mishaps,
) -> Option<MemoryKv> {
    let limit = cluster.sim.now() + Duration::from_secs(30);
    let nodes = cluster.nodes().len();
    loop {
        let statuses = cluster.doors.statuses(group);
        let applied: Vec<_> =
            statuses.iter().map(|(_, status)| (status.applied, status.chain)).collect();
        let agree = applied.len() == nodes && applied.windows(2).all(|pair| pair[0] == pair[1]);
        // Whoever looks starts the write of what was applied; it ends in the background.
        let is_written = |node: &NodeId| {
            let door = cluster.doors.door(*node);
            door.is_none_or(|door| {
                let replica = &door.node.replicas()[group];
                drop(replica.view(PATIENCE).now_or_never());
                let map = cluster.states(*node)[group].map();
                let stored = Engine::open(map, GroupId(group as u16), *node, BootCount(0));
                stored.is_ok_and(|stored| stored.applied().index == replica.status().applied)
            })
        };
        if agree && cluster.nodes().iter().filter(|node| !is_written(node)).count() == 0 {
            break;
        }
        if cluster.sim.now() > limit {
            let said: Vec<_> = statuses.iter().map(|(_, status)| status).collect();
            mishaps.blame(Kind::Beyond, format!("nodes do not converge: {said:?}"));
            return None;
        }
        cluster.sim.sleep(Duration::from_millis(3)).await;
    }
    mishaps.looked(Kind::OtherRows, nodes as u64 - 1);
    let rows = |node| -> Vec<_> {
        let dump = cluster.states(node)[group].map().dump();
        // Meta rows hold what each node remembers of its peers.
        dump.into_iter().filter(|(table, _, _)| *table != Table::Meta).collect()
    };
    let first = rows(cluster.nodes()[0]);
    for node in &cluster.nodes()[1..] {
        let other = rows(*node);
        if first != other {
            let differ = first.iter().find(|row| !other.contains(row));
            let differ = differ.or_else(|| other.iter().find(|row| !first.contains(row)));
            let text = format!("nodes 1 and {node} hold other rows: {differ:?}");
            mishaps.blame(Kind::OtherRows, text);
        }
    }
    // Tasks keep what they were given, and their logs.
    let drained = drained && cluster.settings.slots == 0;
    let copy = || MemoryKv::load(cluster.states(cluster.nodes()[0])[group].map().dump());
    let bodies = if drained { crate::retention::bodies_left(copy(), group) } else { 0 };
    if bodies > 0 {
        mishaps.blame(Kind::OtherRows, format!("{bodies} bodies are left in empty queues"));
    }
    Some(copy())
}

/// Nothing panicked or ran in a circle, no process ended but for a fault that was injected, and
/// every entry brought about the same wherever it was applied.
fn no_accidents(cluster: &Cluster, mishaps: &mut Mishaps) {
    for panic in cluster.sim.panics() {
        mishaps.blame(Kind::Panic, format!("node {}: {}", panic.node, panic.message));
    }
    for accident in cluster.accidents().into_iter().filter(|accident| !accident.expected) {
        mishaps.blame(Kind::Accident, format!("node {}: {}", accident.node, accident.text));
    }
    let (compared, conflicts) = cluster.record.conflicts();
    mishaps.looked(Kind::OtherOutcome, compared);
    conflicts.into_iter().for_each(|text| mishaps.blame(Kind::OtherOutcome, text));
    let (read, wrong) = cluster.record.logs();
    mishaps.looked(Kind::OtherLog, read);
    wrong.into_iter().for_each(|text| mishaps.blame(Kind::OtherLog, text));
    let busiest = cluster.record.busiest();
    mishaps.looked(Kind::Circle, 1);
    if busiest > POLLS_PER_SECOND_MAX {
        let text = format!("tasks ran {busiest} times in a second of virtual time");
        mishaps.blame(Kind::Circle, text);
    }
}
