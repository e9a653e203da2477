//! Queues: list, put, get, pause, resume and delete.

use bessemer_model::{Millis, QueueName};
use bessemer_service::{BoundedCount, ListQueues, QueueStats};
use bessemer_wire_core::v1::{
    DeleteEmptyQueueRequest, DeleteQueueRequest, DeleteQueueResponse, GetQueueRequest,
    ListQueuesRequest, ListQueuesResponse, PauseQueueRequest, PauseQueueResponse, PutQueueRequest,
    Queue, QueueActivity, ResumeQueueRequest, ResumeQueueResponse, list_queues_response::Entry,
};

use super::push::shown_type;
use super::shapes::{patch, queue};
use super::{Handled, Handler};
use crate::names::per_page;
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for ListQueuesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let per_page = per_page(self.per_page)?;
        let page = ListQueues { previous: self.previous, prefix: self.prefix, per_page };
        let names = cx.service.list_queues(&cx.caller, &cx.project, &page, cx.freshness).await?;
        if !self.counts {
            return Ok(ListQueuesResponse { queues: names.iter().map(named).collect() });
        }
        let found = cx.service.listed_queues(&cx.caller, &cx.project, &names).await?;
        // A queue that was deleted meanwhile stays listed, so that a full page stays full.
        let shown = |(name, found): (&QueueName, Option<(QueueStats, BoundedCount)>)| {
            found.map_or_else(|| named(name), |(found, blocked)| entry(&found, blocked))
        };
        let queues = names.iter().zip(found).map(shown).collect();
        Ok(ListQueuesResponse { queues })
    }
}

fn named(name: &QueueName) -> Entry {
    Entry { name: name.to_string(), ..Entry::default() }
}

fn entry(found: &QueueStats, blocked: BoundedCount) -> Entry {
    let settings = &found.settings;
    let dead_letters = match &settings.push {
        Some(push) => push.error_queue.as_ref(),
        None => settings.dead_letter.as_ref().map(|set| &set.queue),
    };
    Entry {
        name: found.name.to_string(),
        size: Some(found.size()),
        reserved: Some(found.reserved),
        delayed: Some(found.delayed),
        ready: Some(found.ready),
        oldest_age_ms: found.oldest_age.map(|age| age.0),
        activity: Some(activity(found)),
        r#type: shown_type(settings).into(),
        dead_letter_queue: dead_letters.map(QueueName::to_string),
        worker_code: settings.worker.as_ref().map(|worker| worker.task.code.to_string()),
        buried: Some(found.buried),
        failed: found.failed,
        paused: settings.options.pause.is_some(),
        fifo: settings.options.fifo,
        blocked: blocked.count,
        blocked_partial: blocked.is_partial,
    }
}

fn activity(found: &QueueStats) -> QueueActivity {
    let totals = found.activity;
    QueueActivity {
        posted: totals.posted,
        acked: totals.acked,
        redelivered: totals.redelivered,
        expired: totals.expired,
        dead_lettered: totals.dead_lettered,
        push_delivered: totals.push_delivered,
        push_failed: totals.push_failed,
        posted_per_minute: found.posted_per_minute,
        acked_per_minute: found.acked_per_minute,
        deduplicated: found.deduplicated,
    }
}

impl Handler for PutQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue.as_str());
        let patch = patch(cx, &name, self.settings).await?;
        let (settings, created) =
            cx.service.put_queue(&cx.caller, &cx.project, name, patch, cx.key()).await?;
        Ok(Queue { created: Some(created), ..queue(cx, self.queue, &settings) })
    }
}

impl Handler for GetQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue.as_str());
        let (found, blocked, tags) =
            cx.service.queue_stats(&cx.caller, &cx.project, &name, cx.freshness).await?;
        let pause = found.settings.options.pause;
        Ok(Queue {
            size: Some(found.size()),
            reserved: Some(found.reserved),
            delayed: Some(found.delayed),
            buried: Some(found.buried),
            failed: found.failed,
            paused: pause.is_some(),
            paused_until_ms: pause.filter(|it| it.until != Millis::NEVER).map(|it| it.until.0),
            tags: tags.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            total: Some(found.total),
            blocked: blocked.count,
            blocked_partial: blocked.is_partial,
            ready: Some(found.ready),
            oldest_age_ms: found.oldest_age.map(|age| age.0),
            activity: Some(activity(&found)),
            ..queue(cx, self.queue, &found.settings)
        })
    }
}

impl Handler for PauseQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if self.duration_ms == Some(0) {
            let why = "duration_ms is 0. Omit it to pause until the queue is resumed";
            return Err(Refusal::Bad(why.to_owned()));
        }
        pause(cx, self.queue, self.duration_ms.map_or(Millis::NEVER, Millis)).await?;
        Ok(PauseQueueResponse {})
    }
}

impl Handler for ResumeQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        pause(cx, self.queue, Millis::ZERO).await?;
        Ok(ResumeQueueResponse {})
    }
}

/// A `length` of 0 resumes.
async fn pause(cx: &Context, queue: String, length: Millis) -> Result<(), Refusal> {
    let (name, must_exist) = (QueueName::new(queue), true);
    Ok(cx.service.pause_queue(&cx.caller, &cx.project, name, length, must_exist, cx.key()).await?)
}

impl Handler for DeleteQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue);
        cx.service.delete_queue(&cx.caller, &cx.project, name, cx.key()).await?;
        Ok(DeleteQueueResponse {})
    }
}

impl Handler for DeleteEmptyQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = QueueName::new(self.queue);
        cx.service.delete_empty_queue(&cx.caller, &cx.project, name, cx.key()).await?;
        Ok(DeleteQueueResponse {})
    }
}
