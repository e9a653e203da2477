//! Reports to the log which tokens were used on this node, and who polled which queue.
//!
//! Not here: reading it back (`stats.rs`, `tokens.rs`).
//! Invariants: no request waits for a report; a node without clients proposes nothing; a failed
//! report is repeated with the original times.

mod tracker;

use std::pin::pin;
use std::time::Duration;

use bessemer_engine::read;
use bessemer_model::activity::{REPORT_PERIOD, SIGHTINGS_MAX, Seen, Sighting};
use bessemer_model::{Command, Millis, ProjectId, QueueName, SecurityCommand};
use bessemer_seam::BoxFuture;
use tracker::Round;
pub(crate) use tracker::Tracker;

use crate::audit::cluster;
use crate::caller::{Caller, Principal};
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::race::{all, race};
use crate::service::{Service, keyed};

/// How soon a new token or consumer is reported.
const TICK: Duration = Duration::from_secs(1);
/// How often a wait of unlimited length counts as a poll. Less than the longest long poll.
pub(crate) const STILL_WAITING: Duration = Duration::from_secs(20);
/// Projects of a group whose reports are in flight at once.
const REPORTS_IN_FLIGHT_MAX: usize = 32;

impl Service {
    /// Notes that the caller's token or access key was accepted.
    pub fn note_use(&self, caller: &Caller) {
        let (project, id) = match &caller.principal {
            Principal::Token { project, id, .. } => (project, id),
            Principal::Operator { id, .. } => (&cluster(), id),
            _ => return,
        };
        self.groups.of_project(project).activity.used(project, id, self.runtime.elapsed());
    }

    /// Notes that an authorized caller asks the queue for messages.
    pub(crate) fn note_poll(&self, caller: &Caller, project: &ProjectId, queue: &QueueName) {
        let now = self.runtime.elapsed();
        self.groups.of_project(project).activity.polled(project, queue, caller, now);
    }

    /// Reports for as long as it is polled. It never completes.
    pub async fn report_activity(&self) {
        let mut loops: Vec<BoxFuture<'_, ()>> = Vec::new();
        for group in self.groups.all() {
            loops.push(Box::pin(self.keep_reporting(group)));
        }
        all(loops).await;
    }

    /// Reports all that this node has seen lately, and gives up after `timeout`.
    pub async fn flush_activity(&self, timeout: Duration) {
        let mut reports: Vec<BoxFuture<'_, ()>> = Vec::new();
        for group in self.groups.all() {
            // A report that is in flight may not finish before the node stops.
            for project in group.activity.due(Round::Full) {
                group.activity.retry(&project);
            }
            reports.push(Box::pin(self.report_round(group, Round::Full)));
        }
        race(pin!(all(reports)), self.runtime.sleep(timeout).as_mut()).await;
    }

    async fn keep_reporting(&self, group: &Group) {
        let mut last_full = self.runtime.elapsed();
        loop {
            self.runtime.sleep(TICK).await;
            let (now, mut round) = (self.runtime.elapsed(), Round::New);
            if now >= last_full + Duration::from_millis(REPORT_PERIOD.0) {
                (last_full, round) = (now, Round::Full);
            }
            self.report_round(group, round).await;
        }
    }

    async fn report_round(&self, group: &Group, round: Round) {
        if !group.consensus.cluster().version.is_served() {
            return;
        }
        let due = group.activity.due(round);
        for projects in due.chunks(REPORTS_IN_FLIGHT_MAX) {
            let mut reports: Vec<BoxFuture<'_, ()>> = Vec::new();
            for project in projects {
                reports.push(Box::pin(async move {
                    if self.report_project(group, project, round).await.is_err() {
                        group.activity.retry(project);
                    }
                }));
            }
            all(reports).await;
        }
    }

    async fn report_project(
        &self,
        group: &Group,
        project: &ProjectId,
        round: Round,
    ) -> Result<(), ServiceError> {
        let due = group.activity.take(project, round);
        if due.is_empty() {
            return Ok(());
        }
        // A queue may have been created through another node. And the ages in a proposal that
        // waited for a leader would be too low.
        group.consensus.barrier(self.options.patience).await?;
        for some in due.chunks(SIGHTINGS_MAX) {
            let (now, mut sightings) = (self.runtime.elapsed(), Vec::new());
            for (what, at) in some {
                if let Seen::Consumer(queue, _) = what
                    && self.look(project, |rows| read::queue_info(rows, project, queue))?.is_none()
                {
                    group.activity.forget(project, queue);
                    continue;
                }
                let ago = Millis(now.saturating_sub(*at).as_millis() as u64);
                sightings.push(Sighting { what: what.clone(), ago });
            }
            if sightings.is_empty() {
                // Lets other tasks run between the reads.
                self.runtime.sleep(Duration::ZERO).await;
                continue;
            }
            let command = Command::Security(SecurityCommand::RecordActivity { sightings });
            group.consensus.propose(keyed(project, command, None), self.options.patience).await?;
        }
        Ok(())
    }
}
