//! Who polled a queue and when a token was used, as nodes report it to the log.
//!
//! Invariant: no other command's outcome depends on it.

use crate::{Millis, QueueName, TokenId};

/// Consumers that a queue remembers.
pub const CONSUMERS_MAX: usize = 32;
/// A consumer is forgotten when another is seen this much later.
pub const CONSUMER_KEPT: Millis = Millis::from_secs(86_400);
/// How often a node reports the tokens and consumers that are still in use.
pub const REPORT_PERIOD: Millis = Millis::from_secs(30);
/// A consumer that keeps polling has a stored poll within this time: the longest poll, one
/// `REPORT_PERIOD`, and a margin for an election.
pub const CONSUMER_ACTIVE: Millis = Millis::from_secs(90);
/// Sightings in one command. The log ignores further ones.
pub const SIGHTINGS_MAX: usize = 128;

/// The clients that share a credential, a protocol and an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumer {
    /// As in an audit record, except that all tasks are `task`.
    pub actor: Box<str>,
    /// Of the credential, or of a task's code package. May be empty.
    pub name: Box<str>,
    pub protocol: Box<str>,
    /// Empty if unknown.
    pub address: Box<str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seen {
    /// A token or an access key of the request's project. In the empty project, an operator token.
    Token(TokenId),
    Consumer(QueueName, Box<Consumer>),
}

/// A node's latest observation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sighting {
    pub what: Seen,
    /// How long before the proposal. Relative, so that the node's wall clock does not matter.
    pub ago: Millis,
}
