//! Use cases of Bessemer: who asks, may they, what is proposed or read, and who waits.
//!
//! Not here: HTTP, JSON, Raft's words, clocks of the machine. Time, tasks and chance come from
//! the `Runtime` seam, agreement from the `Consensus` seam.
//! Invariant: nothing changes state but `Consensus::propose`; every answer says whether it is
//! certain (`ServiceError`).

mod access;
mod access_keys;
mod activity;
mod alerts;
mod audit;
mod authorize;
mod backups;
mod batch;
mod bell;
mod caller;
mod cluster;
mod cluster_admin;
mod command_access;
mod dead_letters;
mod delivery;
mod egress;
mod expiring_queues;
mod failure;
mod fleet;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod groups;
mod holding;
mod listing;
mod long_poll;
mod lookup;
mod messages;
mod monitoring;
mod moves;
mod node_policies;
mod notify;
mod operators;
mod options;
mod projects;
mod push;
mod queue_access;
mod queue_commands;
mod queue_reads;
mod queues;
mod race;
mod receive;
mod redrive;
mod request_hash;
mod reserve_any;
mod routes;
mod runner_addresses;
mod runner_tokens;
mod scan;
mod secrets;
mod service;
mod sessions;
mod sign_ins;
mod signing;
mod stats;
mod subscribers;
mod targets;
mod tokens;
mod traces;
mod transactions;
mod waiters;
mod work;

pub use access::{Action, Resource, role_for};
pub use access_keys::MintedAccessKey;
pub use audit::AuditCursor;
pub use backups::{BackupOptions, BackupSchedule, BackupSnapshot, BackupStatus};
pub use bessemer_duties::sqs::{self, account_number};
pub use bessemer_engine::read_activity::{Consumers, QueueHistory, TokenView};
pub use bessemer_engine::read_applications::ApplicationView;
pub use bessemer_engine::read_blocked::BoundedCount;
pub use bessemer_engine::read_deployments::{DeploymentRow, LeftReason, TaskCounts};
pub use bessemer_engine::read_history::{FunctionHistory, Retained};
pub use bessemer_engine::read_keys::{KeyLimit, KeyView};
pub use bessemer_engine::read_limits::LimitView;
pub use bessemer_engine::read_messages::{BuriedPage, MessageStatus, Peek, Stage};
pub use bessemer_engine::read_scan::{Filter as MessageFilter, StageKind};
pub use bessemer_engine::read_stream::StreamPage;
pub use bessemer_engine::read_workers::WorkerPool;
pub use bessemer_model::QuotaPatch;
pub use caller::{Caller, Credential, Denial, Principal};
pub use cluster::{ClusterView, GroupView};
pub use cluster_admin::{UpgradeBlocked, Upgraded};
pub use delivery::{Delivery, Undo};
pub use egress::{
    AssignEgress, ClusterEgress, EgressAddressView, EgressChanged, EgressCheck, EgressMoved,
    EgressProblem, EgressProjectSummary, EgressSetView, EgressStatus, EgressWorker, MoveEgress,
    ProjectEgress, ReleaseEgress, TunnelHolder, TunnelProject,
};
pub use expiring_queues::{ExpiringQueue, ExpiringQueues};
pub use failure::ServiceError;
pub use fleet::{Pause, RunnerSummary};
pub use groups::group_of;
pub use holding::{Holding, Settle};
pub use messages::{MessageView, Release, Reserve, Touch};
pub use monitoring::{
    Attention, AttentionItem, AttentionKind, ByKind, CodeSample, Examination, PeerSample,
    ProjectSample, QueueSample, Scrape, SeriesLimits, WorkSamples,
};
pub use monitoring::{Blocker, QueueExplanation, QueueRoute, QueueRoutes, WaitCause, WaitKind};
pub use moves::NewMove;
pub use node_policies::{PolicyComparison, PolicyDifference};
pub use notify::{
    DeliveryStatus, NotifyFormat, NotifyObserver, NotifyOptions, OpenItem, SubscriptionChange,
    SubscriptionView, notification_kinds,
};
pub use options::Options;
pub use projects::{ProjectListing, ProjectView};
pub use push::{PushObserver, PushOptions};
pub use queue_reads::{NameFilter, QueueTotals};
pub use queues::{ListQueues, QueueView};
pub use receive::Receive;
pub use redrive::{Redrive, RedriveCursor, RedriveEntry, RedriveMessages, RedrivePage};
pub use reserve_any::Granted;
pub use routes::{RouteGrant, RouteMatch, RouteOutcome, RouteRequest, SignatureError, Signed};
pub use runner_addresses::RunnerAddresses;
pub use runner_tokens::RunnerTokens;
pub use scan::{Excerpt, FoundMessage, MessagePage, MessageSearch, TextMatcher};
pub use secrets::{KeyMissing, Rotated, SecretView};
pub use service::{Duty, Freshness, Service};
pub use sessions::{SESSION_LIFE, SealedSession, SessionView, Sessions};
pub use sign_ins::{GroupRole, Person, PersonMapping, SignInPolicy};
pub use signing::AccessKey;
pub use stats::{
    CodeUsage, DailyUsage, Point, ProjectHistory, QueueStats, UsageCursor, UsagePage, UsageQuery,
};
pub use subscribers::{LastAttempt, PushStatus, SubscriberView};
pub use tokens::{MintedToken, NewToken};
pub use traces::{SpanOutcome, SpanSink, TaskSpan};
pub use work::lineage;
pub use work::{AddedPart, FoundReference, ReadReferences};
pub use work::{
    AttemptView, CodeView, HandedTo, HeldTasks, Invocation, Keep, ListTasks, LogPiece, LoginView,
    NewRevision, OpenPackage, PackageChange, PackageSource, Page, Part, PendingInvocation,
    PoolView, Revised, RevisionView, RolledBack, RunnerDesk, RunnerStart, RunnerView, ScheduleView,
    Slots, Spent, StateSet, StoredPackage, TaskView, UpcomingRun, parse_cron,
};
pub use work::{BulkAction, BulkOutcome, FoundTask, FoundTasks, RetryOptions};
pub use work::{Cause, FailureGroup, Failures, TaskSearch};
pub use work::{Child, GroupRow, MemberQuery, MemberView};
pub use work::{Deployments, DescribeCode, Rollback, RollbackRequest};
pub use work::{FailureVersion, HistoryEntry, VersionSummary, WorkerSummary};
pub use work::{StreamGrant, StreamSource};
pub use work::{WorkerFunctions, WorkerJoin, WorkerSupply, Workers};
