//! The limits of code packages, tasks, task groups and schedules, in the format of `limits.rs`.

use crate::units::Millis;

// # Code packages

/// Maximum code packages per project.
pub const CODES_MAX: u64 = 1_000;
/// Maximum length of a code package name.
pub const CODE_NAME_BYTES_MAX: usize = 255;
/// Revisions kept per code package, not counting those that tasks still need.
pub const REVISIONS_KEPT: u32 = 20;
/// Maximum revisions per code package, including those that tasks still need.
pub const REVISIONS_MAX: u32 = 100;
/// Default of the quota `package_bytes_max`, the size of one code package.
pub const PACKAGE_BYTES_DEFAULT: u64 = 64 << 20;
/// Maximum of the quota `package_bytes_max`.
pub const PACKAGE_BYTES_CEILING: u64 = 256 << 20;
/// Package storage per project, as a multiple of `package_bytes_max` or its default, whichever is
/// larger. Above half of it, old revisions are deleted early.
pub const PACKAGES_PER_QUOTA: u64 = 16;
/// Retention of an uploaded archive that no revision uses.
pub const PACKAGE_WAIT: Millis = Millis::from_secs(3_600);
/// Maximum registry logins per project.
pub const LOGINS_MAX: u64 = 20;
/// Maximum length of a registry name.
pub const REGISTRY_BYTES_MAX: usize = 255;
/// Maximum length of a registry user name.
pub const LOGIN_USER_BYTES_MAX: usize = 255;
/// Maximum size of an encrypted registry password.
///
/// Passwords that cloud providers issue have 2 to 3 KB.
pub const LOGIN_PASSWORD_BYTES_MAX: usize = 8 << 10;

// # Tasks

/// Maximum tasks per request.
pub const TASKS_COUNT_MAX: usize = 1000;
/// Default of the quota `tasks_max`, the number of unfinished tasks per project.
pub const TASKS_DEFAULT: u64 = 10_000_000;
/// Maximum of the quota `tasks_max`.
pub const TASKS_CEILING: u64 = 100_000_000;
/// Default of the quota `task_bytes_max`, the payload size of a project's unfinished tasks.
pub const TASK_BYTES_DEFAULT: u64 = 16 << 30;
/// Maximum of the quota `task_bytes_max`.
pub const TASK_BYTES_CEILING: u64 = 1024 << 30;
/// For old logs: the maximum of unfinished tasks per project below cluster version 5.
pub const TASKS_MAX: u64 = 1_000_000;
/// For old logs: the maximum total payload size of a project's unfinished tasks below cluster version 5.
pub const TASKS_PAYLOAD_BYTES_MAX: u64 = 4 << 30;
/// Maximum size of a task payload.
pub const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Maximum delay of a task, and maximum time from the end of the delay until it expires.
pub const TASK_DELAY_MAX: Millis = Millis::from_secs(31_622_400);
/// Maximum size of a code package's config and environment, each; and of a payload in a schedule
/// or on `/2`.
///
/// Source: ironworker-v2.md 3.1, 4.2.
pub const WORK_TEXT_BYTES_MAX: usize = 64 << 10;
/// Maximum length of a task label.
pub const LABEL_BYTES_MAX: usize = 255;
/// Maximum length of a task's key.
pub const TASK_KEY_BYTES_MAX: usize = 255;
/// Combinations of priority and pool in which one key's tasks compete for slots at once.
pub const TASK_KEY_QUEUES_MAX: usize = 16;
/// Maximum count per period in a rate limit. It counts task starts, or their costs.
pub const START_RATE_COUNT_MAX: u32 = 1_000_000_000;
/// The same in the logs of cluster versions below 6.
pub const START_RATE_COUNT_V5_MAX: u32 = 1_000_000;
/// Maximum period of a rate limit on task starts.
pub const START_RATE_PERIOD_MAX: Millis = Millis::from_secs(86_400);
/// The burst of a rate limit is at most the task starts of this time.
pub const START_BURST_REFILL_MAX: Millis = Millis::from_secs(604_800);
/// Maximum shared limits per project.
pub const SHARED_LIMITS_MAX: usize = 1_000;
/// Maximum functions that use one shared limit.
pub const LIMIT_FUNCTIONS_MAX: usize = 100;
/// Maximum length of the name of a shared limit.
pub const LIMIT_NAME_BYTES_MAX: usize = 64;
/// Default of the quota `key_settings_max`, the number of keys with their own settings per project.
pub const KEY_SETTINGS_DEFAULT: u64 = 100_000;
/// Maximum of the quota `key_settings_max`.
pub const KEY_SETTINGS_CEILING: u64 = 10_000_000;
/// Longest time for which a task can pause its limit or its key.
pub const BACKOFF_MAX: Millis = Millis::from_secs(3_600);
/// Maximum stored length of a task's progress or error message.
pub const TASK_MESSAGE_BYTES_MAX: usize = 1 << 10;
/// Minimum task timeout.
///
/// Source: ironworker-v2.md 4.2.
pub const TASK_TIMEOUT_MIN: Millis = Millis::from_secs(1);
/// Default task timeout of a code package that was uploaded through `/2`.
///
/// Source: ironworker-v2.md 4.2.
pub const TASK_TIMEOUT_DEFAULT: Millis = Millis::from_secs(3_600);
/// Default of the quota `run_time_ms_max`, the maximum task timeout.
pub const RUN_TIME_DEFAULT: Millis = Millis::from_secs(86_400);
/// Maximum of the quota `run_time_ms_max`.
pub const RUN_TIME_CEILING: Millis = Millis::from_secs(604_800);
/// Default of the quota `webhook_bytes_max`, the size of a webhook body.
pub const WEBHOOK_BYTES_DEFAULT: u64 = 1 << 20;
/// Maximum of the quota `webhook_bytes_max`.
///
/// With the code's settings, the largest payload still fits a gRPC message of 4 MiB.
pub const WEBHOOK_BYTES_CEILING: u64 = 3 << 20;
/// Maximum total size of a webhook's header names and values.
pub const WEBHOOK_HEADERS_BYTES_MAX: usize = 64 << 10;
/// Maximum retries of a failed task.
pub const TASK_RETRIES_MAX: u32 = 100;
/// For old logs: the maximum retries of a failed task before cluster version 3.
///
/// Source: ironworker-v2.md 3.1.
pub const TASK_RETRIES_V2_MAX: u32 = 10;
/// First delay of an exponential backoff, if the code package sets none.
pub const BACKOFF_DELAY_DEFAULT: Millis = Millis::from_secs(1);
/// Maximum length of a task's unique value.
pub const UNIQUE_BYTES_MAX: usize = 255;
/// By default, `replace` postpones a task by up to this multiple of its delay.
pub const DEBOUNCE_DELAYS_DEFAULT: u64 = 10;
/// By default, `replace` can postpone a task by at least this.
pub const DEBOUNCE_DEFAULT_MIN: Millis = Millis::from_secs(300);
/// A task fails after this many runners were lost while running it.
///
/// A task that crashes its machine would otherwise crash all of them.
pub const TASK_ATTEMPTS_MAX: u32 = 5;
/// A task fails after this many runners were lost while it was assigned to them, started or not.
///
/// Bounds the stored size of a task.
pub const TASK_HOLDERS_MAX: u32 = 20;
/// A task fails after this many planned stops of its runners, which count towards no other limit.
///
/// Bounds the stored size of a task, and ends one that takes longer than its machines live.
pub const TASK_PLANNED_STOPS_MAX: u32 = 100;
/// First redelivery delay of a message whose task failed, if the code package sets no retry delay.
/// It doubles with each failure.
///
/// A task that fails at once must neither occupy a slot nor use up its reservations during a short
/// outage.
pub const MESSAGE_RETRY_DELAY_MIN: Millis = Millis::from_secs(1);
/// Maximum of that redelivery delay.
pub const MESSAGE_RETRY_DELAY_MAX: Millis = Millis::from_secs(60);
/// Without a dead-letter queue, a message is buried once its trigger has failed for this long.
pub const TRIGGER_RETRY_PERIOD: Millis = Millis::from_secs(259_200);

// # Task logs and history

/// Maximum stored size of a task log. The end of the log is kept.
///
/// ironworker-v2.md section 7 leaves it open.
pub const LOG_BYTES_MAX: usize = 1 << 20;
/// Maximum sustained log rate of one task. Excess output is delayed, and dropped once it is too old
/// to be stored.
pub const LOG_BYTES_PER_SECOND: usize = 64 << 10;
/// Maximum sustained log rate of all tasks on one runner.
pub const RUNNER_LOG_BYTES_PER_SECOND: usize = 4 << 20;
/// Retention of a project's daily task usage, in days.
pub const USAGE_DAYS_KEPT: u64 = 400;
/// Maximum code packages with a usage row of their own, per project and day. Others share one row.
pub const USAGE_CODES_PER_DAY_MAX: u64 = 2_000;
/// Default retention of finished jobs, other than unresolved failures.
pub const HISTORY_AGE: Millis = Millis::from_secs(604_800);
/// Default retention of a job that has failed and was not retried.
pub const HISTORY_FAILURE_AGE: Millis = Millis::from_secs(7_776_000);
/// Tries that the history keeps of one job. Beyond that, the oldest retries are deleted.
pub const JOB_TRIES_KEPT: usize = 101;
/// `once` values that may outlive their jobs in a project, unless `history_tasks_max` is higher.
pub const ONCE_VALUES_MIN: u64 = 1_000_000;
/// Shortest retention that a function can choose.
pub const HISTORY_AGE_MIN: Millis = Millis::from_secs(60);
/// Longest retention that a function can choose.
pub const HISTORY_AGE_MAX: Millis = Millis::from_secs(7_776_000);
/// Unless the quota `history_tasks_max` is set, it is `history_bytes_max` divided by this size.
pub const HISTORY_BYTES_PER_TASK: u64 = 256;
/// Least default of the quota `history_tasks_max`, the number of finished tasks kept per project.
pub const HISTORY_TASKS_DEFAULT: u64 = 100_000;
/// Maximum of the quota `history_tasks_max`.
pub const HISTORY_TASKS_CEILING: u64 = 100_000_000;
/// Default of the quota `history_bytes_max`, the size of the payloads, logs and results of a
/// project's finished tasks.
pub const HISTORY_BYTES_DEFAULT: u64 = 1 << 30;
/// Maximum of the quota `history_bytes_max`.
pub const HISTORY_BYTES_CEILING: u64 = 1024 << 30;

// # Streams

/// Maximum size of one item of a job's stream, as JSON text.
pub const STREAM_ITEM_BYTES_MAX: usize = 64 << 10;
/// Maximum items per append.
pub const STREAM_APPEND_ITEMS_MAX: usize = 1000;
/// Maximum size of the values and step names of one append.
pub const STREAM_APPEND_BYTES_MAX: usize = 1 << 20;
/// Maximum size of a job's items, over all of its tries. Each item also counts its step's name and
/// 4 bytes, and each append 64 bytes. Further items are dropped, and a gap is recorded.
pub const STREAM_BYTES_MAX: u64 = 8 << 20;
/// Maximum size of the streams of a project's unfinished jobs. Those of finished jobs count towards
/// its task history.
pub const STREAMS_BYTES_MAX: u64 = 1 << 30;
/// Progress events that a stream keeps. Each further one replaces the previous one.
pub const STREAM_PROGRESS_KEPT: u32 = 1000;
/// A read of a stream stops after the append that reaches this number of events.
pub const STREAM_PAGE_EVENTS: usize = 1000;
/// A read of a stream stops after the append that reaches this size.
pub const STREAM_PAGE_BYTES: u64 = 1 << 20;
/// Minimum lifetime of a stream's URL.
pub const STREAM_URL_TTL_MIN: Millis = Millis::from_secs(1);
/// Default lifetime of a stream's URL.
pub const STREAM_URL_TTL_DEFAULT: Millis = Millis::from_secs(900);
/// Maximum lifetime of a stream's URL.
pub const STREAM_URL_TTL_MAX: Millis = Millis::from_secs(86_400);

// # Task groups

/// Maximum length of the name of a task group or of a member.
pub const TASK_GROUP_NAME_BYTES_MAX: usize = 255;
/// Maximum number of members of a task group.
pub const TASK_GROUP_MEMBERS_MAX: u64 = 1_000_000;
/// Maximum number of code packages among the members of a task group.
pub const TASK_GROUP_CODES_MAX: u64 = 100;
/// Maximum size of a task group's results and callback payload. Further results are not kept.
pub const TASK_GROUP_BYTES_MAX: u64 = 256 << 20;
/// Default time after which a task group fails unless it is sealed.
pub const TASK_GROUP_SEAL_DEFAULT: Millis = Millis::from_secs(86_400);
/// Minimum time after which a task group fails unless it is sealed.
pub const TASK_GROUP_SEAL_MIN: Millis = Millis::from_secs(1);
/// How long a task group is retained after it, its members and its callback have ended.
pub const TASK_GROUP_AGE: Millis = Millis::from_secs(604_800);
/// Maximum number of a project's active task groups, and separately of its retained ones.
pub const TASK_GROUPS_MAX: u64 = 100_000;
/// Maximum number of members in a project's active task groups, and in its retained ones.
pub const TASK_GROUPS_MEMBERS_MAX: u64 = 2_000_000;
/// Maximum size of a project's active task groups, and of its retained ones.
pub const TASK_GROUPS_BYTES_MAX: u64 = 1 << 30;
/// Default number of members in a page.
pub const TASK_GROUP_PAGE_DEFAULT: u32 = 100;
/// Maximum number of members in a page.
pub const TASK_GROUP_PAGE_MAX: u32 = 1000;
/// A page of members ends once its results have this size.
pub const TASK_GROUP_PAGE_BYTES: usize = 1 << 20;

// # Schedules

/// The quota `schedules_max` of a stored project that names none. A new project gets
/// `SCHEDULES_CEILING`.
///
/// Source: ironworker-v2.md section 5.
pub const SCHEDULES_DEFAULT: u64 = 100;
/// Maximum of the quota `schedules_max`.
pub const SCHEDULES_CEILING: u64 = 10_000;
/// Maximum schedules per request.
pub const SCHEDULES_COUNT_MAX: usize = 100;
/// Minimum interval between two runs of a schedule.
pub const SCHEDULE_EVERY_MIN: Millis = Millis::from_secs(10);
/// Minimum interval of a cron expression; and of any schedule on `/2`.
///
/// Source: ironworker-v2.md section 5.
pub const SCHEDULE_EVERY_V3_MIN: Millis = Millis::from_secs(60);
/// A scheduled run that is later than this, or than half of its interval, counts as missed.
///
/// Longer than an election, and short enough that only one of several due runs is on time.
pub const SCHEDULE_GRACE: Millis = Millis::from_secs(30);
/// Maximum consecutive missed runs that are made up for.
pub const SCHEDULE_CAUGHT_UP_MAX: u32 = 100;
/// Maximum runs that wait for the schedule's previous task to finish.
pub const SCHEDULE_QUEUED_MAX: usize = 16;
/// Maximum length of a cron expression.
pub const CRON_BYTES_MAX: usize = 255;
/// Maximum length of a time zone name.
pub const TIME_ZONE_BYTES_MAX: usize = 64;
/// Default number of upcoming runs in a schedule preview.
pub const PREVIEW_RUNS_DEFAULT: u32 = 5;
/// Maximum number of upcoming runs in a schedule preview.
pub const PREVIEW_RUNS_MAX: u32 = 100;

/// The payload of a successor that travels in the report of its predecessor.
pub const SUCCESSOR_BYTES_MAX: usize = 128 << 10;
