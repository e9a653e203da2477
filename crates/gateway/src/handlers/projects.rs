//! Projects: create, list, look, change the quota, delete.

use bessemer_model::capacity::Capacity;
use bessemer_model::limits::HISTORY_TASKS_DEFAULT;
use bessemer_model::work::Share;
use bessemer_model::{ClusterVersion, ProjectId, Quota};
use bessemer_service::QuotaPatch;
use bessemer_wire_core::v1::{
    self, CreateProjectRequest, DeleteProjectRequest, DeleteProjectResponse, GetProjectRequest,
    ListProjectsRequest, ListProjectsResponse, Project, SetShareRequest, SetShareResponse,
    UpdateProjectRequest,
};

use super::{Handled, Handler};
use crate::names::per_page;
use crate::pipeline::Context;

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
        history_tasks_max: given.history_tasks_max,
        history_bytes_max: given.history_bytes_max,
        capacity: Capacity {
            tasks_max: given.tasks_max,
            task_bytes_max: given.task_bytes_max,
            workers_max: given.workers_max,
            key_settings_max: given.key_settings_max,
            has_history_tasks: given.history_tasks_max == Some(HISTORY_TASKS_DEFAULT),
        },
    }
}

fn shown(quota: Quota, version: ClusterVersion) -> v1::Quota {
    let capacity = quota.capacity.limits(true);
    v1::Quota {
        bytes_max: quota.bytes_max,
        messages_max: quota.messages_max,
        queues_max: quota.queues_max,
        retry_keys_max: quota.retry_keys_max,
        tokens_max: quota.tokens_max,
        waiters_max: quota.waiters_max,
        posts_per_s_max: quota.posts_per_s_max,
        run_time_ms_max: Some(quota.run_time_ms_max),
        webhook_bytes_max: Some(quota.webhook_bytes_max),
        package_bytes_max: Some(quota.package_bytes_max),
        schedules_max: Some(quota.schedules_max),
        history_tasks_max: Some(quota.in_force(version).history_tasks_max),
        history_bytes_max: Some(quota.history_bytes_max),
        tasks_max: Some(capacity.tasks_max),
        task_bytes_max: Some(capacity.task_bytes_max),
        workers_max: Some(capacity.workers_max),
        key_settings_max: Some(capacity.key_settings_max),
    }
}

impl Handler for CreateProjectRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let given = self.id.map(ProjectId::new);
        let quota = patch(self.quota).apply_to(Quota::of_new_project());
        let id = cx.service.create_project(&cx.caller, given, &self.name, quota, cx.key()).await?;
        let quota = Some(shown(quota, cx.service.version_of(&id)));
        Ok(Project { id: id.to_string(), name: Some(self.name), quota, ..Project::default() })
    }
}

impl Handler for ListProjectsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let per_page = per_page(self.per_page)?;
        let found =
            cx.service.list_projects(&cx.caller, &self.previous, per_page, cx.freshness).await?;
        let projects = found.into_iter().map(|project| Project {
            id: project.id.to_string(),
            name: Some(project.name.into()),
            ..Project::default()
        });
        Ok(ListProjectsResponse { projects: projects.collect() })
    }
}

impl Handler for GetProjectRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.project(&cx.caller, &cx.project, cx.freshness).await?;
        let version = cx.service.version_of(&found.id);
        let (history, capacity) = (found.history, found.capacity);
        let usage = v1::Usage {
            bytes: found.usage.bytes,
            messages: found.usage.messages,
            queues: found.usage.queues,
            retry_keys: found.usage.retry_keys,
            tokens: found.usage.tokens,
            running_tasks: found.running,
            slots_used: Some(found.slots_used).filter(|slots| *slots < found.running),
            short_keys: found.usage.short_keys,
            outbox_keys: Some(found.usage.outbox_keys).filter(|keys| *keys > 0),
            history_tasks: Some(history.tasks),
            history_bytes: Some(history.bytes),
            tasks: Some(capacity.tasks),
            task_bytes: Some(capacity.task_bytes),
            workers: Some(capacity.workers),
            key_settings: Some(capacity.key_settings),
        };
        let Share { running_max, weight } = found.share;
        Ok(Project {
            id: found.id.to_string(),
            name: Some(found.name.into()),
            quota: Some(shown(found.quota, version)),
            usage: Some(usage),
            share: Some(v1::Share { running_max, weight }),
        })
    }
}

impl Handler for UpdateProjectRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let patch = patch(self.quota);
        let quota = cx.service.update_quota(&cx.caller, &cx.project, patch, cx.key()).await?;
        Ok(Project {
            id: cx.project.to_string(),
            quota: Some(shown(quota, cx.service.version_of(&cx.project))),
            ..Project::default()
        })
    }
}

impl Handler for SetShareRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let weight = self.weight.unwrap_or(Share::default().weight);
        let share = Share { running_max: self.running_max, weight };
        cx.service.set_share(&cx.caller, &cx.project, share, cx.key()).await?;
        Ok(SetShareResponse {})
    }
}

impl Handler for DeleteProjectRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_project(&cx.caller, &cx.project, cx.key()).await?;
        Ok(DeleteProjectResponse {})
    }
}
