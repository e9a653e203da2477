//! Defaults of code packages: triggers that inherit them, and hints about memory.

use bessemer_duties::ImagePolicy;
use bessemer_engine::read_pools;
use bessemer_engine::read_work::{self, RunnerView, TaskView};
use bessemer_model::work::{CodeRef, CodeSettings, Requirements, RunnerMemory, TaskDefaults};
use bessemer_model::{CodeName, Millis, PoolName, ProjectId, Request};

use super::runners::missing_architecture;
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
        if let Some(hint) = missing_architecture(&runners, &pool, settings.scheduling.architecture)
        {
            return Ok(Some(hint));
        }
        if settings.scheduling.defaults.pool.is_some() && !runners.iter().any(serves) {
            return Ok(Some(format!("No runner serves pool {pool}, so tasks there will wait")));
        }
        let Some(mib) = settings.program.memory_mib else { return Ok(None) };
        Ok(self.pool_memory(project, &pool, &Requirements::of(settings))?.misfit(mib))
    }

    /// Why its declared memory keeps a task waiting, if it does. While a key or rate limit holds it
    /// (`is_limited`), it does not compete for memory.
    pub fn memory_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
        is_limited: bool,
    ) -> Result<Option<String>, ServiceError> {
        if task.memory_mib == 0 {
            return Ok(None);
        }
        let needs =
            self.look(project, |rows| read_work::requirements(rows, task.code, task.revision))?;
        let memory = self.pool_memory(project, &task.pool, &needs)?;
        Ok(memory
            .misfit(task.memory_mib)
            .or_else(|| memory.shortage(task.memory_mib).filter(|_| !is_limited)))
    }

    pub(crate) fn pool_memory<'a>(
        &self,
        project: &ProjectId,
        pool: &'a PoolName,
        needs: &Requirements,
    ) -> Result<PoolMemory<'a>, ServiceError> {
        let mut runners = self.look(project, read_work::runners)?;
        let policy = ImagePolicy::new(&runners);
        let eligible = policy.eligible(pool, needs);
        runners.retain(|it| it.offered() > 0 && eligible.contains(&&it.id));
        let limit_mib = self.look(project, |rows| read_pools::limits(rows, pool))?.memory_mib;
        Ok(PoolMemory { pool, limit_mib, runners })
    }
}

pub(crate) struct PoolMemory<'a> {
    pool: &'a PoolName,
    limit_mib: Option<u32>,
    /// Those that could take the task, apart from its memory.
    runners: Vec<RunnerView>,
}

fn offered(runner: &RunnerView) -> RunnerMemory {
    RunnerMemory::of(runner.capabilities.as_ref())
}

impl PoolMemory<'_> {
    /// Why even an idle runner would not take the task.
    pub(crate) fn misfit(&self, mib: u32) -> Option<String> {
        let best = self.runners.iter().max_by_key(|it| offered(it).largest_mib(self.limit_mib))?;
        let (pool, runner, memory) = (self.pool, &best.id, offered(best));
        let largest = memory.largest_mib(self.limit_mib);
        let remedy = match largest {
            _ if mib <= largest => return None,
            _ if largest == memory.total_mib => {
                format!("raise task_memory_total_bytes on runner {runner}")
            }
            _ if self.limit_mib.is_some() => "raise the limit with `bessemer pool set`".to_owned(),
            _ => format!("raise task_memory_bytes_max on runner {runner}"),
        };
        Some(format!(
            "A task of {mib} MiB fits no runner of pool {pool}, where the maximum is {largest} \
             MiB. Declare less memory, use another pool, or {remedy}"
        ))
    }

    /// `None` if it waits only for a slot.
    pub(crate) fn shortage(&self, mib: u32) -> Option<String> {
        let mut fitting =
            self.runners.iter().filter(|it| mib <= offered(it).largest_mib(self.limit_mib));
        let free = |it: &RunnerView| offered(it).total_mib.saturating_sub(it.memory_used_mib);
        let (pool, most) = (self.pool, fitting.clone().map(free).max()?);
        let why = if most < mib {
            format!("No runner has more than {most} MiB left")
        } else if fitting.any(|it| it.used < it.slots && it.memory_used_mib > 0) {
            "Free memory goes first to the tasks ahead of it".to_owned()
        } else {
            return None;
        };
        Some(format!("The task waits for {mib} MiB of memory in pool {pool}. {why}"))
    }
}
