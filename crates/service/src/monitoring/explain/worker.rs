//! What keeps a queue's messages from becoming tasks of its worker.
//!
//! It follows `read_queues::ready_queues` and the placer, with the hints of `task explain`.

use bessemer_duties::ImagePolicy;
use bessemer_engine::read_work::{self, CodeView};
use bessemer_engine::{read_blocked, read_stats};
use bessemer_model::work::{CodeRef, Requirements};
use bessemer_model::{PoolName, QueueWorker};

use super::{Diagnosis, WaitKind, counted};
use crate::failure::ServiceError;
use crate::work::workers::{WorkerSupply, supply};

impl Diagnosis<'_> {
    pub(super) fn worker(&mut self, worker: &QueueWorker) -> Result<(), ServiceError> {
        let (of, name) = (self.of, worker.task.code.as_str());
        if of.service.groups.of_project(&of.project).consensus.cluster().tasks_paused {
            let detail = "Task starts are paused in the whole cluster.".to_owned();
            self.add(WaitKind::ClusterPaused, true, detail)
                .advise("An operator resumes them with `bessemer cluster resume --tasks`.");
        }
        if !of.caller.sees(name) {
            self.hidden(&format!("the trigger's function {name}"));
            return Ok(());
        }
        let code =
            read_work::code(self.view, &of.project, &CodeRef::Name(worker.task.code.clone()))?;
        let Some(code) = code else {
            let detail = format!("The trigger's function {name} does not exist.");
            self.add(WaitKind::CodeMissing, true, detail)
                .about(name)
                .advise("Start its worker, deploy or upload it, or change the queue's trigger.");
            return Ok(());
        };
        if code.paused {
            let detail = format!("The trigger's function {name} is paused.");
            self.add(WaitKind::CodePaused, true, detail)
                .about(name)
                .advise("Resume it with `bessemer code resume`.");
        }
        // A pool that scales to zero has no runner while nothing is ready.
        if self.next.is_none() {
            return Ok(());
        }
        self.code_limits(&code, worker)?;
        let sees_project = of.caller.may_read_cluster().is_ok();
        if sees_project {
            self.project_limits()?;
        }
        self.runners(
            &code,
            worker,
            &code.settings.scheduling.defaults.pool_for(worker.task.pool.clone()),
        )?;
        if !sees_project {
            self.hidden("the project's limits");
        }
        if self.is_unexplained() {
            self.backlog("Check the pool's slots and reservations with `bessemer pool list`.");
        }
        Ok(())
    }

    fn hidden(&mut self, what: &str) {
        if self.is_unexplained() {
            let detail = format!("Messages wait for a task, and this token may not read {what}.");
            self.add(WaitKind::Unknown, self.is_next_old(), detail)
                .advise("Use a token with the reader role, or with `read:*`.");
        }
    }

    fn code_limits(&mut self, code: &CodeView, worker: &QueueWorker) -> Result<(), ServiceError> {
        let tasks = self
            .found
            .available
            .div_ceil(worker.batch_size(&code.settings.scheduling).map_or(1, u64::from));
        let starts = read_blocked::starts_allowed(self.view, code.id)?;
        let concurrency = code.settings.scheduling.concurrency_max.filter(|_| code.is_full);
        let limit = match (concurrency, code.limits.rate) {
            (Some(max), _) => format!("is at its concurrency limit of {max}"),
            (None, Some(rate)) if starts < Some(tasks) => format!("has a rate limit of {rate}"),
            (None, _) => return Ok(()),
        };
        let detail = format!("The trigger's function {} {limit}.", code.name);
        self.add(WaitKind::Limit, self.is_next_old(), detail)
            .about(code.name.as_str())
            .advise("Change it with `bessemer code limits`.");
        Ok(())
    }

    fn project_limits(&mut self) -> Result<(), ServiceError> {
        let Some(project) = read_stats::project(self.view, &self.of.project)? else {
            return Ok(());
        };
        if let Some(max) = project.running_max.filter(|max| project.slots_used >= (*max).into()) {
            let detail = format!("The project is at its concurrency limit of {max}.");
            self.add(WaitKind::Limit, self.is_next_old(), detail)
                .advise("An operator changes it with `bessemer project share`.");
        }
        let max = project.tasks_max;
        if project.tasks_delayed + project.tasks_waiting + project.tasks_running >= max {
            let detail = format!("The project is at its limit of {max} unfinished tasks.");
            self.add(WaitKind::Limit, true, detail).advise("Cancel some, or let them finish.");
        }
        Ok(())
    }

    fn runners(
        &mut self,
        code: &CodeView,
        worker: &QueueWorker,
        pool: &PoolName,
    ) -> Result<(), ServiceError> {
        let of = self.of;
        let (service, project, is_old) = (&of.service, &of.project, self.is_next_old());
        if let Some(supply) = supply(self.view, code.id, pool)? {
            let (kind, needs_action, hint) =
                match (service.restriction_hint(project, pool)?, supply) {
                    (Some(hint), _) | (None, WorkerSupply::Missing(hint)) => {
                        (WaitKind::NoRunner, true, hint)
                    }
                    (None, WorkerSupply::Busy(hint)) => (WaitKind::RunnersBusy, is_old, hint),
                    (None, WorkerSupply::Free) => return Ok(()),
                };
            self.add_hint(kind, needs_action, &hint).about(pool.as_str());
            return Ok(());
        }
        let mut needs = Requirements::of(&code.settings);
        needs.newer_setting = needs.newer_setting.or(worker.batch.map(|_| "batch"));
        let all = read_work::runners(self.view)?;
        let policy = ImagePolicy::new(&all);
        let eligible = policy.eligible(pool, &needs);
        let serving = all.iter().filter(|it| !it.lost && it.slots > 0 && it.pools.contains(pool));
        let fitting = serving.clone().filter(|it| eligible.contains(&&it.id));
        let slots: u64 = fitting.clone().map(|it| u64::from(it.offered())).sum();
        let (supply, wanted) =
            (service.pool_supply(project, pool, &needs)?, code.settings.program.resources());

        let unserved = if let Some(hint) = service.restriction_hint(project, pool)? {
            Some(hint)
        } else if serving.count() == 0 {
            Some(format!(
                "No runner serves pool {pool}. Add it to the runner_pools of a node or the pools \
                 of a `bessemer runner`, or give the worker another pool"
            ))
        } else if fitting.clone().count() == 0 {
            service.needs_hint(project, pool, &needs)?
        } else if slots == 0 {
            service.drain_hint(project, pool)?
        } else {
            supply.misfit(&wanted)
        };
        let (kind, needs_action, hint) = if let Some(hint) = unserved {
            (WaitKind::NoRunner, true, hint)
        } else if let Some(hint) = service.egress_hint(project, pool)? {
            (WaitKind::Egress, is_old, hint)
        } else if fitting.clone().all(|it| it.used >= it.offered()) {
            let kind = needs.architecture.map_or("slot".into(), |it| format!("{it} slot"));
            let slots = counted(slots, &kind);
            let hint = format!(
                "Pool {pool} has {slots} for this trigger, and none is free. Add runners or slots"
            );
            (WaitKind::RunnersBusy, is_old, hint)
        } else if let Some(hint) = supply.shortage(&wanted)
            && self.is_unexplained()
        {
            (WaitKind::RunnersBusy, is_old, hint)
        } else {
            return Ok(());
        };
        self.add_hint(kind, needs_action, &hint).about(pool.as_str());
        Ok(())
    }
}
