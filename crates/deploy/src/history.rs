//! What a deploy reads from its application's history, and reports to it.

use bessemer_connection::exit::has_code;
use bessemer_connection::session::Session;
use bessemer_model::work::deployment::{self, DEPLOYMENT_CHANGES_MAX};
use bessemer_wire_core::v1::{DeploymentChange, DeploymentReport, ListDeploymentsRequest};

use super::app::Id;
use super::diff::differences;
use super::plan::{Change, Step};

/// The limits of the application's code packages that no deploy has set.
pub async fn changed_by_hand(
    session: &mut Session,
    name: &str,
) -> anyhow::Result<Vec<DeploymentChange>> {
    let application = name.to_owned();
    match session.call(ListDeploymentsRequest { application, count: 1, ..Default::default() }).await
    {
        Err(error) if has_code(&error, "ApplicationMissing") => Ok(Vec::new()),
        found => Ok(found?.changed_by_hand),
    }
}

/// A report with only the changes of `steps`.
pub fn report(steps: &[Step], by_hand: &[DeploymentChange]) -> DeploymentReport {
    let mut changes = Vec::new();
    // A rollback leaves shared limits alone, because other applications may use them.
    for step in steps.iter().filter(|step| step.id.kind != super::app::Kind::Limit) {
        let mut found = match &step.change {
            Change::Update { old, new } => differences(&step.id, old, new, by_hand),
            Change::Create(_) | Change::Delete => Vec::new(),
            Change::Pause | Change::Resume => {
                let is_paused = matches!(step.change, Change::Pause);
                let [old, new] = [!is_paused, is_paused].map(|value| value.to_string());
                let field = deployment::DeploymentChange::PAUSED.into();
                vec![change(
                    "update",
                    &step.id,
                    DeploymentChange { field, old, new, ..Default::default() },
                )]
            }
        };
        if found.is_empty() {
            found.push(change(step.action(), &step.id, DeploymentChange::default()));
        }
        changes.extend(found);
    }
    // The last steps are those of triggers, which a rollback must name.
    let omitted = changes.len().saturating_sub(DEPLOYMENT_CHANGES_MAX);
    let (changes, changes_omitted) = (changes.split_off(omitted), omitted as u32);
    DeploymentReport { changes, changes_omitted, ..Default::default() }
}

pub fn change(action: &str, id: &Id, setting: DeploymentChange) -> DeploymentChange {
    let (action, kind, name) = (action.into(), id.kind.word().into(), id.name.clone());
    DeploymentChange { action, kind, name, ..setting }
}
