//! Lets a dedicated runner and its tasks use the members' addresses that the runner learns.

use std::sync::Arc;

use bessemer_client_core::Runner;
use bessemer_remote::{follow_members, recall_members};
use bessemer_runner::process::Api;
use tokio::task::JoinSet;

use crate::config::RunnerConfig;

/// In `data_dir`.
pub(super) const FILE: &str = "members";

/// Works until the result is dropped.
pub(super) fn follow(config: &RunnerConfig, calls: &Runner, api: Arc<Api>) -> JoinSet<()> {
    let file = config.data_dir.join(FILE);
    recall_members(calls, &file);
    let mut tasks = follow_members(calls, file);
    if config.task_api_url.is_empty() {
        api.follow(calls.serving_node());
        let mut fallback = calls.fallback();
        tasks.spawn(async move {
            while fallback.changed().await.is_ok() {
                let url = fallback.borrow_and_update().clone();
                api.fall_back(url.as_deref().and_then(RunnerConfig::task_endpoint));
            }
        });
    }
    tasks
}
