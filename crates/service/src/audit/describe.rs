//! Which commands are administrative changes, and how the audit log describes them.
//!
//! Invariant: no description contains a secret, a payload, a command line, or the value of an
//! environment variable.

use std::collections::BTreeSet;
use std::fmt::Display;

use bessemer_model::alert::AlertsPatch;
use bessemer_model::egress::{Action, EgressRules, Protocol};
use bessemer_model::push::{Destination, PushPatch, SubscribersPatch};
use bessemer_model::route::{Route, RouteAuth, RouteTarget};
use bessemer_model::work::task_group::TaskGroupCommand;
use bessemer_model::work::{
    CodeSettings, LimitCommand, LimitScope, LimitsPatch, PolicyPatch, Upload,
};
use bessemer_model::{
    AuditClass, Command, DeadLetterPatch, EgressCommand, QueuePatch, QuotaPatch, RoutingCommand,
    SecurityCommand, TokenRecord, WorkCommand, WorkerPatch,
};

use crate::caller::role_name;

/// An administrative change, without who made it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Change {
    pub class: AuditClass,
    /// The name of the native operation.
    pub action: &'static str,
    pub target: String,
    pub detail: String,
}

impl Change {
    pub fn new(class: AuditClass, action: &'static str, target: impl Display) -> Change {
        Change { class, action, target: target.to_string(), detail: String::new() }
    }

    /// Adds `name=value` to the detail, if there is a value.
    pub fn with(mut self, name: &str, value: Option<impl Display>) -> Change {
        if let Some(value) = value {
            let separator = if self.detail.is_empty() { "" } else { " " };
            self.detail += &format!("{separator}{name}={value}");
        }
        self
    }

    pub fn with_list<T: Display>(self, name: &str, items: impl IntoIterator<Item = T>) -> Change {
        let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
        self.with(name, (!items.is_empty()).then(|| items.join(",")))
    }
}

/// Empty for the use of queues and tasks. What spans all groups is described by its use case.
pub(crate) fn changes(command: &Command) -> Vec<Change> {
    use AuditClass::{Cluster, Credentials, Resources};
    vec![match command {
        Command::Transaction { commands } => return commands.iter().flat_map(changes).collect(),
        Command::Work(command) => return work(command),
        Command::CreateProject { name, .. } => Change::new(Cluster, "create_project", name),
        Command::UpdateQuota { patch } => quota(patch),
        Command::DeleteProject => Change::new(Cluster, "delete_project", ""),
        Command::CreateToken { token } => granted("create_token", token),
        Command::RevokeToken { id } if id.is_access_key() => {
            Change::new(Credentials, "revoke_access_key", id)
        }
        Command::RevokeToken { id } => Change::new(Credentials, "revoke_token", token_id(id)),
        Command::PutQueue { queue, patch } => {
            settings(Change::new(Resources, "put_queue", queue), patch)
        }
        Command::DeleteQueue { queue } => Change::new(Resources, "delete_queue", queue),
        Command::ClearQueue { queue } => Change::new(Resources, "clear", queue),
        Command::Queue(command) => return super::queues::changes(command),
        Command::Egress(command) => match command {
            EgressCommand::SetRules { rules } => egress_rules(rules),
            EgressCommand::Assign { .. }
            | EgressCommand::Release { .. }
            | EgressCommand::SetSource { .. }
            | EgressCommand::SetMoves(_)
            | EgressCommand::Verify => return Vec::new(),
        },
        Command::Routing(command) => match command {
            RoutingCommand::PutRoute(new) => route(new),
            RoutingCommand::DeleteRoute(key) => Change::new(Resources, "delete_route", key),
            RoutingCommand::Notify { name, action } => {
                return Vec::from_iter(crate::notify::describe(name, action));
            }
            RoutingCommand::StartMove { queue, target, per_second, mode } => {
                Change::new(Resources, "start_move", queue)
                    .with("source", mode.origin())
                    .with("to", target.as_ref())
                    .with("per_second", *per_second)
            }
            RoutingCommand::CancelMove { queue, id } => {
                Change::new(Resources, "cancel_move", queue).with("id", Some(id))
            }
            RoutingCommand::Redrive { queue, moves } => {
                Change::new(AuditClass::Bulk, "redrive", queue)
                    .with("count", Some(moves.len()))
                    .with("first", moves.first().map(|(id, _)| id))
                    .with_list("to", moves.iter().map(|(_, to)| to).collect::<BTreeSet<_>>())
            }
            RoutingCommand::Dispatch(_) | RoutingCommand::StepMove { .. } => return Vec::new(),
        },
        Command::Security(command) => match command {
            SecurityCommand::PutSecret { name, .. } => Change::new(Resources, "put_secret", name),
            SecurityCommand::DeleteSecret { name } => Change::new(Resources, "delete_secret", name),
            SecurityCommand::CreateAccessKey { key } => granted("create_access_key", &key.token),
            SecurityCommand::CreateOperator { token } => {
                created(Cluster, "create_operator_token", token)
            }
            SecurityCommand::RevokeOperator { id } => {
                Change::new(Cluster, "revoke_operator_token", token_id(id))
            }
            // `sign_ins.rs` describes a person's own sign-in and sign-out.
            SecurityCommand::SignOut { subject, .. } => {
                Change::new(Cluster, "end_sign_ins", subject)
            }
            SecurityCommand::ActivateKey { .. }
            | SecurityCommand::SignIn { .. }
            | SecurityCommand::Reencrypt { .. }
            | SecurityCommand::RecordActivity { .. }
            | SecurityCommand::Record => return Vec::new(),
        },
        Command::InitGroup { .. }
        | Command::Tick
        | Command::Sweep
        | Command::Cluster(_)
        | Command::PostMessages { .. }
        | Command::ReserveMessages { .. }
        | Command::AckMessage { .. }
        | Command::AckMessages { .. }
        | Command::TouchMessage { .. }
        | Command::ExtendMessage { .. }
        | Command::ReleaseMessage { .. }
        | Command::UndoReserve { .. } => return Vec::new(),
    }]
}

fn work(command: &WorkCommand) -> Vec<Change> {
    use AuditClass::{Cluster, Resources};
    let either = |paused: &bool, pause, resume| if *paused { pause } else { resume };
    vec![match command {
        WorkCommand::PutCode { name, settings, upload } => {
            code(Change::new(Resources, "put_code", name), settings, upload)
        }
        WorkCommand::PauseCode { code, paused } => {
            Change::new(Resources, either(paused, "pause_code", "resume_code"), code)
        }
        WorkCommand::SetCodeLimits { code, patch, policy: own } => {
            policy(limits(Change::new(Resources, "set_code_limits", code), patch), own)
        }
        WorkCommand::Limit(command) => return Vec::from_iter(shared_limit(command)),
        WorkCommand::MoveWaitingTasks { code } => {
            Change::new(Resources, "move_waiting_tasks", code)
        }
        WorkCommand::DeleteCode { code } => Change::new(Resources, "delete_code", code),
        WorkCommand::UpdateApplication(update)
            if update.deployment.as_ref().is_some_and(|it| it.restored > 0 && it.complete) =>
        {
            Change::new(Resources, "rollback_application", &update.name)
                .with("to", update.deployment.as_ref().map(|report| report.restored))
        }
        // A deploy renews its lock every few seconds.
        WorkCommand::UpdateApplication(update)
            if update.renew && update.own.is_empty() && update.disown.is_empty() =>
        {
            return Vec::new();
        }
        WorkCommand::UpdateApplication(update) => {
            Change::new(Resources, "update_application", &update.name)
                .with("holder", (!update.renew).then_some(&update.holder))
                .with("environment", update.environment.as_deref().and_then(non_empty))
                .with_list("own", &update.own)
                .with_list("disown", &update.disown)
        }
        WorkCommand::PauseVersion { version, paused } => {
            let action = if *paused { "pause_worker_version" } else { "resume_worker_version" };
            Change::new(Resources, action, version.application())
                .with("version", Some(version.name()))
        }
        WorkCommand::DeleteApplication { name } => {
            Change::new(Resources, "delete_application", name)
        }
        WorkCommand::SetShare { share } => Change::new(Cluster, "set_share", "")
            .with("weight", Some(share.weight))
            .with("running_max", share.running_max),
        WorkCommand::PutLogin { login } => {
            Change::new(Resources, "put_login", host(&login.registry))
                .with("user", Some(&login.user))
        }
        WorkCommand::DeleteLogin { registry } => {
            Change::new(Resources, "delete_login", host(registry))
        }
        WorkCommand::TaskGroup(command) => match &**command {
            TaskGroupCommand::Cancel { group } => {
                Change::new(Resources, "cancel_task_group", &group.name)
            }
            TaskGroupCommand::Retry { group } => {
                Change::new(Resources, "retry_task_group", &group.name)
            }
            TaskGroupCommand::Delete { group } => {
                Change::new(Resources, "delete_task_group", &group.name)
            }
            TaskGroupCommand::Create { .. } | TaskGroupCommand::Add { .. } => return Vec::new(),
        },
        WorkCommand::CreateSchedules { schedules } => {
            let created = schedules.iter().map(|one| {
                Change::new(Resources, "create_schedules", &one.task.code)
                    .with("name", non_empty(&one.name))
            });
            return created.collect();
        }
        WorkCommand::DeleteSchedule { schedule } => {
            Change::new(Resources, "delete_schedule", schedule)
        }
        WorkCommand::CancelSchedule { schedule } => {
            Change::new(Resources, "cancel_schedule", schedule)
        }
        WorkCommand::UpdateSchedule { schedule, asked } => {
            Change::new(Resources, "update_schedule", schedule)
                .with("code", Some(&asked.task.code))
                .with("name", non_empty(&asked.name))
        }
        WorkCommand::PauseSchedule { schedule, paused } => {
            Change::new(Resources, either(paused, "pause_schedule", "resume_schedule"), schedule)
        }
        WorkCommand::BeginPackage { .. }
        | WorkCommand::AppendPackage { .. }
        | WorkCommand::SubmitTasks { .. }
        | WorkCommand::ChangeReference { .. }
        | WorkCommand::SubmitWebhook { .. }
        | WorkCommand::CancelTask { .. }
        | WorkCommand::SetProgress { .. }
        | WorkCommand::Step(_)
        | WorkCommand::AppendStream(_)
        | WorkCommand::RetryTask { .. }
        | WorkCommand::RunSchedule { .. }
        | WorkCommand::PlanSlots { .. }
        | WorkCommand::JoinRunner { .. }
        | WorkCommand::LoseRunner { .. }
        | WorkCommand::EndGrace { .. }
        | WorkCommand::ReportOutbox(_)
        | WorkCommand::DeleteTask { .. }
        | WorkCommand::CancelForDeletion { .. }
        | WorkCommand::TrimHistory { .. }
        | WorkCommand::DrainRunner { .. }
        | WorkCommand::AssignTasks { .. }
        | WorkCommand::EnableRefill { .. }
        | WorkCommand::PutPool { .. }
        | WorkCommand::DeletePool { .. }
        | WorkCommand::AssignMessages { .. }
        | WorkCommand::ReportAttempts { .. } => return Vec::new(),
    }]
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Without the `user:password@` that a pasted URL can have.
fn host(registry: &str) -> &str {
    registry.rsplit('@').next().unwrap_or(registry)
}

/// Users paste whole tokens where an id belongs, so only an id's length is recorded.
fn token_id(id: impl Display) -> String {
    id.to_string().chars().take(16).collect()
}

fn created(class: AuditClass, action: &'static str, token: &TokenRecord) -> Change {
    Change::new(class, action, &token.id)
        .with("name", Some(&token.name).filter(|name| !name.is_empty()))
        .with("expires_at_ms", token.expires_at.map(|at| at.0))
}

/// A new token or access key of a project, with its rights.
fn granted(action: &'static str, token: &TokenRecord) -> Change {
    let role = token.allow.is_empty().then(|| role_name(token.role));
    let change = created(AuditClass::Credentials, action, token).with("role", role);
    change.with_list("allow", token.allow.iter())
}

fn or_none(limit: Option<impl Display>) -> String {
    limit.map_or("none".to_owned(), |limit| limit.to_string())
}

fn policy(change: Change, patch: &PolicyPatch) -> Change {
    let ms = |age: Option<bessemer_model::Millis>| or_none(age.map(|age| age.0));
    change
        .with("limit", patch.limit.clone().map(or_none))
        .with("unfinished_max", patch.unfinished_max.map(or_none))
        .with("keep_successes_ms", patch.keep_successes.map(ms))
        .with("keep_failures_ms", patch.keep_failures.map(ms))
}

/// A task's backoff is routine, like its other requests.
fn shared_limit(command: &LimitCommand) -> Option<Change> {
    let change =
        |action, name: &dyn Display| Change::new(AuditClass::Resources, action, name.to_string());
    Some(match command {
        LimitCommand::Put { name, patch, paused } => {
            limits(change("set_limit", name), patch).with("paused", *paused)
        }
        LimitCommand::Delete { name } => change("delete_limit", name),
        LimitCommand::SetKey { scope, key, patch } => {
            let change = match scope {
                LimitScope::Shared(name) => change("set_limit_key", name),
                LimitScope::Code(code) => change("set_code_key", code),
            };
            change
                .with("key", Some(key))
                .with("concurrency", patch.concurrency.map(or_none))
                .with("rate", patch.rate.map(or_none))
                .with("paused", patch.paused)
        }
        LimitCommand::BackOff { .. } => return None,
    })
}

fn limits(change: Change, patch: &LimitsPatch) -> Change {
    change
        .with("concurrency_max", patch.concurrency_max.map(or_none))
        .with("key_concurrency", patch.key_concurrency.map(or_none))
        .with("rate", patch.rate.map(or_none))
        .with("burst", patch.rate.flatten().map(|rate| rate.burst))
        .with("key_rate", patch.key_rate.map(or_none))
        .with("key_burst", patch.key_rate.flatten().map(|rate| rate.burst))
}

fn code(change: Change, settings: &CodeSettings, upload: &Upload) -> Change {
    policy(limits(change, &upload.limits), &upload.policy)
        .with("git_commit", non_empty(&settings.git_commit))
        .with_list("allow", settings.program.allow.iter())
        .with_list("secrets", &settings.program.secrets)
        .with("image", Some(&settings.program.image).filter(|image| !image.is_empty()))
        .with("handler", Some(&settings.program.handler).filter(|handler| !handler.is_empty()))
        .with("warm", settings.program.warm.then_some(true))
        .with("warm_min", Some(settings.scheduling.warm_min).filter(|count| *count > 0))
        .with("instance_concurrency", settings.program.instance_concurrency)
        .with("lambda_compat", settings.program.lambda_compat.then_some(true))
        .with("architecture", settings.scheduling.architecture)
        .with("on_workers", settings.program.on_workers.then_some(true))
        .with("pool", settings.scheduling.defaults.pool.as_ref())
        .with("timeout_ms", settings.scheduling.defaults.timeout.map(|timeout| timeout.0))
        .with("memory_mib", settings.program.memory_mib)
        .with("cpus", settings.program.cpus)
        .with("disk_mib", settings.program.disk_mib)
        .with("shm_mib", settings.program.shm_mib)
        .with("batch", settings.scheduling.batch)
        .with("batch_wait_ms", settings.scheduling.batch_wait.map(|wait| wait.0))
        .with_list("devices", settings.program.devices.iter())
        .with_list("volumes", settings.program.volumes.iter().flat_map(|it| &it.mounts))
        .with_list("env", settings.program.env.iter().map(|(name, _)| name))
        .with("on_success", settings.scheduling.on_success.as_ref().map(destination))
        .with("on_failure", settings.scheduling.on_failure.as_ref().map(destination))
        .with("on_cancel", settings.scheduling.on_cancel.as_ref().map(destination))
        .with_list("aliases", settings.scheduling.aliases.iter())
        .with("on_abort", settings.scheduling.on_abort.as_ref())
        .with("at_most_once", settings.scheduling.at_most_once.then_some(true))
        .with("disconnect_grace_ms", settings.scheduling.disconnect_grace.map(|grace| grace.0))
        .with("revision_policy", settings.scheduling.runs_latest().then_some("latest"))
        .with("move_waiting", upload.moves_waiting.then_some(true))
}

fn destination(to: &Destination) -> String {
    match to {
        Destination::Queue(queue) => format!("queue:{queue}"),
        Destination::Code(task) => format!("code:{}", task.code),
    }
}

fn route(route: &Route) -> Change {
    let change = Change::new(AuditClass::Resources, "put_route", &route.key);
    let change = match &route.target {
        RouteTarget::Queue(queue) => change.with("queue", Some(queue)),
        RouteTarget::Code { task, event_format, .. } => change
            .with("code", Some(&task.code))
            .with("event_format", event_format.map(|it| it.name())),
    };
    match &route.auth {
        RouteAuth::Token => change.with("auth", Some("token")),
        RouteAuth::Signature { scheme, secret } => {
            change.with("auth", Some(scheme.name())).with("secret", Some(secret))
        }
    }
}

/// Of a URL only the host is recorded: paths of webhooks are often credentials.
fn push(change: Change, patch: &PushPatch) -> Change {
    let given = patch.given().iter().map(|one| {
        let authority =
            one.url.split_once("://").and_then(|(_, rest)| rest.split(['/', '?', '#']).next());
        let to = one
            .local
            .as_ref()
            .map_or_else(|| host(authority.unwrap_or_default()).into(), destination);
        format!("{}:{to}", one.name)
    });
    let change = change.with("type", patch.kind.map(|kind| kind.name()));
    match &patch.subscribers {
        Some(SubscribersPatch::Add(_)) => change.with_list("add_subscribers", given),
        Some(SubscribersPatch::Replace(_)) => change.with_list("subscribers", given),
        Some(SubscribersPatch::Remove(names)) => change.with_list("remove_subscribers", names),
        None => change,
    }
    .with("retries", patch.retries)
    .with("error_queue", patch.error_queue.as_ref())
    .with("keep_failed", patch.keep_failed)
}

fn alerts(change: Change, patch: &AlertsPatch) -> Change {
    let given = patch.given().iter().map(|rule| {
        format!("{}:{}:{}:{}", rule.kind.name(), rule.direction.name(), rule.trigger, rule.queue)
    });
    match patch {
        AlertsPatch::Add(_) => change.with_list("add_alerts", given),
        AlertsPatch::Replace(_) => change.with("alerts", Some(given.collect::<Vec<_>>().join(","))),
        AlertsPatch::Remove(ids) => change.with_list("remove_alerts", ids),
    }
}

fn settings(change: Change, patch: &QueuePatch) -> Change {
    let dead_letter = patch.dead_letter.as_ref().and_then(|patch| match patch {
        DeadLetterPatch::Remove => Some(""),
        DeadLetterPatch::Set { queue, .. } => queue.as_ref().map(|queue| queue.as_str()),
    });
    let worker = patch.worker.as_ref().map(|patch| match patch {
        WorkerPatch::Remove => "",
        WorkerPatch::Set(worker) => worker.task.code.as_str(),
    });
    let change = patch.push.as_deref().into_iter().fold(change, push);
    let change = patch.options.as_deref().into_iter().fold(change, super::queues::options);
    patch
        .alerts
        .iter()
        .fold(change, alerts)
        .with("message_timeout_ms", patch.message_timeout.map(|time| time.0))
        .with("message_expiration_ms", patch.message_expiration.map(|time| time.0))
        .with("dead_letter", dead_letter)
        .with("worker", worker)
        .with("worker_batch", patch.worker_batch())
}

fn egress_rules(given: &EgressRules) -> Change {
    let word = |action| if action == Action::Allow { "allow" } else { "deny" };
    let rules = given.rules.iter().map(|rule| {
        let ports = match rule.ports {
            Some((first, last)) if first != last => format!(":{first}-{last}"),
            Some((port, _)) => format!(":{port}"),
            None => String::new(),
        };
        let protocol = match rule.protocol {
            Some(Protocol::Tcp) => "/tcp",
            Some(Protocol::Udp) => "/udp",
            None => "",
        };
        format!("{}:{}{ports}{protocol}", word(rule.action), rule.network)
    });
    Change::new(AuditClass::Cluster, "set_egress_rules", "")
        .with("default", Some(word(given.default)))
        .with_list("rules", rules)
}

fn quota(patch: &QuotaPatch) -> Change {
    macro_rules! given {
        ($($field:ident)*) => {{
            let QuotaPatch { $($field),*, capacity: _ } = *patch;
            Change::new(AuditClass::Cluster, "update_quota", "")$(.with(stringify!($field), $field))*
        }};
    }
    given!(
        bytes_max messages_max queues_max retry_keys_max tokens_max waiters_max posts_per_s_max
        run_time_ms_max webhook_bytes_max package_bytes_max schedules_max
        history_tasks_max history_bytes_max
    )
    .with("tasks_max", patch.capacity.tasks_max)
    .with("task_bytes_max", patch.capacity.task_bytes_max)
    .with("workers_max", patch.capacity.workers_max)
    .with("key_settings_max", patch.capacity.key_settings_max)
}
