//! One waiter in the lines of several queues.
//!
//! Invariant: a turn in one queue's line passes to the next waiter there, unless this one was served
//! from that queue or found all its queues empty.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bessemer_model::{ProjectId, QueueName};

use super::{Scope, Seat, Ticket, Turn, Waiters, lock};
use crate::failure::ServiceError;

/// A place in each queue's line. It counts as one waiter. Dropping it leaves all lines.
pub(crate) struct Tickets {
    /// `Ticket::trying` marks those whose turn the current attempt uses.
    tickets: Vec<Ticket>,
    _seat: Seat,
}

impl Waiters {
    /// Joins the end of each queue's line. The queues need not exist. Refuses as `join`.
    pub fn join_several(
        self: &Arc<Self>,
        project: &ProjectId,
        queues: &[QueueName],
        project_max: u64,
    ) -> Result<Tickets, ServiceError> {
        // One lock for all of it: a drain in between would not reach the tickets.
        let mut all = lock(&self.lines_of);
        all.enter(project, self.waiters_max, project_max)?;
        let join = |queue: &QueueName| {
            let mut ticket =
                self.line_up(&mut all, (project.clone(), queue.clone()), Scope::Several);
            // A turn counts from when `turn` hears it.
            ticket.trying = false;
            ticket
        };
        let tickets = queues.iter().map(join).collect();
        Ok(Tickets { tickets, _seat: Seat { waiters: self.clone(), project: project.clone() } })
    }
}

impl Tickets {
    /// Waits for a turn in any line, and takes all turns that have come: one attempt covers every
    /// queue. Returns `Try`, `Expect` or `ShuttingDown`. Cancel-safe.
    pub async fn turn(&mut self) -> Turn {
        poll_fn(|cx| {
            let mut taken = None;
            for ticket in &mut self.tickets {
                let Poll::Ready(turn) = ticket.bell.poll_rung(cx) else { continue };
                if turn == Turn::ShuttingDown {
                    return Poll::Ready(turn);
                }
                ticket.trying = true;
                if taken != Some(Turn::Expect) {
                    taken = Some(turn);
                }
            }
            taken.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The attempt found nothing. Each ticket waits again in its old place, or gets another turn
    /// because a hint came meanwhile.
    pub fn found_nothing(&mut self) {
        for ticket in self.tickets.iter_mut().filter(|ticket| ticket.trying) {
            if ticket.found_nothing() {
                ticket.bell.ring(Turn::Try);
            }
        }
    }

    /// The attempt was served from `queue`, where up to `left` more messages may be ready.
    pub fn found(mut self, queue: &QueueName, left: usize) {
        let used = |ticket: &Ticket| ticket.trying && ticket.place.1 == *queue;
        if let Some(index) = self.tickets.iter().position(used) {
            self.tickets.swap_remove(index).found(left);
        }
    }
}
