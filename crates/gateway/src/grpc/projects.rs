//! Projects: create, list, look, change the quota, delete.

use bessemer_model::work::Share;
use bessemer_model::{ClusterVersion, ProjectId, Quota};
use bessemer_service::QuotaPatch;
use bessemer_wire::v1::{
    self, CreateProjectRequest, DeleteProjectRequest, DeleteProjectResponse, GetProjectRequest,
    ListProjectsRequest, ListProjectsResponse, Project, SetShareRequest, SetShareResponse,
    UpdateProjectRequest,
};

use super::services::Call;
use super::shapes::{key, per_page};
use crate::respond::Refusal;

fn patch(given: Option<v1::QuotaPatch>) -> QuotaPatch {
    let given = given.unwrap_or_default();
    QuotaPatch {
        bytes_max: given.bytes_max,
        messages_max: given.messages_max,
        queues_max: given.queues_max,
        retry_keys_max: given.retry_keys_max,
        tokens_max: given.tokens_max,
        waiters_max: given.waiters_max,
        posts_per_s_max: given.posts_per_s_max,
        run_time_ms_max: given.run_time_ms_max,
        webhook_bytes_max: given.webhook_bytes_max,
        package_bytes_max: given.package_bytes_max,
        schedules_max: given.schedules_max,
    }
}

fn shown(quota: Quota, version: ClusterVersion) -> v1::Quota {
    let quota = quota.in_force(version);
    v1::Quota {
        bytes_max: quota.bytes_max,
        messages_max: quota.messages_max,
        queues_max: quota.queues_max,
        retry_keys_max: quota.retry_keys_max,
        tokens_max: quota.tokens_max,
        waiters_max: quota.waiters_max,
        posts_per_s_max: quota.posts_per_s_max,
        run_time_ms_max: quota.run_time_ms_max,
        webhook_bytes_max: quota.webhook_bytes_max,
        package_bytes_max: quota.package_bytes_max,
        schedules_max: quota.schedules_max,
    }
}

pub(super) async fn create(call: Call<CreateProjectRequest>) -> Result<Project, Refusal> {
    let Call { service, entered, body } = call;
    let quota = patch(body.quota).apply_to(Quota::default());
    let (given, key) = (body.id.map(ProjectId::new), key(&body.idempotency_key));
    let id = service.create_project(&entered.caller, given, &body.name, quota, key).await?;
    let quota = Some(shown(quota, service.version_of(&id)));
    Ok(Project { id: id.to_string(), name: Some(body.name), quota, ..Project::default() })
}

pub(super) async fn list(call: Call<ListProjectsRequest>) -> Result<ListProjectsResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (per_page, freshness) = (per_page(body.per_page)?, entered.freshness(body.stale));
    let found = service.list_projects(&entered.caller, &body.previous, per_page, freshness).await?;
    let projects = found.into_iter().map(|project| Project {
        id: project.id.to_string(),
        name: Some(project.name.into()),
        ..Project::default()
    });
    Ok(ListProjectsResponse { projects: projects.collect() })
}

pub(super) async fn get(call: Call<GetProjectRequest>) -> Result<Project, Refusal> {
    let Call { service, entered, body } = call;
    let freshness = entered.freshness(body.stale);
    let found = service.project(&entered.caller, &ProjectId::new(body.project), freshness).await?;
    let usage = v1::Usage {
        bytes: found.usage.bytes,
        messages: found.usage.messages,
        queues: found.usage.queues,
        retry_keys: found.usage.retry_keys,
        tokens: found.usage.tokens,
        running_tasks: found.running,
        short_keys: found.usage.short_keys,
    };
    let Share { running_max, weight } = found.share;
    Ok(Project {
        id: found.id.to_string(),
        name: Some(found.name.into()),
        quota: Some(shown(found.quota, service.version_of(&found.id))),
        usage: Some(usage),
        share: Some(v1::Share { running_max, weight }),
    })
}

pub(super) async fn update(call: Call<UpdateProjectRequest>) -> Result<Project, Refusal> {
    let Call { service, entered, body } = call;
    let (id, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let quota = service.update_quota(&entered.caller, &id, patch(body.quota), key).await?;
    Ok(Project {
        id: id.to_string(),
        quota: Some(shown(quota, service.version_of(&id))),
        ..Project::default()
    })
}

pub(super) async fn set_share(call: Call<SetShareRequest>) -> Result<SetShareResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (id, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    let weight = body.weight.unwrap_or(Share::default().weight);
    let share = Share { running_max: body.running_max, weight };
    service.set_share(&entered.caller, &id, share, key).await?;
    Ok(SetShareResponse {})
}

pub(super) async fn remove(
    call: Call<DeleteProjectRequest>,
) -> Result<DeleteProjectResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (id, key) = (ProjectId::new(body.project), key(&body.idempotency_key));
    service.delete_project(&entered.caller, &id, key).await?;
    Ok(DeleteProjectResponse {})
}
