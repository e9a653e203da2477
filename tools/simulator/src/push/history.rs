//! What the push workload sent and saw, as plain data for `check`.
//!
//! All times are nanoseconds of the simulation's true clock.

use std::collections::BTreeMap;

use bessemer_history::event::Uid;
use bessemer_model::{MessageId, TaskId};

/// A queue that the producers post to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Source {
    Multicast,
    Unicast,
    /// A pull queue with a dead-letter queue.
    Jobs,
}

/// A pull queue that only the engine posts to. It is emptied after the faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Sink {
    /// The `ironmq:///` subscriber of the multicast queue.
    Copies,
    /// The `ironmq:///` subscriber of the unicast queue.
    Shares,
    /// `on_success` of the chain's second code.
    Results,
    /// `on_failure` of both codes.
    Failures,
    /// The dead-letter queue of `Source::Jobs`.
    Dead,
}

/// An alert on the size of `Sink::Copies`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Alert {
    FixedAscending,
    FixedDescending,
    ProgressiveAscending,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    /// Attempts after which a delivery has failed for good.
    pub attempts_max: usize,
    /// Of every alert.
    pub trigger: usize,
    /// Whether the multicast queue has an `ironworker:///` subscriber.
    pub has_chain: bool,
    /// Each source has one producer, which posts again only after an acknowledgement. So this is
    /// the order of each queue.
    pub posts: Vec<Post>,
    pub subscriptions: Vec<Subscription>,
    /// In order of arrival.
    pub requests: Vec<Request>,
    /// What was left in the error queue, or as failed in a push queue without one.
    pub errors: Vec<ErrorReport>,
    /// The content of each sink, in the order of delivery. `None` for a body or attributes that no
    /// post explains.
    pub stored: Vec<(Sink, Option<Uid>, MessageId)>,
    /// Each delivery of `Source::Jobs`, and whether its ack succeeded.
    pub jobs: Vec<(Option<Uid>, MessageId, bool)>,
    pub steps: Vec<Step>,
    /// Messages that each alert posted.
    pub alerts: BTreeMap<Alert, usize>,
}

/// An acknowledged post. Posts are repeated under an idempotency key until they are.
#[derive(Clone, Debug)]
pub struct Post {
    pub uid: Uid,
    pub source: Source,
    pub id: MessageId,
    pub key: Option<u64>,
    /// Of the first request.
    pub sent_ns: u64,
}

/// An HTTP subscriber. No name is used twice.
#[derive(Clone, Debug)]
pub struct Subscription {
    pub name: String,
    pub source: Source,
    /// When the change was acknowledged; 0 for a subscriber from before the first post.
    pub added_ns: u64,
    pub removed_ns: Option<u64>,
    /// Successful deliveries, as the cluster counts them in the end.
    pub delivered: u64,
}

/// A request at an HTTP subscriber.
#[derive(Clone, Debug)]
pub struct Request {
    pub subscriber: String,
    /// `None` for a body or headers that no post explains.
    pub uid: Option<Uid>,
    pub id: MessageId,
    /// `None` if the header is missing, which is a violation.
    pub webhook_id: Option<String>,
    pub arrived_ns: u64,
    /// When the subscriber sent a success, or its ack after a 202. The cluster may not have got it.
    pub accepted_ns: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct ErrorReport {
    pub source: MessageId,
    pub subscribers: Vec<String>,
}

/// One attempt of a task of the chain.
#[derive(Clone, Debug)]
pub struct Step {
    /// 0 for the first code, 1 for the second.
    pub code: usize,
    pub uid: Uid,
    pub task: TaskId,
    pub completed: bool,
}
