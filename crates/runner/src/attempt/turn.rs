//! How an attempt that was assigned ahead waits for its place, or goes back.
//!
//! Invariant: an attempt that is reported as unstarted has not started, and never does.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use bessemer_model::work::ahead::AHEAD_WAIT_MAX;
use bessemer_model::work::{Event, Took};
use bessemer_seam::BoxFuture;
use bessemer_seam::mutants::{self, Mutant};
use futures_util::future::{Either, select};

use super::Attempt;
use crate::orders::Wish;

/// When an attempt goes back unless its place is ready. An ordinary attempt has none.
pub(super) struct Deadline(Option<BoxFuture<'static, ()>>);

impl Deadline {
    /// Cancel-safe. It must not be awaited again once it has completed.
    async fn passed(&mut self) {
        match &mut self.0 {
            Some(timer) => timer.await,
            None => pending().await,
        }
    }
}

impl Attempt {
    pub(super) fn deadline(&self) -> Deadline {
        let ahead =
            self.held.terms.ahead.filter(|_| !mutants::on(Mutant::AheadWaitsBehindLongTask));
        Deadline(ahead.map(|_| self.shared.runtime.sleep(Duration::from_millis(AHEAD_WAIT_MAX.0))))
    }

    /// Completes when the attempt is no longer to be started.
    pub(super) async fn abandoned(&self, deadline: &mut Deadline) {
        select(pin!(self.orders.unwanted()), pin!(deadline.passed())).await;
    }

    /// Returns true once it has a place in its lane. Otherwise it has reported why it never starts.
    pub(super) async fn await_turn(&self, deadline: &mut Deadline) -> bool {
        let Some(ticket) = self.ticket.as_ref().filter(|_| self.held.terms.ahead.is_some()) else {
            return true;
        };
        let turn = pin!(ticket.turn());
        if let Either::Left((true, _)) = select(turn, pin!(self.abandoned(deadline))).await {
            return true;
        }
        self.never_start(Took::default()).await;
        false
    }

    /// Reports an attempt that was abandoned before it had a place.
    pub(super) async fn never_start(&self, took: Took) {
        match (self.orders.newest().wish, self.held.terms.ahead) {
            (Wish::Stop, _) => {
                self.leave_lane();
                self.end_without_place(super::cancelled(), took).await;
            }
            (Wish::Run | Wish::GiveBack, Some(ahead)) => {
                self.ticket.iter().for_each(|ticket| ticket.give_back());
                self.reporter.tell(vec![Event::Unstarted(ahead.number)]).await;
            }
            (Wish::GiveBack, None) => self.tell_lost().await,
            (Wish::Run | Wish::Gone, _) => {}
        }
    }

    pub(super) fn leave_lane(&self) {
        self.ticket.iter().for_each(|ticket| ticket.leave());
    }
}
