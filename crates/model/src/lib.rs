//! The words of Bessemer: ids, units, limits, nouns, commands, outcomes, effects, rejections.
//!
//! Not here: bytes, JSON, time sources, or how anything is stored or shown.

pub mod access;
pub mod access_key;
pub mod activity;
pub mod alert;
pub mod audit;
pub mod capacity;
pub mod cluster;
pub mod command;
pub mod effect;
pub mod egress;
pub mod encoding;
pub mod failure;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod ids;
pub mod lane;
mod limit_messages;
pub mod limits;
pub mod message;
pub mod message_options;
mod message_ref;
pub mod move_task;
pub mod near_json;
pub mod notify;
pub mod outcome;
pub mod permission;
pub mod project;
pub mod push;
pub mod queue;
pub mod queue_command;
pub mod queue_options;
pub mod rejection;
mod rejection_subjects;
pub mod route;
pub mod routing;
pub mod runtimes;
pub mod secret_value;
pub mod security;
pub mod sign_in;
pub mod smoke;
pub mod stats;
pub mod text;
pub mod trace;
pub mod units;
pub mod work;

pub use access::{Role, Scope, TokenRecord};
pub use access_key::AccessKeyRecord;
pub use audit::{AttemptId, AuditClass, AuditEvent, AuditRecord, Origin};
pub use cluster::{ClusterCommand, ClusterState, ClusterVersion, LoweredLease};
pub use command::{Command, Request, RetryKey};
pub use effect::Effect;
pub use egress::EgressCommand;
pub use failure::{Failure, NotDone};
pub use ids::{
    AlertId, BootCount, CodeId, CodeName, DataId, GroupId, LogIndex, MessageId, MoveId, NodeId,
    OrderingKey, PackageId, PoolName, Position, ProjectId, QueueName, ReservationId, RunnerId,
    ScheduleId, StoreId, SubscriberId, TaskId, TokenId,
};
pub use lane::LaneSeq;
pub use message::{
    Attribute, AttributeKind, DeadLetterOrigin, DeadLetterReason, Extras, MessagePlace, Metadata,
};
pub use message_options::{Labels, MessageCounts, MessageOptions, Priority};
pub use message_ref::MessageRef;
pub use move_task::{MoveFailure, MoveLeft, MoveMode, MoveStatus, MoveTask};
pub use outcome::{Outcome, ReservedMessage};
pub use permission::{Permission, Permissions, ScopedAction};
pub use project::{Quota, QuotaPatch, Usage};
pub use queue::{
    DeadLetter, DeadLetterPatch, Handle, Held, NewMessage, QueuePatch, QueueSettings, QueueWorker,
    WorkerPatch,
};
pub use queue_command::{Action, Changed, KickFrom, Posted, QueueCommand, ReservedOne, Unblock};
pub use queue_options::{
    OptionsPatch, Pause, QueueAnnotations, QueueOptions, Rules, TextChanges, TextMap,
};
pub use rejection::Rejection;
pub use routing::{Redriven, RoutingCommand};
pub use security::{Encrypted, KeyId, SecurityCommand};
pub use trace::TraceContext;
pub use units::Millis;
pub use work::{WorkCommand, WorkOutcome};
