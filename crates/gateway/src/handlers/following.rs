//! The log of a task as it is written, piece by piece, for all doors.
//!
//! Not here: how a piece is told.
//! Invariants: nobody goes on who has lost his token; one who waits hears something again and again, so that
//!   a door can tell its client that it is there.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{ProjectId, TaskId};
use bessemer_service::{Freshness, LogPiece, Service};
use bessemer_wire_core::v1::TaskState;

use super::tasks::shown_state;
use crate::respond::Refusal;

/// How long nothing may come before that is said; so often the token is looked at again.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Who reads a log to its end.
pub(crate) struct Following {
    pub service: Arc<Service>,
    pub token: String,
    pub project: ProjectId,
    pub task: TaskId,
    /// Byte of the log to read on at.
    pub from: u64,
    pub ended: bool,
}

impl Following {
    /// The next piece; an empty one when there was nothing new for a while. `None` at the end.
    pub async fn next(&mut self) -> Result<Option<LogPiece>, Refusal> {
        if self.ended {
            return Ok(None);
        }
        let caller = self.service.authenticate(Some(&self.token)).await?;
        let (project, task) = (&self.project, self.task);
        let piece = self
            .service
            .log_after(&caller, project, task, self.from, Freshness::Current, SILENCE_MAX)
            .await?;
        (self.from, self.ended) = (piece.next, piece.ended);
        Ok(Some(piece))
    }

    /// The task's state, by now.
    pub async fn state(&self) -> Result<TaskState, Refusal> {
        let caller = self.service.authenticate(Some(&self.token)).await?;
        let (project, task) = (&self.project, self.task);
        let (found, _) = self.service.task(&caller, project, task, Freshness::Stale).await?;
        Ok(shown_state(found.state))
    }
}
