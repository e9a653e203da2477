//! Q6, one ack, fenced: one ack of a message succeeds, and only under its newest reservation.
//!
//! Source: reliability 2, Q6; design 2, P4. Found so in the wild: etcd 3.4.3, whose locks were no
//! mutual exclusion without fencing.
//! No false alarm: only acks that certainly succeeded; a reservation is old when a newer one of the
//! message was heard before the ack was asked.

use std::fmt;

use bessemer_model::{MessageId, ReservationId};

use crate::arranged::Arranged;
use crate::event::{Answer, Op};
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotFenced {
    /// Two acks succeeded.
    Twice { message: MessageId, first_ns: u64, second_ns: u64 },
    /// Acked under an old reservation.
    Stale { message: MessageId, acked_under: ReservationId, newest: ReservationId },
}

impl fmt::Display for NotFenced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotFenced::Twice { message, first_ns, second_ns } => write!(
                f,
                "message {message} was acked twice, answered at {first_ns} and at {second_ns} ns"
            ),
            NotFenced::Stale { message, acked_under, newest } => write!(
                f,
                "message {message} was acked under {acked_under}, though {newest} had been given"
            ),
        }
    }
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    for operation in &arranged.operations {
        let (Op::Ack(held) | Op::Swap { held, .. }) = &operation.op else { continue };
        let succeeded = match operation.answer {
            Answer::Acked(_) | Answer::Swapped(_) => true,
            Answer::Refused(_) => false,
            _ => continue, // It never came to the fence, or nobody knows.
        };
        let message = held.message;
        let first = arranged.acks_of(message).iter().find(|ack| ack.is_sure());
        let first = first.filter(|first| !std::ptr::eq(first.operation, *operation));
        let newer = arranged.deliveries_of(message).iter().rev().find(|delivery| {
            delivery.generation() > held.reservation.generation()
                && delivery.operation.answered_ns < operation.called_ns
        });
        // A refusal is a fence that held, where a success would have been wrong.
        findings.looked(Check::AckOnce, u64::from(first.is_some() || newer.is_some()));
        if let Some(first) = first.filter(|_| succeeded) {
            let (first_ns, second_ns) = (first.operation.answered_ns, operation.answered_ns);
            findings.blame(NotFenced::Twice { message, first_ns, second_ns });
        }
        if let Some(newer) = newer.filter(|_| succeeded) {
            let (acked_under, newest) = (held.reservation, newer.got.reservation);
            findings.blame(NotFenced::Stale { message, acked_under, newest });
        }
    }
}

#[cfg(test)]
#[path = "q6_ack_once_tests.rs"]
mod tests;
