//! Reads of queues for SQS and beanstalkd clients: descriptions, lists and project totals.
//!
//! Not here: who may describe a queue (`queue_access.rs`).

use std::time::Duration;

use bessemer_engine::{read, read_messages, read_queue_admin};
use bessemer_model::ScopedAction::Manage;
use bessemer_model::{ProjectId, QueueAnnotations, QueueName, Rejection};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::queue_access::DESCRIBING;
use crate::queues::{ListQueues, QueueView};
use crate::service::{Freshness, Service};
use crate::subscribers::redact_settings;

/// Queues that are read before other tasks get a turn.
const PAGE_QUEUES: u32 = 256;

/// Selects the queue names that a protocol can express.
pub type NameFilter = fn(&str) -> bool;

/// Sums over queues, as `QueueView` counts them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueTotals {
    pub queues: u64,
    pub urgent: u64,
    pub ready: u64,
    pub reserved: u64,
    pub delayed: u64,
    pub buried: u64,
    /// Messages that ever came into the queues that exist now.
    pub total: u64,
}

impl Service {
    /// The queue's settings and counts. Needs any permission for it. Rejects: `QueueMissing`.
    pub async fn describe_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<QueueView, ServiceError> {
        caller.may_inspect(DESCRIBING, project, queue, freshness)?;
        self.catch_up_for(project, freshness).await?;
        let found = self.look(project, |rows| -> Result<_, ServiceError> {
            self.project_exists(rows, project)?;
            Ok(read::queue_info(rows, project, queue)?)
        })?;
        let mut found = found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?;
        redact_settings(caller, project, queue, &mut found.settings);
        Ok(found)
    }

    /// `describe_queue` with the annotations. The tags are empty unless the caller has read or manage.
    pub async fn describe_queue_fully(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<(QueueView, QueueAnnotations), ServiceError> {
        caller.may_inspect(DESCRIBING, project, queue, freshness)?;
        self.catch_up_for(project, freshness).await?;
        let (found, mut annotations) = self.look(project, |rows| -> Result<_, ServiceError> {
            let annotations = read_queue_admin::queue_annotations(rows, project, queue)??;
            Ok((read::queue_info(rows, project, queue)?, annotations))
        })?;
        let mut found = found.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?;
        redact_settings(caller, project, queue, &mut found.settings);
        if !caller.inspects(&[Manage], queue.as_str()) {
            annotations.tags.clear();
        }
        Ok((found, annotations))
    }

    /// The queue's tags, stored attributes and times. Needs read or manage. Rejects: `QueueMissing`.
    pub async fn queue_annotations(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        freshness: Freshness,
    ) -> Result<QueueAnnotations, ServiceError> {
        caller.may_inspect(&[Manage], project, queue, freshness)?;
        self.catch_up_for(project, freshness).await?;
        Ok(self.look(project, |rows| read_queue_admin::queue_annotations(rows, project, queue))??)
    }

    /// A page, of any size, of the queues that `wanted` accepts and for which the caller has any
    /// permission, ascending by name. It is short only at the end of the list. Linearizable.
    pub async fn list_usable_queues(
        &self,
        caller: &Caller,
        project: &ProjectId,
        page: &ListQueues,
        wanted: NameFilter,
    ) -> Result<Vec<QueueName>, ServiceError> {
        caller.may_inspect_some(DESCRIBING, project, Freshness::Current)?;
        let view = self.view(project, Freshness::Current).await?;
        self.project_exists(view.as_ref(), project)?;
        let (mut found, mut previous) = (Vec::new(), QueueName::new(page.previous.as_str()));
        loop {
            let (after, prefix) = (previous.as_str(), page.prefix.as_str());
            let names = read::list_queues(view.as_ref(), project, after, prefix, PAGE_QUEUES)?;
            let last = names.get(PAGE_QUEUES as usize - 1).cloned();
            let room = page.per_page as usize - found.len();
            found.extend(
                names.into_iter().filter(|name| is_listed(caller, wanted, name)).take(room),
            );
            match last {
                Some(last) if found.len() < page.per_page as usize => previous = last,
                Some(_) | None => return Ok(found),
            }
            self.runtime.sleep(Duration::ZERO).await;
        }
    }

    /// Sums over the queues that `list_usable_queues` would list. Linearizable.
    pub async fn queue_totals(
        &self,
        caller: &Caller,
        project: &ProjectId,
        wanted: NameFilter,
    ) -> Result<QueueTotals, ServiceError> {
        caller.may_inspect_some(DESCRIBING, project, Freshness::Current)?;
        let view = self.view(project, Freshness::Current).await?;
        self.project_exists(view.as_ref(), project)?;
        let (mut totals, mut previous) = (QueueTotals::default(), QueueName::new(""));
        loop {
            let page =
                read_messages::queue_infos(view.as_ref(), project, previous.as_str(), PAGE_QUEUES)?;
            for (_, queue) in page.iter().filter(|(name, _)| is_listed(caller, wanted, name)) {
                totals.queues += 1;
                totals.urgent += queue.urgent;
                totals.ready += queue.ready();
                totals.reserved += queue.reserved;
                totals.delayed += queue.delayed;
                totals.buried += queue.buried;
                totals.total += queue.total;
            }
            let Some((last, _)) = page.get(PAGE_QUEUES as usize - 1) else { return Ok(totals) };
            previous = last.clone();
            self.runtime.sleep(Duration::ZERO).await;
        }
    }

    /// A page, as of `list_usable_queues`, of the queues whose dead-letter or error queue is `queue`.
    /// Needs any permission for `queue`. Rejects: `QueueMissing`.
    pub async fn dead_letter_sources(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        page: &ListQueues,
        wanted: NameFilter,
    ) -> Result<Vec<QueueName>, ServiceError> {
        let is_wanted = |name: &QueueName| {
            name.as_str().starts_with(&page.prefix) && is_listed(caller, wanted, name)
        };
        let (previous, count) = (&page.previous, page.per_page as usize);
        self.find_sources(caller, project, queue, previous, count, is_wanted).await
    }

    /// Whether any queue, also one that the caller cannot see, has `queue` as its dead-letter or
    /// error queue. Needs any permission for `queue`. Rejects: `QueueMissing`.
    pub async fn is_dead_letter_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
    ) -> Result<bool, ServiceError> {
        Ok(!self.find_sources(caller, project, queue, "", 1, |_| true).await?.is_empty())
    }

    async fn find_sources(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        previous: &str,
        count: usize,
        is_wanted: impl Fn(&QueueName) -> bool,
    ) -> Result<Vec<QueueName>, ServiceError> {
        caller.may_inspect(DESCRIBING, project, queue, Freshness::Current)?;
        let view = self.view(project, Freshness::Current).await?;
        self.project_exists(view.as_ref(), project)?;
        if read::queue_info(view.as_ref(), project, queue)?.is_none() {
            return Err(Rejection::QueueMissing { queue: queue.clone() }.into());
        }
        let (mut sources, mut previous) = (Vec::new(), QueueName::new(previous));
        loop {
            let page =
                read_messages::queue_infos(view.as_ref(), project, previous.as_str(), PAGE_QUEUES)?;
            for (name, QueueView { settings, .. }) in &page {
                let dead_letters = settings.dead_letter.as_ref().map(|setting| &setting.queue);
                let errors = settings.push.as_ref().and_then(|push| push.error_queue.as_ref());
                if sources.len() < count
                    && dead_letters.or(errors) == Some(queue)
                    && is_wanted(name)
                {
                    sources.push(name.clone());
                }
            }
            match page.get(PAGE_QUEUES as usize - 1) {
                Some((last, _)) if sources.len() < count => previous = last.clone(),
                Some(_) | None => return Ok(sources),
            }
            self.runtime.sleep(Duration::ZERO).await;
        }
    }
}

fn is_listed(caller: &Caller, wanted: NameFilter, name: &QueueName) -> bool {
    wanted(name.as_str()) && caller.inspects(DESCRIBING, name.as_str())
}
