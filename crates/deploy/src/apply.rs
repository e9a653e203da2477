//! Carries out a plan.
//!
//! Invariants: a resource is owned before it is created and disowned after it is deleted, so the
//! next plan finishes a deploy that stopped anywhere; the lock is confirmed before each change.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use bessemer_connection::exit::{Exit, code_of, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_model::limits::BODY_BYTES_MAX;
use bessemer_wire_core::v1;
use bessemer_wire_core::v1::queue_patch::{DeadLetterChange, WorkerChange};

use super::app::{App, Id, Kind, Spec};
use super::history;
use super::lock::Lock;
use super::plan::{Change, Plan, Step};

pub struct Applier<'a> {
    session: Session,
    lock: Lock,
    app: &'a App,
    git_commit: String,
    /// Delete queues that have messages.
    pub force: bool,
    /// Move waiting tasks to each new revision.
    pub move_waiting: bool,
    /// Set for a registration by `bessemer worker`: the name of its version.
    pub worker_version: Option<String>,
    /// Tasks that were moved so far.
    moved: u64,
    /// For the checksum of each uploaded zip, a code package and revision that have it.
    uploaded: BTreeMap<String, (String, u32)>,
    /// The cluster's warnings that were printed.
    warned: BTreeSet<String>,
}

impl<'a> Applier<'a> {
    pub fn new(session: Session, lock: Lock, app: &'a App, git_commit: String) -> Applier<'a> {
        let (force, move_waiting, worker_version, moved, uploaded, warned) = Default::default();
        Applier {
            session,
            lock,
            app,
            git_commit,
            force,
            move_waiting,
            worker_version,
            moved,
            uploaded,
            warned,
        }
    }

    /// Calls `done` after each step. Returns the number of tasks that were moved.
    pub async fn run(mut self, plan: &Plan, done: impl Fn(&Step)) -> anyhow::Result<u64> {
        // First, so that a killed deploy is in the history and can be rolled back.
        self.report(plan, &plan.steps, false).await?;
        let mut count = 0;
        let result = self
            .apply(plan, |step| {
                count += 1;
                done(step);
            })
            .await;
        if result.as_ref().is_err_and(|error| !is_unavailable(error)) {
            // The refusal is the error to report.
            let _ = self.report(plan, &plan.steps[..count], false).await;
        }
        result?;
        self.report(plan, &plan.steps, true).await?;
        Ok(self.moved)
    }

    async fn report(&mut self, plan: &Plan, steps: &[Step], complete: bool) -> anyhow::Result<()> {
        if plan.steps.is_empty() {
            return Ok(());
        }
        let (git_commit, worker) = (self.git_commit.clone(), self.worker_version.is_some());
        let version = self.worker_version.clone().unwrap_or_default();
        let changes = history::report(steps, &plan.changed_by_hand);
        self.lock
            .report(v1::DeploymentReport { git_commit, complete, worker, version, ..changes })
            .await
    }

    async fn apply(&mut self, plan: &Plan, mut done: impl FnMut(&Step)) -> anyhow::Result<()> {
        for id in &plan.idle_functions {
            self.lock.set_paused(id, true).await?;
        }
        // New queues come first, since a post by new code would create them with the wrong type.
        for step in &plan.steps {
            if let Change::Create(Spec::Queue(queue)) = &step.change {
                let bare = Spec::Queue(Box::new(v1::Queue { worker: None, ..(**queue).clone() }));
                self.create(&step.id, &bare).await.with_context(|| self.stopped(step))?;
            }
        }
        for step in &plan.steps {
            let result = match &step.change {
                Change::Create(Spec::Queue(queue)) if queue.worker.is_none() => Ok(()),
                Change::Create(new @ Spec::Queue(_)) => self.write(&step.id, None, new).await,
                Change::Create(new) => self.create(&step.id, new).await,
                Change::Update { old, new } => self.write(&step.id, Some(old), new).await,
                Change::Delete => self.delete(&step.id).await,
                Change::Pause => self.lock.set_paused(&step.id, true).await,
                Change::Resume => self.lock.set_paused(&step.id, false).await,
            };
            result.with_context(|| self.stopped(step))?;
            done(step);
        }
        for id in &plan.ended_pauses {
            self.lock.set_paused(id, false).await?;
        }
        self.lock.record(&[], &plan.forgotten).await
    }

    fn stopped(&self, step: &Step) -> String {
        let at = self.app.resources.get(&step.id).map_or(&self.app.at, |it| &it.node.at);
        let what = escaped(&format!("{at}: cannot {} {}", step.action(), step.id));
        format!("the deploy is incomplete; the next one continues it\n{what}")
    }

    /// Gives up the name if the cluster refuses, since someone else may create the resource later.
    async fn create(&mut self, id: &Id, new: &Spec) -> anyhow::Result<()> {
        let result = self.write(id, None, new).await;
        if id.kind != Kind::Limit && result.as_ref().is_err_and(|error| !is_unavailable(error)) {
            let claimed = [new.subscribers(), vec![id.clone()]].concat();
            // The refusal is the error to report.
            let _ = self.lock.record(&[], &claimed).await;
        }
        result
    }

    async fn write(&mut self, id: &Id, old: Option<&Spec>, new: &Spec) -> anyhow::Result<()> {
        let mut own = self.app.resources[id].spec.subscribers();
        own.extend((id.kind != Kind::Limit).then(|| id.clone()));
        self.lock.record(&own, &[]).await?;
        let (session, name) = (&mut self.session, id.name.clone());
        match (old, new.clone()) {
            (Some(Spec::Code(old)), Spec::Code(new)) => self.put_code(name, old, *new).await,
            (_, Spec::Code(new)) => self.put_code(name, &v1::Code::default(), *new).await,
            (_, Spec::Queue(new)) => {
                let settings = Some(queue_patch(*new));
                let request = v1::PutQueueRequest { queue: name, settings, ..Default::default() };
                session.call(request).await.map(drop)
            }
            (None, Spec::Schedule(new)) => {
                let schedules = vec![*new];
                let request = v1::CreateSchedulesRequest { schedules, ..Default::default() };
                session.call(request).await.map(drop)
            }
            (Some(_), Spec::Schedule(new)) => {
                let (schedule, asked) = (name, Some(*new));
                let request = v1::UpdateScheduleRequest { schedule, asked, ..Default::default() };
                session.call(request).await.map(drop)
            }
            (old, Spec::Limit(new)) => {
                // Another application may have created it since the plan.
                let settings = Some(if old.is_some() { super::limits::patch(*new) } else { *new });
                let request = v1::SetLimitRequest { limit: name, settings, ..Default::default() };
                session.call(request).await.map(drop)
            }
            (_, Spec::Route(new)) => {
                let request = v1::PutRouteRequest { settings: Some(*new), ..Default::default() };
                session.call(request).await.map(drop)
            }
        }
    }

    /// Creates a revision, unless only limits differ.
    async fn put_code(
        &mut self,
        code: String,
        old: &v1::Code,
        new: v1::Code,
    ) -> anyhow::Result<()> {
        let has_zip = old.package_checksum == new.package_checksum;
        let limits = new.limits.clone().map(limits_patch);
        if !creates_revision(old, &new) {
            let request = v1::SetCodeLimitsRequest { code, limits, ..Default::default() };
            return self.session.call(request).await.map(drop);
        }
        let (settings, git_commit) = (new.settings, self.git_commit.clone());
        let mut request =
            v1::PutCodeRequest { code, settings, limits, git_commit, ..Default::default() };
        request.move_waiting = self.move_waiting;
        let package = self.app.packages.iter().find(|it| it.checksum == new.package_checksum);
        let mut zip = None;
        if let Some(package) = package.filter(|_| !has_zip) {
            match self.uploaded.get(&package.checksum).cloned() {
                Some(source) => (request.package_from, request.package_from_revision) = source,
                None => zip = Some(package.zip.try_clone()?),
            }
        }
        // A clone, because an upload lengthens the session's timeout.
        let put = self.session.clone().upload(request, zip).await?;
        self.moved += put.moved;
        self.uploaded.insert(new.package_checksum, (put.name, put.revision));
        for warning in put.warnings {
            if self.warned.insert(warning.clone()) {
                warn(&warning);
            }
        }
        Ok(())
    }

    async fn delete(&mut self, id: &Id) -> anyhow::Result<()> {
        self.lock.record(&[], &[]).await?;
        let (session, name) = (&mut self.session, id.name.clone());
        let owned = |(first, second): (&str, &str)| (first.to_owned(), second.to_owned());
        let result = match id.kind {
            Kind::Route => {
                let (method, path) = name.split_once(' ').map(owned).unwrap_or_default();
                let request = v1::DeleteRouteRequest { method, path, ..Default::default() };
                session.call(request).await.map(drop)
            }
            Kind::Schedule => {
                let request = v1::CancelScheduleRequest { schedule: name, ..Default::default() };
                session.call(request).await.map(drop)
            }
            Kind::Subscriber => {
                let (queue, subscriber) = id.in_queue().map(owned).unwrap_or_default();
                let request =
                    v1::RemoveSubscriberRequest { queue, subscriber, ..Default::default() };
                session.call(request).await.map(drop)
            }
            Kind::Queue if self.force => {
                let request = v1::DeleteQueueRequest { queue: name, ..Default::default() };
                session.call(request).await.map(drop)
            }
            Kind::Queue => {
                let request = v1::DeleteEmptyQueueRequest { queue: name, ..Default::default() };
                session.call(request).await.map(drop)
            }
            Kind::Limit => unreachable!("no application owns a shared limit"),
            Kind::Code => {
                let request = v1::DeleteCodeRequest { code: name, ..Default::default() };
                session.call(request).await.map(drop)
            }
        };
        match result {
            Err(error) if code_of(&error) != Exit::NotFound => Err(error),
            Ok(()) | Err(_) => self.lock.record(&[], std::slice::from_ref(id)).await,
        }
    }
}

/// Removes each limit that is not set.
fn limits_patch(limits: v1::CodeLimits) -> v1::CodeLimits {
    v1::CodeLimits {
        concurrency_max: limits.concurrency_max.or(Some(0)),
        key_concurrency: limits.key_concurrency.or(Some(0)),
        rate: limits.rate.or(Some("none".into())),
        key_rate: limits.key_rate.or(Some("none".into())),
        limit: limits.limit.or(Some("none".into())),
        unfinished_max: limits.unfinished_max.or(Some(0)),
        keep_successes_ms: limits.keep_successes_ms.or(Some(0)),
        keep_failures_ms: limits.keep_failures_ms.or(Some(0)),
        ..limits
    }
}

/// Sets everything but alerts and tags.
fn queue_patch(queue: v1::Queue) -> v1::QueuePatch {
    let dead_letter = queue.dead_letter.map_or(DeadLetterChange::DeadLetterRemoved(true), |it| {
        let (queue, max_reservations) = (Some(it.queue), Some(it.max_reservations));
        DeadLetterChange::DeadLetter(v1::DeadLetterPatch { queue, max_reservations })
    });
    let worker = queue.worker.map_or(WorkerChange::WorkerRemoved(true), WorkerChange::Worker);
    v1::QueuePatch {
        r#type: queue.r#type,
        message_timeout_ms: Some(queue.message_timeout_ms),
        message_expiration_ms: Some(queue.message_expiration_ms),
        never_expire: Some(queue.never_expire),
        delay_ms: Some(queue.delay_ms),
        message_bytes_max: queue.message_bytes_max.or(Some(BODY_BYTES_MAX as u32)),
        fifo: Some(queue.fifo),
        content_based_deduplication: Some(queue.content_based_deduplication),
        deduplication_scope: queue.deduplication_scope,
        rotate_returned: Some(queue.rotate_returned),
        dead_letter_change: Some(dead_letter),
        worker_change: Some(worker),
        push: queue.push.map(|push| v1::PushPatch {
            replace: Some(v1::Subscribers { subscribers: push.subscribers }),
            retries: Some(push.retries),
            retries_delay_ms: Some(push.retries_delay_ms),
            retries_delay_max_ms: Some(push.retries_delay_max_ms),
            honor_retry_after: Some(push.honor_retry_after),
            timeout_ms: Some(push.timeout_ms),
            error_queue: Some(push.error_queue.unwrap_or_default()),
            keep_failed: push.keep_failed,
        }),
        ..Default::default()
    }
}

/// False if only limits differ.
pub fn creates_revision(old: &v1::Code, new: &v1::Code) -> bool {
    let without_limit = |code: &v1::Code| {
        code.settings.clone().map(|all| v1::CodeSettings { concurrency_max: None, ..all })
    };
    old.package_checksum != new.package_checksum || without_limit(old) != without_limit(new)
}
