//! What a deploy or rollback reports to its application's history. Needs cluster version 4.

use std::str::FromStr;

use crate::limits::AUDIT_TEXT_BYTES_MAX;
use crate::message::shortened;
use crate::rejection::Rejection;
use crate::work::application::{OwnedResource, ResourceKind, check_identifier};

/// Entries kept in the history of an application.
pub const DEPLOYMENTS_KEPT: usize = 20;
/// Maximum changes that a client reports for one entry.
pub const DEPLOYMENT_CHANGES_MAX: usize = 2_000;
/// Maximum size of the changes that one entry keeps.
pub const DEPLOYMENT_CHANGES_BYTES_MAX: usize = 32 << 10;

/// Stored as its position. Only append.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DeploymentKind {
    #[default]
    Deploy,
    Rollback,
    /// A registration by `bessemer worker`.
    Worker,
    /// The state that a deploy found, where the history did not have it.
    Baseline,
}

impl DeploymentKind {
    pub const ALL: [Self; 4] = [Self::Deploy, Self::Rollback, Self::Worker, Self::Baseline];

    pub fn name(self) -> &'static str {
        match self {
            DeploymentKind::Deploy => "deploy",
            DeploymentKind::Rollback => "rollback",
            DeploymentKind::Worker => "worker",
            DeploymentKind::Baseline => "baseline",
        }
    }
}

/// Stored as its position. Only append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeAction {
    Create,
    Update,
    Delete,
}

impl ChangeAction {
    pub const ALL: [Self; 3] = [Self::Create, Self::Update, Self::Delete];

    pub fn name(self) -> &'static str {
        match self {
            ChangeAction::Create => "create",
            ChangeAction::Update => "update",
            ChangeAction::Delete => "delete",
        }
    }
}

impl FromStr for ChangeAction {
    type Err = Rejection;

    fn from_str(text: &str) -> Result<Self, Rejection> {
        Self::ALL.into_iter().find(|action| action.name() == text).ok_or_else(|| {
            let text = shortened(text);
            Rejection::setting(format!("Unknown action {text:?}. Use create, update or delete"))
        })
    }
}

/// Describes a change to people. A rollback never takes values from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeploymentChange {
    pub action: ChangeAction,
    pub resource: OwnedResource,
    /// The manifest's key; empty for the whole resource.
    pub field: Box<str>,
    /// Both are empty if the values are hidden.
    pub old: Box<str>,
    pub new: Box<str>,
    /// `old` was not set by a deploy.
    pub by_hand: bool,
}

impl DeploymentChange {
    /// The `field` of a change that pauses or resumes a resource.
    pub const PAUSED: &str = "paused";

    /// The change that pauses or resumes a resource.
    pub fn of_pause(resource: OwnedResource, is_paused: bool) -> DeploymentChange {
        let [old, new] = [!is_paused, is_paused].map(|value| value.to_string().into());
        let plain = DeploymentChange::of(ChangeAction::Update, resource);
        DeploymentChange { field: Self::PAUSED.into(), old, new, ..plain }
    }

    /// A change that names no setting.
    pub fn of(action: ChangeAction, resource: OwnedResource) -> DeploymentChange {
        let (field, old, new) = Default::default();
        DeploymentChange { action, resource, field, old, new, by_hand: false }
    }

    fn bytes(&self) -> usize {
        const OVERHEAD: usize = 8;
        OVERHEAD + self.resource.name.len() + self.field.len() + self.old.len() + self.new.len()
    }
}

/// A report replaces an earlier one under the same lock. One without changes withdraws it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeploymentReport {
    pub kind: DeploymentKind,
    /// The authenticated caller, as in the audit log.
    pub actor: Box<str>,
    pub actor_name: Box<str>,
    pub git_commit: Box<str>,
    /// The deployment that a rollback restores; otherwise 0.
    pub restored: u64,
    /// Every planned change was made.
    pub complete: bool,
    /// At most `DEPLOYMENT_CHANGES_BYTES_MAX` together.
    pub changes: Vec<DeploymentChange>,
    pub changes_omitted: u32,
    /// The name of a worker's version; empty for none. Needs cluster version 5.
    pub version: Box<str>,
}

impl DeploymentReport {
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.changes_omitted == 0
    }

    /// Omits the changes that do not fit. Those of code packages go first, because a rollback
    /// needs the others to name what it leaves.
    pub fn truncate(&mut self) {
        let (mut left, count) = (DEPLOYMENT_CHANGES_BYTES_MAX, self.changes.len());
        for is_code in [false, true] {
            self.changes.retain(|change| {
                (change.resource.kind == ResourceKind::Code) != is_code
                    || left.checked_sub(change.bytes()).inspect(|rest| left = *rest).is_some()
            });
        }
        let omitted = (count - self.changes.len()) as u32;
        self.changes_omitted = self.changes_omitted.saturating_add(omitted);
    }

    /// Checks the bounds of every field: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        if !self.git_commit.is_empty() {
            check_identifier("git commit", &self.git_commit)?;
        }
        if !self.version.is_empty() {
            check_identifier("version", &self.version)?;
        }
        let bytes: usize = self.changes.iter().map(DeploymentChange::bytes).sum();
        if bytes > DEPLOYMENT_CHANGES_BYTES_MAX
            || self.actor.len().max(self.actor_name.len()) > AUDIT_TEXT_BYTES_MAX
        {
            return Err(Rejection::setting("The deployment's report is too large. Omit changes"));
        }
        Ok(())
    }
}
