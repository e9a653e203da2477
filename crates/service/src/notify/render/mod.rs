//! The bodies of notifications. This file has what the formats share, and each submodule has the
//! rules of its receivers.
//!
//! Invariants: a body and its minimal form together have less than 240 KiB. The minimal form has
//! no details and no errors. In a chat message, users' text mentions nobody and labels no link.

mod chat;
mod json;
mod pagerduty;
mod slack;
mod syntax;
mod teams;

use std::collections::BTreeMap;

use bessemer_model::notify::Notice;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use self::chat::Markup;
pub(crate) use self::pagerduty::{PAGERDUTY_URL, with_routing_key};
use self::syntax::{length, one_line};
use super::cluster::BACKUP_FAILING;
use super::{Event, NotifyFormat, Problem};

/// Of a detail or an error.
const TEXT_CHARS_MAX: usize = 1_000;
/// Of a project's name or a subject, in a line that people read.
const NAME_CHARS_MAX: usize = 100;
/// Discord accepts 2,000 characters, also at its URL for Slack's format.
const SUMMARY_LENGTH_MAX: usize = 2_000;
/// What a summary keeps free for the number of items that it omits.
const OMITTED_LENGTH_MAX: usize = 20;
/// The kinds whose count needs no unit.
const COUNTED_KINDS: [&str; 3] = ["tasks_failed", "dead_letters", "pushes_failed"];
const TEST_TITLE: &str = "Test message";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// One message, or for PagerDuty one for each item. A test is always one message.
pub(super) fn render(event: &Event, format: NotifyFormat, public_url: &str) -> Vec<Notice> {
    let home = match &event.project {
        Some((id, _)) => format!("{public_url}/ui/p/{}", utf8_percent_encode(id.as_str(), ENCODED)),
        None => format!("{public_url}/ui/cluster"),
    };
    let message = &Message { event, home };
    let all = match format {
        NotifyFormat::Json => vec![json::forms(message)],
        NotifyFormat::Slack => vec![slack::forms(message)],
        NotifyFormat::Teams => vec![teams::forms(message)],
        NotifyFormat::GoogleChat => vec![chat::forms(message, Markup::GoogleChat)],
        NotifyFormat::Discord => vec![chat::forms(message, Markup::Discord)],
        NotifyFormat::Mattermost => vec![chat::forms(message, Markup::Mattermost)],
        NotifyFormat::PagerDuty => pagerduty::forms(message),
    };
    let notice = |[body, minimal]: Forms| Notice { body: body.into(), minimal: minimal.into() };
    all.into_iter().map(notice).collect()
}

/// A body, and the minimal form that replaces it if the receiver refuses it.
type Forms = [String; 2];

struct Message<'a> {
    event: &'a Event,
    /// The console's page of the project or the cluster.
    home: String,
}

/// A problem that has appeared or cleared.
struct Item<'a> {
    kind: &'a str,
    subject: &'a str,
    /// `None` if it has cleared.
    problem: Option<&'a Problem>,
    /// What people read in place of the subject.
    name: String,
    link: String,
}

impl Item<'_> {
    /// `Tasks failed` for `tasks_failed`.
    fn title(&self) -> String {
        let (first, rest) = self.kind.split_at_checked(1).unwrap_or_default();
        let cleared = if self.problem.is_some() { "" } else { "Cleared: " };
        format!("{cleared}{}{}", first.to_uppercase(), rest.replace('_', " "))
    }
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

    fn label(&self, kind: &str, subject: &str) -> Option<&str> {
        self.event.labels.get(&(kind.into(), subject.into())).map(String::as_str)
    }

    /// Those that have appeared come first.
    fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let appeared = self.event.appeared.iter().map(|it| (it.kind, &*it.subject, Some(it)));
        let cleared = self.event.cleared.iter().map(|it| (&*it.kind, &*it.subject, None));
        appeared.chain(cleared).map(|(kind, subject, problem)| {
            let unlabelled = if subject.is_empty() { "Others" } else { subject };
            let name = one_line(self.label(kind, subject).unwrap_or(unlabelled), NAME_CHARS_MAX);
            Item { kind, subject, problem, name, link: self.link(kind, subject) }
        })
    }

    /// `Project shop` or `Cluster`.
    fn scope(&self) -> String {
        match &self.event.project {
            Some((_, name)) => format!("Project {}", one_line(name, NAME_CHARS_MAX)),
            None => "Cluster".to_owned(),
        }
    }

    fn footer(&self) -> String {
        let Event { subscription, open, .. } = self.event;
        format!("{}, notification {subscription}. Open problems: {open}.", self.scope())
    }

    /// One line that names the project and the subjects. `sender` is markup already.
    fn summary(&self, sender: &str, escape: impl Fn(&str) -> String) -> String {
        let mut text = format!("{sender}: {}.", escape(&self.scope()));
        if self.event.is_test {
            return format!("{text} {TEST_TITLE}.");
        }
        let mut by_title = BTreeMap::<_, Vec<_>>::new();
        for item in self.items() {
            let name = match item.problem.filter(|it| COUNTED_KINDS.contains(&it.kind)) {
                Some(problem) => format!("{} ({})", item.name, problem.count),
                None => item.name.clone(),
            };
            by_title.entry((item.problem.is_none(), item.title())).or_default().push(name);
        }
        // Each kind gets an equal share of what is left, so that a frequent one hides no other.
        let (mut kinds_left, mut omitted) = (by_title.len(), 0);
        for ((_, title), names) in by_title {
            let room = (SUMMARY_LENGTH_MAX - OMITTED_LENGTH_MAX).saturating_sub(length(&text));
            let (mut sentence, mut separator) = (format!(" {title}"), ':');
            for name in names {
                let longer = format!("{sentence}{separator} {}", escape(&name));
                if length(&longer) < room / kinds_left {
                    (sentence, separator) = (longer, ',');
                } else {
                    omitted += 1;
                }
            }
            if length(&sentence) < room {
                text = format!("{text}{sentence}.");
            }
            kinds_left -= 1;
        }
        if omitted > 0 { format!("{text} {omitted} more.") } else { text }
    }

    /// Writes each item in the first of its `forms` that fits, with one separator each, within
    /// `length_max`. Also returns the footer, which counts the items that do not fit at all.
    fn fit(
        &self,
        length_max: usize,
        forms: impl Fn(&Item<'_>) -> [String; 2],
    ) -> (Vec<String>, String) {
        let (mut room, mut parts, mut omitted) = (length_max, Vec::new(), 0);
        for item in self.items() {
            match forms(&item).into_iter().find(|form| length(form) < room) {
                Some(form) => {
                    room -= length(&form) + 1;
                    parts.push(form);
                }
                None => omitted += 1,
            }
        }
        let footer = self.footer();
        (parts, if omitted > 0 { format!("{footer} {omitted} more changed.") } else { footer })
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::{Millis, ProjectId};

    use super::super::OpenItem;
    use super::*;

    fn event(letter: char, items: usize) -> Event {
        let text = |chars| letter.to_string().repeat(chars);
        let problem = |_| Problem {
            kind: "tasks_failed",
            subject: text(255),
            count: 1,
            detail: text(2_000),
            error: Some(text(2_000)),
        };
        let item =
            |_| OpenItem { kind: "quota".into(), subject: text(255).into(), since: Millis(1) };
        Event {
            subscription: "_".repeat(64),
            project: Some((ProjectId::new("p"), text(255))),
            appeared: (0..items).map(problem).collect(),
            cleared: (0..items).map(item).collect(),
            open: items,
            ..Event::default()
        }
    }

    #[test]
    fn notify_fits_the_largest_event_in_each_format() {
        for event in ['\u{1}', '&', '"', '😀'].map(|letter| event(letter, 150)) {
            for format in NotifyFormat::ALL {
                let bytes_max = match format {
                    NotifyFormat::Json | NotifyFormat::Slack => 200 << 10,
                    _ => 28_000,
                };
                for Notice { body, minimal } in render(&event, format, "http://127.0.0.1") {
                    assert!(body.len() < bytes_max && minimal.len() < 40 << 10, "{format:?}");
                }
            }
            let message = Message { event: &event, home: "http://127.0.0.1".into() };
            let summary = message.summary("Bessemer", |text| Markup::Mattermost.escape(text));
            assert!(length(&summary) <= SUMMARY_LENGTH_MAX);
            assert!(summary.contains("Cleared: Quota") && summary.ends_with(" more."), "{summary}");
        }
    }
}
