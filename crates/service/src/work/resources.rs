//! Explains why a task waits for the resources or volumes that it requests.

use bessemer_duties::ImagePolicy;
use bessemer_engine::read_work::{self, RunnerView, TaskView};
use bessemer_engine::{Fault, read_pools};
use bessemer_model::work::{
    Capabilities, MountNeeds, Requirements, Resource, Resources, TaskLimits,
};
use bessemer_model::{PoolName, ProjectId};
use bessemer_seam::kv::KvRead;

use super::runners::missing_architecture;
use crate::failure::ServiceError;
use crate::service::Service;

impl Service {
    /// Why its request keeps a task waiting, if it does. While a key or rate limit holds it
    /// (`is_limited`), it does not compete for resources.
    pub fn resources_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
        is_limited: bool,
    ) -> Result<Option<String>, ServiceError> {
        if task.resources.is_empty() {
            return Ok(None);
        }
        let needs =
            self.look(project, |rows| read_work::requirements(rows, task.code, task.revision))?;
        let supply = self.pool_supply(project, &task.pool, &needs)?;
        let shortage = || supply.shortage(&task.resources).filter(|_| !is_limited);
        Ok(supply.misfit(&task.resources).or_else(shortage))
    }

    pub(crate) fn pool_supply<'a>(
        &self,
        project: &ProjectId,
        pool: &'a PoolName,
        needs: &Requirements,
    ) -> Result<PoolSupply<'a>, ServiceError> {
        Ok(self.look(project, |rows| PoolSupply::read(rows, pool, needs))?)
    }
}

pub(crate) struct PoolSupply<'a> {
    pool: &'a PoolName,
    limits: TaskLimits,
    /// Those that could take the task, apart from its request.
    runners: Vec<RunnerView>,
    /// With those that could not.
    all: Vec<RunnerView>,
}

fn listed(resources: &Resources) -> String {
    let amounts = resources.iter().map(|(resource, amount)| resource.describe(amount));
    Vec::from_iter(amounts).join(" and ")
}

impl<'a> PoolSupply<'a> {
    pub(crate) fn read(
        rows: &dyn KvRead,
        pool: &'a PoolName,
        needs: &Requirements,
    ) -> Result<PoolSupply<'a>, Fault> {
        let all = read_work::runners(rows)?;
        let policy = ImagePolicy::new(&all);
        let eligible = policy.eligible(pool, needs);
        let runners = all.iter().filter(|it| it.offered() > 0 && eligible.contains(&&it.id));
        let runners = runners.cloned().collect();
        Ok(PoolSupply { pool, limits: read_pools::limits(rows, pool)?, runners, all })
    }

    /// Why none of the pool's runners will ever take the task.
    pub(crate) fn unmet(
        &self,
        project: &ProjectId,
        needs: &Requirements,
        wanted: &Resources,
    ) -> Option<String> {
        missing_architecture(&self.all, self.pool, needs.architecture)
            .or_else(|| missing_mounts(&self.all, project, self.pool, &needs.mounts))
            .or_else(|| self.misfit(wanted))
    }

    /// Why even an idle runner would not take the task.
    pub(crate) fn misfit(&self, wanted: &Resources) -> Option<String> {
        let fits = |runner: &RunnerView| wanted.fits_in(&runner.largest(self.limits));
        if self.runners.is_empty() || self.runners.iter().any(fits) {
            return None;
        }
        let (pool, mut amounts) = (self.pool, wanted.iter());
        let alone = amounts.find_map(|(resource, amount)| self.misfit_of(resource, amount));
        Some(alone.unwrap_or_else(|| {
            format!(
                "No runner of pool {pool} offers {} together. Request less, or use another pool",
                listed(wanted)
            )
        }))
    }

    fn misfit_of(&self, resource: &Resource, amount: u32) -> Option<String> {
        let largest = |runner: &RunnerView| runner.largest(self.limits).get(resource);
        let best = self.runners.iter().max_by_key(|it| largest(it))?;
        let (pool, runner, most) = (self.pool, &best.id, largest(best));
        let is_total = most == Capabilities::total_of(best.capabilities.as_ref()).get(resource);
        let raise = |key: &str| format!("raise {key} on runner {runner}");
        let of_pool = "raise the limit with `bessemer pool set`".to_owned();
        let remedy = match resource {
            _ if amount <= most => return None,
            Resource::Memory if is_total => raise("task_memory_total_bytes"),
            Resource::Memory if self.limits.memory_mib.is_some() => of_pool,
            Resource::Memory => raise("task_memory_bytes_max"),
            Resource::Device(_) => {
                "add devices to task_devices on a container runner, whose log says if one is absent"
                    .to_owned()
            }
            _ if best.capabilities.as_ref().is_none_or(|it| it.volumes.is_none()) => {
                format!("upgrade runner {runner}")
            }
            Resource::Cpu if most == 0 => {
                format!("let runner {runner} enforce CPU limits, with cgroups or with containers")
            }
            Resource::Cpu if is_total => raise("task_cpus_total"),
            Resource::Cpu => raise("task_cpu_percent_max"),
            Resource::Disk if is_total => format!("give runner {runner} a larger disk"),
            Resource::Disk if self.limits.disk_mib.is_some() => of_pool,
            Resource::Disk => raise("task_disk_bytes_max"),
        };
        Some(format!(
            "A task with {} fits no runner of pool {pool}, where the maximum is {}. Request less, \
             use another pool, or {remedy}",
            resource.describe(amount),
            resource.describe(most)
        ))
    }

    /// `None` if it waits only for a slot.
    pub(crate) fn shortage(&self, wanted: &Resources) -> Option<String> {
        let fitting = self.runners.iter().filter(|it| wanted.fits_in(&it.largest(self.limits)));
        let most = |resource| fitting.clone().map(|it| it.free().get(resource)).max();
        let lacking = wanted.iter().find_map(|(resource, amount)| {
            most(resource).filter(|most| *most < amount).map(|most| resource.describe(most))
        });
        let competes = |runner: &RunnerView| {
            runner.used < runner.slots
                && wanted.iter().any(|(resource, _)| runner.requested.get(resource) > 0)
        };
        let why = match lacking {
            Some(most) => format!("No runner has more than {most} left"),
            None if fitting.clone().any(competes) => {
                "What is free goes first to the tasks ahead of it".to_owned()
            }
            None => return None,
        };
        Some(format!("The task waits for {} in pool {}. {why}", listed(wanted), self.pool))
    }
}

/// The problem and its remedy, if `pool` has live runners and none can mount what a task `needs`.
pub(crate) fn missing_mounts(
    runners: &[RunnerView],
    project: &ProjectId,
    pool: &PoolName,
    needs: &MountNeeds,
) -> Option<String> {
    let serving = runners.iter().filter(|runner| !runner.lost && runner.pools.contains(pool));
    let known = serving.map(|runner| runner.capabilities.as_ref());
    if known.clone().next().is_none() || known.clone().any(|it| needs.are_met_by(it)) {
        return None;
    }
    let volumes = needs.volumes.as_ref()?;
    let grants = Vec::from_iter(known.flat_map(|it| it?.volumes.clone()).flatten());
    Some(match volumes.first_missing(&grants) {
        Some(name) => format!(
            "No runner of pool {pool} has the volume {name} for this project. An operator must add \
             \"{name}=PATH:{project}\" to task_volumes on a container runner, with the \
             project's id and not its name. If that entry is there, the runner's log says why the \
             volume is absent"
        ),
        None => format!("No runner of pool {pool} has all of the task's volumes together"),
    })
}
