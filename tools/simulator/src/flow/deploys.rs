//! Deploys that compete for application locks, resources and a schedule's name, and their checker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::{Fault, read_applications, read_deployments};
use bessemer_history::event::Applied;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::work::deployment::{DEPLOYMENTS_KEPT, DeploymentReport};
use bessemer_model::work::{NewSchedule, Timetable};
use bessemer_model::{Command, Millis, Outcome, Rejection, WorkCommand, WorkOutcome};
use bessemer_seam::kv::KvRead;
use serde_json::Value;

use super::check::Findings;
use super::{CALLBACK, Client, new_task, project};

const LOCK_FOR: Millis = Millis(600);
/// Later than any run ends.
const FIRST_RUN: Millis = Millis(1 << 45);

impl Client {
    /// Deploys until virtual time `until`. Some deploys stall, and some never release their lock.
    pub(super) async fn deploy(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            let name = *self.rng.pick(&["shop", "shop", "shop", "blog"]);
            let lock_id: Box<str> = self.workload.uid().to_string().into();
            for step in 0..self.rng.between(2, 4) {
                let update = ApplicationUpdate {
                    name: name.into(),
                    lock_id: lock_id.clone(),
                    lock_for: if step == 2 { Millis::ZERO } else { LOCK_FOR },
                    renew: step > 0,
                    own: vec![self.resource()],
                    disown: vec![self.resource()],
                    deployment: Some(DeploymentReport {
                        git_commit: lock_id.clone(),
                        complete: step == 2,
                        changes_omitted: 1,
                        ..Default::default()
                    }),
                    ..ApplicationUpdate::default()
                };
                if self.work(WorkCommand::UpdateApplication(update.into())).await.is_none() {
                    break;
                }
                self.sleep(2 * LOCK_FOR.0).await;
            }
            if self.rng.chance(200_000) {
                self.work(WorkCommand::DeleteApplication { name: name.into() }).await;
            }
            self.use_schedule_name().await;
        }
    }

    fn resource(&mut self) -> OwnedResource {
        OwnedResource { kind: *self.rng.pick(&ResourceKind::ALL), name: "r".into() }
    }

    async fn use_schedule_name(&mut self) {
        let schedules = vec![NewSchedule {
            name: "nightly".into(),
            task: new_task(CALLBACK, &Value::Null),
            start: FIRST_RUN,
            requested_start: None,
            timetable: Timetable::Once,
            end: None,
            runs_max: None,
            overlap: Default::default(),
            catch_up: Default::default(),
        }];
        let created = self.work(WorkCommand::CreateSchedules { schedules }).await;
        self.sleep(500).await;
        if let Some(Outcome::Work(WorkOutcome::Scheduled { ids })) = created {
            self.work(WorkCommand::CancelSchedule { schedule: ids[0] }).await;
        }
    }
}

/// Whether `check` decides if this rejection was right.
pub(super) fn is_conflict(rejection: &Rejection) -> bool {
    matches!(
        rejection,
        Rejection::ApplicationLocked { .. }
            | Rejection::ApplicationLockLost { .. }
            | Rejection::ApplicationMissing { .. }
            | Rejection::ResourceOwned { .. }
            | Rejection::ScheduleNameTaken { .. }
    )
}

#[derive(Default)]
struct Model<'a> {
    /// The id and expiry of each application's unreleased lock.
    locks: BTreeMap<&'a str, (&'a str, Millis)>,
    owners: BTreeMap<&'a OwnedResource, &'a str>,
    is_name_taken: bool,
    /// The last report of each deploy, by application and oldest first.
    histories: BTreeMap<&'a str, Vec<&'a DeploymentReport>>,
}

impl<'a> Model<'a> {
    /// The error code or `ok`; `None` for the commands of other clients.
    fn apply(&mut self, now: Millis, command: &'a WorkCommand) -> Option<&'static str> {
        match command {
            WorkCommand::UpdateApplication(update) => return Some(self.update(now, update)),
            WorkCommand::DeleteApplication { name } if self.is_locked(name, now) => {
                return Some("ApplicationLocked");
            }
            WorkCommand::DeleteApplication { name } => {
                self.histories.remove(&**name);
                let before = self.owners.len();
                self.owners.retain(|_, owner| *owner != &**name);
                if self.locks.remove(&**name).is_none() && self.owners.len() == before {
                    return Some("ApplicationMissing");
                }
            }
            WorkCommand::CreateSchedules { .. } if self.is_name_taken => {
                return Some("ScheduleNameTaken");
            }
            WorkCommand::CreateSchedules { .. } => self.is_name_taken = true,
            WorkCommand::CancelSchedule { .. } => self.is_name_taken = false,
            _ => return None,
        }
        Some("ok")
    }

    fn is_locked(&self, name: &str, now: Millis) -> bool {
        self.locks.get(name).is_some_and(|(_, until)| now < *until)
    }

    fn update(&mut self, now: Millis, update: &'a ApplicationUpdate) -> &'static str {
        let (name, id) = (&*update.name, &*update.lock_id);
        let is_holder = self.locks.get(name).is_some_and(|(holder, _)| *holder == id);
        if !is_holder && update.renew {
            return "ApplicationLockLost";
        }
        if !is_holder && self.is_locked(name, now) {
            return "ApplicationLocked";
        }
        if update.own.iter().filter_map(|one| self.owners.get(one)).any(|owner| *owner != name) {
            return "ResourceOwned";
        }
        self.owners.retain(|one, owner| *owner != name || !update.disown.contains(one));
        self.owners.extend(update.own.iter().map(|one| (one, name)));
        match update.lock_for {
            Millis::ZERO => self.locks.remove(name),
            length => self.locks.insert(name, (id, now.after(length))),
        };
        let history = self.histories.entry(name).or_default();
        if let Some(report) = &update.deployment {
            history.pop_if(|last| last.git_commit == report.git_commit && !last.complete);
            history.push(report);
        }
        if !self.locks.contains_key(name) && self.owners.values().all(|owner| *owner != name) {
            history.clear();
        }
        "ok"
    }
}

/// Compares each response in `log`, and the owners in the final `rows`, with the model.
pub fn check(log: &[Applied], rows: &dyn KvRead, findings: &mut Findings) -> Result<(), Fault> {
    let (mut model, mut applied, own) = (Model::default(), BTreeSet::new(), project());
    for Applied { log_time, request, answer, .. } in log {
        let key = request.retry.as_ref().map(|retry| &retry.key);
        let Command::Work(command) = &request.command else { continue };
        if request.project != own || applied.contains(&key) {
            continue;
        }
        let Some(expected) = model.apply(*log_time, command) else { continue };
        applied.extend(answer.is_ok().then_some(key));
        let got = answer.as_ref().map_or_else(Rejection::code, |_| "ok");
        findings.require(got == expected, || format!("{got} instead of {expected}: {command:?}"));
        findings.count("deploys locked out", got == "ApplicationLocked");
        findings.count("deploys that lost their lock", got == "ApplicationLockLost");
        findings.count("resources of another application", got == "ResourceOwned");
        findings.count("schedule names in use", got == "ScheduleNameTaken");
    }
    for (name, expected) in &model.histories {
        let stored =
            read_deployments::history(rows, &own, name)?.map(|it| it.entries).unwrap_or_default();
        // The oldest place may be that of the rollback's target.
        let newest = stored.iter().rev().map(|entry| &entry.report).take(DEPLOYMENTS_KEPT - 1);
        let is_equal = newest.eq(expected.iter().rev().copied().take(DEPLOYMENTS_KEPT - 1));
        findings.require(is_equal, || format!("{name} has {stored:?} instead of {expected:?}"));
    }
    let all = read_applications::list(rows, &own)?;
    let stored = all.iter().flat_map(|app| app.resources.iter().map(|one| (one, &*app.row.name)));
    let stored: BTreeMap<_, _> = stored.collect();
    findings.require(stored == model.owners, || {
        format!("the owners are {stored:?} instead of {:?}", model.owners)
    });
    Ok(())
}
