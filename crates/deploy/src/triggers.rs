//! Converts the queues, schedules and routes of a manifest, and checks how their keys combine.

use std::time::UNIX_EPOCH;

use bessemer_model::push::{check_header, default_retries};
use bessemer_model::route::FixedReply;
use bessemer_model::work::{Timetable, WayIn};
use bessemer_model::{Millis, limits};
use bessemer_wire_core::v1::{self, DeduplicationScope, QueueType, RouteAuth};

use super::app::{App, Kind, Reference, Resource, Spec};
use super::document::{Node, Problems};
use super::schema::{choice, duration};
use super::task_options;

pub fn add(app: &mut App, root: &Node, problems: &mut Problems) {
    super::limits::add(app, root, problems);
    for (name, node) in root.enabled("queues") {
        let dead_letter = Reference::of(Kind::Queue, node.get("dead_letter"), "queue");
        let mut references = targets(node.get("worker"));
        references.extend(dead_letter.map(|it| Reference { may_loop: true, ..it }));
        references.extend(Reference::of(Kind::Queue, node.get("push"), "error_queue"));
        for (_, subscriber) in node.enabled("subscribers") {
            references.extend(targets(subscriber));
            app.require_secrets(subscriber, "signing_secret");
        }
        let spec = Spec::Queue(Box::new(queue(name, node, problems)));
        let resource = Resource { node: node.clone(), spec, references };
        app.resources.insert(Kind::Queue.named(name), resource);
    }
    let trigger =
        |node: &Node, spec| Resource { node: node.clone(), spec, references: targets(node) };
    for (name, node) in root.enabled("schedules") {
        let spec = Spec::Schedule(Box::new(schedule(name, node, problems)));
        app.resources.insert(Kind::Schedule.named(name), trigger(node, spec));
    }
    for (name, node) in root.enabled("routes") {
        app.require_secrets(node, "secret");
        let spec = Spec::Route(Box::new(route(name, node, problems)));
        app.resources.insert(Kind::Route.named(name), trigger(node, spec));
    }
}

fn targets(node: &Node) -> Vec<Reference> {
    let kinds = [Kind::Code, Kind::Queue].into_iter();
    kinds.filter_map(|kind| Reference::of(kind, node, kind.word())).collect()
}

/// `retry_delay` and `retry_delay_max`, in milliseconds.
pub fn backoff(node: &Node, default: Millis, problems: &mut Problems) -> (u64, u64) {
    let delay = node.ms("retry_delay").unwrap_or(default.0);
    let max = node.ms("retry_delay_max").unwrap_or(0);
    if (1..delay).contains(&max) {
        let why = format!("is {}, below the retry_delay of {}", duration(max), duration(delay));
        problems.forbid(node, &["retry_delay_max"], &why);
    }
    (delay, max)
}

fn queue(name: &str, node: &Node, problems: &mut Problems) -> v1::Queue {
    let has_push_keys = node.has("subscribers") || node.has("push");
    let default = if has_push_keys { QueueType::Multicast } else { QueueType::Pull };
    let ms = |key, default: Millis| node.ms(key).unwrap_or(default.0);
    let bytes_max = node.count("message_bytes_max");
    let mut queue = v1::Queue {
        name: name.into(),
        r#type: choice(node, "type", default),
        message_timeout_ms: ms("message_timeout", limits::MESSAGE_TIMEOUT_DEFAULT),
        message_expiration_ms: ms("message_expiration", limits::MESSAGE_EXPIRATION_DEFAULT),
        never_expire: given_flag(node, "never_expire").unwrap_or(!node.has("message_expiration")),
        delay_ms: ms("delay", Millis::ZERO),
        message_bytes_max: bytes_max.filter(|max| *max as usize != limits::BODY_BYTES_MAX),
        fifo: node.flag("fifo"),
        content_based_deduplication: node.flag("content_based_deduplication"),
        rotate_returned: node.flag("rotate_returned"),
        ..Default::default()
    };
    if queue.fifo {
        queue.deduplication_scope = choice(node, "deduplication_scope", DeduplicationScope::Queue);
    } else if queue.content_based_deduplication || node.has("deduplication_scope") {
        let keys = ["content_based_deduplication", "deduplication_scope"];
        problems.forbid(node, &keys, "requires fifo = true");
    }
    if queue.r#type() != QueueType::Pull {
        problems.forbid(node, &["dead_letter"], "is for pull queues; use push.error_queue");
        problems.forbid(node, &["worker"], "is for pull queues; use a subscriber with code");
        return v1::Queue { push: Some(push(node, problems)), ..queue };
    }
    problems.forbid(node, &["subscribers", "push"], "requires the type unicast or multicast");
    if node.has("dead_letter") {
        let node = node.get("dead_letter");
        problems.require_one(node, &["queue"]);
        if node.text("queue") == name {
            problems.add(node.place("queue"), "a queue cannot be its own dead-letter queue");
        }
        let max_reservations =
            node.count("max_reservations").unwrap_or(limits::MAX_RESERVATIONS_DEFAULT);
        queue.dead_letter = Some(v1::DeadLetter { queue: node.text("queue"), max_reservations });
    }
    if node.has("worker") {
        let node = node.get("worker");
        problems.require_one(node, &["code"]);
        queue.worker = Some(v1::QueueWorker {
            code: node.text("code"),
            pool: node.text("pool"),
            timeout_ms: node.ms("timeout"),
            batch: node.count("batch"),
            task: task_options::options(node, WayIn::QueueWorker, problems).map(Box::new),
        });
    }
    queue
}

fn push(queue: &Node, problems: &mut Problems) -> v1::PushSettings {
    let subscribers: Vec<_> =
        queue.enabled("subscribers").map(|(name, node)| subscriber(name, node, problems)).collect();
    if !(1..=limits::SUBSCRIBERS_MAX).contains(&subscribers.len()) {
        let why = format!("a push queue needs 1 to {} subscribers", limits::SUBSCRIBERS_MAX);
        problems.add(queue.place("subscribers"), why);
    }
    let node = queue.get("push");
    let (retries_delay_ms, longest_ms) =
        backoff(node, limits::PUSH_RETRIES_DELAY_DEFAULT, problems);
    let (retries, Millis(retries_delay_max_ms)) = match node.count("retries") {
        Some(retries) => (retries, Millis(longest_ms)),
        None => default_retries(Millis(retries_delay_ms), node.ms("retry_delay_max").map(Millis)),
    };
    v1::PushSettings {
        subscribers,
        retries,
        retries_delay_ms,
        retries_delay_max_ms,
        honor_retry_after: node.flag("honor_retry_after"),
        timeout_ms: node.ms("timeout").unwrap_or(limits::PUSH_TIMEOUT_DEFAULT.0),
        error_queue: node.optional("error_queue"),
        keep_failed: given_flag(node, "keep_failed"),
    }
}

fn given_flag(node: &Node, key: &str) -> Option<bool> {
    node.has(key).then(|| node.flag(key))
}

/// Gives `new` the values that the existing queue `old` keeps while its table `node` does not set
/// them: IronMQ's defaults, which all queues got before release 0.6, and the treatment of 202.
pub fn keep_unset(node: &Node, old: &mut v1::Queue, new: &mut v1::Queue) {
    if !node.has("never_expire") && !node.has("message_expiration") {
        new.never_expire =
            old.never_expire || old.message_expiration_ms != limits::MESSAGE_EXPIRATION_DEFAULT.0;
    }
    let (Some(old), Some(new), node) = (&mut old.push, &mut new.push, node.get("push")) else {
        return;
    };
    let keeps_failed = new.keep_failed.or(old.keep_failed) == Some(true);
    if !node.has("retries") && !keeps_failed && old.retries == limits::PUSH_RETRIES_DEFAULT {
        new.retries = old.retries;
        new.retries_delay_max_ms = node.ms("retry_delay_max").unwrap_or(0);
    }
    old.keep_failed = new.keep_failed.map(|_| old.keep_failed == Some(true));
    for known in &old.subscribers {
        if let Some(declared) = new.subscribers.iter_mut().find(|it| it.name == known.name) {
            declared.delivered_on_202 = declared.delivered_on_202.or(known.delivered_on_202);
        }
    }
}

fn subscriber(name: &str, node: &Node, problems: &mut Problems) -> v1::Subscriber {
    problems.require_one(node, &["url", "code", "queue"]);
    let headers = node.map("headers");
    for (name, value) in &headers {
        if let Err(why) = check_header(name, value) {
            problems.add(node.get("headers").place(name), why);
        }
    }
    if headers.len() > limits::SUBSCRIBER_HEADERS_MAX {
        let why = format!("has more than {} entries", limits::SUBSCRIBER_HEADERS_MAX);
        problems.forbid(node, &["headers"], &why);
    }
    let local = |scheme: &str, key| {
        let name = node.optional(key)?;
        let encoded: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
        Some(format!("{scheme}:///{}", encoded.replace('+', "%20")))
    };
    if !node.has("code") {
        task_options::require_code(node, problems);
    }
    v1::Subscriber {
        task: task_options::options(node, WayIn::Trigger, problems),
        name: name.into(),
        url: local("ironworker", "code").or(local("ironmq", "queue")).unwrap_or(node.text("url")),
        headers,
        concurrency: node.count("concurrency").or(Some(limits::PUSH_CONCURRENCY_DEFAULT)),
        rate_per_s: node.count("rate_per_s").unwrap_or(0),
        signing_secret: node.optional("signing_secret"),
        delivered_on_202: given_flag(node, "delivered_on_202"),
        ..Default::default()
    }
}

fn schedule(name: &str, node: &Node, problems: &mut Problems) -> v1::NewSchedule {
    problems.require_one(node, &["code"]);
    problems.require_one(node, &["cron", "every"]);
    let task = v1::NewTask {
        payload: node.text("payload").into(),
        timeout_ms: node.ms("timeout"),
        pool: node.text("pool"),
        ..task_options::task(node, WayIn::Schedule, problems)
    };
    let mut schedule = v1::NewSchedule {
        name: name.into(),
        task: Some(task),
        every_ms: node.ms("every"),
        overlap: choice(node, "overlap", v1::Overlap::Allow),
        catch_up: choice(node, "catch_up", v1::CatchUp::One),
        ..Default::default()
    };
    if !node.has("cron") {
        problems.forbid(node, &["time_zone"], "requires cron");
    } else if let Err(why) = set_cron(&mut schedule, node) {
        let zone = node.optional("time_zone");
        let is_zone =
            zone.is_some_and(|zone| bessemer_timetable::local_time(Millis::ZERO, &zone).is_none());
        problems.add(node.place(if is_zone { "time_zone" } else { "cron" }), why);
    }
    schedule
}

/// Sets the timetable in the spelling that the cluster stores.
fn set_cron(schedule: &mut v1::NewSchedule, node: &Node) -> Result<(), String> {
    let parsed = bessemer_timetable::parse(&node.text("cron"), &node.text("time_zone"));
    let min = limits::SCHEDULE_EVERY_MIN;
    match parsed.map_err(|why| why.to_string())? {
        Timetable::Cron { expression, time_zone } => {
            let now = Millis(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
            bessemer_timetable::first_slot(&expression, &time_zone, now)
                .map_err(|why| why.to_string())?;
            (schedule.cron, schedule.time_zone) = (Some(expression.into()), time_zone.into());
        }
        Timetable::Every(every) if every >= min => schedule.every_ms = Some(every.0),
        Timetable::Every(_) | Timetable::Once => {
            return Err(format!("the interval must be at least {}", duration(min.0)));
        }
    }
    Ok(())
}

fn route(name: &str, node: &Node, problems: &mut Problems) -> v1::RouteSettings {
    problems.require_one(node, &["code", "queue"]);
    let (method, path) = name.split_once(' ').unwrap_or_default();
    let mut route = v1::RouteSettings {
        method: method.into(),
        path: path.into(),
        code: node.text("code"),
        queue: node.text("queue"),
        pool: node.text("pool"),
        timeout_ms: node.ms("timeout"),
        wait_ms: node.ms("wait").or(node.has("code").then_some(limits::INVOKE_WAIT_DEFAULT.0)),
        auth: choice(node, "auth", RouteAuth::Token),
        secret: node.text("secret"),
        rate_per_s: node.count("rate_per_s").or(Some(limits::ROUTE_RATE_DEFAULT)),
        dedupe_header: node.optional("dedupe_header").map(|name| name.to_ascii_lowercase()),
        reply: node.optional("reply"),
        reply_content_type: node.text("reply_content_type"),
        event_format: choice(node, "event_format", v1::EventFormat::Unspecified),
        paused: false,
        task: task_options::options(node, WayIn::Trigger, problems),
    };
    let default = match route.auth() {
        RouteAuth::Github => "x-hub-signature-256",
        RouteAuth::StandardWebhooks => "webhook-id",
        _ => "",
    };
    route.dedupe_header.get_or_insert_with(|| default.into());
    if route.auth() == RouteAuth::Token {
        problems.forbid(node, &["secret"], "is for signatures; set auth to their scheme");
    } else {
        problems.require_one(node, &["secret"]);
    }
    if !node.has("code") {
        problems.forbid(
            node,
            &["pool", "timeout", "wait", "reply", "event_format"],
            "requires code",
        );
        task_options::require_code(node, problems);
    }
    let content_type = route.reply_content_type.as_str().into();
    match node.optional("reply").map(|body| FixedReply { body: body.into(), content_type }.check())
    {
        None => problems.forbid(node, &["reply_content_type"], "requires reply"),
        Some(Err(why)) => problems.add(node.place("reply_content_type"), why),
        Some(Ok(())) => {}
    }
    route
}
