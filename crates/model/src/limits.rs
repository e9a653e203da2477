//! Every public limit, with its source. "API" is ironmq-v3.md section 9.
//!
//! `docs/reference/limits.md` is generated from this file: a `// #` comment starts a section, and
//! the first paragraph of each doc comment is the description. The unit follows from the type and
//! the name (`BYTES`, `MIB`, `PER_SECOND`). The sections of `limits/work.rs` take the place of its
//! `mod` line.

use crate::units::Millis;

// # Projects and tokens

/// Maximum length of a project id.
///
/// Generated ids have 24 bytes.
pub const PROJECT_ID_BYTES_MAX: usize = 64;
/// Maximum length of a project name.
pub const PROJECT_NAME_BYTES_MAX: usize = 255;
/// Maximum length of a token id.
///
/// Generated ids have 16 bytes.
pub const TOKEN_ID_BYTES_MAX: usize = 64;
/// Maximum length of a token name.
pub const TOKEN_NAME_BYTES_MAX: usize = 255;
/// Maximum permissions (`--allow`) of a token or a code package.
pub const PERMISSIONS_MAX: usize = 64;
/// Maximum length of the pattern of a permission.
///
/// Twice the longest name, so that each of its characters can be escaped.
pub const PATTERN_BYTES_MAX: usize = 512;
/// Maximum operator tokens per cluster.
pub const OPERATOR_TOKENS_MAX: usize = 100;

// # Secrets and the audit log

/// Maximum secrets per project.
pub const SECRETS_MAX: usize = 500;
/// Maximum length of a secret's name.
pub const SECRET_NAME_BYTES_MAX: usize = 128;
/// Maximum size of a secret's value.
pub const SECRET_BYTES_MAX: usize = 32 << 10;
/// Maximum secrets of one code package.
///
/// Together they stay well below Linux's limit on a process's environment.
pub const CODE_SECRETS_MAX: usize = 32;
/// Audit records kept per class and Raft group. A new one replaces the oldest of its class.
pub const AUDIT_RECORDS_MAX: u64 = 30_000;
/// Audit records kept per class and project. A project at this limit replaces only its own.
pub const PROJECT_AUDIT_RECORDS_MAX: u64 = 5_000;
/// Maximum length of each text in an audit record; longer ones are cut.
pub const AUDIT_TEXT_BYTES_MAX: usize = 1 << 10;

// # Queues and messages

/// Maximum length of a queue name.
///
/// Source: API 3.7 (recommended).
pub const QUEUE_NAME_BYTES_MAX: usize = 255;
/// Maximum length of an ordering key.
///
/// The same as for SQS message group ids.
pub const ORDERING_KEY_BYTES_MAX: usize = 128;
/// Maximum size of a message body. The request size limit also applies.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Default maximum size of a request body (`request_bytes_max`).
///
/// Source: API 4.1.
pub const REQUEST_BYTES_DEFAULT: usize = 256 << 10;
/// Maximum size of a native request that submits tasks, unless `request_bytes_max` is set.
///
/// Escaping can triple a payload of the maximum size.
pub const TASK_REQUEST_BYTES_DEFAULT: usize = 4 << 20;
/// Maximum size of an SQS request body, whatever `request_bytes_max` is.
///
/// Escaping can triple a message of the maximum size.
pub const SQS_REQUEST_BYTES_MAX: usize = 4 << 20;
/// Maximum messages per post.
///
/// Bounds the work of one command; IronMQ limits only the request size.
pub const POST_COUNT_MAX: usize = 1000;
/// Maximum messages per reserve or peek, shared by all reserves of a transaction.
///
/// Source: API.
pub const RESERVE_COUNT_MAX: u32 = 100;
/// Maximum total size of the bodies that one reserve, peek or transaction returns. Fewer messages
/// are returned to stay within it; one always fits.
pub const RESERVE_BYTES_MAX: u64 = 1 << 20;
/// Maximum messages per batch delete.
///
/// Source: API.
pub const DELETE_COUNT_MAX: usize = 100;
/// Maximum operations per transaction.
///
/// Ten times an SQS batch.
pub const TRANSACTION_COUNT_MAX: usize = 100;
/// Stored rows that a transaction, or a cascade of alerts, may work on beyond those it names. Each
/// subscriber of a downstream queue counts as a row.
///
/// Keeps a small request from delaying other projects.
pub const WORK_ROWS_MAX: usize = 32_768;
/// Stored bytes that a transaction, or a cascade of alerts, may decode or copy in those rows.
///
/// Keeps a small request from delaying other projects.
pub const WORK_BYTES_MAX: usize = 32 << 20;
/// Maximum messages that one request or transaction moves to a dead-letter queue.
///
/// Source: design 3.
pub const DEAD_LETTER_MOVES_MAX: u32 = 1000;
/// Default reservation timeout.
///
/// Source: API.
pub const MESSAGE_TIMEOUT_DEFAULT: Millis = Millis::from_secs(60);
/// Minimum reservation timeout.
///
/// The official client test suites use 3 s.
pub const MESSAGE_TIMEOUT_MIN: Millis = Millis::from_secs(1);
/// Maximum reservation timeout.
///
/// Source: API.
pub const MESSAGE_TIMEOUT_MAX: Millis = Millis::from_secs(86_400);
/// Default time until a message expires in a queue that is created through the IronMQ API.
///
/// Source: API.
pub const MESSAGE_EXPIRATION_DEFAULT: Millis = Millis::from_secs(604_800);
/// Minimum time until a message expires.
pub const MESSAGE_EXPIRATION_MIN: Millis = Millis::from_secs(1);
/// Maximum time until a message expires.
///
/// Source: API.
pub const MESSAGE_EXPIRATION_MAX: Millis = Millis::from_secs(2_592_000);
/// Message expiration times are rounded up to a multiple of this.
///
/// One row per queue and second replaces one row per message.
pub const EXPIRY_BUCKET: Millis = Millis::from_secs(1);
/// Maximum delay of a post, a release or an automatic retry; and of a task on `/2`.
///
/// Source: API.
pub const DELAY_MAX: Millis = Millis::from_secs(604_800);
/// Maximum wait of a long poll.
///
/// Source: API 4.2.
pub const WAIT_MAX: Millis = Millis::from_secs(30);
/// Default number of reservations before a message is dead-lettered.
///
/// Source: API section 8.
pub const MAX_RESERVATIONS_DEFAULT: u32 = 10;
/// Maximum number of reservations before a message is dead-lettered.
///
/// Source: API section 8.
pub const MAX_RESERVATIONS_MAX: u32 = 1000;
/// Default page size of a queue list.
///
/// Source: API 3.6.
pub const PER_PAGE_DEFAULT: u32 = 30;
/// Maximum page size of a queue list.
///
/// Source: API 3.6.
pub const PER_PAGE_MAX: u32 = 100;

/// Maximum attributes per message.
pub const ATTRIBUTES_MAX: usize = 32;
/// Maximum length of an attribute's name, and of its type, in characters.
///
/// The same as in SQS.
pub const ATTRIBUTE_NAME_CHARS_MAX: usize = 256;
/// Maximum total size of a message's attribute names, types and values. It also counts towards the
/// size of the body.
pub const ATTRIBUTES_BYTES_MAX: usize = 64 << 10;
/// Maximum messages that one redrive request moves.
pub const REDRIVE_COUNT_MAX: usize = 100;
/// Maximum alerts per queue.
///
/// Source: API section 7.
pub const ALERTS_MAX: usize = 5;

// # Priorities, deduplication, tags and move tasks

/// Default priority of a message. Lower numbers are reserved first.
pub const PRIORITY_DEFAULT: u32 = 1024;
/// Maximum time to run of a message, length of a timed pause, and delay of a beanstalkd job.
///
/// beanstalkd's times are 32-bit numbers of seconds.
pub const LONG_TIME_MAX: Millis = Millis::from_secs(4_294_967_295);
/// Maximum queues of one reserve, and so the maximum tubes that a beanstalkd connection watches.
pub const RESERVE_QUEUES_MAX: usize = 256;
/// Maximum messages that one command deletes, releases or buries with a result for each.
pub const CHANGE_COUNT_MAX: usize = 100;
/// Maximum messages that one command kicks.
pub const KICK_COUNT_MAX: u32 = 1000;
/// Time for which a deduplication id or a receive attempt id is remembered.
///
/// The same as in SQS.
pub const DEDUPLICATION_WINDOW: Millis = Millis::from_secs(300);
/// Maximum length of a deduplication id, a message group, a sender id or a receive attempt id.
pub const MESSAGE_LABEL_BYTES_MAX: usize = 128;
/// Maximum length of the SQS system attribute `AWSTraceHeader`.
pub const AWS_TRACE_HEADER_BYTES_MAX: usize = 512;
/// Maximum time from an SQS receive to the end of its visibility timeout.
pub const VISIBILITY_MAX: Millis = Millis::from_secs(43_200);
/// Default reservation timeout of a queue that is created through SQS.
pub const SQS_TIMEOUT_DEFAULT: Millis = Millis::from_secs(30);
/// Default time until a message expires in a queue that is created through SQS.
pub const SQS_EXPIRATION_DEFAULT: Millis = Millis::from_secs(345_600);
/// Longest time until a message expires that SQS can set.
pub const SQS_EXPIRATION_MAX: Millis = Millis::from_secs(1_209_600);
/// Maximum tags per queue.
///
/// The same as in SQS.
pub const TAGS_MAX: usize = 50;
/// Maximum length of a tag's name.
///
/// SQS allows 128 characters.
pub const TAG_NAME_BYTES_MAX: usize = 512;
/// Maximum length of a tag's value.
///
/// SQS allows 256 characters.
pub const TAG_VALUE_BYTES_MAX: usize = 1 << 10;
/// Maximum total size of a queue's SQS attributes that are stored but not enforced, such as
/// `Policy`.
pub const STORED_ATTRIBUTES_BYTES_MAX: usize = 32 << 10;
/// Maximum rate limit of a move task, in messages per second. A task may also have no limit.
///
/// The same as in SQS.
pub const MOVE_PER_SECOND_MAX: u32 = 500;
/// Maximum messages that one step or request of a redrive by source examines.
pub const REDRIVE_EXAMINED_MAX: usize = 500;
/// Move tasks kept per source queue.
pub const MOVE_TASKS_KEPT: usize = 10;

// # Push queues

/// Maximum subscribers per queue.
pub const SUBSCRIBERS_MAX: usize = 100;
/// Maximum total size of the names, URLs and headers of a queue's subscribers.
///
/// Source: API 6.1.
pub const SUBSCRIBERS_BYTES_MAX: usize = 64 << 10;
/// Maximum length of a subscriber's name.
pub const SUBSCRIBER_NAME_BYTES_MAX: usize = 255;
/// Maximum headers per subscriber.
pub const SUBSCRIBER_HEADERS_MAX: usize = 32;
/// Maximum push headers per message.
///
/// Source: API 6.3.
pub const PUSH_HEADERS_MAX: usize = 5;
/// Maximum length of the name of a message's push header.
pub const PUSH_HEADER_NAME_BYTES_MAX: usize = 64;
/// Maximum length of the value of a message's push header.
pub const PUSH_HEADER_VALUE_BYTES_MAX: usize = 1 << 10;
/// Time for which a failed delivery is retried, unless the queue sets `retries`.
pub const PUSH_RETRY_PERIOD: Millis = Millis::from_secs(259_200);
/// Longest wait between those retries, unless the queue sets its own.
pub const PUSH_BACKOFF_MAX_DEFAULT: Millis = Millis::from_secs(3_600);
/// Default retries of a failed delivery in a queue that is created through the IronMQ API.
pub const PUSH_RETRIES_DEFAULT: u32 = 3;
/// Maximum retries of a failed delivery.
pub const PUSH_RETRIES_MAX: u32 = 100;
/// Default wait before a retry.
pub const PUSH_RETRIES_DELAY_DEFAULT: Millis = Millis::from_secs(60);
/// Minimum wait before a retry.
pub const PUSH_RETRIES_DELAY_MIN: Millis = Millis(100);
/// Maximum wait before a retry.
pub const PUSH_RETRIES_DELAY_MAX: Millis = Millis::from_secs(86_400);
/// A longer `Retry-After` is shortened to this.
pub const RETRY_AFTER_MAX: Millis = Millis::from_secs(3_600);
/// Default timeout of one delivery attempt.
///
/// Source: API 6.4.
pub const PUSH_TIMEOUT_DEFAULT: Millis = Millis::from_secs(10);
/// Minimum timeout of one delivery attempt.
pub const PUSH_TIMEOUT_MIN: Millis = Millis(100);
/// Maximum timeout of one delivery attempt.
pub const PUSH_TIMEOUT_MAX: Millis = Millis::from_secs(300);
/// A node's lease on a delivery lasts this much longer than the timeout. After it, another node
/// delivers the message.
pub const PUSH_LEASE_MARGIN: Millis = Millis::from_secs(5);
/// Default requests in flight per subscriber.
pub const PUSH_CONCURRENCY_DEFAULT: u32 = 32;
/// Maximum requests in flight per subscriber.
pub const PUSH_CONCURRENCY_MAX: u32 = 1_000;
/// After this many failures in a row, a subscriber is throttled until its next success.
pub const PUSH_FAILURES_TO_THROTTLE: u32 = 50;
/// Requests in flight to a throttled subscriber.
pub const THROTTLED_CONCURRENCY: u32 = 4;
/// Attempts per second to a throttled subscriber.
pub const THROTTLED_ATTEMPTS: u32 = 20;
/// Maximum stored length of the error of an attempt.
pub const PUSH_DETAIL_BYTES_MAX: usize = 256;
/// Finished messages per queue whose push status is kept.
pub const PUSH_STATUSES_KEPT: u64 = 1_000;
/// How long the push status of a finished message is kept after its last attempt.
pub const PUSH_STATUS_AGE: Millis = Millis::from_secs(604_800);
/// Maximum size of a project's push statuses of finished messages. A lower byte quota lowers it.
pub const PUSH_STATUS_BYTES_MAX: u64 = 4 << 20;
/// Size of the push statuses that a project may keep, however low its byte quota is.
pub const PUSH_STATUS_BYTES_MIN: u64 = 64 << 10;
/// A message in an error queue quotes the failed body only up to this size.
pub const QUOTED_BODY_BYTES_MAX: usize = 512 << 10;
/// Maximum queues or code packages that can be reached from one through subscribers, error queues,
/// alerts or destinations.
///
/// Bounds the search for loops.
pub const DOWNSTREAM_MAX: usize = 500;

// # Applications

/// Maximum applications per project.
pub const APPLICATIONS_MAX: usize = 100;
/// Registrations of workers that an application remembers.
pub const APPLICATION_REGISTRATIONS_MAX: usize = 64;
/// Worker versions that a project keeps.
pub const WORKER_VERSIONS_KEPT: usize = 200;
/// Maximum paused worker versions per project.
pub const WORKER_VERSIONS_PAUSED_MAX: usize = 100;
/// Maximum resources that the applications of a project own together.
pub const APPLICATION_RESOURCES_MAX: usize = 2_000;
/// Maximum time that an application's lock lasts without a renewal.
pub const APPLICATION_LOCK_MAX: Millis = Millis::from_secs(60);
/// Maximum length of an application's environment name, and of its lock's holder.
pub const APPLICATION_TEXT_BYTES_MAX: usize = 255;
/// Maximum length of an application's or schedule's name, a lock id, or a git commit.
pub const IDENTIFIER_BYTES_MAX: usize = 64;
/// Maximum length of the name of a resource that an application owns.
pub const RESOURCE_NAME_BYTES_MAX: usize = 511;

// # Results and routes

/// Maximum size of a task's result.
pub const RESULT_BYTES_MAX: usize = 1 << 20;
/// For old logs: the maximum size of a task's result before cluster version 4.
pub const RESULT_V3_BYTES_MAX: usize = 256 << 10;
/// Maximum length of a result's content type.
pub const CONTENT_TYPE_BYTES_MAX: usize = 255;
/// Maximum total size of the response headers that a worker sets.
pub const RESPONSE_HEADERS_BYTES_MAX: usize = 4 << 10;
/// Default time that an invocation waits for the result.
pub const INVOKE_WAIT_DEFAULT: Millis = Millis::from_secs(30);
/// Maximum time that an invocation waits for the result.
pub const INVOKE_WAIT_MAX: Millis = Millis::from_secs(300);
/// Maximum routes per project.
///
/// They are searched linearly.
pub const ROUTES_MAX: usize = 100;
/// Maximum length of a route's path.
pub const ROUTE_PATH_BYTES_MAX: usize = 255;
/// Maximum size of a route's fixed reply.
pub const ROUTE_REPLY_BYTES_MAX: usize = 4 << 10;
/// Default rate limit of a route, in requests per second and node.
pub const ROUTE_RATE_DEFAULT: u32 = 100;

// # Idempotency keys

/// Maximum length of an idempotency key.
///
/// The same as Stripe's.
pub const RETRY_KEY_BYTES_MAX: usize = 255;
/// Retention of an idempotency key and its result, in log time.
///
/// Source: design 3.
pub const RETRY_KEY_LIFE: Millis = Millis::from_secs(86_400);
/// Prefix of the keys that a client generates for the retries of one call.
pub const GENERATED_KEY_PREFIX: &str = "bessemer-auto:";
/// Retention of a short-lived key: a generated key, or the key of a request that was allowed
/// despite a full quota.
pub const SHORT_KEY_LIFE: Millis = Millis::from_secs(300);
/// Maximum short-lived keys and deduplication ids per project.
///
/// Enough for 100,000 keyed requests per second.
pub const SHORT_KEYS_MAX: u64 = 30_000_000;
/// Maximum stored keys of requests that create or delete projects, for all projects together.
pub const PROJECT_RETRY_KEYS_MAX: u64 = 100_000;

mod work;
pub use work::*;

// # Egress

/// Maximum assigned egress addresses in a cluster.
pub const EGRESS_ADDRESSES_MAX: usize = 256;
/// Maximum projects with egress addresses or destination rules, per Raft group.
pub const EGRESS_PROJECTS_MAX: usize = 256;
/// Maximum destination rules per project.
pub const EGRESS_RULES_MAX: usize = 64;
/// Maximum length of the name of a set of egress addresses.
pub const EGRESS_SET_NAME_BYTES_MAX: usize = 64;
/// Length at which a runner's description of an egress problem is cut.
pub const EGRESS_DETAIL_BYTES_MAX: usize = 400;
/// Time for which a deleted project's remaining tasks stay blocked, at least.
pub const EGRESS_DELETED_AGE: Millis = Millis::from_secs(7_200);
/// Maximum egress addresses that a runner declares.
pub const RUNNER_ADDRESSES_MAX: usize = 64;
/// Maximum projects for which a runner reports denied connections. Its metrics have all.
pub const RUNNER_DENIED_MAX: usize = 256;

// # Runners and pools

/// Maximum length of a runner name.
pub const RUNNER_ID_BYTES_MAX: usize = 64;
/// Maximum slots per runner.
///
/// Bounds the work done when a runner is lost.
pub const RUNNER_SLOTS_MAX: u32 = 1000;
/// Maximum tasks in the shared slots of one runner or worker.
pub const RUNNER_SHARED_TASKS_MAX: u32 = 4000;
/// Maximum tasks that one instance runs at once.
pub const INSTANCE_CONCURRENCY_MAX: u32 = 1000;
/// Maximum pools per runner.
pub const RUNNER_POOLS_MAX: usize = 16;
/// Maximum pools per worker.
pub const WORKER_POOLS_MAX: usize = 256;
/// Maximum stacks that a runner reports.
pub const RUNNER_STACKS_MAX: usize = 256;
/// Maximum length of a stack name.
pub const STACK_NAME_BYTES_MAX: usize = 255;
/// Default runner lease. Without a quorum, a runner stops its tasks after this plus their graces.
pub const RUNNER_LEASE: Millis = Millis::from_secs(10);
/// Minimum runner lease.
///
/// Runners of format 1 always use the default, so no setting is lower.
pub const RUNNER_LEASE_MIN: Millis = RUNNER_LEASE;
/// Maximum runner lease.
pub const RUNNER_LEASE_MAX: Millis = Millis::from_secs(3_600);
/// Time from the end of a lease until the runner's tasks are reassigned. 2 % of the lease beyond
/// the default is added for clock drift.
pub const RUNNER_MARGIN: Millis = Millis::from_secs(2);
/// Interval at which a runner renews its lease.
pub const RUNNER_JOIN_PERIOD: Millis = Millis::from_secs(1);
/// Time after which a lost runner is removed from the list of runners.
pub const RUNNER_AGE: Millis = Millis::from_secs(86_400);
/// Default of the quota `workers_max`, the number of workers (`bessemer worker`) per project.
pub const WORKERS_DEFAULT: u64 = 250;
/// Maximum of the quota `workers_max`.
pub const WORKERS_CEILING: u64 = 2_000;
/// Maximum length of a pool name.
pub const POOL_NAME_BYTES_MAX: usize = 64;
/// Maximum pools with settings.
///
/// They are searched linearly.
pub const POOLS_MAX: u64 = 100;
/// Maximum projects with reserved slots in one pool.
///
/// They are searched linearly.
pub const POOL_PROJECTS_MAX: usize = 100;
/// Minimum start latency objective of a pool.
pub const START_WITHIN_MIN: Millis = Millis(1);
/// Maximum start latency objective of a pool.
pub const START_WITHIN_MAX: Millis = Millis::from_secs(86_400);
/// Minimum memory limit of a task.
///
/// An interpreter does not start with less.
pub const TASK_MEMORY_MIB_MIN: u32 = 16;
/// Maximum memory or disk limit that a pool or a function can set per task.
pub const TASK_MIB_MAX: u32 = 1 << 26;
/// Maximum CPU cores that a task can request.
pub const TASK_CPUS_MAX: u32 = 4096;
/// Maximum volumes that a task mounts.
pub const CODE_VOLUMES_MAX: usize = 16;
/// Maximum kinds of devices that a task requests.
pub const CODE_DEVICE_KINDS_MAX: usize = 8;
/// Maximum entries of a machine's `task_devices`.
pub const RUNNER_DEVICES_MAX: u32 = 64;
/// Maximum entries of a machine's `task_volumes`.
pub const RUNNER_VOLUMES_MAX: usize = 256;
/// Maximum size of the files under an image's `VOLUME`s, which each container gets a copy of.
pub const IMAGE_VOLUME_BYTES_MAX: u64 = 1 << 30;
/// Maximum weight of a project when projects compete for slots.
///
/// The same range as systemd's `CPUWeight`.
pub const SHARE_WEIGHT_MAX: u32 = 10_000;

// # Internal batch sizes

/// Maximum size of the commands batched into one Raft log entry.
///
/// Decision 0002.
pub const ENTRY_BYTES_MAX: usize = 256 << 10;
/// Maximum size of one encoded command.
///
/// A larger one fits neither a peer message nor the smallest log segment.
pub const COMMAND_BYTES_MAX: usize = 6 << 20;
/// Maximum due timers processed per batch. Remaining timers hold log time back.
///
/// Design 3.
pub const TIMERS_PER_BATCH_MAX: usize = 200;
/// Maximum rows of deleted data removed per cleanup command.
///
/// Design 3.
pub const SWEEP_ROWS_MAX: usize = 2000;
/// Maximum delivery attempts reported, and leases granted, per command.
pub const DISPATCH_COUNT_MAX: usize = 256;
/// Maximum tasks assigned, or attempts reported, per command.
pub const PLACES_COUNT_MAX: usize = 100;
/// Maximum messages in one task of a queue worker.
pub const WORKER_BATCH_MAX: u32 = 100;
/// Messages in queue workers' batches after which a command starts or ends no further batch.
pub const BATCHED_MESSAGES_MAX: usize = 1000;
/// Total size of queue triggers' batches after which a command starts no further batch.
pub const BATCHED_BYTES_MAX: usize = 4 << 20;
/// Maximum runs of a cron schedule that are computed in advance.
///
/// A quarter of an hour at one run per minute.
pub const PLAN_SLOTS_MAX: usize = 16;
/// More runs of a cron schedule are computed when fewer than this remain.
pub const PLANNED_MIN: usize = 8;
/// Size of the chunks in which a code package is replicated.
pub const PACKAGE_PART_BYTES: u64 = 256 << 10;
/// Maximum size of the chunks in which a task log is sent.
pub const LOG_PART_BYTES_MAX: usize = 256 << 10;
/// Size of the rows in which a task log is stored.
pub const LOG_ROW_BYTES: usize = 16 << 10;
/// While the task history is over its quota, each finishing task evicts a few old tasks, plus one
/// for each multiple of this size that it adds.
///
/// This bounds the work per command, and keeps the history below twice its default quota.
pub const HISTORY_STEP_BYTES: u64 = 8 << 10;

const _: () = assert!(BODY_BYTES_MAX as u64 <= RESERVE_BYTES_MAX, "any one message can be given");
const _: () = assert!(
    SCHEDULE_GRACE.0 * 2 <= SCHEDULE_EVERY_V3_MIN.0,
    "two slots are never in time together"
);
const _: () = assert!(HISTORY_TASKS_DEFAULT * HISTORY_STEP_BYTES < HISTORY_BYTES_DEFAULT);
