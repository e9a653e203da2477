//! The placer: while this node leads, it assigns waiting tasks to slots, and expires silent runners.
//!
//! Not here: whether a slot is free, which the engine checks at each assignment; when a runner has
//! been silent for long enough (`liveness.rs`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_engine::read_waiting::{Competitor, Startable, WaitingTask, startable, warm_revision};
use bessemer_engine::read_work::{self, RunnerView};
use bessemer_engine::{read_pools, read_queues, read_smoke, read_waiting, read_workers};
use bessemer_model::limits::PLACES_COUNT_MAX;
use bessemer_model::work::{Assignment, Capabilities, MessageSlot, MessageTask, Resources};
use bessemer_model::{
    CodeId, Command, Effect, NodeId, Outcome, ProjectId, Request, RunnerId, WorkCommand,
    WorkOutcome,
};
use bessemer_placement::{Code, Project, Runner, View, Waiting};
use bessemer_seam::consensus::{Consensus, Effects};
use bessemer_seam::kv::KvRead;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, join, select};

use crate::PATIENCE;
use crate::affinity::Affinity;
use crate::eligible::{both, by_egress};
use crate::images::ImagePolicy;
use crate::key_turns::KeyTurns;
use crate::liveness::{Expiry, Liveness};
use crate::messages::Messages;
use crate::queue_windows::QueueWindows;
use crate::resources::{self, Claims};
use crate::workers;

/// How often it looks when it hears nothing: hints may be lost.
const PERIOD: Duration = Duration::from_secs(1);
/// Codes looked at in one go; the others come next.
const CODES_MAX: usize = 256;
/// The same of queues with a worker.
const QUEUES_MAX: usize = 64;
/// Codes of one project, priority and pool that are read first, beyond one for each vacancy.
const SPARE_CODES: usize = 8;
/// Codes that are read in each period whatever the index says, so that a worker whose digest misstates
/// its functions delays a task at most.
const SAMPLED_CODES: usize = 16;

/// Places the tasks of a group, for as long as its node runs.
pub async fn place(group: Arc<dyn Consensus>, runtime: SharedRuntime) {
    let hint = |effect: &Effect| matches!(effect, Effect::TasksWaiting | Effect::StartLate { .. });
    let mut effects = group.effects(hint);
    let (liveness, first, first_queue) = (Liveness::default(), CodeId(0), Vec::new());
    let (affinity, claims) = (Affinity::default(), Claims::default());
    let windows = QueueWindows::default();
    let sampled = CodeId(0);
    let mut placer =
        Placer { group, runtime, liveness, affinity, claims, first, sampled, first_queue, windows };
    let mut period = placer.runtime.sleep(PERIOD);
    loop {
        let window = match placer.windows.take_remaining(placer.runtime.elapsed()) {
            Some(remaining) => Either::Left(placer.runtime.sleep(remaining)),
            None => Either::Right(std::future::pending()),
        };
        let is_over = match select(select(&mut period, window), effects.next()).await {
            Either::Right((None, _)) => return,
            Either::Right((Some(effects), _)) => {
                if let Effects::Some(effects) = effects {
                    placer.tell(&effects);
                }
                false
            }
            Either::Left((timer, _)) => matches!(timer, Either::Left(_)),
        };
        if is_over {
            period = placer.runtime.sleep(PERIOD);
            placer.affinity.expire(placer.runtime.elapsed());
        }
        // A state that cannot be read ends the node, and this with it.
        if placer.act(is_over).await.is_err() || (is_over && placer.expire_smoke().await.is_err()) {
            return;
        }
    }
}

/// Of a list that is looked at piece by piece: whether that was done from its first piece to its last.
#[derive(Clone, Copy, Default)]
struct Round {
    begun: bool,
    over: bool,
}

impl Round {
    /// A piece was looked at, which `begins` the list or `ends` it.
    fn look(&mut self, begins: bool, ends: bool) {
        self.begun |= begins;
        self.over |= self.begun && ends;
    }
}

/// Which codes the next view shows.
#[derive(Default)]
struct Reach {
    /// All that are open to a runner with a vacancy, and not only the first ones.
    is_deep: bool,
    /// The latest view left some of those out.
    has_more: bool,
    /// Also the next `SAMPLED_CODES`.
    samples: bool,
}

struct Placer {
    group: Arc<dyn Consensus>,
    runtime: SharedRuntime,
    liveness: Liveness,
    affinity: Affinity,
    claims: Claims,
    /// Where to look for codes next.
    first: CodeId,
    /// The next of the `SAMPLED_CODES`.
    sampled: CodeId,
    /// Where to look for queues with a worker next.
    first_queue: Vec<u8>,
    windows: QueueWindows,
}

impl Placer {
    /// Tells the operator of tasks that do not begin as soon as they are to. Nodes that follow are silent.
    fn tell(&self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::StartLate { pool, task } = effect
                && let status = self.group.status()
                && status.leader == Some(status.me)
            {
                tracing::warn!(
                    %pool, %task,
                    "a task did not start within its pool's start time target; check the slots \
                     with `bessemer pool list`"
                );
            }
        }
    }

    /// A follower only notes who was heard, and only when `is_periodic`.
    async fn act(&mut self, is_periodic: bool) -> Result<(), Fault> {
        // Of codes and of queues, since any task got its slot.
        let mut rounds = [Round::default(); 2];
        let mut reach = Reach { samples: is_periodic, ..Reach::default() };
        loop {
            let status = self.group.status();
            let is_leader = status.leader == Some(status.me);
            if !is_leader && !is_periodic {
                return Ok(());
            }
            let mut runners = self.group.find(read_workers::with_runners)?;
            // Followers watch too, so that a new leader does not start every timeout again.
            let lease = self.group.cluster().longest_lease(self.group.log_time());
            self.liveness.note_health(status.health, self.runtime.elapsed());
            let expiries = self.liveness.watch(&runners, lease, self.runtime.elapsed());
            if !is_leader {
                return Ok(());
            }
            if !runners.is_empty() && self.enable_refill(&status.unavailable).await? {
                // That entry may have assigned tasks.
                continue;
            }
            for expiry in expiries {
                self.expire(expiry).await;
            }
            let cluster = self.group.cluster();
            if cluster.tasks_paused {
                return Ok(());
            }
            let images = ImagePolicy::new(&runners);
            runners.retain(|runner| !runner.drained);
            // A runner beside a replica learns of its tasks through replication.
            for node in status.unavailable {
                let unavailable = RunnerId::of_node(node);
                runners.retain(|runner| runner.id != unavailable);
            }
            // With a long lease, a runner that failed keeps its tasks for long, but gets no more.
            let now = self.runtime.elapsed();
            runners.retain(|runner| !self.liveness.is_silent(&runner.id, now));
            let begin = self.are_first();
            let (mut workers, runners): (Vec<_>, Vec<_>) =
                runners.into_iter().partition(|runner| runner.worker().is_some());
            workers.retain(|worker| !worker.lost && worker.vacancies() > 0);
            let (view, codes, messages) = self.picture(&runners, &workers, &images, &mut reach)?;
            for ((round, begins), ends) in rounds.iter_mut().zip(begin).zip(self.are_first()) {
                round.look(begins, ends);
            }
            // Without slots nobody looks; else each code and queue is looked at once.
            let is_last = (view.runners.is_empty() && workers.is_empty())
                || rounds.iter().all(|round| round.over);
            let (mut placed, claims) = bessemer_placement::place(&view, PLACES_COUNT_MAX);
            self.group.find(|rows| crate::shared_limits::trim(rows, &view, &codes, &mut placed))?;
            if [begin, self.are_first()] != [[true; 2]; 2] {
                self.claims.keep(&view, &codes, claims, now);
            }
            self.note_affinity(&view, &codes, &placed)?;
            let (assignments, slots) = messages.part(placed);
            let begun = join(self.assign(assignments), self.assign_messages(slots)).await;
            if begun != (false, false) {
                rounds = Default::default();
                reach.is_deep &= self.first != CodeId(0);
            } else if is_last && std::mem::take(&mut reach.has_more) {
                // The first tasks may wait for resources that those behind them do not need.
                (rounds, reach.is_deep) = (Default::default(), true);
            } else if is_last {
                return Ok(());
            }
        }
    }

    /// Lets the engine assign by itself, and keeps its list of unavailable nodes current. Returns
    /// whether that changed anything. After a failure, the next round tries again.
    async fn enable_refill(&self, unavailable: &[NodeId]) -> Result<bool, Fault> {
        if self.group.find(read_waiting::unavailable_nodes)?.as_deref() == Some(unavailable) {
            return Ok(false);
        }
        let command = WorkCommand::EnableRefill { unavailable: unavailable.to_vec() };
        Ok(self.propose(command).await.is_some())
    }

    /// Deletes a project that a killed `doctor --smoke` left, whose tasks could wait forever.
    async fn expire_smoke(&self) -> Result<(), Fault> {
        let (status, now) = (self.group.status(), self.group.log_time());
        if status.leader == Some(status.me)
            && let Some(project) = self.group.find(|rows| read_smoke::expired(rows, now))?
        {
            tracing::info!(%project, "deleting the expired project of a smoke test");
            let command = Command::DeleteProject;
            let request = Request { project, retry: None, origin: None, command };
            // After a failure, the next period finds it again.
            self.group.propose(request, PATIENCE).await.ok();
        }
        Ok(())
    }

    /// `ids` are those of `view.codes`.
    fn note_affinity(
        &mut self,
        view: &View,
        ids: &[CodeId],
        placed: &[Assignment],
    ) -> Result<(), Fault> {
        let placed: BTreeMap<_, _> = placed.iter().map(|one| (one.task, &one.runner)).collect();
        let now = self.runtime.elapsed();
        for (id, code) in ids.iter().zip(&view.codes) {
            let mut runners = code.tasks.iter().filter_map(|task| placed.get(&task.id)).peekable();
            if runners.peek().is_some() {
                let warm = self.group.find(|rows| warm_revision(rows, *id))?;
                runners.for_each(|runner| self.affinity.note(*id, warm, runner, now));
            }
        }
        Ok(())
    }

    /// Whether it looks at the first codes next, and at the first queues.
    fn are_first(&self) -> [bool; 2] {
        [self.first == CodeId(0), self.first_queue.is_empty()]
    }

    /// Whether any has its slot. Without an answer it looks again when its time comes.
    async fn assign(&self, assignments: Vec<Assignment>) -> bool {
        if assignments.is_empty() {
            return false;
        }
        match self.propose(WorkCommand::AssignTasks { assignments }).await {
            Some(Outcome::Work(WorkOutcome::Assigned { attempts })) => {
                attempts.iter().any(Option::is_some)
            }
            _ => false,
        }
    }

    /// The same for messages of queues.
    async fn assign_messages(&self, slots: Vec<MessageSlot>) -> bool {
        if slots.is_empty() {
            return false;
        }
        match self.propose(WorkCommand::AssignMessages { slots }).await {
            Some(Outcome::Work(WorkOutcome::MessagesAssigned { tasks })) => {
                tasks.iter().any(|task| matches!(task, MessageTask::Began { .. }))
            }
            _ => false,
        }
    }

    /// After a failure, the next round tries again.
    async fn expire(&self, Expiry { runner, joins, grace, is_planned }: Expiry) {
        let name = runner.clone();
        let (command, warning) = match grace {
            Some(grace) => {
                (WorkCommand::EndGrace { runner, joins, grace }, "a grace of a lost runner ended")
            }
            None => (WorkCommand::LoseRunner { runner, joins }, "a runner's lease expired"),
        };
        if self.propose(command).await.is_some() && !is_planned {
            tracing::warn!(
                runner = name.as_str(),
                "{warning}; its tasks without a remaining grace are lost"
            );
        }
    }

    /// What waits, as far as there are slots, with the ids of the view's codes.
    fn picture(
        &mut self,
        views: &[RunnerView],
        free_workers: &[RunnerView],
        images: &ImagePolicy,
        reach: &mut Reach,
    ) -> Result<(View, Vec<CodeId>, Messages), Fault> {
        let full = mutants::on(Mutant::SlotsNotCounted);
        let vacancies = |it: &RunnerView| if full { it.slots } else { it.vacancies() };
        let vacant = views.iter().filter(|runner| !runner.lost && vacancies(runner) > 0);
        let mut runners: Vec<Runner> = vacant
            .clone()
            .map(|runner| Runner {
                free: if full { runner.slots } else { runner.slots.saturating_sub(runner.used) },
                resources: runner.free(),
                id: runner.id.clone(),
                incarnation: runner.incarnation,
                pools: runner.pools.clone(),
                shared: runner.shared.clone(),
                threads: runner.threads(),
                mixes: Capabilities::mixes(runner.capabilities.as_ref()),
            })
            .collect();
        let takers = Vec::from_iter(vacant.clone().chain(free_workers));
        let free: usize = vacant.map(|runner| vacancies(runner) as usize).sum();
        let free = free.max(free_workers.iter().map(|it| it.vacancies() as usize).sum());
        if free == 0 {
            return Ok(Default::default());
        }
        // Tasks that no free runner may take must not hide those behind them.
        let wanted = if images.restricts() { PLACES_COUNT_MAX } else { free };
        let tasks_max = wanted.min(PLACES_COUNT_MAX);
        let depth =
            if reach.is_deep { usize::MAX } else { free.min(PLACES_COUNT_MAX) + SPARE_CODES };
        let pools = runners.iter().flat_map(|runner| runner.pools.iter().cloned()).collect();
        let codes = self.group.find(|rows| {
            let is_blocked = |code, revision, pool: &_, wanted: &Resources| {
                if !wanted.is_empty() && resources::fitting(rows, views, pool, wanted)?.is_empty() {
                    return Ok(true);
                }
                let needs = read_work::requirements(rows, code, revision)?;
                Ok(images.only(pool, &needs).is_some_and(|only| only.is_empty()))
            };
            let next = read_waiting::next_codes(rows, &takers, depth)?;
            reach.has_more = next.as_ref().is_some_and(|next| next.has_more);
            let mut ids = match &next {
                Some(next) => next.codes.range(self.first..).take(CODES_MAX).copied().collect(),
                None => read_waiting::startable_codes(rows, self.first, CODES_MAX)?,
            };
            self.first = after(&ids, CODES_MAX);
            if next.is_some() && std::mem::take(&mut reach.samples) {
                let sample = read_waiting::startable_codes(rows, self.sampled, SAMPLED_CODES)?;
                self.sampled = after(&sample, SAMPLED_CODES);
                ids = Vec::from_iter(BTreeSet::from_iter(ids.into_iter().chain(sample)));
            }
            startable(rows, &ids, tasks_max, &pools, &is_blocked)
        })?;
        let turns = KeyTurns::of(&codes);
        let mut projects: BTreeMap<u64, Project> =
            codes.iter().map(|one| project(one.project)).collect();
        let mut codes = self.group.find(|rows| {
            let codes = codes.into_iter().map(|one| Ok((one.code, code(rows, one, images)?)));
            codes.collect::<Result<_, Fault>>()
        })?;
        let from = std::mem::take(&mut self.first_queue);
        let (mut queues, next) = self
            .group
            .find(|rows| read_queues::ready_queues(rows, &from, QUEUES_MAX, tasks_max))?;
        self.first_queue = next;
        self.windows.hold_back(&mut queues, self.group.log_time(), self.runtime.elapsed());
        projects.extend(queues.iter().map(|queue| project(queue.competitor)));
        let messages = Messages::line_up(queues, &mut codes, self.group.log_time(), images);
        runners.extend(self.group.find(|rows| workers::restrict(rows, free_workers, &mut codes))?);
        self.group.find(|rows| resources::restrict(rows, views, &mut codes))?;
        self.group.find(|rows| turns.apply(rows, &runners, &mut codes))?;
        self.group.find(|rows| crate::shared_limits::take_turns(rows, &mut codes))?;
        let pools = match mutants::on(Mutant::ReservedSlotTaken) {
            true => BTreeMap::new(),
            false if codes.is_empty() => BTreeMap::new(),
            false => self.group.find(read_pools::standings)?,
        };
        let now = self.group.log_time();
        let with_affinity = |(id, code)| (id, Code { warm_on: self.affinity.runners(id), ..code });
        let (ids, mut codes): (Vec<_>, Vec<_>) = codes.into_iter().map(with_affinity).unzip();
        // The engine's own assignments are not in `affinity`.
        for (id, code) in ids.iter().zip(&mut codes).filter(|(_, code)| !code.tasks.is_empty()) {
            let all = views.iter().map(|runner| &runner.id);
            code.warm_on
                .extend(self.group.find(|rows| read_waiting::warm_runners(rows, *id, all, now))?);
            code.warm_on.sort_unstable();
        }
        for number in projects.keys() {
            let holders = self.group.find(|rows| by_egress(rows, views, *number))?;
            let own = codes.iter_mut().filter(|code| holders.is_some() && code.project == *number);
            for task in own.flat_map(|code| &mut code.tasks) {
                task.only = both(&task.only, &holders);
            }
        }
        let claims = self.claims.of_others(&ids, self.runtime.elapsed());
        Ok((View { now, projects, codes, runners, pools, claims }, ids, messages))
    }

    async fn propose(&self, command: WorkCommand) -> Option<Outcome> {
        let request = of_no_project(command);
        self.group.propose(request, PATIENCE).await.ok()
    }
}

/// A request of the group itself.
pub(crate) fn of_no_project(command: WorkCommand) -> Request {
    Request {
        project: ProjectId::new(""),
        retry: None,
        origin: None,
        command: Command::Work(command),
    }
}

/// Where the page after this one starts; at the first code if this one is not full.
fn after(page: &[CodeId], count_max: usize) -> CodeId {
    CodeId(page.last().filter(|_| page.len() == count_max).map_or(0, |last| last.0 + 1))
}

fn project(competitor: Competitor) -> (u64, Project) {
    let Competitor { number, running, room, weight } = competitor;
    (number, Project { running, room, weight })
}

fn code(rows: &dyn KvRead, startable: Startable, images: &ImagePolicy) -> Result<Code, Fault> {
    let Startable { code, project, room, tasks } = startable;
    let (mut waiting, mut eligible) = (Vec::with_capacity(tasks.len()), BTreeMap::new());
    for task in tasks {
        let WaitingTask { id, revision, priority, pool, in_line_since, before, resources, .. } =
            task;
        let only = match eligible.entry((revision, pool.clone())) {
            Entry::Occupied(known) => Option::clone(known.get()),
            Entry::Vacant(new) => new
                .insert(images.only(&pool, &read_work::requirements(rows, code, revision)?))
                .clone(),
        };
        let only = both(&only, &task.runner.map(|runner| [runner].into()));
        let sharing = task.sharing;
        waiting.push(Waiting {
            id,
            priority,
            pool,
            in_line_since,
            before,
            only,
            resources,
            sharing,
        });
    }
    Ok(Code {
        project: project.number,
        room,
        tasks: waiting,
        warm_on: Vec::new(),
        lacks_resources: false,
    })
}
