//! Reads an application's history, and plans a rollback from it. Both need a frozen view.
//!
//! Invariant: after the steps of a plan, a new plan for the same target has none.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::push::Destination;
use bessemer_model::work::application::{OwnedResource, ResourceKind};
use bessemer_model::work::deployment::{ChangeAction, DeploymentChange, DeploymentKind};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{CodeRef, CodeSettings, LimitsPatch, Program, Upload};
use bessemer_model::{CodeId, CodeName, Millis, ProjectId, Rejection, WorkCommand};
use bessemer_seam::kv::{KvRead, Table};

use crate::deployment::lookup::{entries, owned_codes, owner, task_counts};
use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queries::read_security::secret;
use crate::queries::read_versions::{self, VersionRow};
use crate::queries::read_work::{self, CodeView, pinned_image};
use crate::tables::application::{self, ApplicationRow};
pub use crate::tables::deployment::{DeployedCode, DeploymentRow, TaskCounts};
use crate::tables::{code, read};

pub struct History {
    project: u64,
    pub application: ApplicationRow,
    /// Oldest first.
    pub entries: Vec<DeploymentRow>,
    /// The existing code packages that the application owns now.
    codes: BTreeMap<CodeName, CodeView>,
}

/// Restores one code package.
pub struct RollbackStep {
    pub from: CodeView,
    /// Has the same revision number if only limits differ.
    pub to: CodeView,
}

/// Why a rollback leaves something as it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeftReason {
    /// A later deployment did this to it.
    Later(ChangeAction),
    SecretChanged,
    /// Workers ran it in the target deployment, run it now, or both.
    OnWorkers {
        then: bool,
        now: bool,
    },
    /// It was deleted, or left the application.
    CodeGone,
    RevisionGone(u32),
    SecretMissing(Box<str>),
    DestinationMissing(CodeName),
}

#[derive(Default)]
pub struct RollbackPlan {
    pub steps: Vec<RollbackStep>,
    /// The triggers that were added, paused or resumed since the target, each with whether it must
    /// be paused to act as it did then.
    pub pauses: BTreeMap<OwnedResource, bool>,
    /// By kind and name.
    pub left: BTreeMap<(&'static str, Box<str>), LeftReason>,
    /// The code packages that changed since the target, and match it after the steps.
    pub codes: BTreeMap<CodeName, CodeId>,
    /// When the entry after the target started; without one, when the target did.
    pub since: Millis,
}

/// `None` if the application is missing.
pub fn history(view: &dyn KvRead, id: &ProjectId, name: &str) -> Result<Option<History>, Fault> {
    let Some(project) = number_of(view, id)? else { return Ok(None) };
    let found = read(view, Table::Row, &application::key(project, name), ApplicationRow::decode)?;
    let Some(application) = found else { return Ok(None) };
    let mut codes = BTreeMap::new();
    for name in owned_codes(view, project, name)? {
        codes.extend(read_work::code(view, id, &CodeRef::Name(name.clone()))?.map(|it| (name, it)));
    }
    Ok(Some(History { project, application, entries: entries(view, project, name)?, codes }))
}

/// The name of the application that owns a code package.
pub fn application_of(
    view: &dyn KvRead,
    project: &ProjectId,
    code: &CodeName,
) -> Result<Option<String>, Fault> {
    number_of(view, project)?.map_or(Ok(None), |project| owner(view, project, code))
}

impl History {
    /// The tasks of `wanted` code packages that ended from the start of entry `at` until the next.
    pub fn tasks(
        &self,
        view: &dyn KvRead,
        at: usize,
        wanted: impl Fn(&CodeName) -> bool,
    ) -> Result<TaskCounts, Fault> {
        let mut sum = TaskCounts::default();
        for code in self.entries[at].codes.iter().filter(|code| wanted(&code.name)) {
            let end = match self.entries.get(at + 1) {
                Some(next) => next.code(code.id).unwrap_or(code).tasks,
                None => task_counts(view, self.project, code.id)?,
            };
            sum.completed += end.completed.saturating_sub(code.tasks.completed);
            sum.failed += end.failed.saturating_sub(code.tasks.failed);
        }
        Ok(sum)
    }

    /// The worker version that `entry` introduced, if the project still keeps it.
    pub fn version(
        &self,
        view: &dyn KvRead,
        entry: &DeploymentRow,
    ) -> Result<Option<VersionRow>, Fault> {
        let id = VersionId::new(&self.application.name, &entry.report.version).ok();
        id.map_or(Ok(None), |id| read_versions::find(view, self.project, &id))
    }

    /// Whether workers run or ran every function of the entry with this number, so that a rollback
    /// to it would restore nothing.
    pub fn is_for_workers(&self, view: &dyn KvRead, number: u64) -> Result<bool, Fault> {
        let Some(entry) = self.entries.iter().find(|entry| entry.number == number) else {
            return Ok(false);
        };
        let mut has_workers = false;
        for code in &entry.codes {
            match self.step(view, code)? {
                Ok(_) => return Ok(false),
                Err(reason) => has_workers |= matches!(reason, LeftReason::OnWorkers { .. }),
            }
        }
        Ok(has_workers)
    }

    /// Each code package whose limits differ from those of the latest deployment: with those
    /// limits, and as it is.
    pub fn changed_by_hand(&self) -> Vec<(CodeView, &CodeView)> {
        let last = self.entries.iter().rfind(|it| it.report.kind != DeploymentKind::Baseline);
        let Some(last) = last else { return Vec::new() };
        // An interrupted deploy may have made the change itself.
        let unsure = changed_codes([last].into_iter().filter(|last| !last.report.complete));
        let sure = self.codes.values().filter(|now| !unsure.contains(now.name.as_str()));
        let pairs =
            sure.filter_map(|now| Some((with_limits(now.clone(), last.code(now.id)?), now)));
        pairs.filter(|(deployed, now)| deployed != *now).collect()
    }

    /// The entry with this number, or for 0 the default target. `SettingInvalid` if it is not kept
    /// or not complete.
    pub fn target(&self, number: u64) -> Result<&DeploymentRow, Rejection> {
        let ApplicationRow { name, rollback_to, .. } = &self.application;
        let number = if number == 0 { *rollback_to } else { number };
        // A single entry has no predecessor, whoever made it.
        let latest = self.entries.iter().skip(1).next_back().map(|entry| entry.report.kind);
        let fact = match self.entries.iter().find(|entry| entry.number == number) {
            Some(entry) if entry.report.complete => return Ok(entry),
            Some(_) => format!("Deployment {number} of {name} is incomplete"),
            None if number == 0 && latest == Some(DeploymentKind::Worker) => {
                return Err(Rejection::setting(format!(
                    "Workers made the latest change to {name}, and a rollback cannot undo it. Start \
                     the earlier workers with --apply, or deploy the earlier commit with --take-over"
                )));
            }
            None if number == 0 => format!("Application {name} has no earlier deployment"),
            None => format!("The history of {name} has no deployment {number}"),
        };
        Err(Rejection::setting(format!(
            "{fact}. Choose one from `bessemer app history {name}`, or deploy an earlier commit"
        )))
    }

    pub fn plan(&self, view: &dyn KvRead, target: &DeploymentRow) -> Result<RollbackPlan, Fault> {
        let later = || self.entries.iter().filter(|entry| entry.number > target.number);
        let since = later().next().unwrap_or(target).started_at;
        let (mut plan, changed) = (RollbackPlan::default(), changed_codes(later()));
        for change in later().flat_map(|entry| &entry.report.changes) {
            let is_pause = *change.field == *DeploymentChange::PAUSED;
            if is_pause || change.action == ChangeAction::Create {
                plan.pauses.entry(change.resource.clone()).or_insert(*change.old != *"false");
            }
            if !is_pause {
                plan.note_trigger(&change.resource, change.action);
            }
        }
        // What was deleted and created again existed in the target too.
        plan.pauses.retain(|it, _| {
            let was_created = |it: &DeploymentChange| it.action == ChangeAction::Create;
            let mut own =
                later().flat_map(|entry| &entry.report.changes).filter(|c| c.resource == *it);
            it.kind != ResourceKind::Code
                && (!own.clone().any(was_created) || own.next().is_some_and(was_created))
        });
        let mut added: BTreeSet<&CodeName> = self.codes.keys().collect();
        for then in &target.codes {
            added.remove(&then.name);
            let step = match self.step(view, then)? {
                Ok(step) => step,
                Err(reason) => {
                    plan.left.insert(("code", then.name.as_str().into()), reason);
                    continue;
                }
            };
            for name in &step.to.settings.program.secrets {
                let row = secret(view, self.project, name)?;
                if row.is_some_and(|row| row.changed_at > target.started_at) {
                    plan.left.insert(("secret", name.clone()), LeftReason::SecretChanged);
                }
            }
            let differs = step.from != step.to;
            if differs || changed.contains(then.name.as_str()) || step.to.revision != then.revision
            {
                plan.codes.insert(then.name.clone(), then.id);
            }
            plan.steps.extend(differs.then_some(step));
        }
        for name in added {
            let reason = LeftReason::Later(ChangeAction::Create);
            plan.left.insert(("code", name.as_str().into()), reason);
        }
        Ok(RollbackPlan { since, ..plan })
    }

    fn step(
        &self,
        view: &dyn KvRead,
        then: &DeployedCode,
    ) -> Result<Result<RollbackStep, LeftReason>, Fault> {
        let Some(now) = self.codes.get(&then.name).filter(|now| now.id == then.id) else {
            return Ok(Err(LeftReason::CodeGone));
        };
        let old = read_work::revision(view, now.id, then.revision)?;
        let is_on_workers = now.settings.program.on_workers;
        let was_on_workers =
            old.as_ref().map_or(is_on_workers, |old| old.settings.program.on_workers);
        if is_on_workers || was_on_workers {
            return Ok(Err(LeftReason::OnWorkers { then: was_on_workers, now: is_on_workers }));
        }
        let Some(old) = old else { return Ok(Err(LeftReason::RevisionGone(then.revision))) };
        // The tag may have moved to the very image that the user is leaving.
        let image = pinned_image(view, now.id, old.number)?.unwrap_or(old.settings.program.image);
        let program = Program { image, ..old.settings.program };
        let (settings, mut to) = (CodeSettings { program, ..old.settings }, now.clone());
        let mut present = now.settings.clone();
        present.scheduling.concurrency_max = settings.scheduling.concurrency_max;
        present.git_commit.clone_from(&settings.git_commit);
        if pinned_image(view, now.id, now.revision)?.as_ref() == Some(&settings.program.image) {
            present.program.image.clone_from(&settings.program.image);
        }
        if present != settings {
            if let Some(reason) = self.missing(view, &settings, &now.settings)? {
                return Ok(Err(reason));
            }
            (to.package_bytes, to.package_digest) = (old.package_bytes, old.package_digest);
            (to.revision, to.settings) = (old.number, settings);
        }
        Ok(Ok(RollbackStep { from: now.clone(), to: with_limits(to, then) }))
    }

    /// What `old` needs and the project no longer has.
    fn missing(
        &self,
        view: &dyn KvRead,
        old: &CodeSettings,
        now: &CodeSettings,
    ) -> Result<Option<LeftReason>, Fault> {
        for name in &old.program.secrets {
            if secret(view, self.project, name)?.is_none() {
                return Ok(Some(LeftReason::SecretMissing(name.clone())));
            }
        }
        for to in old.scheduling.changed_destinations(Some(&now.scheduling)) {
            if let Destination::Code(task) = to
                && !task.options.accepts_unknown
                && view.get(Table::Row, &code::name_key(self.project, &task.code))?.is_none()
            {
                return Ok(Some(LeftReason::DestinationMissing(task.code.clone())));
            }
        }
        Ok(None)
    }
}

impl RollbackPlan {
    /// Combines `action` with the earlier ones on the same resource.
    fn note_trigger(&mut self, resource: &OwnedResource, action: ChangeAction) {
        use ChangeAction::{Create, Delete, Update};
        if resource.kind == ResourceKind::Code {
            return;
        }
        let key = (resource.kind.name(), resource.name.clone());
        let action = match (self.left.remove(&key), action) {
            (Some(LeftReason::Later(Create)), Delete) => return,
            (Some(LeftReason::Later(Create)), _) => Create,
            (Some(_), Create) => Update,
            _ => action,
        };
        self.left.insert(key, LeftReason::Later(action));
    }
}

impl RollbackStep {
    pub fn creates_revision(&self) -> bool {
        self.to.revision != self.from.revision
    }

    /// Restores the revision and the limits atomically.
    pub fn command(&self, moves_waiting: bool) -> WorkCommand {
        let CodeView { name, settings, limits, .. } = self.to.clone();
        let patch = LimitsPatch {
            concurrency_max: Some(settings.scheduling.concurrency_max),
            key_concurrency: Some(limits.key_concurrency),
            rate: Some(limits.rate),
            key_rate: Some(limits.key_rate),
        };
        if !self.creates_revision() {
            return WorkCommand::SetCodeLimits {
                code: CodeRef::Name(name),
                patch,
                policy: Default::default(),
            };
        }
        let upload = Box::new(Upload { limits: patch, moves_waiting, ..Upload::default() });
        WorkCommand::PutCode { name, settings: Box::new(settings), upload }
    }
}

fn with_limits(mut code: CodeView, deployed: &DeployedCode) -> CodeView {
    (code.settings.scheduling.concurrency_max, code.limits) =
        (deployed.concurrency_max, deployed.limits);
    code
}

fn changed_codes<'a>(entries: impl Iterator<Item = &'a DeploymentRow>) -> BTreeSet<&'a str> {
    let all = entries.flat_map(|entry| &entry.report.changes).map(|change| &change.resource);
    all.filter(|it| it.kind == ResourceKind::Code).map(|it| &*it.name).collect()
}
