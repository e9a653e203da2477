//! An application's history, and its rollback.
//!
//! Invariants: a rollback changes nothing unless the caller may make all of its changes. It holds
//! the application's lock, and records its target before its first change, so that a repeated
//! request continues it.

use bessemer_engine::Fault;
use bessemer_engine::read_deployments::{
    self, DeploymentRow, History, RollbackPlan, RollbackStep, TaskCounts,
};
use bessemer_engine::read_work::{self, CodeView};
use bessemer_model::ScopedAction::{Deploy, Read};
use bessemer_model::message::shortened;
use bessemer_model::work::CodeRef;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::work::deployment::{
    ChangeAction, DeploymentChange, DeploymentKind, DeploymentReport,
};
use bessemer_model::{CodeName, Command, Millis, ProjectId, Rejection, WorkCommand};
use bessemer_seam::kv::KvRead;

use super::release_pauses::pause_command;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// How long an interrupted rollback keeps others out. Each step renews it.
const LEASE: Millis = Millis::from_secs(10);

/// Lists how the second version of a code package differs from the first, in the API's terms.
pub type DescribeCode<'a> = &'a (dyn Fn(&CodeView, &CodeView) -> Vec<DeploymentChange> + Sync);

pub struct HistoryEntry {
    pub row: DeploymentRow,
    /// The tasks that ended on its worker version, or else while it was the latest entry.
    pub tasks: TaskCounts,
    /// Whether its worker version is paused.
    pub is_paused: bool,
}

pub struct Deployments {
    /// Newest first.
    pub entries: Vec<HistoryEntry>,
    /// The default target of a rollback; 0 for none.
    pub rollback_to: u64,
    pub changed_by_hand: Vec<DeploymentChange>,
}

pub struct RollbackRequest<'a> {
    pub application: &'a str,
    /// 0 for the default target.
    pub to: u64,
    pub holder: &'a str,
    pub dry_run: bool,
    pub move_waiting: bool,
    pub describe: DescribeCode<'a>,
}

pub struct Rollback {
    pub plan: RollbackPlan,
    pub report: DeploymentReport,
    /// The number of its own entry; 0 if it wrote none.
    pub deployment: u64,
    /// Tasks of `plan.codes` that move to the newest revision, and that stay on older ones.
    pub moved: u64,
    pub waiting: u64,
    environment: Box<str>,
}

impl Service {
    /// The newest `count` entries. Refuses: `ApplicationMissing`.
    pub async fn deployments(
        &self,
        caller: &Caller,
        project: &ProjectId,
        application: &str,
        count: usize,
        describe: DescribeCode<'_>,
        freshness: Freshness,
    ) -> Result<Deployments, ServiceError> {
        caller.check(Read, project, Some(application), freshness)?;
        let view = self.view(project, freshness).await?;
        let history = self.history_of(view.as_ref(), project, application)?;
        let mut entries = Vec::new();
        for (at, entry) in history.entries.iter().enumerate().rev().take(count) {
            let sees = |code: &CodeName| caller.sees(code.as_str());
            let version = history.version(view.as_ref(), entry)?;
            // A version's counts cover all of its functions.
            let tasks = match &version {
                Some(version) if entry.codes.iter().all(|code| sees(&code.name)) => version.tasks,
                Some(_) | None => history.tasks(view.as_ref(), at, sees)?,
            };
            let mut row = entry.clone();
            hide_values(caller, &mut row.report.changes);
            let is_paused = version.is_some_and(|version| version.paused);
            entries.push(HistoryEntry { row, tasks, is_paused });
        }
        let (target, uploads) = default_target(view.as_ref(), project, &history)?;
        let rollback_to = if history.is_for_workers(view.as_ref(), target)? { 0 } else { target };
        let mut changed_by_hand = [uploads, changed_by_hand(&history, describe)].concat();
        changed_by_hand.sort_by(|one, other| one.resource.name.cmp(&other.resource.name));
        hide_values(caller, &mut changed_by_hand);
        Ok(Deployments { entries, rollback_to, changed_by_hand })
    }

    /// The application that owns `code` in this node's state, if the caller may read its name.
    pub fn application_of(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeName,
    ) -> Result<Option<String>, ServiceError> {
        let name = self.look(project, |it| read_deployments::application_of(it, project, code))?;
        Ok(name.filter(|name| caller.sees(name)))
    }

    /// Restores the code packages of an earlier deployment. After an error, some may be restored.
    ///
    /// Refuses: `ApplicationMissing`, `ApplicationLocked`, `SettingInvalid`, and as `PutCode`.
    pub async fn roll_back_application(
        &self,
        caller: &Caller,
        project: &ProjectId,
        request: &RollbackRequest<'_>,
    ) -> Result<Rollback, ServiceError> {
        let (name, action) = (request.application, "rollback_application");
        let planned = self.plan_rollback(caller, project, request).await;
        let mut rollback = self.audit_if_denied(caller, project, action, name, planned).await?;
        if !request.dry_run {
            let mut lock = ApplicationUpdate {
                name: name.into(),
                lock_id: format!("{:016x}", self.runtime.random()).into(),
                holder: request.holder.into(),
                lock_for: LEASE,
                ..Default::default()
            };
            self.update_application(caller, project, lock.clone(), None).await?;
            lock.renew = true;
            let result = Box::pin(self.roll_back_locked(caller, project, request, &lock)).await;
            lock.lock_for = Millis::ZERO;
            // If this fails, the lock expires by itself.
            let _ = self.update_application(caller, project, lock, None).await;
            rollback = result?;
            rollback.waiting = 0;
            for id in rollback.plan.codes.values() {
                if request.move_waiting && self.waiting_on_older_revisions(project, *id)? > 0 {
                    self.move_waiting_tasks(caller, project, CodeRef::Id(*id), None).await?;
                }
                rollback.waiting += self.waiting_on_older_revisions(project, *id)?;
            }
        }
        hide_values(caller, &mut rollback.report.changes);
        Ok(rollback)
    }

    /// Plans again, since a deploy may have run meanwhile.
    async fn roll_back_locked(
        &self,
        caller: &Caller,
        project: &ProjectId,
        request: &RollbackRequest<'_>,
        lock: &ApplicationUpdate,
    ) -> Result<Rollback, ServiceError> {
        let mut rollback = self.plan_rollback(caller, project, request).await?;
        if rollback.plan.steps.is_empty() && rollback.plan.pauses.is_empty() {
            return Ok(rollback);
        }
        let record = |report: &DeploymentReport| {
            let environment = report.complete.then(|| rollback.environment.clone());
            let deployment = Some(report.clone());
            let update = ApplicationUpdate { deployment, environment, ..lock.clone() };
            self.update_application(caller, project, update, None)
        };
        record(&rollback.report).await?;
        let refused =
            self.restore(caller, project, lock, &rollback.plan.steps, request.move_waiting).await?;
        for (step, _) in &refused {
            rollback.report.changes.retain(|it| it.resource != OwnedResource::code(&step.to.name));
        }
        // A renamed schedule must never run twice, and a queue always needs an active subscriber.
        let mut pauses = Vec::from_iter(&rollback.plan.pauses);
        pauses.sort_by_key(|(it, is_paused)| (it.kind == ResourceKind::Schedule) != **is_paused);
        for (resource, is_paused) in pauses {
            self.pause_for_release(caller, project, lock, resource, *is_paused).await?;
        }
        rollback.report.complete = refused.is_empty();
        record(&rollback.report).await?;
        if let Some((_, rejection)) = refused.into_iter().next() {
            return Err(rejection.into());
        }
        let view = self.view(project, Freshness::Current).await?;
        let history = self.history_of(view.as_ref(), project, request.application)?;
        rollback.deployment = history.entries.last().map_or(0, |entry| entry.number);
        Ok(rollback)
    }

    /// Returns the steps that were refused. A chain may form a loop until another step is done, so
    /// refused steps are tried again while others succeed.
    async fn restore<'a>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        lock: &ApplicationUpdate,
        steps: &'a [RollbackStep],
        move_waiting: bool,
    ) -> Result<Vec<(&'a RollbackStep, Rejection)>, ServiceError> {
        let mut pending = Vec::from_iter(steps);
        loop {
            let (count, mut refused) = (pending.len(), Vec::new());
            for step in pending {
                self.update_application(caller, project, lock.clone(), None).await?;
                let command = Command::Work(step.command(move_waiting));
                match self.propose(caller, project, command, None).await {
                    Ok(_) => {}
                    Err(ServiceError::Rejected(rejection)) => refused.push((step, rejection)),
                    Err(error) => return Err(error),
                }
            }
            if refused.len() == count {
                return Ok(refused);
            }
            pending = refused.into_iter().map(|(step, _)| step).collect();
        }
    }

    async fn plan_rollback(
        &self,
        caller: &Caller,
        project: &ProjectId,
        request: &RollbackRequest<'_>,
    ) -> Result<Rollback, ServiceError> {
        caller.may_do(Deploy, project, request.application)?;
        let mut commands = Vec::new();
        let mut rollback = {
            let view = self.view(project, Freshness::Current).await?;
            let history = self.history_of(view.as_ref(), project, request.application)?;
            let target = history.target(match request.to {
                0 => default_target(view.as_ref(), project, &history)?.0,
                number => number,
            })?;
            let mut plan = history.plan(view.as_ref(), target)?;
            plan.since = undone_since(view.as_ref(), &history, target, &plan)?;
            // Workers keep the triggers of the release that they run.
            let can_pause = !history.is_for_workers(view.as_ref(), target.number)?;
            let wanted =
                if can_pause { std::mem::take(&mut plan.pauses) } else { Default::default() };
            plan.pauses.clear();
            for (resource, is_paused) in &wanted {
                if let Some(command) =
                    pause_command(view.as_ref(), project, resource, *is_paused, &wanted)?
                {
                    plan.left.remove(&(resource.kind.name(), resource.name.clone()));
                    plan.pauses.insert(resource.clone(), *is_paused);
                    commands.push(command);
                }
            }
            let report = DeploymentReport {
                kind: DeploymentKind::Rollback,
                git_commit: target.report.git_commit.clone(),
                restored: target.number,
                changes: changes(&history, &plan, request.describe),
                ..Default::default()
            };
            let environment = target.environment.clone();
            Rollback { plan, report, deployment: 0, moved: 0, waiting: 0, environment }
        };
        let steps =
            rollback.plan.steps.iter().map(|it| Command::Work(it.command(request.move_waiting)));
        commands.extend(steps);
        for command in commands {
            self.authorize_command(caller, project, &command).await?;
        }
        for (name, id) in &rollback.plan.codes {
            if request.move_waiting {
                let command = WorkCommand::MoveWaitingTasks { code: CodeRef::Name(name.clone()) };
                self.authorize_command(caller, project, &Command::Work(command)).await?;
            }
            let step = rollback.plan.steps.iter().find(|step| step.to.id == *id);
            let (count, runs_latest) = match step.filter(|step| step.creates_revision()) {
                Some(step) => (step.from.waiting, step.to.settings.scheduling.runs_latest()),
                None => (self.waiting_on_older_revisions(project, *id)?, false),
            };
            if request.move_waiting || runs_latest {
                rollback.moved += count;
            } else {
                rollback.waiting += count;
            }
        }
        Ok(rollback)
    }

    fn history_of(
        &self,
        view: &dyn KvRead,
        project: &ProjectId,
        name: &str,
    ) -> Result<History, ServiceError> {
        self.project_exists(view, project)?;
        let missing = || Rejection::ApplicationMissing { application: shortened(name).into() };
        Ok(read_deployments::history(view, project, name)?.ok_or_else(missing)?)
    }
}

/// The entry that a rollback restores by default, and the uploads since the newest entry. If there
/// are any, only they are undone.
fn default_target(
    view: &dyn KvRead,
    project: &ProjectId,
    history: &History,
) -> Result<(u64, Vec<DeploymentChange>), Fault> {
    let (mut target, mut uploads) = (history.application.rollback_to, Vec::new());
    let last = history.entries.iter().rfind(|it| it.report.kind != DeploymentKind::Baseline);
    // An interrupted deploy or rollback may have made the uploads itself.
    let Some(last) = last.filter(|last| last.report.complete) else { return Ok((target, uploads)) };
    for then in &last.codes {
        if let Some(now) = read_work::code(view, project, &CodeRef::Name(then.name.clone()))?
            && now.id == then.id
            && now.revision != then.revision
            && !now.settings.program.on_workers
            && read_deployments::application_of(view, project, &now.name)?.as_deref()
                == Some(&*history.application.name)
        {
            target = last.number;
            uploads.push(DeploymentChange {
                // In a manifest, `revision` is the policy.
                field: "revision_number".into(),
                old: then.revision.to_string().into(),
                new: now.revision.to_string().into(),
                ..DeploymentChange::of(ChangeAction::Update, OwnedResource::code(&now.name))
            });
        }
    }
    Ok((target, uploads))
}

/// When the first change that `plan` undoes was made. An upload has no entry, so its time comes
/// from its revision, if that is still kept.
fn undone_since(
    view: &dyn KvRead,
    history: &History,
    target: &DeploymentRow,
    plan: &RollbackPlan,
) -> Result<Millis, Fault> {
    use DeploymentKind::{Deploy, Worker};
    let next = history.entries.iter().find(|entry| entry.number > target.number);
    if next.is_some_and(|next| matches!(next.report.kind, Deploy | Worker)) {
        return Ok(plan.since);
    }
    let mut times = Vec::from_iter(next.map(|next| next.started_at));
    for then in plan.codes.values().filter_map(|id| target.code(*id)) {
        let upload = read_work::revision(view, then.id, then.revision + 1)?;
        times.extend(upload.map(|upload| upload.created_at));
    }
    Ok(times.into_iter().min().unwrap_or(plan.since))
}

fn changed_by_hand(history: &History, describe: DescribeCode<'_>) -> Vec<DeploymentChange> {
    history.changed_by_hand().iter().flat_map(|(deployed, now)| describe(deployed, now)).collect()
}

/// At least one for each step.
fn changes(
    history: &History,
    plan: &RollbackPlan,
    describe: DescribeCode<'_>,
) -> Vec<DeploymentChange> {
    let (by_hand, mut all) = (changed_by_hand(history, describe), Vec::new());
    for RollbackStep { from, to } in &plan.steps {
        let found = describe(from, to);
        if found.is_empty() {
            all.push(DeploymentChange::of(ChangeAction::Update, OwnedResource::code(&to.name)));
        }
        all.extend(found);
    }
    all.extend(
        plan.pauses.iter().map(|(it, paused)| DeploymentChange::of_pause(it.clone(), *paused)),
    );
    for one in &mut all {
        one.by_hand = by_hand.iter().any(|it| it.resource == one.resource && it.field == one.field);
    }
    all
}

/// Access to an application shows the names of its resources, but not their settings.
fn hide_values(caller: &Caller, changes: &mut [DeploymentChange]) {
    for change in changes {
        let is_visible = match change.resource.kind {
            ResourceKind::Code | ResourceKind::Queue => caller.sees(&change.resource.name),
            ResourceKind::Subscriber
            | ResourceKind::Schedule
            | ResourceKind::Route
            | ResourceKind::Pause => caller.may_read_cluster().is_ok(),
        };
        if !is_visible {
            *change = DeploymentChange::of(change.action, change.resource.clone());
        }
    }
}
