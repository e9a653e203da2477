//! Checks of the keys that isolate tasks and connect them to the API.

use super::{NodeConfig, RunnerConfig};

/// Returns the warnings, or the first error.
pub fn check_node(config: &NodeConfig) -> Result<Vec<String>, String> {
    let runs_processes = config.runner_slots > 0 && config.container_engine.is_empty();
    Ok(unisolated(runs_processes, &config.task_user))
}

/// Returns the warnings, or the first error.
pub fn check_runner(config: &RunnerConfig) -> Result<Vec<String>, String> {
    Ok(unisolated(config.container_engine.is_empty(), &config.task_user))
}

fn unisolated(runs_processes: bool, task_user: &str) -> Vec<String> {
    let warning = "tasks run as this process's user and can read its tokens, keys and data. Set \
                   container_engine or task_user";
    (runs_processes && task_user.is_empty()).then(|| warning.to_owned()).into_iter().collect()
}
