//! The items of `attention` about unfinished jobs and schedules that a release cannot run.
//!
//! Invariant: schedules, and suspended and delayed jobs, need no worker yet, so an application that
//! restarts or has scaled to zero is not reported for them.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::read_stats::CodeStats;
use bessemer_engine::read_versions::Coverage;
use bessemer_engine::{Fault, read_applications, read_unfit, read_work, read_workers};
use bessemer_model::work::application::ResourceKind;
use bessemer_model::work::{CodeRef, failure};
use bessemer_model::{CodeName, PoolName};

use super::UNFIT_TASKS_COUNTED_MAX;
use super::attention::{AttentionKind, Search, counted};

impl Search<'_> {
    pub(super) fn unfit_tasks(&mut self, code: &CodeStats) -> Result<(), Fault> {
        if code.delayed + code.waiting == 0 {
            return Ok(());
        }
        let ids = read_unfit::tasks(self.view, code.id, UNFIT_TASKS_COUNTED_MAX)?;
        let oldest = ids.first().map(|id| read_work::task(self.view, &self.of.project, *id));
        let Some(oldest) = oldest.transpose()?.flatten() else { return Ok(()) };
        let (count, is_cut) = (ids.len() as u64, ids.len() == UNFIT_TASKS_COUNTED_MAX);
        let detail = format!(
            "The arguments of {}{} do not fit the function. Start a worker whose function accepts \
             them, or correct them with `bessemer task retry {} --payload JSON`.",
            if is_cut { "at least " } else { "" },
            counted(count, "waiting job"),
            oldest.id
        );
        let subject = (AttentionKind::ArgumentsUnfit, code.name.as_str());
        let item = self.add(subject, count, None, detail);
        item.task = Some(oldest.id);
        item.error = Some(failure::shown(&oldest.message)).filter(|message| !message.is_empty());
        Ok(())
    }

    /// Those of `codes` that have schedules, or suspended or delayed tasks, and no worker, although
    /// their application has workers in their pool. Each comes with the name of that application.
    pub(super) fn dropped_functions(
        &self,
        codes: &[CodeStats],
    ) -> Result<BTreeMap<CodeName, String>, Fault> {
        let (view, project, mut dropped) = (self.view, &self.of.project, BTreeMap::new());
        let used =
            codes.iter().filter(|it| it.delayed > 0 || self.scheduled.contains_key(&it.name));
        let mut names = BTreeSet::from_iter(used.map(|code| &code.name));
        let number = read_workers::project_number(view, project)?;
        let Some(number) = number.filter(|_| !names.is_empty()) else { return Ok(dropped) };
        let workers = read_workers::with_disconnected(view, number)?;
        let (coverage, mut served) = (Coverage::read(view, number, &workers)?, BTreeSet::new());
        for worker in &workers {
            for function in coverage.functions(&worker.id) {
                names.remove(function);
            }
            if let Some(version) = worker.version().filter(|_| !worker.lost && worker.slots > 0) {
                served.extend(worker.pools.iter().map(|pool| (version.application(), pool)));
            }
        }
        if names.is_empty() || served.is_empty() {
            return Ok(dropped);
        }
        for application in read_applications::list(view, project)? {
            let owned = application.resources.iter().filter(|it| it.kind == ResourceKind::Code);
            for name in owned.map(|it| CodeName::new(&*it.name)).filter(|it| names.contains(it)) {
                let code = read_work::code(view, project, &CodeRef::Name(name.clone()))?;
                let Some(code) = code.filter(|it| it.settings.program.on_workers) else { continue };
                let pool = code.settings.scheduling.defaults.pool_for(PoolName::inherited());
                let owner = &*application.row.name;
                if served.iter().any(|served| served.0 == owner && *served.1 == pool) {
                    dropped.insert(name, owner.to_owned());
                }
            }
        }
        Ok(dropped)
    }

    pub(super) fn stranded_tasks(&mut self, code: &CodeStats, application: &str) {
        let (name, jobs) = (code.name.as_str(), code.delayed + code.waiting);
        let schedules = self.scheduled.get(&code.name).copied().unwrap_or(0);
        let (users, remedy) =
            match (counted(jobs, "unfinished job"), counted(schedules, "schedule")) {
                (users, _) if schedules == 0 => (users, "jobs"),
                (_, users) if jobs == 0 => (users, "schedules"),
                (first, second) => (format!("{first} and {second}"), "jobs and schedules"),
            };
        let detail = format!(
            "No worker can run {users}, because the workers of {application} do not have the \
             function {name}. If you renamed it, give the new function aliases=[{name:?}]. \
             Otherwise start a worker that has it, or cancel its {remedy}."
        );
        self.add((AttentionKind::NoWorker, name), jobs + schedules, None, detail);
    }
}
