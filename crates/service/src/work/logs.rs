//! Logs of tasks, bit by bit, also while they are written.
//!
//! Not here: the whole log of a task that has ended (`tasks.rs`).
//! Who follows one asks with `next` of the piece before, until one is `ended`.

use std::time::Duration;

use bessemer_engine::read_log::{self, LogPiece};
use bessemer_engine::read_work;
use bessemer_model::limits::LOG_PART_BYTES_MAX;
use bessemer_model::{NotDone, ProjectId, Rejection, ScopedAction, TaskId};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

impl Service {
    /// What there is of the task's log from byte `offset` on, 256 KiB at most. At once, though it may be
    /// nothing yet.
    pub async fn log_from(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        offset: u64,
        freshness: Freshness,
    ) -> Result<LogPiece, ServiceError> {
        caller.may_read_some(project, freshness)?;
        self.catch_up(self.groups.of_project(project), freshness).await?;
        // Asked for often, by each who follows: a frozen view would cost a write each time.
        self.look(project, |rows| {
            self.project_exists(rows, project)?;
            if caller.permissions().is_some() {
                let found = read_work::task(rows, project, task)?;
                let code = found.ok_or(Rejection::TaskMissing { task })?.code_name;
                caller.check_found(ScopedAction::Read, project, code.as_str(), freshness)?;
            }
            let piece = read_log::log_piece(rows, project, task, offset, LOG_PART_BYTES_MAX)?;
            Ok(piece.ok_or(Rejection::TaskMissing { task })?)
        })
    }

    /// The same, as soon as there is something, or the log has ended; after `wait` what there is, which may
    /// be nothing. Only the first look is as fresh as that. Refuses who must wait as a long poll.
    pub async fn log_after(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        offset: u64,
        freshness: Freshness,
        wait: Duration,
    ) -> Result<LogPiece, ServiceError> {
        let until = self.runtime.elapsed() + wait;
        let piece = self.log_from(caller, project, task, offset, freshness).await?;
        if !piece.bytes.is_empty() || piece.ended || wait.is_zero() {
            return Ok(piece);
        }
        let _seat = self.waiters.sit(project, self.waiters_max(project).await?)?;
        let watch = self.watched.watch(task);
        loop {
            if self.shutting_down() {
                return Err(ServiceError::NotDone(NotDone::ShuttingDown));
            }
            let piece = self.log_from(caller, project, task, offset, Freshness::Stale).await?;
            self.check_still_current(caller)?;
            let left = until.saturating_sub(self.runtime.elapsed());
            if !piece.bytes.is_empty() || piece.ended || left.is_zero() {
                return Ok(piece);
            }
            self.news(&watch, left).await;
        }
    }
}
