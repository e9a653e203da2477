//! Queues: list, put, look, delete.

use bessemer_model::{QueueName, Rejection};
use bessemer_service::{Freshness, ListQueues, ServiceError};
use bessemer_wire::v1::{
    DeleteQueueRequest, DeleteQueueResponse, GetQueueRequest, ListQueuesRequest,
    ListQueuesResponse, PutQueueRequest, Queue, list_queues_response::Entry,
};

use super::shapes::{patch, queue};
use super::{Handled, Handler};
use crate::names::per_page;
use crate::pipeline::Context;

impl Handler for ListQueuesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let per_page = per_page(self.per_page)?;
        let page = ListQueues { previous: self.previous, prefix: self.prefix, per_page };
        let names = cx.service.list_queues(&cx.caller, &cx.project, &page, cx.freshness).await?;
        let mut queues = Vec::with_capacity(names.len());
        for name in names {
            let mut entry = Entry { name: name.to_string(), ..Entry::default() };
            if self.counts {
                // This node's state is at least as recent as the list.
                match cx.service.queue(&cx.caller, &cx.project, &name, Freshness::Stale).await {
                    Ok(found) => {
                        (entry.size, entry.reserved) = (Some(found.size), Some(found.reserved));
                        entry.delayed = Some(found.delayed);
                    }
                    // It was deleted meanwhile. It stays listed, so that a full page stays full.
                    Err(ServiceError::Rejected(Rejection::QueueMissing { .. })) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            queues.push(entry);
        }
        Ok(ListQueuesResponse { queues })
    }
}

impl Handler for PutQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue.as_str());
        let patch = patch(cx, &name, self.settings).await?;
        let (settings, created) =
            cx.service.put_queue(&cx.caller, &cx.project, name, patch, cx.key()).await?;
        Ok(Queue { created: Some(created), ..queue(self.queue, &settings) })
    }
}

impl Handler for GetQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue.as_str());
        let found = cx.service.queue(&cx.caller, &cx.project, &name, cx.freshness).await?;
        Ok(Queue {
            size: Some(found.size),
            reserved: Some(found.reserved),
            delayed: Some(found.delayed),
            total: Some(found.total),
            ..queue(self.queue, &found.settings)
        })
    }
}

impl Handler for DeleteQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue);
        cx.service.delete_queue(&cx.caller, &cx.project, name, cx.key()).await?;
        Ok(DeleteQueueResponse {})
    }
}
