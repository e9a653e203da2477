//! Every public bound, with its source. "API" is ironmq-v3.md section 9.

use crate::units::Millis;

/// Longest queue name, in bytes. Source: API 3.7 (recommended).
pub const QUEUE_NAME_BYTES_MAX: usize = 255;
/// Longest project id, in bytes: ours; minted ids have 24.
pub const PROJECT_ID_BYTES_MAX: usize = 64;
/// Longest ordering key, in bytes: ours, as SQS message group ids.
pub const ORDERING_KEY_BYTES_MAX: usize = 128;
/// Longest token id, in bytes: ours; minted ids have 16.
pub const TOKEN_ID_BYTES_MAX: usize = 64;
/// Longest name of a project or a token, in bytes: ours.
pub const TOKEN_NAME_BYTES_MAX: usize = 255;
pub const PROJECT_NAME_BYTES_MAX: usize = 255;
/// Longest idempotency key, in bytes: ours, as Stripe's.
pub const RETRY_KEY_BYTES_MAX: usize = 255;
/// Largest body of one message, in bytes: bounded by the request size, hard limit of an entry.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Messages per post: ours; bounds the work of one command (the API names the request size alone).
pub const POST_COUNT_MAX: usize = 1000;
/// Reservations, and messages peeked, per request; the reserves of a transaction share it.
/// Source: API.
pub const RESERVE_COUNT_MAX: u32 = 100;
/// Bytes of bodies one reserve, one peek, or all reserves of a transaction hand out: ours. A reserve
/// gives fewer messages rather than more bytes, and there is always room for one.
pub const RESERVE_BYTES_MAX: u64 = 1 << 20;
const _: () = assert!(BODY_BYTES_MAX as u64 <= RESERVE_BYTES_MAX, "any one message can be given");
/// Ids per batch delete. Source: API.
pub const DELETE_COUNT_MAX: usize = 100;
/// Commands per transaction: ours, as SQS batches times ten.
pub const TRANSACTION_COUNT_MAX: usize = 100;
/// Messages one request may move to a dead-letter queue; the reserves of a transaction share it.
/// Source: design 3.
pub const DEAD_LETTER_MOVES_MAX: u32 = 1000;
/// Default and largest reservation time. Source: API; least is 1 s (official suites use 3 s).
pub const MESSAGE_TIMEOUT_DEFAULT: Millis = Millis::from_secs(60);
pub const MESSAGE_TIMEOUT_MIN: Millis = Millis::from_secs(1);
pub const MESSAGE_TIMEOUT_MAX: Millis = Millis::from_secs(86_400);
/// Default and largest life of a message. Source: API; least is 1 s.
pub const MESSAGE_EXPIRATION_DEFAULT: Millis = Millis::from_secs(604_800);
pub const MESSAGE_EXPIRATION_MIN: Millis = Millis::from_secs(1);
pub const MESSAGE_EXPIRATION_MAX: Millis = Millis::from_secs(2_592_000);
/// Longest delay of a post or a release. Source: API.
pub const DELAY_MAX: Millis = Millis::from_secs(604_800);
/// Longest long poll. Source: API 4.2.
pub const WAIT_MAX: Millis = Millis::from_secs(30);
/// Reservations before a message is dead. Source: API section 8.
pub const MAX_RESERVATIONS_DEFAULT: u32 = 10;
pub const MAX_RESERVATIONS_MAX: u32 = 1000;
/// Queues listed per page. Source: API 3.6.
pub const PER_PAGE_DEFAULT: u32 = 30;
pub const PER_PAGE_MAX: u32 = 100;
/// How long the outcome of a keyed request is kept, in log time. Source: design 3.
pub const RETRY_KEY_LIFE: Millis = Millis::from_secs(86_400);
/// Outcomes of keyed creations and deletions of projects that are kept, over all projects: ours.
pub const PROJECT_RETRY_KEYS_MAX: u64 = 100_000;
/// Due timers settled by one batch at most; what is left holds the batch's time back. Design 3.
pub const TIMERS_PER_BATCH_MAX: usize = 200;
/// Rows of ended stores removed by one `Sweep` at most. Design 3.
pub const SWEEP_ROWS_MAX: usize = 2000;
/// Bytes of commands in one log entry at most. Decision 0002.
pub const ENTRY_BYTES_MAX: usize = 256 << 10;
/// Bytes of one encoded command at most: a larger one fits neither a message between nodes nor the
/// smallest segment of the log.
pub const COMMAND_BYTES_MAX: usize = 6 << 20;
/// Default request size of the doors, in bytes. Source: API 4.1.
pub const REQUEST_BYTES_DEFAULT: usize = 256 << 10;
/// Longest payload of a task, config of a code, and environment of one, in bytes.
/// Source: ironworker-v2.md 3.1, 4.2.
pub const WORK_TEXT_BYTES_MAX: usize = 64 << 10;
/// Longest name of a code, and label of a task, in bytes: ours, as of queues.
pub const CODE_NAME_BYTES_MAX: usize = 255;
pub const LABEL_BYTES_MAX: usize = 255;
/// Longest name of a pool and of a runner, in bytes: ours.
pub const POOL_NAME_BYTES_MAX: usize = 64;
pub const RUNNER_ID_BYTES_MAX: usize = 64;
/// Bytes kept of what a task says of itself, or of its errors: ours.
pub const TASK_MESSAGE_BYTES_MAX: usize = 1 << 10;
/// Shortest and longest time a task may run. Source: ironworker-v2.md 4.2.
pub const TASK_TIMEOUT_MIN: Millis = Millis::from_secs(1);
pub const TASK_TIMEOUT_MAX: Millis = Millis::from_secs(3_600);
/// Times a failed task is run again. Source: ironworker-v2.md 3.1.
pub const TASK_RETRIES_MAX: u32 = 10;
/// A runner that has not joined for so long stops its tasks; so long after that it is lost, and they run
/// elsewhere. It joins this often. Design 6.
pub const RUNNER_LEASE: Millis = Millis::from_secs(10);
pub const RUNNER_MARGIN: Millis = Millis::from_secs(2);
pub const RUNNER_JOIN_PERIOD: Millis = Millis::from_secs(1);
/// A lost runner is forgotten after so long: ours. Machines come and go.
pub const RUNNER_AGE: Millis = Millis::from_secs(86_400);
/// A message whose task failed comes back after the code's retry delay. Where that is none, after the first
/// of these, then after twice as long each time, up to the second: ours, so that what fails at once neither
/// takes a slot for itself nor dies within a moment's trouble.
pub const MESSAGE_RETRY_DELAY_MIN: Millis = Millis::from_secs(1);
pub const MESSAGE_RETRY_DELAY_MAX: Millis = Millis::from_secs(60);
/// Runners that may be lost under one task that they had begun, before it fails: ours. A task that takes its machine
/// with it would take all of them.
pub const TASK_ATTEMPTS_MAX: u32 = 5;
/// The same, with those that had not begun it: ours. It bounds what is kept of a task.
pub const TASK_HOLDERS_MAX: u32 = 20;
/// Least time between two slots of a schedule. Source: ironworker-v2.md section 5.
pub const SCHEDULE_EVERY_MIN: Millis = Millis::from_secs(60);
/// A slot that comes later than this was missed: ours. Longer than an election takes, and so short that of
/// slots that come together one at most is in time.
pub const SCHEDULE_GRACE: Millis = Millis::from_secs(30);
const _: () =
    assert!(SCHEDULE_GRACE.0 < SCHEDULE_EVERY_MIN.0, "two slots are never in time together");
/// Missed slots in a row that are made up for where all are, and slots that wait for the task before: ours.
pub const SCHEDULE_CAUGHT_UP_MAX: u32 = 100;
pub const SCHEDULE_QUEUED_MAX: usize = 16;
/// Slots of a cron expression that are planned at once, and below which the next are: ours. A quarter of an
/// hour of a slot a minute.
pub const PLAN_SLOTS_MAX: usize = 16;
pub const PLANNED_MIN: usize = 8;
/// Longest cron expression, and longest name of a time zone, in bytes: ours.
pub const CRON_BYTES_MAX: usize = 255;
pub const TIME_ZONE_BYTES_MAX: usize = 64;
/// Bytes of one package of code, of all packages of a project, and of the parts in which a package
/// travels: design 4. One that no code takes is kept for so long.
pub const PACKAGE_BYTES_MAX: u64 = 64 << 20;
pub const PACKAGES_BYTES_MAX: u64 = 1 << 30;
pub const PACKAGE_PART_BYTES: u64 = 256 << 10;
pub const PACKAGE_WAIT: Millis = Millis::from_secs(3_600);
/// Bytes that are kept of a task's log, its end: ours (ironworker-v2.md section 7 leaves it open). It
/// travels in parts of at most so many bytes, and is kept in rows of so many.
pub const LOG_BYTES_MAX: usize = 1 << 20;
pub const LOG_PART_BYTES_MAX: usize = 256 << 10;
pub const LOG_ROW_BYTES: usize = 16 << 10;
/// Bytes of its log that a running task may tell in a second, in the long run; and all tasks of one
/// runner: ours. What is more waits, and is skipped when it is too old to be kept.
pub const LOG_BYTES_PER_SECOND: usize = 64 << 10;
pub const RUNNER_LOG_BYTES_PER_SECOND: usize = 4 << 20;
/// Tasks and schedules per request: ours, as messages per post.
pub const TASKS_COUNT_MAX: usize = 1000;
pub const SCHEDULES_COUNT_MAX: usize = 100;
/// Tasks placed, and attempts reported, by one command at most: ours.
pub const PLACES_COUNT_MAX: usize = 100;
/// Slots of one runner: ours; bounds what is done when it is lost.
pub const RUNNER_SLOTS_MAX: u32 = 1000;
/// Pools one runner serves: ours.
pub const RUNNER_POOLS_MAX: usize = 16;
/// Pools with settings, and projects with slots of their own in one of them: ours; both are looked through.
pub const POOLS_MAX: u64 = 100;
pub const POOL_PROJECTS_MAX: usize = 100;
/// How soon the tasks of a pool can be asked to begin: ours.
pub const START_WITHIN_MIN: Millis = Millis(1);
pub const START_WITHIN_MAX: Millis = Millis::from_secs(86_400);
/// Least memory that tasks can be held to, in MiB: an interpreter does not even start with less.
pub const TASK_MEMORY_MIB_MIN: u32 = 16;
/// Most memory, and most disk, that a pool can give each task, in MiB: ours, 64 TiB.
pub const TASK_MIB_MAX: u32 = 1 << 26;
/// Weight of a project among those that compete for slots: as systemd's `CPUWeight`.
pub const SHARE_WEIGHT_MAX: u32 = 10_000;
/// Registries for which a project has a name and a password; longest names of both, in bytes, and longest sealed
/// password: ours. Passwords that clouds give out have 2 to 3 KB.
pub const LOGINS_MAX: u64 = 20;
pub const REGISTRY_BYTES_MAX: usize = 255;
pub const LOGIN_USER_BYTES_MAX: usize = 255;
pub const LOGIN_PASSWORD_BYTES_MAX: usize = 8 << 10;
/// Codes, schedules (ironworker-v2.md section 5) and tasks without an end of one project.
pub const CODES_MAX: u64 = 1_000;
pub const SCHEDULES_MAX: u64 = 100;
pub const TASKS_MAX: u64 = 1_000_000;
/// Bytes of what the latter are given: ours.
pub const TASKS_PAYLOAD_BYTES_MAX: u64 = 4 << 30;
/// Revisions of a code that are kept, beside those that tasks still need; and with them: ours. Fewer while the
/// packages of the project take more than so many bytes.
pub const REVISIONS_KEPT: u32 = 20;
pub const REVISIONS_MAX: u32 = 100;
pub const REVISIONS_BYTES: u64 = PACKAGES_BYTES_MAX / 2;
/// How long, how many, and with how many bytes of payloads and logs, ended tasks of a project are kept:
/// ours.
pub const HISTORY_AGE: Millis = Millis::from_secs(604_800);
pub const HISTORY_TASKS_MAX: u64 = 100_000;
pub const HISTORY_BYTES_MAX: u64 = 1 << 30;
/// A task that ends takes one of the oldest with it, and one more for each so many bytes it adds, while
/// there are too many: so none has much to do, and the bytes are never above twice what they may be.
pub const HISTORY_STEP_BYTES: u64 = 8 << 10;
const _: () = assert!(HISTORY_TASKS_MAX * HISTORY_STEP_BYTES < HISTORY_BYTES_MAX);
/// Subject of a queue's position in time: expiry is rounded up to this. One bucket row per
/// queue and second, instead of one row per message.
pub const EXPIRY_BUCKET: Millis = Millis::from_secs(1);
