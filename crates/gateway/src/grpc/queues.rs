//! Queues: list, put, look, delete.

use bessemer_model::{ProjectId, QueueName};
use bessemer_service::ListQueues;
use bessemer_wire::v1::{
    DeleteQueueRequest, DeleteQueueResponse, GetQueueRequest, ListQueuesRequest,
    ListQueuesResponse, PutQueueRequest, Queue, list_queues_response,
};

use super::services::Call;
use super::shapes::{key, patch, per_page, queue};
use crate::respond::Refusal;

pub(super) async fn list(call: Call<ListQueuesRequest>) -> Result<ListQueuesResponse, Refusal> {
    let Call { service, entered, body } = call;
    let per_page = per_page(body.per_page)?;
    let page = ListQueues { previous: body.previous, prefix: body.prefix, per_page };
    let (project, freshness) = (ProjectId::new(body.project), entered.freshness(body.stale));
    let names = service.list_queues(&entered.caller, &project, &page, freshness).await?;
    let entry = |name: QueueName| list_queues_response::Entry { name: name.to_string() };
    Ok(ListQueuesResponse { queues: names.into_iter().map(entry).collect() })
}

pub(super) async fn put(call: Call<PutQueueRequest>) -> Result<Queue, Refusal> {
    let Call { service, entered, body } = call;
    let (project, name) = (ProjectId::new(body.project), QueueName::new(body.queue.as_str()));
    let patch = patch(body.settings, &service.quota(&project)?)?;
    let key = key(&body.idempotency_key);
    let (settings, created) =
        service.put_queue(&entered.caller, &project, name, patch, key).await?;
    Ok(Queue { created: Some(created), ..queue(body.queue, &settings) })
}

pub(super) async fn get(call: Call<GetQueueRequest>) -> Result<Queue, Refusal> {
    let Call { service, entered, body } = call;
    let (project, name) = (ProjectId::new(body.project), QueueName::new(body.queue.as_str()));
    let freshness = entered.freshness(body.stale);
    let found = service.queue(&entered.caller, &project, &name, freshness).await?;
    Ok(Queue {
        size: Some(found.size),
        reserved: Some(found.reserved),
        delayed: Some(found.delayed),
        total: Some(found.total),
        ..queue(body.queue, &found.settings)
    })
}

pub(super) async fn remove(call: Call<DeleteQueueRequest>) -> Result<DeleteQueueResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (project, name) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    service.delete_queue(&entered.caller, &project, name, key).await?;
    Ok(DeleteQueueResponse {})
}
