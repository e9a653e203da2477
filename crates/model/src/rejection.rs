//! Every refusal the log can give: deterministic, the same for ever, with a stable code.
//!
//! One page per code stands in `docs/errors/`. The order in which a verb checks is part of its API.

use core::net::Ipv4Addr;
use std::fmt;

use crate::cluster::ClusterVersion;
use crate::egress::EgressOwner;
use crate::ids::{
    MessageId, MoveId, PackageId, PoolName, ProjectId, QueueName, RunnerId, ScheduleId, TaskId,
    TokenId,
};
use crate::limit_messages;
pub use crate::limit_messages::QuotaHint;
pub use crate::rejection_subjects::{Counted, Named, Quotum, Timed};
use crate::security::KeyId;
use crate::units::{Millis, TimeSpan};
use crate::work::task_group::{GroupState, OWN_GROUP};

/// Why a command changed nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    ProjectMissing {
        project: ProjectId,
    },
    ProjectExists {
        project: ProjectId,
    },
    TokenMissing {
        token: TokenId,
    },
    TokenExists {
        token: TokenId,
    },
    QueueMissing {
        queue: QueueName,
    },
    MessageMissing {
        message: MessageId,
    },
    /// The message is reserved and the request named no reservation.
    ReservationRequired {
        message: MessageId,
    },
    /// The named reservation has ended, or never was one of this message.
    ReservationStale {
        message: MessageId,
    },
    /// A name or key is empty or too long.
    LengthOutOfRange {
        what: Named,
        bytes: u64,
        bytes_max: u64,
    },
    CountOutOfRange {
        what: Counted,
        count: u64,
        count_max: u64,
    },
    TimeOutOfRange {
        what: Timed,
        given: Millis,
        min: Millis,
        max: Millis,
    },
    /// A dead-letter setting names no queue, and none was named before.
    DeadLetterUnnamed {
        queue: QueueName,
    },
    /// A queue cannot be its own dead-letter queue.
    DeadLetterLoop {
        queue: QueueName,
    },
    OverQuota {
        what: Quotum,
        limit: u64,
    },
    /// The idempotency key was used for another request.
    RetryKeyMismatch,
    /// A transaction holds a command that is not a queue command.
    TransactionMember,
    /// The first `commands` commands of a transaction used up its work budget.
    TransactionTooExpensive {
        commands: usize,
    },
    /// The group was given its version and secret before.
    GroupInitialized,
    /// No code has the name, or the id.
    CodeMissing {
        code: Box<str>,
    },
    TaskMissing {
        task: TaskId,
    },
    /// The task has ended: nothing of it changes any more.
    TaskEnded {
        task: TaskId,
    },
    /// A step, a wait or a signal breaks a rule or a limit of its run. Repeating it cannot help.
    StepInvalid {
        why: Box<str>,
    },
    /// An append to a stream, or a request for its URL, breaks a limit. Repeating it cannot help.
    StreamInvalid {
        why: Box<str>,
    },
    /// The attempt has begun a wait.
    TaskSuspending {
        task: TaskId,
    },
    /// A signal came after the deadline of its wait.
    WaitTimedOut {
        name: Box<str>,
    },
    /// `task`, a try of the run, has not ended.
    RunBusy {
        task: TaskId,
    },
    LimitMissing {
        limit: Box<str>,
    },
    VersionMissing {
        version: crate::work::worker_version::VersionId,
    },
    TaskGroupMissing {
        group: Box<str>,
    },
    /// A task group of this name has another callback.
    TaskGroupExists {
        group: Box<str>,
    },
    /// The task group's state does not allow the command.
    TaskGroupClosed {
        group: Box<str>,
        state: GroupState,
    },
    /// The task group, one of its members or its callback has not ended.
    TaskGroupBusy {
        group: Box<str>,
    },
    ScheduleMissing {
        schedule: ScheduleId,
    },
    /// The schedule's runs may not overlap, and `task` has not ended.
    ScheduleBusy {
        schedule: ScheduleId,
        task: TaskId,
    },
    /// An active or paused schedule has this name, or the request repeats it.
    ScheduleNameTaken {
        name: Box<str>,
    },
    ApplicationMissing {
        application: Box<str>,
    },
    /// Another deploy has the lock.
    ApplicationLocked {
        application: Box<str>,
        holder: Box<str>,
    },
    /// The lock to renew was released, or taken by another deploy.
    ApplicationLockLost {
        application: Box<str>,
    },
    /// Another application owns the resource, which is named `KIND NAME`.
    ResourceOwned {
        resource: Box<str>,
        application: Box<str>,
    },
    QueueNotEmpty {
        queue: QueueName,
    },
    /// Its cron expression or time zone cannot be read, or never comes true.
    TimetableInvalid {
        why: Box<str>,
    },
    /// Nothing is set for the pool; runners may serve it all the same.
    PoolMissing {
        pool: PoolName,
    },
    /// The pool is restricted to another project.
    PoolRestricted {
        pool: PoolName,
    },
    /// The runners that serve the pool alone cannot keep so many slots for projects.
    PoolTooSmall {
        pool: PoolName,
        slots: u64,
        /// What they have, without the largest of several: one may be lost.
        slots_max: u64,
    },
    /// No group knows a runner of this name.
    RunnerConnected {
        runner: RunnerId,
    },
    RunnerMissing {
        runner: RunnerId,
    },
    /// No such package is there in all its parts, or a code has it already.
    PackageMissing {
        package: PackageId,
    },
    SecretMissing {
        name: Box<str>,
    },
    /// A secret's name or value cannot be an environment variable.
    SecretInvalid {
        why: Box<str>,
    },
    /// The ciphertext is not of the group's active key.
    EncryptionKeyChanged {
        active: KeyId,
    },
    /// The request came from an attempt that has ended or was superseded.
    AttemptEnded {
        task: TaskId,
    },
    /// A message's attributes or push headers break a rule.
    AttributeInvalid {
        why: Box<str>,
    },
    /// A subscriber, an alert, a route or a destination is invalid, or does not fit the queue.
    SettingInvalid {
        why: Box<str>,
    },
    /// The queue has the type `kind`, which cannot be changed.
    QueueTypeFixed {
        queue: QueueName,
        kind: &'static str,
    },
    /// The queue exists, and `setting` does not have the value that the request requires.
    QueueDiffers {
        queue: QueueName,
        setting: Box<str>,
    },
    /// A message for a FIFO queue has no ordering key.
    OrderingKeyRequired {
        queue: QueueName,
    },
    /// An SQS message for a FIFO queue without content-based deduplication has no id for it.
    DeduplicationIdRequired {
        queue: QueueName,
    },
    /// The message exists, but the command does not apply to its state.
    MessageUnavailable {
        message: MessageId,
    },
    /// The queue already has a running move task.
    MoveRunning {
        queue: QueueName,
        id: MoveId,
    },
    /// The queue has no running move task with this id.
    MoveMissing {
        id: MoveId,
    },
    /// Messages or tasks would circle through these queues or codes; the first is also the last.
    DeliveryLoop {
        path: Vec<Box<str>>,
    },
    /// Several copies of a message would return to the queue `fork`. `path` is as in `DeliveryLoop`,
    /// whose code it shares.
    MultiplyingLoop {
        path: Vec<Box<str>>,
        fork: Box<str>,
    },
    NotificationMissing {
        name: Box<str>,
    },
    RouteUnknown {
        route: Box<str>,
    },
    EgressAddressTaken {
        address: Ipv4Addr,
        owner: EgressOwner,
    },
    EgressAddressMissing {
        address: Ipv4Addr,
    },
    EgressSetMissing {
        set: Box<str>,
    },
    /// The command needs a newer cluster version.
    UpgradeRequired {
        required: ClusterVersion,
        current: ClusterVersion,
    },
    /// The request was prepared for the previous cluster version. Its node proposes it again.
    ClusterUpgraded,
}

impl Rejection {
    /// `SettingInvalid`.
    pub fn setting(why: impl Into<Box<str>>) -> Rejection {
        Rejection::SettingInvalid { why: why.into() }
    }

    /// The quota behind a `TimeOutOfRange`, if the time exceeds one.
    pub fn quota_hint(&self) -> Option<QuotaHint> {
        match self {
            Rejection::TimeOutOfRange { what: Timed::TaskTimeout, given, max, .. }
                if given > max =>
            {
                Some(QuotaHint::run_time(*max))
            }
            _ => None,
        }
    }

    /// Stable code, as in `docs/errors/<code>.md` and in every machine-readable answer.
    pub fn code(&self) -> &'static str {
        match self {
            Rejection::ProjectMissing { .. } => "ProjectMissing",
            Rejection::ProjectExists { .. } => "ProjectExists",
            Rejection::TokenMissing { .. } => "TokenMissing",
            Rejection::TokenExists { .. } => "TokenExists",
            Rejection::QueueMissing { .. } => "QueueMissing",
            Rejection::MessageMissing { .. } => "MessageMissing",
            Rejection::ReservationRequired { .. } => "ReservationRequired",
            Rejection::ReservationStale { .. } => "ReservationStale",
            Rejection::LengthOutOfRange { .. } => "LengthOutOfRange",
            Rejection::CountOutOfRange { .. } => "CountOutOfRange",
            Rejection::TimeOutOfRange { .. } => "TimeOutOfRange",
            Rejection::DeadLetterUnnamed { .. } => "DeadLetterUnnamed",
            Rejection::DeadLetterLoop { .. } => "DeadLetterLoop",
            Rejection::OverQuota { .. } => "OverQuota",
            Rejection::RetryKeyMismatch => "RetryKeyMismatch",
            Rejection::TransactionMember => "TransactionMember",
            Rejection::TransactionTooExpensive { .. } => "TransactionTooExpensive",
            Rejection::GroupInitialized => "GroupInitialized",
            Rejection::CodeMissing { .. } => "CodeMissing",
            Rejection::TaskMissing { .. } => "TaskMissing",
            Rejection::TaskEnded { .. } => "TaskEnded",
            Rejection::StepInvalid { .. } => "StepInvalid",
            Rejection::StreamInvalid { .. } => "StreamInvalid",
            Rejection::TaskSuspending { .. } => "TaskSuspending",
            Rejection::WaitTimedOut { .. } => "WaitTimedOut",
            Rejection::RunBusy { .. } => "RunBusy",
            Rejection::LimitMissing { .. } => "LimitMissing",
            Rejection::VersionMissing { .. } => "VersionMissing",
            Rejection::TaskGroupMissing { .. } => "TaskGroupMissing",
            Rejection::TaskGroupExists { .. } => "TaskGroupExists",
            Rejection::TaskGroupClosed { .. } => "TaskGroupClosed",
            Rejection::TaskGroupBusy { .. } => "TaskGroupBusy",
            Rejection::ScheduleMissing { .. } => "ScheduleMissing",
            Rejection::ScheduleBusy { .. } => "ScheduleBusy",
            Rejection::ScheduleNameTaken { .. } => "ScheduleNameTaken",
            Rejection::ApplicationLocked { .. } => "ApplicationLocked",
            Rejection::ApplicationLockLost { .. } => "ApplicationLockLost",
            Rejection::ResourceOwned { .. } => "ResourceOwned",
            Rejection::QueueNotEmpty { .. } => "QueueNotEmpty",
            Rejection::ApplicationMissing { .. } => "ApplicationMissing",
            Rejection::TimetableInvalid { .. } => "TimetableInvalid",
            Rejection::PoolMissing { .. } => "PoolMissing",
            Rejection::PoolRestricted { .. } => "PoolRestricted",
            Rejection::PoolTooSmall { .. } => "PoolTooSmall",
            Rejection::RunnerConnected { .. } => "RunnerConnected",
            Rejection::RunnerMissing { .. } => "RunnerMissing",
            Rejection::PackageMissing { .. } => "PackageMissing",
            Rejection::SecretMissing { .. } => "SecretMissing",
            Rejection::SecretInvalid { .. } => "SecretInvalid",
            Rejection::EncryptionKeyChanged { .. } => "EncryptionKeyChanged",
            Rejection::AttemptEnded { .. } => "AttemptEnded",
            Rejection::AttributeInvalid { .. } => "AttributeInvalid",
            Rejection::SettingInvalid { .. } => "SettingInvalid",
            Rejection::QueueTypeFixed { .. } => "QueueTypeFixed",
            Rejection::QueueDiffers { .. } => "QueueDiffers",
            Rejection::OrderingKeyRequired { .. } => "OrderingKeyRequired",
            Rejection::DeduplicationIdRequired { .. } => "DeduplicationIdRequired",
            Rejection::MessageUnavailable { .. } => "MessageUnavailable",
            Rejection::MoveRunning { .. } => "MoveRunning",
            Rejection::MoveMissing { .. } => "MoveMissing",
            Rejection::DeliveryLoop { .. } | Rejection::MultiplyingLoop { .. } => "DeliveryLoop",
            Rejection::NotificationMissing { .. } => "NotificationMissing",
            Rejection::RouteUnknown { .. } => "RouteUnknown",
            Rejection::EgressAddressTaken { .. } => "EgressAddressTaken",
            Rejection::EgressAddressMissing { .. } => "EgressAddressMissing",
            Rejection::EgressSetMissing { .. } => "EgressSetMissing",
            Rejection::UpgradeRequired { .. } => "UpgradeRequired",
            Rejection::ClusterUpgraded => "ClusterUpgraded",
        }
    }
}

/// Says what happened, to what, and what to do, in a sentence for the person who asked.
impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::ProjectMissing { project } => write!(f, "Project {project} not found"),
            Rejection::ProjectExists { project } => write!(f, "Project {project} already exists"),
            Rejection::TokenMissing { token } => write!(f, "Token {token} not found"),
            Rejection::TokenExists { token } => write!(f, "Token {token} already exists"),
            // Exact text: Go clients compare it (ironmq-v3.md section 2).
            Rejection::QueueMissing { .. } => f.write_str("Queue not found"),
            Rejection::MessageMissing { .. } => f.write_str("Message not found"),
            Rejection::ReservationRequired { .. } => f.write_str("A reservation_id is required"),
            Rejection::ReservationStale { .. } => f.write_str("Reservation timed out"),
            Rejection::LengthOutOfRange { what, bytes, bytes_max } => {
                limit_messages::length(f, *what, *bytes, *bytes_max)
            }
            Rejection::CountOutOfRange { what, count, count_max } => {
                write!(f, "{what} is {count}; it must be {} to {count_max}", what.min())
            }
            Rejection::TimeOutOfRange { what, given, min, max } => {
                let (given, min) = (TimeSpan(*given), TimeSpan(*min));
                write!(f, "{what} is {given}; it must be ")?;
                match max {
                    Millis(u64::MAX) => write!(f, "at least {min}"),
                    max => write!(f, "{min} to {}", TimeSpan(*max)),
                }?;
                self.quota_hint().map_or(Ok(()), |hint| write!(f, ". {hint}"))
            }
            Rejection::DeadLetterUnnamed { queue } => {
                write!(f, "dead_letter of queue {queue} needs a queue_name")
            }
            Rejection::DeadLetterLoop { queue } => {
                write!(f, "Queue {queue} cannot be its own dead letter queue")
            }
            Rejection::OverQuota { what, limit } => limit_messages::over_quota(f, *what, *limit),
            Rejection::RetryKeyMismatch => f.write_str(
                "This idempotency key was used for a different request; use a new key for a new \
                 request",
            ),
            Rejection::TransactionMember => {
                f.write_str("A transaction may contain only queue commands")
            }
            Rejection::GroupInitialized => f.write_str("The group is already initialized"),
            Rejection::CodeMissing { code } => {
                write!(f, "Code {code} not found; upload it first")
            }
            // The gateway passes this id for text that names no task.
            Rejection::TaskMissing { task: TaskId(0) } => write!(f, "Task not found"),
            Rejection::TaskMissing { task } => write!(f, "Task {task} not found"),
            Rejection::TaskEnded { task } => write!(f, "Task {task} has ended"),
            Rejection::StepInvalid { why } | Rejection::StreamInvalid { why } => f.write_str(why),
            Rejection::TaskSuspending { task } => {
                write!(f, "Task {task} has begun a wait. End this attempt; the task resumes later")
            }
            Rejection::WaitTimedOut { name } => {
                write!(f, "The wait for {name:?} has timed out, so the signal was not delivered")
            }
            Rejection::RunBusy { task } => {
                write!(f, "Task {task} of this run has not ended. Wait for it, or cancel it")
            }
            Rejection::VersionMissing { version } => write!(
                f,
                "Application {} has no version {}. Choose one from `bessemer app versions`",
                version.application(),
                version.name()
            ),
            Rejection::LimitMissing { limit } => {
                write!(
                    f,
                    "Shared limit {limit} not found. Declare it, or create it with `bessemer limit set`"
                )
            }
            Rejection::TaskGroupMissing { group } if **group == *OWN_GROUP => {
                write!(f, "{OWN_GROUP} needs the token of a task group's member or callback")
            }
            Rejection::TaskGroupMissing { group } => write!(f, "Task group {group} not found"),
            Rejection::TaskGroupExists { group } => {
                write!(f, "Task group {group} exists with a different callback. Use another name")
            }
            Rejection::TaskGroupClosed { group, state: GroupState::Sealed } => {
                write!(f, "Task group {group} is sealed. Only its running members can add members")
            }
            Rejection::TaskGroupClosed { group, state } => write!(
                f,
                "Task group {group} has ended in state {}. Delete it to use its name again",
                state.name()
            ),
            Rejection::TaskGroupBusy { group } => {
                write!(
                    f,
                    "Task group {group} or one of its tasks has not ended. Wait, or cancel it"
                )
            }
            Rejection::ScheduleMissing { schedule } => write!(f, "Schedule {schedule} not found"),
            Rejection::ScheduleBusy { schedule, task } => write!(
                f,
                "Runs of schedule {schedule} may not overlap, and task {task} has not ended. Wait \
                 for it, or cancel it"
            ),
            Rejection::ScheduleNameTaken { name } => {
                write!(f, "Another schedule is named {name}. Update it, or choose another name")
            }
            Rejection::ApplicationMissing { application } => {
                write!(f, "Application {application} not found")
            }
            Rejection::ApplicationLocked { application, holder } => write!(
                f,
                "Application {application} is being deployed by {holder:?}. Try again when that \
                 deploy has ended"
            ),
            Rejection::ApplicationLockLost { application } => {
                write!(f, "This deploy lost the lock of application {application}. Deploy again")
            }
            Rejection::ResourceOwned { resource, application } => write!(
                f,
                "The {resource} belongs to application {application}. Use another name, or \
                 release it with `bessemer app forget {application} KIND NAME`"
            ),
            Rejection::QueueNotEmpty { queue } => {
                write!(f, "Queue {queue} has messages. Consume or clear them first")
            }
            Rejection::TimetableInvalid { why } => f.write_str(why),
            Rejection::PoolMissing { pool } => write!(f, "Pool {pool} has no settings"),
            Rejection::RunnerConnected { runner } => write!(
                f,
                "{runner} still holds a lease, so its graces cannot be ended. Try again when it is \
                 listed as lost, which is normally 13 seconds after its last contact"
            ),
            Rejection::RunnerMissing { runner } => write!(
                f,
                "Runner {runner} is not known to the cluster. Check the name with `bessemer runner \
                 list`"
            ),
            Rejection::PoolRestricted { pool } => write!(
                f,
                "Pool {pool} is restricted to another project. Use another pool, or ask an \
                 operator to lift the restriction"
            ),
            Rejection::PoolTooSmall { pool, slots, slots_max } => write!(
                f,
                "Pool {pool} cannot reserve {slots} slots; the maximum is {slots_max}. Only \
                 runners that serve no other pool count, minus the largest if there are several. \
                 Add runners with `--pools {pool}`"
            ),
            Rejection::PackageMissing { package } => {
                write!(f, "Package {package} is incomplete; upload it again")
            }
            Rejection::SecretMissing { name } => {
                write!(f, "Secret {name} not found; create it with `bessemer secret set {name}`")
            }
            Rejection::SecretInvalid { why }
            | Rejection::AttributeInvalid { why }
            | Rejection::SettingInvalid { why } => f.write_str(why),
            Rejection::QueueTypeFixed { queue, kind } => write!(
                f,
                "Queue {queue} has the type {kind}, which cannot be changed. Delete it, or create \
                 another queue"
            ),
            Rejection::QueueDiffers { queue, setting } => {
                write!(f, "Queue {queue} already exists with a different value for {setting}")
            }
            Rejection::OrderingKeyRequired { queue } => {
                write!(f, "Queue {queue} is a FIFO queue. Give every message an ordering key")
            }
            Rejection::DeduplicationIdRequired { queue } => write!(
                f,
                "Queue {queue} is a FIFO queue. Give every message a deduplication id, or enable \
                 content-based deduplication"
            ),
            Rejection::MessageUnavailable { message } => write!(
                f,
                "Message {message} is not in a state that allows this. Get the message to see its \
                 state"
            ),
            Rejection::MoveRunning { queue, id } => {
                write!(f, "Move task {id} of queue {queue} is running. Wait for it, or cancel it")
            }
            Rejection::MoveMissing { id } => write!(f, "No running move task has the id {id}"),
            Rejection::DeliveryLoop { path } => {
                write!(f, "This setting would create a loop: {}", path.join(" -> "))
            }
            Rejection::MultiplyingLoop { path, fork } => write!(
                f,
                "This setting would create a loop that multiplies messages: {}. Several copies of \
                 a failing message would return to {fork}. Use a dead-letter queue outside the loop",
                path.join(" -> ")
            ),
            Rejection::TransactionTooExpensive { commands } => write!(
                f,
                "The transaction reached the limit of work per request with command {commands}. \
                 Send the commands after it separately"
            ),
            Rejection::NotificationMissing { name } => write!(f, "Notification {name} not found"),
            Rejection::RouteUnknown { route } => write!(f, "Route {route} not found"),
            Rejection::EgressAddressTaken { address, owner } => write!(
                f,
                "Egress address {address} is assigned to {owner}. Release it first, or share it \
                 through a set"
            ),
            Rejection::EgressAddressMissing { address } => {
                write!(f, "Egress address {address} is not assigned")
            }
            Rejection::EgressSetMissing { set } => {
                write!(f, "Egress set {set} not found. Assign an address to it first")
            }
            Rejection::EncryptionKeyChanged { active } => write!(
                f,
                "The active encryption key changed to {active} during this request. Send it again"
            ),
            Rejection::AttemptEnded { task } => write!(
                f,
                "This token belongs to an attempt of task {task} that has ended or was superseded"
            ),
            Rejection::UpgradeRequired { required, current } if !current.is_served() => write!(
                f,
                "The cluster is at version {current}, and this release serves requests only from \
                 version {required}. Run `bessemer cluster upgrade`. If other nodes still run an \
                 older release, avoid downtime by running release 0.{required}.0 on all nodes first"
            ),
            Rejection::UpgradeRequired { required, current } => write!(
                f,
                "This request needs cluster version {required}; the cluster is at version \
                 {current}. Upgrade every node, then run `bessemer cluster upgrade`"
            ),
            Rejection::ClusterUpgraded => {
                f.write_str("The cluster version was raised during this request. Send it again")
            }
        }
    }
}

impl std::error::Error for Rejection {}
