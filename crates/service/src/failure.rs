//! Why a use case has no result: the world of refusals and failures, and nothing else.
//!
//! Invariant: `Unknown` is the only variant after which something may have been applied.

use std::fmt;
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_model::{Failure, NotDone, Rejection, RunnerId};
use bessemer_seam::consensus::MembershipError;
use bessemer_seam::health::REJECTED_BY_PEER;

use crate::caller::Denial;
use crate::cluster_admin::UpgradeBlocked;
use crate::secrets::KeyMissing;

/// Bad news for a caller.
#[derive(Debug)]
pub enum ServiceError {
    /// No token, or none that is known and alive.
    Unauthorized,
    /// A known caller without the right to do this, here.
    Forbidden(Denial),
    /// Another runner has this id.
    RunnerTaken { runner: RunnerId },
    /// Decided by the log, or certain to be decided so.
    Rejected(Rejection),
    /// Certainly not applied.
    NotDone(NotDone),
    /// This node cannot verify a token, and never will: its peers rejected it.
    NodeRejected,
    /// May have been applied.
    Unknown,
    /// The project has `limit` long polls on this node already.
    TooManyWaiters { limit: u64 },
    /// This node streams `limit` requested backups already.
    TooManyBackups { limit: u32 },
    /// A long poll may wait `max` at most.
    WaitOutOfRange { max: Duration },
    /// Passwords are kept under a key of the operator's token, which this node does not have.
    NoAdminToken,
    /// This node lacks an encryption key.
    KeyMissing(KeyMissing),
    /// The membership was not changed.
    Membership(MembershipError),
    /// Not every member confirmed the new cluster version.
    UpgradeBlocked(UpgradeBlocked),
    /// Only `agreeing` of the `voters`, no majority, confirmed this node's wall clock.
    ClockUnconfirmed { agreeing: usize, voters: usize },
    /// This node's state cannot be read; the node is about to stop.
    Damaged(Fault),
}

impl ServiceError {
    /// Stable code, as in `docs/errors/<code>.md`.
    pub fn code(&self) -> &'static str {
        match self {
            ServiceError::Rejected(rejection) => rejection.code(),
            ServiceError::Unauthorized => "Unauthorized",
            ServiceError::Forbidden(_) => "Forbidden",
            ServiceError::RunnerTaken { .. } => "RunnerTaken",
            ServiceError::NotDone(NotDone::NoLeader)
            | ServiceError::NodeRejected
            | ServiceError::Membership(MembershipError::NotLeader { leader: None }) => "NoLeader",
            ServiceError::NotDone(NotDone::Overloaded) | ServiceError::TooManyBackups { .. } => {
                "Overloaded"
            }
            ServiceError::NotDone(NotDone::DiskFull) => "DiskFull",
            ServiceError::NotDone(NotDone::RateLimited) => "RateLimited",
            ServiceError::NotDone(NotDone::ShuttingDown) => "ShuttingDown",
            ServiceError::NotDone(NotDone::TooLarge) => "RequestTooLarge",
            ServiceError::Unknown => "OutcomeUnknown",
            ServiceError::TooManyWaiters { .. } => "TooManyWaiters",
            ServiceError::WaitOutOfRange { .. } => "WaitOutOfRange",
            ServiceError::NoAdminToken => "AdminTokenMissing",
            ServiceError::KeyMissing(_) => "EncryptionKeyMissing",
            ServiceError::Membership(_) => "MembershipUnchanged",
            ServiceError::UpgradeBlocked(_) => "UpgradeBlocked",
            ServiceError::ClockUnconfirmed { .. } => "ClockUnconfirmed",
            ServiceError::Damaged(_) => "NodeDamaged",
        }
    }

    /// Whether nothing was applied, and a client sends the same request again.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            ServiceError::NotDone(_) | ServiceError::Membership(MembershipError::NotLeader { .. })
        )
    }
}

impl From<Failure> for ServiceError {
    fn from(failure: Failure) -> ServiceError {
        match failure {
            Failure::Rejected(rejection) => ServiceError::Rejected(rejection),
            Failure::NotDone(why) => ServiceError::NotDone(why),
            Failure::Unknown => ServiceError::Unknown,
        }
    }
}

impl From<Rejection> for ServiceError {
    fn from(rejection: Rejection) -> ServiceError {
        ServiceError::Rejected(rejection)
    }
}

impl From<Fault> for ServiceError {
    fn from(fault: Fault) -> ServiceError {
        ServiceError::Damaged(fault)
    }
}

/// A sentence for the person who asked: what happened, to what, what to do.
impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceError::Unauthorized => f.write_str("Unauthorized"),
            ServiceError::Forbidden(denial) => denial.fmt(f),
            ServiceError::RunnerTaken { runner } => write!(
                f,
                "Runner name {runner} is in use by an active runner. Choose a unique name"
            ),
            // The engine stores the rejection's own text, so that one cannot change.
            ServiceError::Rejected(Rejection::CodeMissing { code }) => write!(
                f,
                "Function {code} not found; start a worker that has it, or deploy or upload it"
            ),
            ServiceError::Rejected(rejection) => rejection.fmt(f),
            ServiceError::NotDone(why) => why.fmt(f),
            ServiceError::NodeRejected => f.write_str(REJECTED_BY_PEER),
            ServiceError::Unknown => Failure::Unknown.fmt(f),
            ServiceError::TooManyWaiters { limit } => write!(
                f,
                "The project's limit of {limit} waiting long polls is reached. Use a shorter \
                 wait, or ask an operator to raise the quota waiters_max"
            ),
            ServiceError::TooManyBackups { limit } => write!(
                f,
                "This node is already streaming {limit} backups. Wait for one to finish, or use \
                 another node"
            ),
            ServiceError::WaitOutOfRange { max } => {
                write!(f, "wait is too long; it must be 0 to {} seconds", max.as_secs())
            }
            ServiceError::NoAdminToken => f.write_str(
                "Pool tokens need admin_token, and registry passwords need it or \
                 encryption_key_file. Ask the operator to set it on this node",
            ),
            ServiceError::KeyMissing(missing) => missing.fmt(f),
            ServiceError::Membership(error) => membership(error, f),
            ServiceError::UpgradeBlocked(blocked) => blocked.fmt(f),
            ServiceError::ClockUnconfirmed { agreeing, voters } => write!(
                f,
                "Only {agreeing} of {voters} voters confirmed this node's clock, so log time was \
                 not changed. Correct the nodes' clocks, or send the request to another node"
            ),
            ServiceError::Damaged(_) => {
                f.write_str("This node cannot read its state. Retry on another node")
            }
        }
    }
}

fn membership(error: &MembershipError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error {
        MembershipError::NotLeader { leader: Some(leader) } => {
            write!(
                f,
                "Only the leader can change the membership. Send the request to node {leader}"
            )
        }
        MembershipError::NotLeader { leader: None } => {
            f.write_str("The cluster has no leader. Retry with exponential backoff")
        }
        MembershipError::UnknownNode { node } => {
            write!(f, "Node {node} is not a member of the cluster")
        }
        MembershipError::NodeExists { node } => write!(
            f,
            "Node id {node} was used before. A node that lost its data must join under a new id"
        ),
        MembershipError::NodeTooOld { node, supported, required } => write!(
            f,
            "Node {node} supports cluster versions up to {supported}, but the cluster is at \
             version {required}. Install a newer program on it and try again"
        ),
        MembershipError::AddressDiffers { node } => write!(
            f,
            "Node {node} is already a member, with other addresses. If it moved with its data, run \
             `bessemer cluster set-address {node}`. A node that lost its data must join under a \
             new id"
        ),
        MembershipError::AddressUnconfirmed { node } => write!(
            f,
            "Node {node} does not respond at the new peer address. Start it there first, with its \
             data directory and a matching peer_listen and peer_advertise"
        ),
        MembershipError::WrongNode { node } => write!(
            f,
            "The node at that peer address is not node {node} of this cluster. Check its node_id, \
             cluster_id and groups; it needs an empty data directory and no members"
        ),
        MembershipError::LastVoter => f.write_str("The last voter cannot leave"),
        MembershipError::InProgress => {
            f.write_str("Another membership change is in progress. Retry when it has finished")
        }
        MembershipError::Unknown => f.write_str(
            "The membership change timed out and may still complete. Check `bessemer cluster \
             status`",
        ),
    }
}

impl std::error::Error for ServiceError {}
