//! Every key of `bessemer.app.toml`, with its type and description.
//!
//! The row of a task setting also declares it for the SDKs and the console (`setting.rs`). The
//! descriptions become the tables of `docs/reference/manifest.md` and `docs/reference/settings.md`.

use bessemer_model::limits::{
    self, DELAY_MAX, INSTANCE_CONCURRENCY_MAX, LONG_TIME_MAX, WORK_TEXT_BYTES_MAX,
};
use bessemer_model::route::RouteKey;
use bessemer_model::security::check_secret_name;
use bessemer_model::work::batch::{BATCH_TASKS_MAX, BATCH_WAIT_MAX};
use bessemer_model::work::schedule::check_name;
use bessemer_model::work::warm::{HANDLER_BYTES_MAX, WARM_MIN_MAX};
use bessemer_model::work::{DeviceRequest, Mount};
use bessemer_model::{Millis, Permission};
use hyper::Uri;
use serde_json::Value;

use super::build::{check_platform, check_python_version};
use super::notifications;
use super::schema::Type::{
    Cores, Count, Duration, Flag, List, Map, Name, OneOf, Parsed, Payload, Rate, Scalar, Table,
    Text,
};
use super::schema::{Key, Type};
use super::setting::{Setting, keys_of};
use super::task_options::{self, OF_SCHEDULE, OF_TRIGGER, OF_WORKER};

pub const CODE_NAME: Type = Name(limits::CODE_NAME_BYTES_MAX);
const QUEUE_NAME: Type = Name(limits::QUEUE_NAME_BYTES_MAX);
const SCHEDULE_NAME: Type = Parsed(|name| check_name(name).map_err(|why| why.to_string()));
const LINE: Type = Name(4096);
const POSITIVE: Type = Count(1, u32::MAX);
const DELAY: Type = Duration(Millis::ZERO, DELAY_MAX);
pub const RETENTION: Type = Duration(limits::HISTORY_AGE_MIN, limits::HISTORY_AGE_MAX);
const LIMIT_NAME: Type = Parsed(bessemer_model::work::shared_limit::check_name);
const PRIORITY: Type = OneOf(&["low", "medium", "high"]);
const SECRET: Type = Parsed(|name| check_secret_name(name).map_err(|why| why.to_string()));

pub static MANIFEST: Type = Table(&[SECTIONS, TOP]);
pub static FUNCTION: Type = Table(&[SETTINGS, PLACEMENT, ENABLED]);
pub static LIMIT: Type = Table(&[SHARED_LIMIT]);

static TOP: &[Key] = &[
    Key(
        "name",
        Parsed(identifier),
        "Identifies the application in the project: up to 64 letters, digits, '.', '_' and '-'.",
    ),
    Key(
        "environments",
        Map(&Parsed(identifier), &Table(&[SECTIONS])),
        "Overrides that --env applies. They can contain any key except name.",
    ),
];

static SECTIONS: &[Key] = &[
    Key("secrets", List(&SECRET), "Secrets that every function and code package gets."),
    Key("package", Table(&[MODULES, PACKAGE]), "The application's files and dependencies."),
    Key(
        "defaults",
        Table(&[SETTINGS, PLACEMENT]),
        "Default settings of every function and code package.",
    ),
    Key("functions", Map(&CODE_NAME, &FUNCTION), "Overrides the settings in a function's source."),
    Key(
        "code",
        Map(&CODE_NAME, &Table(&[CODE, SETTINGS, PLACEMENT, ENABLED])),
        "Programs that do not use an SDK.",
    ),
    Key("limits", Map(&LIMIT_NAME, &LIMIT), "Limits that several functions share."),
    Key("queues", Map(&QUEUE_NAME, &Table(&[QUEUE, ENABLED])), "Queues and their triggers."),
    Key(
        "schedules",
        Map(&SCHEDULE_NAME, &Table(&[SCHEDULE, OF_SCHEDULE, PLACEMENT, ENABLED])),
        "Recurring tasks.",
    ),
    Key(
        "routes",
        Map(&Parsed(route), &Table(&[ROUTE, OF_TRIGGER, PLACEMENT, ENABLED])),
        "Routes, named by method and path, as in \"POST /hooks\".",
    ),
    Key(
        "notifications",
        Map(&notifications::NAME, &Table(&[notifications::KEYS, ENABLED])),
        "Receivers of what needs attention in the project.",
    ),
];

static ENABLED: &[Key] = &[Key("enabled", Flag, "False leaves it out of the application.")];

static SHARED_LIMIT: &[Key] = &[
    Key("max_concurrency", POSITIVE, "Tasks of all of its functions that run at once."),
    Key("key_concurrency", POSITIVE, "Tasks with the same key that run at once."),
    Key("rate", Rate, "Maximum rate of task starts, such as \"100/s\"."),
    Key("burst", POSITIVE, "Tasks that may start at once under the rate."),
    Key("key_rate", Rate, "Maximum rate of starts for tasks with the same key."),
    Key("key_burst", POSITIVE, "Tasks that may start at once under key_rate."),
];

static MODULES: &[Key] = &[Key(
    "modules",
    List(&LINE),
    "Modules that define functions, such as \"shop.tasks\" or \"tasks.mjs\".",
)];

static PACKAGE: &[Key] = &[
    Key("source", LINE, "Directory to pack, relative to the manifest. Default: its own."),
    Key("exclude", List(&LINE), "Files to leave out, as .gitignore patterns."),
    Key("language", OneOf(&["python", "node"]), "Language. Default: inferred from the files."),
    Key("dependencies", LINE, "File that lists the dependencies, or \"none\". Default: detected."),
    Key("platform", Parsed(check_platform), "Platform of the runners, for dependencies."),
    Key("python_version", Parsed(check_python_version), "Python version of the runners."),
    Key("build_from_source", List(&LINE), "Pure-Python dependencies that have no wheel."),
];

static PLACEMENT: &[Key] = &keys_of::<{ PLACEMENT_ROWS.len() }>(PLACEMENT_ROWS);
static SETTINGS: &[Key] = &keys_of::<{ SETTING_ROWS.len() }>(SETTING_ROWS);

/// The task settings that triggers have too.
const PLACEMENT_ROWS: &[Setting] = &[
    Key("pool", Name(limits::POOL_NAME_BYTES_MAX), "Runner pool of the tasks.")
        .api("pool")
        .sdk("Default: the pool `default`.")
        .console("Default pool", "default"),
    Key(
        "timeout",
        Duration(limits::TASK_TIMEOUT_MIN, limits::RUN_TIME_CEILING),
        "Maximum run time of a task.",
    )
    .api("timeout_ms")
    .sdk("Default: the project's maximum, which is initially 24 hours.")
    .console("Default timeout", "Project maximum"),
];

/// The other task settings. Run `./dev fix` after a change.
const SETTING_ROWS: &[Setting] = &[
    Key("retries", Count(0, limits::TASK_RETRIES_MAX), "Retries of a failed task.")
        .api("retries")
        .sdk("Default: only Retry causes a retry.")
        .console("Retries", "On request"),
    Key("retry_delay", DELAY, "Delay before a retry.")
        .api("retry_delay_ms")
        .sdk("Without retry_delay_max, it is fixed. Default: backoff from 1 second to 10 minutes.")
        .console("Retry delay", "1s to 10m"),
    Key("retry_delay_max", DELAY, "The retry delay doubles up to this maximum.")
        .api("retry_delay_max_ms")
        .sdk("Default: 10 minutes, unless retry_delay is set.")
        .console("Back off up to", "Fixed if a delay is set"),
    Key("priority", PRIORITY, "Priority of tasks that specify none.")
        .api("priority")
        .sdk("Default: low.")
        .console("Priority", ""),
    Key(
        "memory_mib",
        Count(limits::TASK_MEMORY_MIB_MIN, limits::TASK_MIB_MAX),
        "Memory per task, in MiB.",
    )
    .api("memory_mib")
    .sdk("Default: the limit of the pool or runner.")
    .console("Memory in MiB", "Runner's limit"),
    Key("cpus", Cores, "CPU cores per task, such as 2 or 0.5.")
        .api("cpus")
        .sdk("Default: it shares the runner's cores.")
        .console("CPU cores", "Shared"),
    Key("disk_mib", Count(1, limits::TASK_MIB_MAX), "Disk per task, in MiB.")
        .api("disk_mib")
        .sdk("Default: the limit of the pool or runner.")
        .console("Disk in MiB", "Runner's limit"),
    Key("shm_mib", Count(1, limits::TASK_MIB_MAX), "Size of a container's /dev/shm, in MiB.")
        .api("shm_mib")
        .sdk("Default: 64.")
        .console("Shared memory in MiB", "64"),
    Key(
        "volumes",
        List(&Parsed(|text| text.parse::<Mount>().map(drop))),
        "Volumes of the runner to mount, such as \"media:/data\" or \"models:/models:ro\".",
    )
    .api("volumes")
    .sdk("Default: none."),
    Key(
        "devices",
        List(&Parsed(|text| text.parse::<DeviceRequest>().map(drop))),
        "Devices that each task has to itself, such as \"gpu=1\".",
    )
    .api("devices")
    .sdk("Default: none."),
    Key("max_concurrency", POSITIVE, "Tasks that run at once.")
        .api("concurrency_max")
        .sdk("They are counted across the cluster. Default: unlimited.")
        .console("Concurrency", "Unlimited"),
    Key("key_concurrency", POSITIVE, "Tasks with the same key that run at once.")
        .api("limits.key_concurrency")
        .sdk("Default: unlimited.")
        .console("Concurrency per key", "Unlimited"),
    Key("rate", Rate, "Maximum rate of task starts, such as \"100/s\".")
        .api("limits.rate")
        .sdk("Default: unlimited.")
        .console("Rate", "Unlimited"),
    Key("burst", POSITIVE, "Tasks that may start at once under the rate.")
        .api("limits.burst")
        .sdk("Default: the starts of a tenth of a second.")
        .console("Burst", "Automatic"),
    Key("key_rate", Rate, "Maximum rate of starts for tasks with the same key.")
        .api("limits.key_rate")
        .sdk("Default: unlimited.")
        .console("Rate per key", "Unlimited"),
    Key("key_burst", POSITIVE, "Tasks that may start at once under key_rate.")
        .api("limits.key_burst")
        .sdk("Default: the starts of a tenth of a second.")
        .console("Burst per key", "Automatic"),
    Key("limit", Type::LimitNames, "Up to 4 shared limits that apply beside the function's own.")
        .api("limits.limit")
        .sdk("Give a Limit or its name, or a list of them. Default: none.")
        .console("Shared limits", "None"),
    Key("max_unfinished", POSITIVE, "Unfinished tasks at which submits are refused.")
        .api("limits.unfinished_max")
        .sdk("Default: only the project's quota applies.")
        .console("Unfinished tasks", "Project's quota"),
    Key("keep_successes", RETENTION, "How long completed and cancelled jobs are kept.")
        .api("limits.keep_successes_ms")
        .sdk("Default: 7 days.")
        .console("Keep successes for", "7d"),
    Key("keep_failures", RETENTION, "How long jobs that failed or timed out are kept.")
        .api("limits.keep_failures_ms")
        .sdk("Default: 90 days.")
        .console("Keep failures for", "90d"),
    Key("warm_min", Count(0, WARM_MIN_MAX), "Instances that each runner keeps ready.")
        .api("warm_min")
        .sdk("Default: 0.")
        .console("Instances kept ready per runner", "0"),
    Key(
        "instance_concurrency",
        Count(1, INSTANCE_CONCURRENCY_MAX),
        "Tasks that one instance runs at once, in one slot and without isolation.",
    )
    .api("instance_concurrency")
    .sdk("Default: 1, or a worker's --threads.")
    .console("Tasks per instance", "1, or a worker's threads"),
    Key("batch", Count(1, BATCH_TASKS_MAX), "Tasks with the same key that one call gets as a list.")
        .api("batch")
        .sdk("The function returns one result for each. Default: one call for each task.")
        .console("Tasks per batch", "No batches"),
    Key(
        "batch_wait",
        Duration(Millis::ZERO, BATCH_WAIT_MAX),
        "How long the oldest task waits for its batch to fill.",
    )
    .api("batch_wait_ms")
    .sdk("Default: 1 second.")
    .console("Wait for a full batch", "1s"),
    Key("lambda_compat", Flag, "A private /tmp, and Lambda's rules for handlers.")
        .api("lambda_compat")
        .console("Private /tmp and Lambda's rules", ""),
    Key("image", LINE, "Container image.").api("image"),
    Key("stack", Name(limits::STACK_NAME_BYTES_MAX), "Stack that provides the root or image.")
        .api("stack"),
    Key("reuse", Flag, "Reuse a container for successive tasks.")
        .api("reuse")
        .console("Reuse a container for consecutive tasks", ""),
    Key("writable_root", Flag, "Let tasks write to the root file system of their container.")
        .api("writable_root"),
    Key("config", Payload(WORK_TEXT_BYTES_MAX), "Contents of $CONFIG_FILE.").api("config"),
    Key("env", Map(&Parsed(variable), &Scalar), "Environment variables.").api("env"),
    Key("secrets", List(&SECRET), "Secrets that tasks get as environment variables.")
        .api("secrets")
        .sdk("Give their names. They add to the manifest's."),
    Key(
        "allow",
        List(&Parsed(|text| text.parse::<Permission>().map(drop))),
        "Permissions of the tasks' tokens, such as \"post:results\".",
    )
    .api("allow")
    .sdk("They add to those that the application has."),
    Key("on_success", Parsed(destination), "\"code:NAME\" or \"queue:NAME\" gets each result.")
        .api("on_success"),
    Key("on_failure", Parsed(destination), "\"code:NAME\" or \"queue:NAME\" gets failed payloads.")
        .api("on_failure"),
    Key("on_cancel", Parsed(destination), "\"code:NAME\" or \"queue:NAME\" gets cancelled jobs.")
        .api("on_cancel"),
    Key("aliases", List(&CODE_NAME), "Former names of the function, whose jobs it still runs.")
        .api("aliases")
        .sdk("Give up to 8. Default: none."),
    Key("on_abort", CODE_NAME, "Function that is notified of tasks that end without a result.")
        .api("on_abort")
        .sdk("Give its name. It gets timeouts, crashes, losses, cancellations and expiries.")
        .console("On abort", "No function"),
    Key("at_most_once", Flag, "A task that is lost after its start fails, and does not run again.")
        .api("at_most_once")
        .sdk("Default: it runs again.")
        .console("Fail a lost task instead of running it again", ""),
    Key(
        "disconnect_grace",
        Duration(Millis::ZERO, bessemer_model::work::grace::GRACE_MAX),
        "How long a task keeps running while its worker cannot reach the cluster.",
    )
    .api("disconnect_grace_ms")
    .sdk("A dead worker's task reruns that much later. Default: the time that the task has run, from 1 to 10 minutes.")
    .console("Disconnect grace", "1 to 10 minutes"),
    Key(
        "revision",
        OneOf(&["latest", "pinned"]),
        "With pinned, a task runs the revision that was the newest when it was submitted.",
    )
    .api("revision_policy")
    .sdk("Default: latest, the newest when it starts.")
    .console("Revision of waiting tasks", ""),
];

static CODE: &[Key] = &[
    Key("command", Text(WORK_TEXT_BYTES_MAX), "Shell command to run."),
    Key("file", LINE, "File of the package to run."),
    Key("handler", Name(HANDLER_BYTES_MAX), "Lambda handler to call, as \"module.function\"."),
    Key(
        "warm",
        Flag,
        "The program is a client of the Lambda Runtime API, and stays alive between tasks.",
    ),
    Key("runtime", LINE, "Runtime of the file or handler. Default: inferred."),
    Key("package", Table(&[PACKAGE]), "Its own files, instead of the application's."),
];

static QUEUE: &[Key] = &[
    Key(
        "type",
        OneOf(&["pull", "unicast", "multicast"]),
        "Type of the queue. Default: multicast if it has subscribers, and otherwise pull.",
    ),
    Key(
        "message_timeout",
        Duration(limits::MESSAGE_TIMEOUT_MIN, limits::MESSAGE_TIMEOUT_MAX),
        "Reservation timeout.",
    ),
    Key(
        "message_expiration",
        Duration(limits::MESSAGE_EXPIRATION_MIN, limits::MESSAGE_EXPIRATION_MAX),
        "Message retention. Default: messages do not expire.",
    ),
    Key("never_expire", Flag, "Messages never expire. Default for a new queue."),
    Key("delay", DELAY, "Delay of messages that have none of their own."),
    Key(
        "message_bytes_max",
        Count(1, limits::BODY_BYTES_MAX as u32),
        "Maximum message size in bytes.",
    ),
    Key("fifo", Flag, "Every message needs an ordering key."),
    Key("content_based_deduplication", Flag, "A FIFO queue deduplicates messages by their body."),
    Key(
        "deduplication_scope",
        OneOf(&["queue", "ordering_key"]),
        "Where a FIFO queue looks for duplicates. Default: queue.",
    ),
    Key("rotate_returned", Flag, "A returned message goes behind the ready ones."),
    Key("dead_letter", Table(&[DEAD_LETTER]), "Moves messages that were reserved too often."),
    Key("worker", Table(&[WORKER, OF_WORKER, PLACEMENT]), "Runs a task for each message or batch."),
    Key("push", Table(&[PUSH]), "Settings of deliveries to subscribers."),
    Key(
        "subscribers",
        Map(&Parsed(identifier), &Table(&[SUBSCRIBER, OF_TRIGGER, ENABLED])),
        "Subscribers of a push queue, by name.",
    ),
];

static DEAD_LETTER: &[Key] = &[
    Key("queue", QUEUE_NAME, "The dead-letter queue."),
    Key("max_reservations", Count(1, limits::MAX_RESERVATIONS_MAX), "Reservations before a move."),
];

static WORKER: &[Key] = &[
    Key("code", CODE_NAME, "Function or code package to run."),
    Key("batch", Count(1, limits::WORKER_BATCH_MAX), "Messages per task."),
];

static PUSH: &[Key] = &[
    Key(
        "retries",
        Count(0, limits::PUSH_RETRIES_MAX),
        "Retries of a failed delivery. Default: it is retried for three days.",
    ),
    Key(
        "retry_delay",
        Duration(limits::PUSH_RETRIES_DELAY_MIN, limits::PUSH_RETRIES_DELAY_MAX),
        "Delay before a retry.",
    ),
    Key(
        "retry_delay_max",
        Duration(Millis::ZERO, limits::PUSH_RETRIES_DELAY_MAX),
        "The retry delay doubles up to this maximum.",
    ),
    Key("honor_retry_after", Flag, "A Retry-After header may lengthen the delay."),
    Key(
        "timeout",
        Duration(limits::PUSH_TIMEOUT_MIN, limits::PUSH_TIMEOUT_MAX),
        "Timeout of each attempt.",
    ),
    Key("error_queue", QUEUE_NAME, "Gets a report of each message whose last retry failed."),
    Key("keep_failed", Flag, "Failed messages stay for a redrive. Default for a new queue."),
];

static SUBSCRIBER: &[Key] = &[
    Key("url", Parsed(url), "URL that gets each message."),
    Key("code", CODE_NAME, "Function or code package that gets each message."),
    Key("queue", QUEUE_NAME, "Queue that gets each message."),
    Key("headers", Map(&LINE, &Scalar), "Headers of each request."),
    Key("concurrency", Count(1, limits::PUSH_CONCURRENCY_MAX), "Requests in flight."),
    Key("rate_per_s", Count(0, u32::MAX), "Attempts per second. 0 disables the limit."),
    Key("signing_secret", SECRET, "Secret that signs each request."),
    Key("delivered_on_202", Flag, "If false, a 202 response needs a later acknowledgement."),
];

static SCHEDULE: &[Key] = &[
    Key("code", CODE_NAME, "Function or code package to run."),
    Key("cron", Text(limits::CRON_BYTES_MAX), "Cron expression, such as \"30 3 * * mon-fri\"."),
    Key("time_zone", Name(limits::TIME_ZONE_BYTES_MAX), "Time zone of cron. Default: UTC."),
    Key("every", Duration(limits::SCHEDULE_EVERY_MIN, LONG_TIME_MAX), "Interval between runs."),
    Key("payload", Payload(WORK_TEXT_BYTES_MAX), "Payload of the tasks."),
    Key(
        "overlap",
        OneOf(&["allow", "skip", "replace", "queue"]),
        "What happens if a run is due while the previous task has not finished.",
    ),
    Key("catch_up", OneOf(&["one", "never", "all"]), "What happens to missed runs."),
];

static ROUTE: &[Key] = &[
    Key("code", CODE_NAME, "Function or code package that handles a request."),
    Key("queue", QUEUE_NAME, "Queue that gets each request."),
    Key(
        "auth",
        OneOf(&["token", "github", "slack", "stripe", "standard_webhooks"]),
        "How requests are authenticated. Default: token.",
    ),
    Key("secret", SECRET, "Secret that holds the signing key."),
    Key(
        "wait",
        Duration(Millis::ZERO, limits::INVOKE_WAIT_MAX),
        "How long the route waits for the task's result.",
    ),
    Key("reply", Payload(limits::ROUTE_REPLY_BYTES_MAX), "Response when the wait ends."),
    Key("reply_content_type", LINE, "Content type of the reply."),
    Key(
        "event_format",
        OneOf(&["http_api", "function_url"]),
        "AWS rules for a handler's event and response.",
    ),
    Key("rate_per_s", Count(0, u32::MAX), "Requests per second and node. 0 disables the limit."),
    Key("dedupe_header", Parsed(dedupe_header), "Header that identifies repeats; empty for none."),
];

pub fn settings() -> impl Iterator<Item = &'static Setting> {
    SETTING_ROWS.iter().chain(PLACEMENT_ROWS)
}

/// The settings of a function and the options of a task, one per line, for `sdk/generate`. They are
/// the members of a JSON object.
pub fn settings_json() -> String {
    let rows: Vec<String> = settings().map(|setting| setting.to_json().to_string()).collect();
    format!("\"settings\":[\n{}\n],\"options\":{}", rows.join(",\n"), task_options::to_json())
}

pub fn json_schema() -> Value {
    let mut schema = MANIFEST.schema("#", &mut Vec::new());
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = crate::manifest::MANIFEST.into();
    schema["required"] = vec!["name"].into();
    schema
}

fn expect(is_valid: bool, what: &str) -> Result<(), String> {
    if is_valid { Ok(()) } else { Err(format!("expected {what}")) }
}

pub fn identifier(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= 64
        && name.starts_with(|char: char| char.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    expect(is_valid, "up to 64 letters, digits, '.', '_' and '-', starting with a letter or digit")
}

fn variable(name: &str) -> Result<(), String> {
    expect(!name.is_empty() && !name.contains(['=', '\0']), "a variable name such as LOG_LEVEL")
}

fn dedupe_header(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= limits::PUSH_HEADER_NAME_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    expect(is_valid, "a header name such as X-Delivery-Id")
}

fn destination(text: &str) -> Result<(), String> {
    match text.split_once(':') {
        Some(("code", name)) => CODE_NAME.convert(&name.into()).map(drop),
        Some(("queue", name)) => QUEUE_NAME.convert(&name.into()).map(drop),
        _ => Err("expected \"code:NAME\" or \"queue:NAME\"".into()),
    }
}

fn route(name: &str) -> Result<(), String> {
    let (method, path) = name.split_once(' ').ok_or("expected \"METHOD /path\"")?;
    RouteKey { path: path.into(), method: method.into() }.check().map_err(|why| why.to_string())
}

fn url(text: &str) -> Result<(), String> {
    let is_valid = text.parse::<Uri>().is_ok_and(|uri| {
        let host = uri.host().unwrap_or_default();
        let has_port = uri.authority().is_some_and(|it| !it.as_str().ends_with(host));
        matches!(uri.scheme_str(), Some("http" | "https"))
            && !host.is_empty()
            && (!has_port || uri.port_u16().is_some_and(|port| port > 0))
    });
    let what = "an http:// or https:// URL in ASCII; within the project, set code or queue instead";
    expect(is_valid && text.is_ascii(), what)
}
