//! Transcript words for metadata, push queues, alerts, redrive and routes.
//!
//! ```text
//! post q a^color=red^X-Id=1     an attribute; a name that starts with X- is a push header
//! post q a^trace=1   submit c a^trace=1   trace t1      a trace context; odd ones are sampled
//! put q multicast|unicast subs=a,b:conc2:rate5:signS add=c>queue,d>>code remove=a
//!       retries=1 delay=5s backoff=1h retry-after wait=2s errors=e existing
//! put q subs=a:done202,b:uniq,c:msid   webhook-ids q     delivered_on_202; forms of webhook-id
//! put q subs=a:acks keep=off   pushing q   ironmq put q     acknowledge later; keep_failed; via /3
//! put q alerts=fixed/asc/2/to/10s add-alerts=progressive/desc/5/to drop-alerts=a1
//! dispatch q [a=2] [b] [bytes=9] [m1:r1=200] [m2:r2=429/5s] [m3:r3=down] [m4:r4=unsent]
//! redrive e m1>q m2>other   route POST /a >queue|>>code [secret=S] [dedupe=x-id]   drop-route POST /a
//! meta q m1   status q m1   subscribers q   pending q   candidates e [to]   routes
//! code c then=>queue else=>>code   report t1.1@a/1 complete result=x   result t1   next t1   given t1
//! ```

use bessemer_engine::read_routing::{self, Selection};
use bessemer_engine::{read, read_push, read_stats, read_work};
use bessemer_model::alert::{AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::push::{
    AttemptReport, AttemptResult, Destination, Dispatch, Dispatched, PushKind, Subscriber,
    SubscribersPatch, WebhookId,
};
use bessemer_model::route::{
    EventFormat, FixedReply, Route, RouteAuth, RouteKey, RouteTarget, SignatureScheme,
};
use bessemer_model::work::NewTask;
use bessemer_model::{
    AlertId, Attribute, CodeName, DeadLetterReason, Extras, Metadata, Millis, PoolName, Position,
    QueueName, QueuePatch, QueueSettings, Rejection, RoutingCommand, TaskId, TraceContext,
};
use bessemer_seam::kv::Kv;

use crate::notify_words;
use crate::words::{long, message_id, millis, number, reservation_id};
use crate::world::{World, rejection_words};

pub fn extras(word: &str) -> Extras {
    let mut extras = Extras::default();
    for (name, value) in word.split('^').filter_map(|pair| pair.split_once('=')) {
        match name.starts_with("X-") {
            _ if name == "trace" => extras.trace = trace(value),
            true => extras.push_headers.push((name.into(), long(value).into())),
            false => extras.attributes.push(Attribute::text(name, long(value))),
        }
    }
    extras
}

/// A number that fills both ids. An odd one is sampled, and has a `tracestate`.
fn trace(word: &str) -> Option<TraceContext> {
    let id = number(word) as u8;
    TraceContext::new([id; 16], [id; 8], id % 2, if id % 2 == 1 { "a=b" } else { "" })
}

fn trace_words(trace: &TraceContext) -> String {
    format!("^trace={}", trace.trace_id()[0])
}

/// `>queue` or `>>code`. `>>code[+5s@key]` has the options of a submit's word.
pub fn destination(word: &str) -> Destination {
    match word.strip_prefix(">>") {
        Some(code) if code.ends_with(']') => {
            let (code, options) = code.trim_end_matches(']').split_once('[').unwrap();
            let task = crate::work_words::task(code, options);
            Destination::Code(Box::new(NewTask { timeout: Millis::INHERITED, ..task }))
        }
        Some(code) => {
            // `>>code/` inherits the pool.
            let (code, pool) = code.strip_suffix('/').map_or((code, "default"), |code| (code, ""));
            Destination::code(CodeName::new(code), PoolName::new(pool))
        }
        None => Destination::Queue(QueueName::new(long(&word[1..]))),
    }
}

fn subscriber(word: &str) -> Subscriber {
    let mut parts = word.split(':');
    let first = parts.next().unwrap();
    let (name, to) = first.split_at(first.find('>').unwrap_or(first.len()));
    let mut subscriber = Subscriber::new(&long(name), &format!("https://u:p@{name}.test/x?key=1"));
    subscriber.local = (!to.is_empty()).then(|| destination(to));
    for (option, value) in parts.map(|option| option.split_at(4)) {
        match option {
            "conc" => subscriber.concurrency = number(value) as u32,
            "rate" => subscriber.rate_per_s = number(value) as u32,
            "sign" => subscriber.signing_secret = Some(value.into()),
            "done" => subscriber.delivered_on_202 = Some(true),
            "acks" => subscriber.delivered_on_202 = Some(false),
            "paus" => subscriber.is_paused = true,
            "uniq" => subscriber.webhook_id = Some(WebhookId::Unique),
            "msid" => subscriber.webhook_id = Some(WebhookId::MessageId),
            "head" => subscriber.headers.push((value.into(), "1".into())),
            other => panic!("cannot read {other}"),
        }
    }
    subscriber
}

fn rule(word: &str) -> AlertRule {
    let parts: Vec<&str> = word.split('/').collect();
    AlertRule {
        kind: if parts[0] == "fixed" { AlertKind::Fixed } else { AlertKind::Progressive },
        direction: if parts[1] == "asc" {
            AlertDirection::Ascending
        } else {
            AlertDirection::Descending
        },
        trigger: number(parts[2]),
        queue: QueueName::new(parts[3]),
        snooze: parts.get(4).map_or(Millis::ZERO, |time| millis(time)),
    }
}

/// Returns whether the word is one of these settings.
pub fn setting(world: &World, patch: &mut QueuePatch, word: &str) -> bool {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let list = || value.split(',').filter(|item| !item.is_empty());
    let mut push = patch.push.clone().unwrap_or_default();
    match name {
        "multicast" => push.kind = Some(PushKind::Multicast),
        "unicast" => push.kind = Some(PushKind::Unicast),
        "subs" => {
            push.subscribers = Some(SubscribersPatch::Replace(list().map(subscriber).collect()))
        }
        "add" => push.subscribers = Some(SubscribersPatch::Add(list().map(subscriber).collect())),
        "remove" => {
            push.subscribers = Some(SubscribersPatch::Remove(list().map(Into::into).collect()))
        }
        "retries" => push.retries = Some(number(value) as u32),
        "delay" => push.retries_delay = Some(millis(value)),
        "backoff" => push.retries_delay_max = Some(millis(value)),
        "retry-after" => push.honor_retry_after = Some(true),
        "keep" => push.keep_failed = Some(value != "off"),
        "wait" => push.timeout = Some(millis(value)),
        "errors" => push.error_queue = Some(QueueName::new(value)),
        _ => {
            let ids = list().map(|name| AlertId(world.number_of(name)));
            match name {
                "existing" => patch.must_exist = true,
                "alerts" => patch.alerts = Some(AlertsPatch::Replace(list().map(rule).collect())),
                "add-alerts" => patch.alerts = Some(AlertsPatch::Add(list().map(rule).collect())),
                "drop-alerts" => patch.alerts = Some(AlertsPatch::Remove(ids.collect())),
                _ => return false,
            }
            return true;
        }
    }
    patch.push = Some(push);
    true
}

pub fn settings(settings: &QueueSettings) -> String {
    let mut text = String::new();
    if let Some(push) = &settings.push {
        let names: Vec<&str> = push.subscribers.iter().map(|(_, one)| &*one.name).collect();
        text += &format!(", {} to {}", push.kind.name(), names.join(" "));
    }
    if !settings.alerts.is_empty() {
        text += &format!(", {} alerts", settings.alerts.len());
    }
    text
}

pub fn command(world: &World, words: &[&str]) -> Option<RoutingCommand> {
    let key = |method: &str, path: &str| RouteKey { path: path.into(), method: method.into() };
    Some(match words {
        ["dispatch", queue, rest @ ..] => RoutingCommand::Dispatch(dispatch(world, queue, rest)),
        ["redrive", queue, moves @ ..] => RoutingCommand::Redrive {
            queue: QueueName::new(*queue),
            moves: moves
                .iter()
                .map(|word| word.split_once('>').unwrap())
                .map(|(message, to)| (message_id(world, message), QueueName::new(to)))
                .collect(),
        },
        ["route", method, path, to, rest @ ..] => {
            let option = |name: &str| rest.iter().find_map(|word| word.strip_prefix(name));
            RoutingCommand::PutRoute(Box::new(Route {
                is_paused: rest.contains(&"paused"),
                key: key(method, path),
                target: match destination(to) {
                    Destination::Queue(queue) => RouteTarget::Queue(queue),
                    Destination::Code(mut task) => {
                        let wait = millis(option("wait=").unwrap_or("1s"));
                        let reply = option("reply=").map(|body| FixedReply {
                            body: long(body).into(),
                            content_type: option("type=").unwrap_or_default().into(),
                        });
                        let event_format =
                            EventFormat::ALL.into_iter().find(|it| rest.contains(&it.name()));
                        let timeout = Millis(60_000);
                        task.timeout = timeout;
                        RouteTarget::Code { task, wait, reply, event_format }
                    }
                },
                auth: option("secret=").map_or(RouteAuth::Token, |secret| RouteAuth::Signature {
                    scheme: SignatureScheme::Slack,
                    secret: secret.into(),
                }),
                rate_per_s: 100,
                dedupe_header: option("dedupe=").map(Into::into),
            }))
        }
        ["notify", name, rest @ ..] => notify_words::command(world, name, rest),
        ["drop-route", method, path] => RoutingCommand::DeleteRoute(key(method, path)),
        _ => return None,
    })
}

fn dispatch(world: &World, queue: &str, words: &[&str]) -> Dispatch {
    let queue = QueueName::new(queue);
    let info = read::queue_info(&world.engine.kv().view(), &world.project, &queue).unwrap();
    let push = info.and_then(|info| info.settings.push);
    let mut dispatch = Dispatch { queue, reports: vec![], wants: vec![], bytes_max: 1 << 20 };
    for word in words {
        let (name, value) = word.split_once('=').unwrap_or((word, "100"));
        if let Some((message, reservation)) = name.split_once(':') {
            let (status, after) =
                value.split_once('/').map_or((value, None), |(s, a)| (s, Some(a)));
            dispatch.reports.push(AttemptReport {
                message: message_id(world, message),
                reservation: reservation_id(world, reservation),
                result: match status {
                    "down" => AttemptResult::NoResponse { detail: "refused".into() },
                    "unsent" => AttemptResult::NotSent,
                    status => AttemptResult::Response {
                        status: number(status) as u16,
                        retry_after: after.map(millis),
                        detail: "no".into(),
                    },
                },
            });
        } else if name == "bytes" {
            dispatch.bytes_max = number(value);
        } else {
            let all = push.iter().flat_map(|push| &push.subscribers);
            let meant = all.filter(|(_, one)| *one.name == *name);
            dispatch.wants.extend(meant.map(|(id, _)| (*id, number(value) as u32)));
        }
    }
    dispatch
}

pub fn dispatched(world: &mut World, dispatched: &Dispatched) -> String {
    let leases = dispatched.leases.iter().map(|lease| {
        let to = &dispatched.settings.subscriber(lease.subscriber).unwrap().name;
        let (message, id) =
            (world.message_name(lease.message), world.reservation_name(lease.reservation));
        let body = String::from_utf8_lossy(&lease.body);
        format!(
            "{message} {body}{} to {to} {id} x{}",
            extras_words(&lease.metadata.extras),
            lease.attempt
        )
    });
    joined(leases.collect())
}

fn joined(items: Vec<String>) -> String {
    if items.is_empty() { "nothing".into() } else { items.join(", ") }
}

fn extras_words(extras: &Extras) -> String {
    let attributes =
        extras.attributes.iter().map(|it| (&*it.name, String::from_utf8_lossy(&it.value)));
    let headers = extras.push_headers.iter().map(|(name, value)| (&**name, (&**value).into()));
    let entries = attributes.chain(headers).map(|(name, value)| format!("^{name}={value:.30}"));
    entries.chain(extras.trace.as_ref().map(trace_words)).collect()
}

fn metadata_words(world: &mut World, metadata: &Metadata) -> String {
    let at = |at: Option<Millis>| at.map_or("-".into(), |at| at.to_string());
    let (posted, delivered) = (at(metadata.posted_at), at(metadata.first_delivered_at));
    let mut text =
        format!("posted {posted}, delivered {delivered}{}", extras_words(&metadata.extras));
    if let Some(origin) = &metadata.dead_letter {
        text += &format!(", from {} at {} by {}", origin.queue, origin.at, origin.reason.name());
        if let DeadLetterReason::PushFailed { source, subscribers } = &origin.reason {
            text += &format!(" of {} for {}", world.message_name(*source), subscribers.join(" "));
        }
    }
    text
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv().view(), world.project.clone());
    let queue = QueueName::new(words.get(1).copied().unwrap_or_default());
    let found: Result<Vec<String>, Rejection> = match words {
        ["meta", _, message] => {
            read::get_message(&view, &project, &queue, message_id(world, message))
                .unwrap()
                .map(|message| vec![metadata_words(world, &message.metadata)])
        }
        ["status", _, message] => {
            let all = read_push::push_status(&view, &project, &queue, message_id(world, message));
            let words = |it: read_push::PushStatus| {
                let status = it.last.map_or(0, |last| last.status);
                let next = it.next_try_at.map(|at| format!(" at {at}")).unwrap_or_default();
                let (name, left) = (it.subscriber.name, it.retries_remaining);
                format!("{name} {:?}{next} x{} {status} left {left}", it.state, it.tries)
            };
            all.unwrap().map(|all| all.into_iter().map(words).collect())
        }
        ["subscribers", _] => read_push::subscribers(&view, &project, &queue).unwrap().map(|all| {
            let words = |it: read_push::SubscriberView| {
                let paused = it.paused_until.map(|at| format!(" until {at}")).unwrap_or_default();
                let (name, counts) = (it.subscriber.name, (it.delivered, it.failures));
                format!("{name} {}/{} {counts:?}{paused}", it.in_flight, it.waiting)
            };
            all.into_iter().map(words).collect()
        }),
        ["webhook-ids", _] => read_push::subscribers(&view, &project, &queue).unwrap().map(|all| {
            let form = |it: &Subscriber| it.webhook_id.unwrap_or(WebhookId::MessageId);
            all.iter()
                .map(|it| format!("{} {:?}", it.subscriber.name, form(&it.subscriber)))
                .collect()
        }),
        ["pushing", _] => {
            let found = read_stats::queue(&view, &project, &queue, world.now()).unwrap().unwrap();
            let push = found.settings.push.unwrap();
            let (retries, first, longest) =
                (push.retries, push.retries_delay, push.retries_delay_max);
            let kept = if push.keep_failed { "keeps" } else { "does not keep" };
            let own = format!(
                "{retries} retries from {first} to {longest}, {kept}, {} failed",
                found.failed
            );
            let on_202 = push.subscribers.iter().map(|(_, one)| {
                format!("{} {}", one.name, if one.is_delivered_on_202() { "done" } else { "acks" })
            });
            Ok([own].into_iter().chain(on_202).collect())
        }
        ["pending", _] => {
            let work = read_push::push_work(&view, &project, &queue).unwrap().unwrap();
            let name = |id| &work.settings.subscriber(id).unwrap().name;
            let leasable = work.leasable.iter().map(|(id, count)| format!("{}={count}", name(*id)));
            Ok(work.has_chores.then(|| "chores".into()).into_iter().chain(leasable).collect())
        }
        ["candidates", _, to @ ..] => {
            let (from, until) = (Position(0), Position(u64::MAX));
            let all = Selection::Range { from, until, count: 100, origin: None };
            let to = to.first().map(|to| QueueName::new(*to));
            let found = read_routing::redrive_candidates(&view, &project, &queue, all, to.as_ref());
            let words = |it: read_routing::Candidate| {
                let target = it.target.map(|name| name.to_string()).unwrap_or_default();
                format!("{}>{target} {:?}", world.message_name(it.id), it.expected)
            };
            found.unwrap().map(|found| found.messages.into_iter().map(words).collect())
        }
        ["notifications"] => Ok(notify_words::subscriptions(world)),
        ["projects-and-keys"] => Ok(notify_words::projects_and_keys(world)),
        ["routes"] => Ok(read_routing::routes(&view, &project)
            .unwrap()
            .iter()
            .map(|it| it.key.to_string())
            .collect()),
        ["result", task] => {
            let result = read_routing::result(&view, TaskId(world.number_of(task))).unwrap();
            Ok(result.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect())
        }
        ["next", task] => {
            let task = read_work::task(&view, &project, TaskId(world.number_of(task))).unwrap();
            let words = task.unwrap().handed_to.map(|to| match to {
                read_work::HandedTo::Task(task) => world.name_of('t', task.0),
                read_work::HandedTo::Message(queue, id) => {
                    format!("{} in {queue}", world.message_name(id))
                }
            });
            Ok(words.into_iter().collect())
        }
        ["trace", task] => {
            let found =
                bessemer_engine::read_traces::traced_task(&view, TaskId(world.number_of(task)))
                    .unwrap();
            Ok(found
                .iter()
                .map(|it| format!("{} since {}", trace_words(&it.trace), it.waiting_since))
                .collect())
        }
        ["given", task] => {
            let job = read_work::job(&view, TaskId(world.number_of(task))).unwrap().unwrap();
            let extras = Extras { attributes: job.attributes, ..Extras::default() };
            Ok(vec![format!("{}{}", String::from_utf8_lossy(&job.payload), extras_words(&extras))])
        }
        _ => return None,
    };
    Some(found.map_or_else(|rejection| format!("rejected {}", rejection_words(&rejection)), joined))
}
