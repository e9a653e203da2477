//! Tells the cluster of an attempt until it has heard.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::Failure;
use bessemer_model::work::{Event, HeldTask, Report};

use crate::runner::Shared;

/// Between two tries.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct Reporter {
    shared: Arc<Shared>,
    held: HeldTask,
}

impl Reporter {
    pub fn new(shared: &Arc<Shared>, held: &HeldTask) -> Reporter {
        Reporter { shared: shared.clone(), held: held.clone() }
    }

    /// Tells of 0..=100 events, in their order. One that was heard before changes nothing, so they are told
    /// again until there is an answer; whatever it is, nothing more can be done.
    pub async fn tell(&self, events: Vec<Event>) {
        let HeldTask { task, attempt, incarnation, .. } = self.held;
        let runner = &self.shared.offer.runner;
        let report = |event| Report { task, attempt, runner: runner.clone(), incarnation, event };
        let reports: Vec<Report> = events.into_iter().map(report).collect();
        loop {
            match self.shared.dispatcher.report(reports.clone()).await {
                Ok(_) => return,
                // It would be for ever.
                Err(Failure::Rejected(why)) => {
                    return tracing::error!(%task, %why, "a task report was rejected");
                }
                Err(error) => tracing::debug!(%task, %error, "retrying a task report"),
            }
            self.shared.runtime.sleep(PAUSE).await;
        }
    }
}
