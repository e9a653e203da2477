//! Defaults of code packages: triggers that inherit them, and the warning about them.

use bessemer_engine::read_work::{self, RunnerView};
use bessemer_model::work::{CodeRef, CodeSettings, Requirements, TaskDefaults};
use bessemer_model::{CodeName, Millis, PoolName, ProjectId, Request, TaskId};

use crate::failure::ServiceError;
use crate::service::Service;

/// What `read` gives for the request without inherited values. The hashes of stored idempotency keys
/// were computed from that form.
pub(crate) fn with_fallbacks<T>(request: &mut Request, read: impl FnOnce(&mut Request) -> T) -> T {
    let mut given = Vec::new();
    request.command.for_each_trigger(&mut |pool, timeout| {
        given.push((pool.clone(), timeout.as_deref().copied()));
        TaskDefaults::NONE.fall_back(pool, timeout);
    });
    let (found, mut given) = (read(request), given.into_iter());
    request.command.for_each_trigger(&mut |pool, timeout| {
        let (given_pool, given_timeout) = given.next().expect("the triggers are the same");
        *pool = given_pool;
        if let Some((timeout, given)) = timeout.zip(given_timeout) {
            *timeout = given;
        }
    });
    found
}

impl Service {
    /// Those of the newest revision, in this node's state; none for a missing code package. The
    /// timeout is the project's maximum if that applies in place of the revision's own.
    pub fn task_defaults(&self, project: &ProjectId, code: &CodeName) -> TaskDefaults {
        let code = CodeRef::Name(code.clone());
        // An unreadable state stops the node.
        let found = self.look(project, |rows| read_work::code(rows, project, &code));
        let Ok(Some(code)) = found else { return TaskDefaults::NONE };
        let runs_to_quota = code.settings.runs_to_quota(self.version_of(project));
        let quota = self.quota(project).ok().filter(|_| runs_to_quota);
        let mut defaults = code.settings.scheduling.defaults;
        defaults.timeout = defaults.timeout.or(quota.map(|quota| Millis(quota.run_time_ms_max)));
        defaults
    }

    /// Whether the code's tasks get their payload as parsed JSON. An unknown code counts, because
    /// only functions are submitted before they exist.
    pub fn parses_payloads(
        &self,
        project: &ProjectId,
        code: &CodeName,
    ) -> Result<bool, ServiceError> {
        let code = CodeRef::Name(code.clone());
        let found = self.look(project, |rows| read_work::code(rows, project, &code))?;
        Ok(found.is_none_or(|code| code.settings.program.warm))
    }

    /// The name of a task's function, if this node has the task. It checks no permission, so the
    /// name must not be shown to the caller.
    pub fn function_of(
        &self,
        project: &ProjectId,
        task: TaskId,
    ) -> Result<Option<CodeName>, ServiceError> {
        Ok(self.look(project, |rows| read_work::task(rows, project, task))?.map(|it| it.code_name))
    }

    /// A warning if no runner could take tasks with these defaults.
    pub fn defaults_warning(
        &self,
        project: &ProjectId,
        settings: &CodeSettings,
    ) -> Result<Option<String>, ServiceError> {
        let pool = settings.scheduling.defaults.pool_for(PoolName::inherited());
        if let Some(hint) = self.restriction_hint(project, &pool)? {
            return Ok(Some(hint));
        }
        // A worker registers its functions before it joins.
        if settings.program.on_workers {
            return Ok(None);
        }
        let serves = |runner: &RunnerView| !runner.lost && runner.pools.contains(&pool);
        let runners = self.look(project, read_work::runners)?;
        if settings.scheduling.defaults.pool.is_some() && !runners.iter().any(serves) {
            return Ok(Some(format!("No runner serves pool {pool}, so tasks there will wait")));
        }
        let needs = Requirements::of(settings);
        let supply = self.pool_supply(project, &pool, &needs)?;
        Ok(supply.unmet(project, &needs, &settings.program.resources()))
    }
}
