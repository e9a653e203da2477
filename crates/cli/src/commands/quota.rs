//! `bessemer project quota`: shows a project's limits beside its usage, and sets them.

use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{GetProjectRequest, Project, QuotaPatch, UpdateProjectRequest};

use super::output::{or_dash, row, show, table};

/// The limits to change; all others stay as they are.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits")]
pub struct Limits {
    /// Rate limit in messages posted per second, over all nodes. 0 disables the limit.
    #[arg(long, value_name = "N")]
    posts_per_s_max: Option<u64>,
    /// Maximum number of messages stored in all queues.
    #[arg(long, value_name = "N")]
    messages_max: Option<u64>,
    /// Maximum bytes of stored message bodies.
    #[arg(long, value_name = "N")]
    bytes_max: Option<u64>,
    /// Maximum number of queues.
    #[arg(long, value_name = "N")]
    queues_max: Option<u64>,
    /// Maximum number of idempotency keys that are kept for 24 hours.
    #[arg(long, value_name = "N")]
    retry_keys_max: Option<u64>,
    /// Maximum number of tokens.
    #[arg(long, value_name = "N")]
    tokens_max: Option<u64>,
    /// Maximum number of concurrent long polls, per node.
    #[arg(long, value_name = "N")]
    waiters_max: Option<u64>,
    /// Longest timeout of a task, in milliseconds. At most 7 days.
    #[arg(long, value_name = "MS")]
    run_time_ms_max: Option<u64>,
    /// Maximum bytes of a webhook's body, after decompression. At most 3 MiB (3145728).
    #[arg(long, value_name = "N")]
    webhook_bytes_max: Option<u64>,
    /// Maximum bytes of one code package. At most 256 MiB (268435456).
    #[arg(long, value_name = "N")]
    package_bytes_max: Option<u64>,
    /// Maximum number of schedules that have not ended. At most 10000.
    #[arg(long, value_name = "N")]
    schedules_max: Option<u64>,
    /// Maximum number of finished tasks retained. Lowering it deletes the oldest.
    #[arg(long, value_name = "N")]
    history_tasks_max: Option<u64>,
    /// Maximum bytes of payloads, logs and results of finished tasks. Lowering it deletes the oldest.
    #[arg(long, value_name = "N")]
    history_bytes_max: Option<u64>,
    /// Maximum number of unfinished tasks, delayed ones included. At most 100000000.
    #[arg(long, value_name = "N")]
    tasks_max: Option<u64>,
    /// Maximum bytes of the payloads of unfinished tasks.
    #[arg(long, value_name = "N")]
    task_bytes_max: Option<u64>,
    /// Maximum number of workers. At most 2000.
    #[arg(long, value_name = "N")]
    workers_max: Option<u64>,
    /// Maximum number of keys with their own settings.
    #[arg(long, value_name = "N")]
    key_settings_max: Option<u64>,
}

pub async fn run(mut session: Session, limits: &Limits, json: bool) -> anyhow::Result<()> {
    let patch = QuotaPatch {
        posts_per_s_max: limits.posts_per_s_max,
        messages_max: limits.messages_max,
        bytes_max: limits.bytes_max,
        queues_max: limits.queues_max,
        retry_keys_max: limits.retry_keys_max,
        tokens_max: limits.tokens_max,
        waiters_max: limits.waiters_max,
        run_time_ms_max: limits.run_time_ms_max,
        webhook_bytes_max: limits.webhook_bytes_max,
        package_bytes_max: limits.package_bytes_max,
        schedules_max: limits.schedules_max,
        history_tasks_max: limits.history_tasks_max,
        history_bytes_max: limits.history_bytes_max,
        tasks_max: limits.tasks_max,
        task_bytes_max: limits.task_bytes_max,
        workers_max: limits.workers_max,
        key_settings_max: limits.key_settings_max,
    };
    if patch != QuotaPatch::default() {
        session.call(UpdateProjectRequest { quota: Some(patch), ..Default::default() }).await?;
    }
    let project = session.call(GetProjectRequest::default()).await?;
    show(json, &project, text(&project));
    Ok(())
}

fn text(project: &Project) -> String {
    let (quota, usage) = (project.quota.unwrap_or_default(), project.usage.unwrap_or_default());
    let rate = match quota.posts_per_s_max {
        0 => "unlimited".to_owned(),
        rate => rate.to_string(),
    };
    let rows = [
        row!["posts_per_s", "-", rate],
        row!["messages", usage.messages, quota.messages_max],
        row!["bytes", usage.bytes, quota.bytes_max],
        row!["queues", usage.queues, quota.queues_max],
        row!["retry_keys", usage.retry_keys, quota.retry_keys_max],
        row!["tokens", usage.tokens, quota.tokens_max],
        row!["waiters", "-", quota.waiters_max],
        row!["run_time_ms", "-", or_dash(quota.run_time_ms_max)],
        row!["webhook_bytes", "-", or_dash(quota.webhook_bytes_max)],
        row!["package_bytes", "-", or_dash(quota.package_bytes_max)],
        row!["schedules", "-", or_dash(quota.schedules_max)],
        row!["history_tasks", or_dash(usage.history_tasks), or_dash(quota.history_tasks_max)],
        row!["history_bytes", or_dash(usage.history_bytes), or_dash(quota.history_bytes_max)],
        row!["tasks", or_dash(usage.tasks), or_dash(quota.tasks_max)],
        row!["task_bytes", or_dash(usage.task_bytes), or_dash(quota.task_bytes_max)],
        row!["workers", or_dash(usage.workers), or_dash(quota.workers_max)],
        row!["key_settings", or_dash(usage.key_settings), or_dash(quota.key_settings_max)],
    ];
    table(["quota", "used", "limit"], rows)
}
