//! Retries of a command that was not applied because the cluster had no leader.
//!
//! A node refuses requests after about a second without a leader, and an election can take longer.
//! The other protocols have an error that their clients retry. beanstalkd has none, so the listener
//! retries for its clients.

use std::time::Duration;

use bessemer_model::NotDone;
use bessemer_service::ServiceError;
use tokio::time::{Instant, sleep};

use super::listen::Listener;
use crate::drain::Stage;
use crate::respond::Refusal;

const PAUSE: Duration = Duration::from_millis(200);

/// The retries of one command.
pub(super) struct Retry<'a> {
    listener: &'a Listener,
    /// The request timeout counts from here.
    first_refused: Option<Instant>,
    /// When a reserve stops waiting for a job, if that is still ahead.
    wait_ends: Option<Instant>,
}

impl<'a> Retry<'a> {
    pub fn new(listener: &'a Listener) -> Retry<'a> {
        Retry { listener, first_refused: None, wait_ends: None }
    }

    /// Gives a reserve the whole request timeout again at the end of its wait, which may fall in
    /// another election than its start.
    pub fn renewed_at(self, wait_ends: Option<Instant>) -> Retry<'a> {
        Retry { wait_ends, ..self }
    }

    /// Whether to try again, after `pause`.
    pub fn allows(&mut self, refusal: &Refusal) -> bool {
        let (service, now) = (&self.listener.pipeline.service, Instant::now());
        if self.wait_ends.take_if(|ends| *ends <= now).is_some() {
            self.first_refused = None;
        }
        matches!(refusal, Refusal::Service(ServiceError::NotDone(NotDone::NoLeader)))
            && now < *self.first_refused.get_or_insert(now) + service.patience()
            && !self.listener.pipeline.drain.has_reached(Stage::Overdue)
    }

    pub async fn pause(&self) {
        // Boxed, so that a command that needs no retry does not carry a timer.
        Box::pin(sleep(PAUSE)).await;
    }
}
