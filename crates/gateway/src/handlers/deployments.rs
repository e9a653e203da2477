//! An application's history, and its rollback.

use bessemer_model::Rejection;
use bessemer_model::work::application::OwnedResource;
use bessemer_model::work::deployment::{
    ChangeAction, DEPLOYMENTS_KEPT, DeploymentChange, DeploymentKind, DeploymentReport,
};
use bessemer_service::{CodeView, HistoryEntry, LeftReason, Rollback, RollbackRequest};
use bessemer_wire_core::diff;
use bessemer_wire_core::v1::{
    self, ListDeploymentsRequest, ListDeploymentsResponse, RollbackApplicationRequest,
    RollbackApplicationResponse,
};

use super::{Handled, Handler, codes};
use crate::names::number;
use crate::pipeline::Context;

pub(super) fn report(given: v1::DeploymentReport) -> Result<DeploymentReport, Rejection> {
    let changes = given.changes.into_iter().map(|one| {
        let resource = OwnedResource { kind: one.kind.parse()?, name: one.name.as_str().into() };
        let change = change(one.action.parse()?, resource, [one.field, one.old, one.new]);
        Ok(DeploymentChange { by_hand: one.by_hand, ..change })
    });
    Ok(DeploymentReport {
        kind: if given.worker { DeploymentKind::Worker } else { DeploymentKind::Deploy },
        git_commit: given.git_commit.into(),
        complete: given.complete,
        version: if given.worker { given.version.into() } else { Box::default() },
        changes: changes.collect::<Result<_, Rejection>>()?,
        changes_omitted: given.changes_omitted,
        ..Default::default()
    })
}

fn change(
    action: ChangeAction,
    resource: OwnedResource,
    [field, old, new]: [String; 3],
) -> DeploymentChange {
    let (old, new) =
        if diff::is_hidden(&field) { Default::default() } else { (old.into(), new.into()) };
    DeploymentChange { action, resource, field: field.into(), old, new, by_hand: false }
}

fn differences(cx: &Context, old: &CodeView, new: &CodeView) -> Vec<DeploymentChange> {
    let declared = |view: &CodeView| {
        let v1::Code { settings, limits, package_checksum, .. } = codes::code(cx, view.clone());
        v1::Code { settings, limits, package_checksum, ..Default::default() }
    };
    let all = diff::differences(&declared(old), &declared(new)).into_iter();
    all.map(|one| change(ChangeAction::Update, OwnedResource::code(&new.name), one)).collect()
}

fn shown_changes(changes: Vec<DeploymentChange>) -> Vec<v1::DeploymentChange> {
    let shown = |change: DeploymentChange| v1::DeploymentChange {
        action: change.action.name().into(),
        kind: change.resource.kind.name().into(),
        name: change.resource.name.into(),
        field: change.field.into(),
        old: change.old.into(),
        new: change.new.into(),
        by_hand: change.by_hand,
    };
    changes.into_iter().map(shown).collect()
}

fn shown(HistoryEntry { row, tasks, is_paused }: HistoryEntry) -> v1::Deployment {
    v1::Deployment {
        number: row.number,
        kind: row.report.kind.name().into(),
        started_at_ms: row.started_at.0,
        actor: row.report.actor.into(),
        actor_name: row.report.actor_name.into(),
        holder: row.holder.into(),
        git_commit: row.report.git_commit.into(),
        environment: row.environment.into(),
        complete: row.report.complete,
        restored: row.report.restored,
        changes: shown_changes(row.report.changes),
        changes_omitted: row.report.changes_omitted,
        tasks_completed: tasks.completed,
        tasks_failed: tasks.failed,
        version: row.report.version.into(),
        paused: is_paused,
    }
}

fn explained(reason: &LeftReason, target: u64) -> String {
    let redeploy = "deploy the earlier commit";
    match reason {
        LeftReason::Later(ChangeAction::Create) => format!("added after deployment {target}"),
        LeftReason::Later(action) => {
            format!("{}d after deployment {target}; {redeploy} to restore it", action.name())
        }
        LeftReason::SecretChanged => {
            format!("set after deployment {target}; earlier values are not kept")
        }
        LeftReason::OnWorkers { then: false, .. } => {
            format!("taken over by `bessemer worker`; {redeploy} with --take-over")
        }
        LeftReason::OnWorkers { now: false, .. } => {
            "taken over by `deploy`; start the earlier workers with --apply --take-over".into()
        }
        LeftReason::OnWorkers { .. } => {
            "registered by `bessemer worker`; start the earlier workers with --apply".into()
        }
        LeftReason::CodeGone => {
            format!("deleted or forgotten after deployment {target}; {redeploy}")
        }
        LeftReason::RevisionGone(number) => {
            format!("revision {number} is no longer kept; {redeploy}")
        }
        LeftReason::SecretMissing(name) => {
            format!("needs the deleted secret {name}; set it, and roll back again")
        }
        LeftReason::DestinationMissing(name) => {
            format!("needs the deleted function {name}; {redeploy}")
        }
    }
}

impl Handler for ListDeploymentsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (name, all) = (&self.application, DEPLOYMENTS_KEPT as u32);
        let count = number("count", self.count, all, all)? as usize;
        let describe = |old: &CodeView, new: &CodeView| differences(cx, old, new);
        let found =
            cx.service.deployments(&cx.caller, &cx.project, name, count, &describe, cx.freshness);
        let found = found.await?;
        Ok(ListDeploymentsResponse {
            deployments: found.entries.into_iter().map(shown).collect(),
            rollback_to: found.rollback_to,
            changed_by_hand: shown_changes(found.changed_by_hand),
        })
    }
}

impl Handler for RollbackApplicationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let describe = |old: &CodeView, new: &CodeView| differences(cx, old, new);
        let request = RollbackRequest {
            application: &self.application,
            to: self.to,
            holder: if self.holder.is_empty() { "a rollback" } else { &self.holder },
            dry_run: self.dry_run,
            move_waiting: self.move_waiting,
            describe: &describe,
        };
        let Rollback { plan, report, deployment, moved, waiting, .. } =
            Box::pin(cx.service.roll_back_application(&cx.caller, &cx.project, &request)).await?;
        let left = plan.left.iter().map(|((kind, name), reason)| v1::LeftResource {
            kind: (*kind).into(),
            name: name.to_string(),
            reason: explained(reason, report.restored),
        });
        let is_expected = |reason: &LeftReason| match reason {
            LeftReason::Later(_) | LeftReason::SecretChanged => true,
            LeftReason::OnWorkers { .. } => !plan.codes.is_empty(),
            LeftReason::CodeGone
            | LeftReason::RevisionGone(_)
            | LeftReason::SecretMissing(_)
            | LeftReason::DestinationMissing(_) => false,
        };
        Ok(RollbackApplicationResponse {
            restored: report.restored,
            deployment,
            left: left.collect(),
            partial: !plan.left.values().all(is_expected),
            changes: shown_changes(report.changes),
            codes: plan.codes.keys().map(ToString::to_string).collect(),
            failed_since_ms: plan.since.0,
            moved,
            waiting_on_older_revisions: waiting,
        })
    }
}
