//! Google Chat, Discord and Mattermost, whose message is one text with markup.
//!
//! Invariant: users' text is escaped, and never starts a line.

use super::syntax::{defused, length, object, one_line, quoted, with_entities, without_marks};
use super::{Forms, Item, Message, TEST_TITLE};

/// Of a detail or an error, so that both fit in a message of Discord.
const TEXT_CHARS_MAX: usize = 500;
/// What the footer may gain when it counts omitted items.
const FOOTER_GROWTH_MAX: usize = 30;
/// Discord's message flag `SUPPRESS_EMBEDS`.
const WITHOUT_PREVIEWS: u32 = 1 << 2;

#[derive(Clone, Copy)]
pub(super) enum Markup {
    GoogleChat,
    Discord,
    Mattermost,
}

impl Markup {
    fn length_max(self) -> usize {
        match self {
            Markup::Discord => 2_000,
            Markup::GoogleChat | Markup::Mattermost => 4_000,
        }
    }

    pub fn escape(self, text: &str) -> String {
        let text = defused(text);
        match self {
            // Its syntax has no escapes, and angle brackets enclose its mentions and links.
            Markup::GoogleChat => without_marks(&text).replace('<', "‹").replace('>', "›"),
            Markup::Discord => with_backslashes(&text, "\\*_~`|[]<"),
            // It converts Slack's `<!channel>` before it parses Markdown, even after a backslash.
            Markup::Mattermost => with_entities(&with_backslashes(&text, "\\*_~`|[]$")),
        }
    }

    fn link(self, label: &str, url: &str) -> String {
        match self {
            Markup::GoogleChat => format!("<{url}|{label}>"),
            Markup::Discord | Markup::Mattermost => format!("[{label}]({url})"),
        }
    }

    /// The line with its link and details, and a short one for a message that is nearly full.
    fn lines(self, item: &Item<'_>) -> [String; 2] {
        let icon = if item.problem.is_some() { "🔴" } else { "✅" };
        let (title, name) = (item.title(), self.escape(&item.name));
        let mut full = format!("{icon} {}: {name}", self.link(&title, &item.link));
        if let Some(problem) = item.problem {
            let text = |text: &str| self.escape(&one_line(text, TEXT_CHARS_MAX));
            full += &format!(": {}", text(&problem.detail));
            if let Some(error) = &problem.error {
                full += &format!("\nError: {}", text(error));
            }
        }
        [full, format!("{icon} {title}: {name}")]
    }

    /// Google Chat refuses a field that it does not know.
    fn body(self, text: &str) -> String {
        match self {
            Markup::GoogleChat | Markup::Mattermost => object(&[("text", quoted(text))]),
            Markup::Discord => object(&[
                ("content", quoted(text)),
                ("allowed_mentions", object(&[("parse", "[]".to_owned())])),
                ("flags", WITHOUT_PREVIEWS.to_string()),
            ]),
        }
    }
}

pub(super) fn forms(message: &Message<'_>, markup: Markup) -> Forms {
    let footer_length = length(&markup.escape(&message.footer())) + FOOTER_GROWTH_MAX;
    let room = markup.length_max().saturating_sub(footer_length);
    let (mut lines, footer) = message.fit(room, |item| markup.lines(item));
    if message.event.is_test {
        lines.push(format!("👋 {}", markup.link(TEST_TITLE, &message.home)));
    }
    lines.push(markup.escape(&footer));
    let minimal = message.summary("Bessemer", |text| markup.escape(text));
    [markup.body(&lines.join("\n")), markup.body(&minimal)]
}

fn with_backslashes(text: &str, special: &str) -> String {
    text.chars()
        .flat_map(|it| special.contains(it).then_some('\\').into_iter().chain([it]))
        .collect()
}
