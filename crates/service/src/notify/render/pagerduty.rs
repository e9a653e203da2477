//! PagerDuty's Events API v2: a `trigger` for each item that appears, and a `resolve` for each that
//! clears.
//!
//! Invariant: a stored body lacks the routing key, which the sending node adds.

use super::syntax::{array, object, one_line, quoted};
use super::{Forms, Item, Message, TEST_TITLE, TEXT_CHARS_MAX};

/// For a subscription without a URL.
pub(crate) const PAGERDUTY_URL: &str = "https://events.pagerduty.com/v2/enqueue";
/// How every event starts, and no message of another format.
const START: &[u8] = b"{\"event_action\":";
/// PagerDuty accepts 1,024 characters, and each of these is at most two UTF-16 code units.
const SUMMARY_CHARS_MAX: usize = 500;

/// Adds the key to an event. A message from before a change of the format stays as it is.
pub(crate) fn with_routing_key(body: Vec<u8>, key: &str) -> Vec<u8> {
    match body.strip_prefix(START) {
        Some(rest) => {
            let start = format!("{{\"routing_key\":{},\"event_action\":", quoted(key));
            [start.as_bytes(), rest].concat()
        }
        None => body,
    }
}

pub(super) fn forms(message: &Message<'_>) -> Vec<Forms> {
    if message.event.is_test {
        let summary = format!("{TEST_TITLE} from Bessemer. {}", message.footer());
        let payload = ("payload", object(&required(message, &summary, "info")));
        let body = object(&[action("trigger"), dedup_key(message, "test", ""), payload]);
        return vec![[body, String::new()]];
    }
    message.items().map(|item| event(message, &item)).collect()
}

fn event(message: &Message<'_>, item: &Item<'_>) -> Forms {
    let key = dedup_key(message, item.kind, item.subject);
    let Some(problem) = item.problem else {
        return [object(&[action("resolve"), key]), String::new()];
    };
    let heading = format!("{}: {}: {}", message.scope(), item.title(), item.name);
    let minimal = object(&required(message, &heading, severity(item.kind)));

    let text = |text: &str| quoted(&one_line(text, TEXT_CHARS_MAX));
    let mut details = vec![
        ("subject", text(item.subject)),
        ("count", problem.count.to_string()),
        ("detail", text(&problem.detail)),
    ];
    details.extend(problem.error.as_deref().map(|error| ("error", text(error))));
    let summary = format!("{heading}: {}", problem.detail);
    let mut payload = required(message, &summary, severity(item.kind));
    payload.extend([
        ("component", quoted(&item.name)),
        ("class", quoted(item.kind)),
        ("custom_details", object(&details)),
    ]);
    let link = object(&[("href", quoted(&item.link)), ("text", quoted("Open in Bessemer"))]);
    let full = object(&[
        action("trigger"),
        key.clone(),
        ("payload", object(&payload)),
        ("client", quoted("Bessemer")),
        ("client_url", quoted(&message.home)),
        ("links", array(&[link])),
    ]);
    [full, object(&[action("trigger"), key, ("payload", minimal)])]
}

fn action(name: &str) -> (&'static str, String) {
    ("event_action", quoted(name))
}

/// The fields that every payload must have.
fn required(message: &Message<'_>, summary: &str, severity: &str) -> Vec<(&'static str, String)> {
    vec![
        ("summary", quoted(&one_line(summary, SUMMARY_CHARS_MAX))),
        ("severity", quoted(severity)),
        ("source", quoted(&message.scope())),
    ]
}

/// A hash, because a key has at most 255 characters. Alerts stay open across upgrades, so the
/// derivation must never change.
fn dedup_key(message: &Message<'_>, kind: &str, subject: &str) -> (&'static str, String) {
    let project = message.event.project.as_ref().map_or("", |(id, _)| id.as_str());
    let identity = [project, &message.event.subscription, subject].join("\0");
    let hash = blake3::hash(identity.as_bytes()).to_hex();
    ("dedup_key", quoted(&format!("bessemer-{kind}-{hash:.32}")))
}

fn severity(kind: &str) -> &'static str {
    match kind {
        "no_worker" | "node_down" | "node_diverged" => "critical",
        "tasks_failed" | "tasks_failing" | "task_group_failed" | "dead_letters"
        | "pushes_failed" | "subscriber_failing" | "code_missing" | "outbox_refused"
        | "multiplying_loop" | "nodes_differ" | "backup_failing" | "disk_low"
        | "arguments_unfit" => "error",
        "code_paused" | "queue_paused" => "info",
        _ => "warning",
    }
}
