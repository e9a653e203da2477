//! The body of a notification, as JSON or as a Slack message.
//!
//! Invariants: a body has less than 200 KiB; in a Slack message, names, details and errors are
//! only in `plain_text` blocks, or percent-encoded in a link.

use std::collections::BTreeSet;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::cluster::BACKUP_FAILING;
use super::{Event, NotifyFormat};

const JSON_LIST_BYTES_MAX: usize = 90 << 10;
/// Of a detail or an error.
const TEXT_CHARS_MAX: usize = 1_000;
/// Per list. Slack accepts 50 blocks, each with 3,000 characters.
const SLACK_ITEMS_MAX: usize = 10;
const SLACK_TEXT_CHARS_MAX: usize = 2_900;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(super) fn render(event: &Event, format: NotifyFormat, public_url: &str) -> Vec<u8> {
    let home = match &event.project {
        Some((id, _)) => format!("{public_url}/ui/p/{}", utf8_percent_encode(id.as_str(), ENCODED)),
        None => format!("{public_url}/ui/cluster"),
    };
    let message = Message { event, home };
    match format {
        NotifyFormat::Json => message.json().into_bytes(),
        NotifyFormat::Slack => message.slack().into_bytes(),
    }
}

struct Message<'a> {
    event: &'a Event,
    /// The console's page of the project or the cluster.
    home: String,
}

impl Message<'_> {
    fn link(&self, kind: &str, subject: &str) -> String {
        let (home, encoded) = (&self.home, utf8_percent_encode(subject, ENCODED));
        match self.event.project {
            Some(_) if !subject.is_empty() => {
                format!("{home}/attention?kind={kind}&subject={encoded}")
            }
            None if kind == BACKUP_FAILING => format!("{home}/backups"),
            _ => home.clone(),
        }
    }

    fn json(&self) -> String {
        let event = self.event;
        let item = |kind: &str, subject: &str, rest: Vec<(&'static str, String)>| {
            let names = vec![("kind", quoted(kind)), ("subject", quoted(subject))];
            object(&[names, rest, vec![("link", quoted(&self.link(kind, subject)))]].concat())
        };
        let text = |text: &str| quoted(&truncated(text, TEXT_CHARS_MAX));
        let appeared = bounded(event.appeared.iter().map(|one| {
            let mut rest = vec![("count", one.count.to_string()), ("detail", text(&one.detail))];
            rest.extend(one.error.as_deref().map(|error| ("error", text(error))));
            item(one.kind, &one.subject, rest)
        }));
        let cleared =
            bounded(event.cleared.iter().map(|one| {
                item(&one.kind, &one.subject, vec![("since_ms", one.since.0.to_string())])
            }));
        let omitted = event.appeared.len() + event.cleared.len() - appeared.len() - cleared.len();
        let mut fields = vec![
            ("type", quoted(if event.is_test { "test" } else { "attention" })),
            ("time_ms", event.at.0.to_string()),
            ("notification", quoted(&event.subscription)),
        ];
        if let Some((id, name)) = &event.project {
            fields.extend([("project", quoted(id.as_str())), ("project_name", quoted(name))]);
        }
        fields.extend([
            ("link", quoted(&self.home)),
            ("open", event.open.to_string()),
            ("omitted", omitted.to_string()),
            ("appeared", array(&appeared)),
            ("cleared", array(&cleared)),
        ]);
        object(&fields)
    }

    fn slack(&self) -> String {
        let event = self.event;
        let mut blocks = Vec::new();
        if event.is_test {
            blocks.push(heading(":wave:", "Test message", &self.home));
        }
        for one in event.appeared.iter().take(SLACK_ITEMS_MAX) {
            let link = self.link(one.kind, &one.subject);
            let detail = truncated(&one.detail, TEXT_CHARS_MAX);
            let mut text = format!("{}: {detail}", subject_or_others(&one.subject));
            if let Some(error) = &one.error {
                text += &format!("\n{}", truncated(error, TEXT_CHARS_MAX));
            }
            blocks
                .extend([heading(":red_circle:", &title(one.kind), &link), section(plain(&text))]);
        }
        for one in event.cleared.iter().take(SLACK_ITEMS_MAX) {
            let label = format!("Cleared: {}", title(&one.kind));
            blocks.push(heading(":white_check_mark:", &label, &self.link(&one.kind, &one.subject)));
            blocks.push(section(plain(subject_or_others(&one.subject))));
        }
        let mut footer = match &event.project {
            Some((_, name)) => format!("Project {name}"),
            None => "Cluster".to_owned(),
        };
        footer += &format!(", notification {}. Open problems: {}.", event.subscription, event.open);
        for (count, what) in [(event.appeared.len(), "appeared"), (event.cleared.len(), "cleared")]
        {
            if count > SLACK_ITEMS_MAX {
                footer += &format!(" {} more {what}.", count - SLACK_ITEMS_MAX);
            }
        }
        blocks.push(object(&[("type", quoted("context")), ("elements", array(&[plain(&footer)]))]));
        object(&[
            ("text", quoted(&self.preview())),
            ("unfurl_links", false.to_string()),
            ("blocks", array(&blocks)),
        ])
    }

    /// What a phone shows. Slack parses it as markup, so it has no users' text.
    fn preview(&self) -> String {
        let Event { appeared, cleared, is_test, .. } = self.event;
        let appeared: BTreeSet<_> = appeared.iter().map(|one| title(one.kind)).collect();
        let cleared: BTreeSet<_> = cleared.iter().map(|one| title(&one.kind)).collect();
        let mut parts = Vec::from_iter(appeared);
        parts.extend(cleared.iter().map(|title| format!("Cleared: {title}")));
        parts.extend(is_test.then(|| "Test message".to_owned()));
        format!("<{}|Bessemer>: {}", slack_escaped(&self.home), parts.join("; "))
    }
}

fn subject_or_others(subject: &str) -> &str {
    if subject.is_empty() { "Others" } else { subject }
}

/// `Tasks failed` for `tasks_failed`.
fn title(kind: &str) -> String {
    let (first, rest) = kind.split_at_checked(1).unwrap_or_default();
    first.to_uppercase() + &rest.replace('_', " ")
}

fn heading(icon: &str, label: &str, link: &str) -> String {
    let text = format!("{icon} *<{}|{label}>*", slack_escaped(link));
    let verbatim = ("verbatim", true.to_string());
    section(object(&[("type", quoted("mrkdwn")), ("text", quoted(&text)), verbatim]))
}

fn section(text: String) -> String {
    object(&[("type", quoted("section")), ("text", text)])
}

/// The zero-width spaces are for clients that detect mentions and URLs even in plain text.
fn plain(text: &str) -> String {
    let text = slack_escaped(text).replace('@', "@\u{200b}").replace("://", ":\u{200b}//");
    let text = quoted(&truncated(&text, SLACK_TEXT_CHARS_MAX));
    object(&[("type", quoted("plain_text")), ("text", text), ("emoji", false.to_string())])
}

fn slack_escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn truncated(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The first items, within `JSON_LIST_BYTES_MAX`.
fn bounded(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut bytes = 0;
    let fits = |item: &String| {
        bytes += item.len() + 1;
        bytes <= JSON_LIST_BYTES_MAX
    };
    items.take_while(fits).collect()
}

/// The values are JSON already.
fn object(fields: &[(&str, String)]) -> String {
    let fields: Vec<_> = fields.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
    format!("{{{}}}", fields.join(","))
}

fn array(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for char in text.chars() {
        match char {
            '"' | '\\' | '\n' => json.extend(char.escape_default()),
            _ if char.is_control() => json += &format!("\\u{:04x}", u32::from(char)),
            _ => json.push(char),
        }
    }
    json + "\""
}

#[cfg(test)]
mod tests {
    use bessemer_model::{Millis, ProjectId};

    use super::super::{OpenItem, Problem};
    use super::*;

    #[test]
    fn the_largest_event_fits_in_a_message() {
        let text = |chars| "\u{1}".repeat(chars);
        let problem = |_| Problem {
            kind: "tasks_failed",
            subject: text(255),
            count: 1,
            detail: text(2_000),
            error: Some(text(2_000)),
        };
        let item =
            |_| OpenItem { kind: "quota".into(), subject: text(255).into(), since: Millis(1) };
        let event = Event {
            subscription: "n".into(),
            project: Some((ProjectId::new("p"), text(255))),
            at: Millis(2),
            is_test: false,
            appeared: (0..1_000).map(problem).collect(),
            cleared: (0..1_000).map(item).collect(),
            open: 1_000,
        };
        for format in [NotifyFormat::Json, NotifyFormat::Slack] {
            assert!(render(&event, format, "http://127.0.0.1").len() < 200 << 10);
        }
    }
}
