//! Projects of `/v1`.

use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_model::work::Share;
use bessemer_model::{ClusterVersion, ProjectId, Quota};
use bessemer_service::{Freshness, ProjectView, QuotaPatch};
use serde::{Deserialize, Serialize};

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    id: Option<String>,
    #[serde(default)]
    name: String,
    #[serde(default)]
    quota: QuotaBody,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UpdateBody {
    quota: QuotaBody,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct QuotaBody {
    bytes_max: Option<u64>,
    messages_max: Option<u64>,
    queues_max: Option<u64>,
    retry_keys_max: Option<u64>,
    tokens_max: Option<u64>,
    waiters_max: Option<u64>,
    posts_per_s_max: Option<u64>,
    run_time_ms_max: Option<u64>,
    webhook_bytes_max: Option<u64>,
    package_bytes_max: Option<u64>,
    schedules_max: Option<u64>,
}

impl QuotaBody {
    fn read(self) -> QuotaPatch {
        QuotaPatch {
            bytes_max: self.bytes_max,
            messages_max: self.messages_max,
            queues_max: self.queues_max,
            retry_keys_max: self.retry_keys_max,
            tokens_max: self.tokens_max,
            waiters_max: self.waiters_max,
            posts_per_s_max: self.posts_per_s_max,
            run_time_ms_max: self.run_time_ms_max,
            webhook_bytes_max: self.webhook_bytes_max,
            package_bytes_max: self.package_bytes_max,
            schedules_max: self.schedules_max,
        }
    }
}

#[derive(Serialize)]
struct ShownQuota {
    bytes_max: u64,
    messages_max: u64,
    queues_max: u64,
    retry_keys_max: u64,
    tokens_max: u64,
    waiters_max: u64,
    /// Left out without a limit, so that a quota that was read can be written at any cluster version.
    #[serde(skip_serializing_if = "Option::is_none")]
    posts_per_s_max: Option<u64>,
    /// Left out at cluster version 1, for the same reason.
    #[serde(flatten)]
    tasks: Option<ShownTaskQuota>,
}

#[derive(Serialize)]
struct ShownTaskQuota {
    run_time_ms_max: u64,
    webhook_bytes_max: u64,
    package_bytes_max: u64,
    schedules_max: u64,
}

impl ShownQuota {
    fn of(quota: Quota, version: ClusterVersion) -> ShownQuota {
        ShownQuota {
            bytes_max: quota.bytes_max,
            messages_max: quota.messages_max,
            queues_max: quota.queues_max,
            retry_keys_max: quota.retry_keys_max,
            tokens_max: quota.tokens_max,
            waiters_max: quota.waiters_max,
            posts_per_s_max: Some(quota.posts_per_s_max).filter(|limit| *limit != 0),
            tasks: (version >= ClusterVersion::V2).then_some(ShownTaskQuota {
                run_time_ms_max: quota.run_time_ms_max,
                webhook_bytes_max: quota.webhook_bytes_max,
                package_bytes_max: quota.package_bytes_max,
                schedules_max: quota.schedules_max,
            }),
        }
    }
}

#[derive(Serialize)]
struct ShownUsage {
    bytes: u64,
    messages: u64,
    queues: u64,
    retry_keys: u64,
    tokens: u64,
    running_tasks: u64,
    short_keys: u64,
}

impl From<&ProjectView> for ShownUsage {
    fn from(ProjectView { usage, running, .. }: &ProjectView) -> ShownUsage {
        ShownUsage {
            bytes: usage.bytes,
            messages: usage.messages,
            queues: usage.queues,
            retry_keys: usage.retry_keys,
            tokens: usage.tokens,
            running_tasks: *running,
            short_keys: usage.short_keys,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ShareBody {
    running_max: Option<u32>,
    #[serde(default = "default_weight")]
    weight: u32,
}

fn default_weight() -> u32 {
    Share::default().weight
}

#[derive(Serialize, Default)]
struct Shown<'a> {
    id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<ShownQuota>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<ShownUsage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    share: Option<ShareBody>,
}

#[derive(Serialize)]
struct Listed<'a> {
    projects: Vec<Shown<'a>>,
}

pub(super) async fn create(call: Call) -> Result<Reply, Refusal> {
    let body: CreateBody = parse(&call.body)?;
    let quota = body.quota.read().apply_to(Quota::default());
    let given = body.id.map(ProjectId::new);
    let id = call.service.create_project(&call.caller, given, &body.name, quota, call.key());
    let id = id.await?;
    let quota = Some(ShownQuota::of(quota, call.service.version_of(&id)));
    let (id, name) = (id.as_str(), Some(body.name.as_str()));
    Ok(Reply::created(&Shown { id, name, quota, ..Shown::default() }))
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let per_page = call.query.number("per_page", PER_PAGE_DEFAULT, PER_PAGE_MAX)?;
    let previous = call.query.get("previous").unwrap_or("");
    let freshness = call.freshness();
    let found = call.service.list_projects(&call.caller, previous, per_page, freshness).await?;
    let projects = found
        .iter()
        .map(|project| Shown {
            id: project.id.as_str(),
            name: Some(&project.name),
            ..Shown::default()
        })
        .collect();
    Ok(Reply::ok(&Listed { projects }).stale(freshness == Freshness::Stale))
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let freshness = call.freshness();
    let found = call.service.project(&call.caller, &call.project(), freshness).await?;
    let Share { running_max, weight } = found.share;
    let shown = Shown {
        id: found.id.as_str(),
        name: Some(&found.name),
        quota: Some(ShownQuota::of(found.quota, call.service.version_of(&found.id))),
        usage: Some((&found).into()),
        share: Some(ShareBody { running_max, weight }),
    };
    Ok(Reply::ok(&shown).stale(freshness == Freshness::Stale))
}

pub(super) async fn update(call: Call) -> Result<Reply, Refusal> {
    let body: UpdateBody = parse(&call.body)?;
    let id = call.project();
    let patch = body.quota.read();
    let quota = call.service.update_quota(&call.caller, &id, patch, call.key()).await?;
    let (id, quota) = (id.as_str(), Some(ShownQuota::of(quota, call.service.version_of(&id))));
    Ok(Reply::ok(&Shown { id, quota, ..Shown::default() }))
}

pub(super) async fn set_share(call: Call) -> Result<Reply, Refusal> {
    let ShareBody { running_max, weight } = parse(&call.body)?;
    let share = Share { running_max, weight };
    call.service.set_share(&call.caller, &call.project(), share, call.key()).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    call.service.delete_project(&call.caller, &call.project(), call.key()).await?;
    Ok(Reply::ok(&Done {}))
}
