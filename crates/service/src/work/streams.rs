//! Streams of jobs: appending, and reading with a wait.
//!
//! Not here: who may append (`command_access.rs`), and URLs for browsers (`stream_grants.rs`).
//! Invariant: a read starts from a state that has all commits, so a lagging node cannot end a
//! stream that a retry has continued. Only a reader that stays on this node may skip that.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_engine::read_stream::{self, SeesChild, StreamJob, StreamPage};
use bessemer_model::limits::WAIT_MAX;
use bessemer_model::work::stream::{AppendStream, StreamCursor, StreamItem};
use bessemer_model::{
    CodeName, Millis, NotDone, ProjectId, Rejection, ScopedAction, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;

use super::Subject;
use super::stream_grants::StreamGrant;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// Readers with a URL may fill one part in this many of a project's long polls on a node, so that
/// one published URL cannot lock out its consumers.
const GRANT_WAITER_PARTS: u64 = 2;

/// Which stream to read, and by what right.
#[derive(Clone, Copy)]
pub enum StreamSource<'a> {
    Task { caller: &'a Caller, project: &'a ProjectId, task: TaskId, children: bool },
    Grant(&'a StreamGrant),
}

impl StreamSource<'_> {
    fn project(&self) -> &ProjectId {
        match self {
            StreamSource::Task { project, .. } => project,
            StreamSource::Grant(grant) => &grant.project,
        }
    }
}

impl Service {
    /// Returns whether the stream stores no further items of the caller's attempt.
    pub async fn append_stream(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        offset: u64,
        items: Vec<StreamItem>,
    ) -> Result<bool, ServiceError> {
        let append = AppendStream { task, attempt: caller.attempt_of(task)?, offset, items };
        match self.work(caller, project, WorkCommand::AppendStream(Box::new(append)), None).await? {
            WorkOutcome::StreamAppended { is_closed } => Ok(is_closed),
            _ => mismatched("AppendStream"),
        }
    }

    /// The events after a cursor, as soon as there are some; after `wait`, an empty page.
    /// `Freshness::Stale` is only for a reader whose previous page came from this node.
    ///
    /// Refuses: `TaskMissing`, `WaitOutOfRange` over `WAIT_MAX`, `Unauthorized` once a token or a
    /// grant has ended, and as a long poll.
    pub async fn read_stream(
        &self,
        source: StreamSource<'_>,
        after: StreamCursor,
        wait: Millis,
        freshness: Freshness,
    ) -> Result<StreamPage, ServiceError> {
        if wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
        }
        let (project, until) =
            (source.project(), self.runtime.elapsed() + Duration::from_millis(wait.0));
        if let StreamSource::Task { caller, .. } = source {
            caller.may_read_some(project, Freshness::Current)?;
        }
        self.catch_up_for(project, freshness).await?;
        let is_news =
            |page: &StreamPage| !page.events.is_empty() || !page.is_complete || page.has_ended;
        let (job, mut page) = self.stream_page(source, after)?;
        if is_news(&page) || wait == Millis::ZERO {
            return Ok(page);
        }
        let parts = if matches!(source, StreamSource::Grant(_)) { GRANT_WAITER_PARTS } else { 1 };
        let _seat = self.waiters.sit(project, self.waiters_max(project).await?.div_ceil(parts))?;
        let subjects = BTreeSet::from([Subject::Task(job), Subject::Stream(job)]);
        let watch = self.watched.watch_all(subjects);
        loop {
            if self.shutting_down() {
                return Err(ServiceError::NotDone(NotDone::ShuttingDown));
            }
            page = self.stream_page(source, page.next)?.1;
            let left = until.saturating_sub(self.runtime.elapsed());
            if is_news(&page) || left.is_zero() {
                return Ok(page);
            }
            let left = match source {
                StreamSource::Task { .. } => left,
                StreamSource::Grant(grant) => left.min(self.time_left(grant)?),
            };
            self.news(&watch, left).await;
        }
    }

    /// A page from this node's state, and the first try of its job.
    fn stream_page(
        &self,
        source: StreamSource<'_>,
        after: StreamCursor,
    ) -> Result<(TaskId, StreamPage), ServiceError> {
        let (caller, task, children) = match source {
            StreamSource::Task { caller, task, children, .. } => {
                self.check_still_current(caller)?;
                (Some(caller), task, children)
            }
            StreamSource::Grant(grant) => {
                self.time_left(grant)?;
                (None, grant.job, grant.children)
            }
        };
        let sees: SeesChild<'_> =
            &|code: &CodeName| caller.is_none_or(|caller| caller.sees(code.as_str()));
        self.look(source.project(), |rows| {
            let job = self.stream_job(rows, caller, source.project(), task)?;
            Ok((job.id, read_stream::page(rows, &job, after, children.then_some(sees))?))
        })
    }

    /// The job of a task that `caller` may read. `None` stands for the holder of a grant.
    pub(super) fn stream_job(
        &self,
        rows: &dyn KvRead,
        caller: Option<&Caller>,
        project: &ProjectId,
        task: TaskId,
    ) -> Result<StreamJob, ServiceError> {
        self.project_exists(rows, project)?;
        let job = read_stream::job(rows, project, task)?.ok_or(Rejection::TaskMissing { task })?;
        if let Some(caller) = caller {
            caller.check_found(
                ScopedAction::Read,
                project,
                job.code.as_str(),
                Freshness::Current,
            )?;
        }
        Ok(job)
    }
}
