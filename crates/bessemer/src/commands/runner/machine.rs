//! What a remote runner's configuration offers to tasks.

use std::sync::Arc;

use anyhow::Context;
use bessemer_model::{PoolName, RunnerId};
use bessemer_runner::process::{PackageCache, Settings};

use crate::commands::node::{MACHINE_LABEL, Machine};
use crate::config::{RunnerConfig, TasksOnStop};
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::TokioRuntime;

pub(super) fn machine(
    config: &RunnerConfig,
    runtime: &Arc<TokioRuntime>,
) -> anyhow::Result<Machine> {
    let name = match config.name.as_str() {
        "" => std::fs::read_to_string("/proc/sys/kernel/hostname")
            .context("cannot read the host name; set --name")?,
        name => name.to_owned(),
    };
    let limits = config.task_limits();
    let stacks = config.stacks.stacks().map_err(anyhow::Error::msg)?;
    let mut containers = config.task_containers().map_err(anyhow::Error::msg)?;
    if let Some(containers) = &mut containers {
        containers.labels = vec![(MACHINE_LABEL, name.trim().to_owned())];
    }
    let isolation = config.task_isolation().map_err(|why| ended(Exit::Usage, why))?;
    crate::shim::check_isolation(isolation.as_ref(), &config.task_cgroup)?;
    let warm = config.warm_settings().map_err(|why| ended(Exit::Usage, why))?;
    let packages = Arc::new(PackageCache::new(config.package_cache_bytes_max));
    let (api, egress) = (Arc::default(), None);
    let mut settings =
        Settings { limits, stacks, containers, isolation, warm, packages, api, egress };
    config.connect_tasks(&mut settings).map_err(|why| ended(Exit::Usage, why))?;
    // Each group's runner has a directory named by its number.
    let is_own = |name: &str| {
        name.parse::<u32>().is_ok() || ["origins", "packages", super::members::FILE].contains(&name)
    };
    Machine::make_private(&config.data_dir, is_own);
    let machine = Machine {
        runner: RunnerId::new(name.trim()),
        slots: config.slots,
        resources: config.task_resources(),
        pools: config.pools.0.iter().map(|pool| PoolName::new(&**pool)).collect(),
        dir: config.data_dir.clone(),
        settings,
        leaving: config.tasks_on_stop.into(),
        transient: config.tasks_on_stop == TasksOnStop::HandOver || config.idle_exit_ms > 0,
        egress: None,
    };
    let machine = config.egress().and_then(|egress| machine.with_egress(egress, None, runtime));
    machine.map_err(|why| ended(Exit::Usage, why))
}
