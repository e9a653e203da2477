//! Egress under faults: machines that follow their plans, and an operator who moves addresses.
//!
//! Not here: firewalls and providers. `machine` is a model of them; `./dev egress` runs the real ones.
//! This file records the `History` for `check`. Settings come from the log, not from the operator,
//! whose timed-out commands may take effect at any later time.

pub mod check;
pub mod history;
pub mod machine;
pub mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_history::model::Egress;
use bessemer_history::work::Run;
use bessemer_model::egress::{AddressMoves, MoveCause, MoveStage};
use bessemer_model::work::{LostReason, MessageTask};
use bessemer_model::{
    Command, EgressCommand, NodeId, Outcome, RunnerId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_service::{TaskView, group_of};

use self::check::Findings;
use self::history::{Attempt, Handover, History, Settings, Source, Span, Use};
use self::machine::Machine;
use crate::queues::{TENANTS, project_of};
use crate::runtime::{Life, Sim};
use crate::{remote, tasks};

/// How often the machines' state is recorded, in addition to after each of their steps.
const SAMPLE_PERIOD: Duration = Duration::from_millis(200);

/// Shared by the operator, the machines and the nodes. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Option<Entries>>>);

struct Entries {
    sim: Sim,
    /// Each group's settings, by its log.
    groups: Vec<Egress>,
    /// Of group 0.
    moves: AddressMoves,
    machines: BTreeMap<NodeId, Machine>,
    /// Index in `history.spans` of what the last sample saw.
    open: BTreeMap<(NodeId, Use), usize>,
    assigned_at: BTreeMap<(TaskId, u32), Duration>,
    evicted: BTreeSet<(TaskId, u32)>,
    /// Machines have no more failures.
    is_healed: bool,
    history: History,
}

impl Ledger {
    /// `None` in a run without egress.
    fn lock(&self) -> MutexGuard<'_, Option<Entries>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, act: impl FnOnce(&mut Entries) -> T) -> Option<T> {
        self.lock().as_mut().map(act)
    }

    /// Call it before any node starts.
    pub fn enable(&self, sim: &Sim, groups: usize) {
        let settings = (0..TENANTS).map(|_| vec![Settings::default()]).collect();
        *self.lock() = Some(Entries {
            sim: sim.clone(),
            groups: vec![Egress::default(); groups],
            moves: AddressMoves::default(),
            machines: BTreeMap::new(),
            open: BTreeMap::new(),
            assigned_at: BTreeMap::new(),
            evicted: BTreeSet::new(),
            is_healed: false,
            history: History { groups, settings, ..History::default() },
        });
        let (ledger, clock) = (self.clone(), sim.clone());
        sim.spawn(Life::HARNESS, async move {
            loop {
                ledger.with(Entries::sample);
                clock.sleep(SAMPLE_PERIOD).await;
            }
        });
    }

    pub fn is_enabled(&self) -> bool {
        self.lock().is_some()
    }

    /// The first node has just applied this request.
    pub fn applied(&self, group: usize, applied: &Applied) {
        self.with(|entries| entries.applied(group, applied));
    }

    /// A user has read an ended task.
    pub fn ended(&self, task: &TaskView) {
        let reason = LostReason::Evicted.explanation();
        let evicted = task.attempts.iter().filter(|attempt| attempt.lost_reason == reason);
        self.with(|entries| entries.evicted.extend(evicted.map(|it| (task.id, it.number))));
    }

    /// Ends the recording, and checks it together with the workers' `runs`.
    pub fn findings<'a>(&self, runs: impl Iterator<Item = &'a Run>) -> Findings {
        let Some(Entries { mut history, assigned_at, evicted, .. }) = self.lock().take() else {
            return Findings::default();
        };
        let attempts = runs.map(|run| Attempt {
            task: run.task,
            tenant: tasks::tenant_of(run.code),
            machine: run.runner,
            assigned: assigned_at.get(&(run.task, run.attempt)).copied().unwrap_or_default(),
            started: Duration::from_nanos(run.began_ns),
            ended: Duration::from_nanos(run.ended_ns),
        });
        history.attempts = attempts.filter(|attempt| attempt.tenant < TENANTS).collect();
        let mut findings = check::check(&history);
        evicted.iter().for_each(|_| findings.count("attempts evicted"));
        findings
    }
}

impl Entries {
    fn applied(&mut self, group: usize, Applied { request, answer, .. }: &Applied) {
        let now = self.sim.now();
        match (&request.command, answer) {
            (Command::Egress(EgressCommand::SetMoves(moves)), Ok(_))
                if group == 0 && moves.version > self.moves.version =>
            {
                self.note_moves(moves, now)
            }
            // The oracle compares the outcome.
            (Command::Egress(command), Ok(_)) => {
                _ = self.groups[group].apply(&request.project, command);
                self.note_settings(now);
            }
            (
                Command::Work(WorkCommand::AssignTasks { assignments }),
                Ok(Outcome::Work(WorkOutcome::Assigned { attempts })),
            ) => {
                let all = assignments.iter().zip(attempts);
                let made = all.filter_map(|(one, attempt)| Some(((one.task, (*attempt)?), now)));
                self.assigned_at.extend(made);
            }
            (_, Ok(Outcome::Work(WorkOutcome::MessagesAssigned { tasks }))) => {
                for task in tasks {
                    if let MessageTask::Began { task, .. } = task {
                        self.assigned_at.insert((*task, 1), now);
                    }
                }
            }
            _ => {}
        }
    }

    fn note_moves(&mut self, moves: &AddressMoves, at: Duration) {
        let before = std::mem::replace(&mut self.moves, moves.clone()).by_address;
        for (&address, one) in &moves.by_address {
            let is_new = before.get(&address).is_none_or(|old| old.stage != one.stage);
            if is_new && one.cause != MoveCause::BrokenPath && one.stage == MoveStage::HandingOver {
                let node = self.machines.keys().find(|id| RunnerId::of_node(**id) == one.from);
                let machine = node.copied().unwrap_or(remote::MACHINE);
                self.history.handovers.push(Handover { address, machine, at });
            }
        }
    }

    fn note_settings(&mut self, from: Duration) {
        for (tenant, all) in (0..).zip(&mut self.history.settings) {
            let project = project_of(tenant);
            let state = &self.groups[group_of(&project, self.groups.len())];
            let (owner, addresses) = (state.owner_for(&project), state.addresses_of(&project));
            let new = Settings { from, owner, addresses: addresses.unwrap_or_default() };
            if all.last().is_none_or(|last| Settings { from, ..last.clone() } != new) {
                all.push(new);
            }
        }
    }

    fn sample(&mut self) {
        let (now, before) = (self.sim.now(), std::mem::take(&mut self.open));
        let spans = &mut self.history.spans;
        for (&machine, state) in &self.machines {
            for what in state.uses() {
                let index = before.get(&(machine, what)).copied().unwrap_or_else(|| {
                    self.sim.note(format_args!("egress {machine} {what:?}"));
                    let (from, until) = (now, now);
                    spans.push(Span { machine, what, from, until, has_failed: false });
                    spans.len() - 1
                });
                spans[index].until = now;
                self.open.insert((machine, what), index);
            }
        }
        for (key @ (machine, what), index) in &before {
            if let Use::Holds(address) = what
                && !self.open.contains_key(key)
            {
                spans[*index].has_failed = self.machines[machine].has_failed(*address);
            }
        }
    }

    /// A machine without egress settings connects from its own address, at any time.
    fn add_unconfigured(&mut self, machine: NodeId) {
        if self.history.unconfigured.insert(machine) {
            self.history.spans.extend((0..TENANTS).map(|tenant| Span {
                machine,
                what: Use::Routes(tenant, Source::Host),
                from: Duration::ZERO,
                until: Duration::MAX,
                has_failed: false,
            }));
        }
    }
}
