//! The part of the workload that has tasks run: codes, submissions, cancellations, schedules.
//!
//! Not here: running them (`workers.rs`), judging.
//! Every submission has an idempotency key and is sent until its outcome is known.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_history::event::{Tenant, Uid};
use bessemer_history::work::{CodeNumber, CodeRules, Look, Loss, Schedule};
use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::work::{
    CatchUp, CodeSettings, Headers, NewSchedule, NewTask, Overlap, PoolSettings, Priority, Program,
    Reserved, Scheduling, Share, TaskState, Timetable,
};
use bessemer_model::{CodeName, Millis, NotDone, Permission, PoolName, Rejection, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_service::{
    Caller, Freshness, LogPiece, PackageChange, Service, ServiceError, TaskView, group_of,
};

use crate::batches::Batch;
use crate::calls::trace_of;
use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::seed::Rng;
use crate::worked;
use crate::workload::Workload;

/// The codes of each project, by the number of their tasks that may run at once.
const LIMITS: [Option<usize>; 3] = [None, Some(1), Some(2)];
/// The same of each project.
const PROJECT_LIMITS: [Option<u32>; TENANTS as usize] = [None, Some(3)];
/// The `disconnect_grace` of the first project's code packages. It is shorter than some faults.
/// The other project has the default graces.
const GRACE: Millis = Millis::from_secs(15);
/// The only code package with `at_most_once`.
const AT_MOST_ONCE: CodeNumber = LIMITS.len() + 1;
/// Between two slots of a schedule: the least there is.
const EVERY: Millis = Millis::from_secs(60);
/// Longer than that: a task that is there when the next slot comes.
const LONG: Duration = Duration::from_secs(62);
/// Between two looks at tasks that are waited for.
const LOOK_PERIOD: Duration = Duration::from_secs(1);

/// What a worker is to do, as its task is given it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Errand {
    pub uid: Uid,
    pub code: CodeNumber,
    pub lasts: Duration,
    pub prepare_ms_max: u64,
    pub fails: bool,
    /// It ends at once when it is asked to.
    pub obeys: bool,
    /// It gives the message that it came from back, and then does as if it had done it.
    pub gives_back: bool,
}

/// The codes of all projects, one project after the other.
pub fn codes() -> Vec<CodeRules> {
    let of_one =
        |project| LIMITS.map(|concurrency_max| CodeRules { project, concurrency_max }).into_iter();
    (0..TENANTS).flat_map(of_one).collect()
}

/// Tasks of a project that may run at once, where that is bounded.
pub fn running_max() -> BTreeMap<Tenant, usize> {
    let bounded = (0..).zip(PROJECT_LIMITS);
    bounded.filter_map(|(tenant, max)| Some((tenant, max? as usize))).collect()
}

impl Errand {
    fn new(uid: Uid, tenant: Tenant, rng: &mut Rng) -> Errand {
        // Some outlast a lease, and so many renewals of it.
        let longest_ms = if rng.chance(100_000) { 20_000 } else { 1_500 };
        Errand {
            uid,
            code: tenant as usize * LIMITS.len() + rng.below(LIMITS.len() as u64) as usize,
            lasts: Duration::from_millis(rng.below(longest_ms)),
            prepare_ms_max: if rng.chance(100_000) { 15_000 } else { 20 },
            fails: rng.chance(100_000),
            obeys: rng.chance(700_000),
            gives_back: false,
        }
    }

    /// One that is posted, and run by the code of this number in its project.
    pub fn of_message(uid: Uid, (tenant, code): (Tenant, CodeNumber), rng: &mut Rng) -> Errand {
        let errand = Errand::new(uid, tenant, rng);
        Errand {
            code: tenant as usize * LIMITS.len() + code,
            // All of them are waited for, some of them three times.
            lasts: errand.lasts.min(Duration::from_millis(1_500)),
            prepare_ms_max: errand.prepare_ms_max.min(1_000),
            gives_back: rng.chance(100_000),
            ..errand
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let numbers = [
            self.uid,
            self.code as u64,
            self.lasts.as_millis() as u64,
            self.prepare_ms_max,
            u64::from(self.fails),
            u64::from(self.obeys),
            u64::from(self.gives_back),
        ];
        numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
    }

    pub fn decode(payload: &[u8]) -> Option<Errand> {
        let (numbers, []) = payload.as_chunks::<8>() else { return None };
        let [uid, code, lasts, prepare, fails, obeys, gives_back] = numbers else { return None };
        let number = |bytes: &[u8; 8]| u64::from_be_bytes(*bytes);
        Some(Errand {
            uid: number(uid),
            code: number(code) as usize,
            lasts: Duration::from_millis(number(lasts)),
            prepare_ms_max: number(prepare),
            fails: number(fails) == 1,
            obeys: number(obeys) == 1,
            gives_back: number(gives_back) == 1,
        })
    }

    /// How much its worker has written when it has run for so long: nothing, a little, or more than is kept.
    pub fn written(&self, ran: Duration) -> u64 {
        let per_second = match self.uid % 40 {
            0 => 300_000,
            1..=10 => 0,
            _ => 40,
        };
        per_second * ran.as_millis() as u64 / 1000
    }

    /// What its worker writes there: so much differs from place to place that a shift is seen.
    pub fn log(&self, place: Range<u64>) -> Vec<u8> {
        place.map(|byte| (self.uid ^ byte ^ (byte >> 8)) as u8).collect()
    }

    fn task(&self, delay: Millis, on_machine: bool) -> NewTask {
        NewTask {
            code: code_name(self.code),
            payload: self.encode(),
            priority: Some(Priority::ALL[self.uid as usize % Priority::ALL.len()]),
            timeout: Millis::from_secs(match self.uid {
                _ if self.lasts == LONG => 120,
                uid if uid.is_multiple_of(10) => 1,
                _ => 30,
            }),
            delay,
            pool: if on_machine { machine_pool() } else { pool() },
            label: "".into(),
            trace: trace_of(self.uid),
            options: Default::default(),
        }
    }
}

/// Of the webhook request for an errand. A submission of a single task is such a request.
pub fn headers(uid: Uid) -> Headers {
    vec![("x-uid".into(), uid.to_string().into())]
}

/// Whose code it is.
pub fn tenant_of(code: CodeNumber) -> Tenant {
    (code / LIMITS.len()) as Tenant
}

/// Codes of different projects have the same names: a project that is mixed up is seen.
pub fn code_name(code: CodeNumber) -> CodeName {
    CodeName::new(format!("code-{}", code % LIMITS.len()))
}

pub fn pool() -> PoolName {
    PoolName::new("default")
}

/// The pool of the machine that is no node.
pub fn machine_pool() -> PoolName {
    PoolName::new("machine")
}

/// Whose the only slot of that machine is that is reserved.
pub const KEEPER: Tenant = 1;

/// Reserves it, as soon as the machine is there. Nobody has tasks for it before.
pub async fn share_machine(workload: &Workload, rng: &mut Rng) {
    let put = |service: Arc<Service>| -> BoxFuture<'static, Result<(), ServiceError>> {
        let reserved = vec![Reserved { project: project_of(KEEPER), slots: 1 }];
        let settings =
            PoolSettings { reserved, start_within: Some(Millis(1_000)), ..PoolSettings::default() };
        Box::pin(async move {
            match service.put_pool(Caller::admin(), &machine_pool(), settings).await {
                Err(ServiceError::Rejected(Rejection::PoolTooSmall { .. })) => {
                    Err(ServiceError::NotDone(NotDone::NoLeader))
                }
                done => done,
            }
        })
    };
    workload.insist(rng, put).await;
    workload.machine_is_shared();
}

/// Makes the codes of every project, and what needs them; tries until each is there.
pub async fn set_up(workload: &Workload, rng: &mut Rng) {
    for (tenant, running_max) in (0..).zip(PROJECT_LIMITS) {
        let share = Share { running_max, weight: 100 * (1 + tenant as u32) };
        let set = |service: Arc<Service>| -> BoxFuture<'static, Result<(), ServiceError>> {
            Box::pin(async move {
                service.set_share(Caller::admin(), &project_of(tenant), share, None).await
            })
        };
        workload.insist(rng, set).await;
        put_codes(workload, tenant, &[], &[], rng).await;
    }
    worked::set_up(workload, rng).await;
}

/// Uploads a revision of each code of a project.
pub async fn put_codes(
    workload: &Workload,
    tenant: Tenant,
    secrets: &[Box<str>],
    allow: &[Permission],
    rng: &mut Rng,
) {
    for (code, max) in LIMITS.into_iter().enumerate() {
        let settings = CodeSettings {
            program: Program {
                command: "an errand".into(),
                secrets: secrets.to_vec(),
                allow: allow.into(),
                ..Program::default()
            },
            scheduling: Scheduling {
                concurrency_max: max.map(|max| max as u32),
                disconnect_grace: (tenant == 0).then_some(GRACE),
                at_most_once: tenant as usize * LIMITS.len() + code == AT_MOST_ONCE,
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        };
        let put = |service: Arc<Service>| -> BoxFuture<'static, Result<(), ServiceError>> {
            let (settings, name) = (settings.clone(), code_name(code));
            Box::pin(async move {
                let project = project_of(tenant);
                service
                    .put_code(
                        Caller::admin(),
                        &project,
                        name,
                        settings,
                        PackageChange::Remove,
                        None,
                    )
                    .await?;
                Ok(())
            })
        };
        workload.insist(rng, put).await;
    }
}

/// What was asked for, and what is known to have ended.
#[derive(Default)]
pub struct Book {
    tasks: Mutex<BTreeMap<TaskId, (Tenant, bool)>>,
}

impl Book {
    pub fn note(&self, task: TaskId, tenant: Tenant, ended: bool) {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let known = tasks.entry(task).or_insert((tenant, false));
        known.1 |= ended;
    }

    /// Those without an end, ascending.
    fn open(&self) -> Vec<(TaskId, Tenant)> {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let open = tasks.iter().filter(|(_, (_, ended))| !ended);
        open.map(|(task, (tenant, _))| (*task, *tenant)).collect()
    }

    fn all(&self) -> Vec<(TaskId, Tenant)> {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.iter().map(|(task, (tenant, _))| (*task, *tenant)).collect()
    }

    fn any(&self, rng: &mut Rng) -> Option<(TaskId, Tenant)> {
        let tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let place = rng.below(tasks.len().max(1) as u64) as usize;
        tasks.iter().nth(place).map(|(task, (tenant, _))| (*task, *tenant))
    }
}

/// One client that has work done, until the workload stops.
pub async fn run(workload: Arc<Workload>, tenant: Tenant, mut rng: Rng) {
    while !workload.stopped() {
        match rng.below(100) {
            0..40 => submit(&workload, tenant, &mut rng).await,
            40..55 => worked::post(&workload, tenant, &mut rng).await,
            55..60 => schedule(&workload, tenant, &mut rng).await,
            60..75 => cancel(&workload, &mut rng).await,
            _ => {
                workload.note_worked();
                if let Some((task, tenant)) = workload.book.any(&mut rng) {
                    look(&workload, task, tenant, &mut rng).await;
                }
            }
        }
        workload.sim.sleep(Duration::from_millis(rng.below(1_500))).await;
    }
}

async fn submit(workload: &Workload, tenant: Tenant, rng: &mut Rng) {
    let mut errands: Vec<Errand> =
        (0..1 + rng.below(4)).map(|_| Errand::new(workload.uid(), tenant, rng)).collect();
    let delay = if rng.chance(200_000) { rng.below(5_000) } else { 0 };
    let on_machine = workload.is_machine_shared() && rng.chance(300_000);
    if on_machine && rng.chance(300_000) {
        // It is still running when a disconnected machine returns within the grace.
        errands[0].lasts = Duration::from_secs(28);
    }
    let tasks: Vec<NewTask> =
        errands.iter().map(|errand| errand.task(Millis(delay), on_machine)).collect();
    let uid = errands[0].uid;
    let (key, project) = (format!("submit-{uid}"), project_of(tenant));
    let ids = until_known(workload, rng, move |service| {
        let (key, project, tasks) = (key.clone(), project.clone(), tasks.clone());
        Box::pin(async move {
            let (caller, key) = (Caller::admin(), Some(key.as_str()));
            let [task] = &tasks[..] else {
                return service.submit(caller, &project, tasks, key).await;
            };
            let id =
                service.submit_webhook(caller, &project, task.clone(), headers(uid), key).await?;
            Ok(vec![id])
        })
    });
    for task in ids.await.unwrap_or_default() {
        workload.book.note(task, tenant, false);
    }
}

async fn schedule(workload: &Workload, tenant: Tenant, rng: &mut Rng) {
    let mut errand = Errand::new(workload.uid(), tenant, rng);
    // A slot's task is waited for by its run.
    errand.lasts = errand.lasts.min(Duration::from_millis(900));
    // An `at_most_once` task may be lost between its confirmation and its run.
    errand.code -= usize::from(errand.code == AT_MOST_ONCE);
    let project = project_of(tenant);
    let group = group_of(&project, workload.groups());
    let Some(now) = workload.doors.log_time(workload.doors.any(rng), group) else { return };
    let soon = now.after(Millis(rng.below(8_000)));
    let (start, timetable, overlap) = match rng.below(100) {
        0..80 => (soon, Timetable::Once, Overlap::Allow),
        80..88 => (soon, Timetable::Every(EVERY), Overlap::Allow),
        88..94 => {
            // The first is there when the second comes. Nobody waits for a place behind it.
            (errand.lasts, errand.prepare_ms_max) = (LONG, 20);
            (errand.fails, errand.obeys) = (false, true);
            errand.code = tenant as usize * LIMITS.len();
            let overlaps = [Overlap::Skip, Overlap::Replace, Overlap::Queue];
            (soon, Timetable::Every(EVERY), *rng.pick(&overlaps))
        }
        _ => {
            // In every time zone of today.
            let minute = soon.after(Millis(5_000)).0.next_multiple_of(EVERY.0);
            let time_zone = (*rng.pick(&["UTC", "Asia/Kolkata", "America/St_Johns"])).into();
            let expression = "* * * * *".into();
            (Millis(minute), Timetable::Cron { expression, time_zone }, Overlap::Allow)
        }
    };
    let runs = if timetable == Timetable::Once { 1 } else { 2 };
    let is_cron = matches!(timetable, Timetable::Cron { .. });
    let slots: Vec<Millis> = (0..runs).map(|slot| start.after(Millis(slot * EVERY.0))).collect();
    let asked = NewSchedule {
        name: "".into(),
        requested_start: None,
        task: errand.task(Millis::ZERO, false),
        start,
        timetable,
        // One bound or the other.
        end: is_cron.then(|| slots[1].after(Millis(1_000))),
        runs_max: (!is_cron).then_some(runs),
        overlap,
        catch_up: CatchUp::All,
    };
    let key = format!("schedule-{}", errand.uid);
    let made = until_known(workload, rng, move |service| {
        let (key, project, asked) = (key.clone(), project.clone(), vec![asked.clone()]);
        Box::pin(async move {
            service.create_schedules(Caller::admin(), &project, asked, Some(&key)).await?;
            Ok(service.now(&project))
        })
    });
    // Of one whose making is not known nothing is expected, nor of a minute that may have passed before.
    if made.await.is_some_and(|now| !is_cron || now < start) {
        workload.record.schedule(group, Schedule { uid: errand.uid, slots, overlap });
    }
}

async fn cancel(workload: &Workload, rng: &mut Rng) {
    let Some((task, tenant)) = workload.book.any(rng) else { return };
    let Some(door) = workload.doors.door(workload.doors.any(rng)) else { return };
    let cancelled = workload.doors.call(door, PATIENCE, |node| {
        let service = node.service().clone();
        Box::pin(async move {
            service.cancel_task(Caller::admin(), &project_of(tenant), task, None).await
        })
    });
    // Whether it was, its end tells.
    drop(cancelled.await);
}

/// Looks at a task, and writes down what is there.
async fn look(workload: &Workload, task: TaskId, tenant: Tenant, rng: &mut Rng) {
    let Some(door) = workload.doors.door(workload.doors.any(rng)) else { return };
    let project = project_of(tenant);
    let group = group_of(&project, workload.groups());
    let called_ns = workload.sim.now().as_nanos() as u64;
    let found = workload.doors.call(door, PATIENCE, move |node| {
        let service = node.service().clone();
        Box::pin(
            async move { service.task(Caller::admin(), &project, task, Freshness::Current).await },
        )
    });
    if let Some(Ok((found, _payload))) = found.await {
        let end = if let TaskState::Ended(end) = found.state { Some(end) } else { None };
        let answered_ns = workload.sim.now().as_nanos() as u64;
        workload.record.look(group, Look { task, called_ns, answered_ns, end });
        if found.message.starts_with("Lost after it may have started") {
            let was_confirmed = found.attempts.last().is_some_and(|it| it.started_at.is_some());
            workload.record.loss(group, Loss { task, was_confirmed });
        }
        workload.book.note(task, tenant, end.is_some());
    }
}

/// Reads the log of an ended task as one does who follows it, and compares it with what was written.
async fn read_log(workload: &Workload, task: TaskId, tenant: Tenant, rng: &mut Rng) {
    let Some(door) = workload.doors.door(workload.doors.any(rng)) else { return };
    let read = workload.doors.call(door, PATIENCE, move |node| {
        let (service, project) = (node.service().clone(), project_of(tenant));
        Box::pin(async move {
            let (caller, freshness) = (Caller::admin().clone(), Freshness::Current);
            let (found, payload) = service.task(&caller, &project, task, freshness).await?;
            let (mut pieces, mut from, mut ended) = (Vec::new(), 0, false);
            while !ended {
                let piece = service.log_from(&caller, &project, task, from, freshness).await?;
                (from, ended) = (piece.next, piece.ended);
                pieces.push(piece);
            }
            Ok::<_, ServiceError>((found, payload, pieces))
        })
    });
    if let Some(Ok((found, payload, pieces))) = read.await {
        workload.record.egress.ended(&found);
        let of_batch = Batch::decode(&payload).map(|batch| batch.errand);
        let errand =
            of_batch.or_else(|| Errand::decode(&payload)).expect("each task has an errand");
        let written = |attempt| workload.record.written(task, attempt);
        workload.record.read_log(wrong(&errand, &found, &pieces, written));
    }
}

/// What is wrong with the log of an ended task, if anything is.
fn wrong(
    errand: &Errand,
    found: &TaskView,
    pieces: &[LogPiece],
    written: impl Fn(u32) -> u64,
) -> Option<String> {
    for piece in pieces.iter().filter(|piece| !piece.bytes.is_empty()) {
        let begin = found.attempts[piece.attempt as usize - 1].log_from;
        if piece.bytes != errand.log(piece.from - begin..piece.next - begin) {
            return Some(format!("{} has other bytes from {} on", found.id, piece.from));
        }
    }
    // Of an attempt that was lost the end may be missing.
    let last = found.attempts.last().filter(|attempt| !attempt.lost)?;
    let end = last.log_from + written(last.number);
    let mut at = last.log_from.max(end.saturating_sub(LOG_BYTES_MAX as u64));
    for piece in pieces {
        at = if piece.from <= at { at.max(piece.next) } else { at };
    }
    (at != end).then(|| format!("{} is not whole up to {end}: {last:?}, {at}", found.id))
}

/// Waits until every task has ended, and every slot has had its task; false when that is not so at `limit`.
pub async fn wait(workload: &Workload, rng: &mut Rng, limit: Duration) -> bool {
    loop {
        let is_done = worked::is_done(workload, rng).await;
        workload.note_worked();
        for (task, tenant) in workload.book.open() {
            look(workload, task, tenant, rng).await;
        }
        if is_done && workload.book.open().is_empty() && workload.record.slots_ran() {
            break;
        }
        if workload.sim.now() > limit {
            return false;
        }
        workload.sim.sleep(LOOK_PERIOD).await;
    }
    worked::count_dead(workload, rng).await;
    // An end is for ever.
    for (task, tenant) in workload.book.all() {
        look(workload, task, tenant, rng).await;
        read_log(workload, task, tenant, rng).await;
    }
    true
}

/// Asks one node after the other until one has done it; `None` when it was refused.
pub async fn until_known<T: Send + 'static>(
    workload: &Workload,
    rng: &mut Rng,
    ask: impl Fn(Arc<Service>) -> BoxFuture<'static, Result<T, ServiceError>>,
) -> Option<T> {
    loop {
        if let Some(door) = workload.doors.door(workload.doors.any(rng)) {
            let asked = workload.doors.call(door, PATIENCE, |node| ask(node.service().clone()));
            match asked.await {
                Some(Ok(done)) => return Some(done),
                Some(Err(ServiceError::Rejected(_))) => return None,
                Some(Err(_)) | None => {}
            }
        }
        workload.sim.sleep(Duration::from_millis(100)).await;
    }
}
