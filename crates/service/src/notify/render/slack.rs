//! Slack's incoming webhooks. A phone's preview, and other services that accept this format, show
//! only `text`.
//!
//! Invariant: users' text is in a `plain_text` block, escaped in `text`, or percent-encoded in a
//! link.

use super::syntax::{array, defused, object, quoted, truncated, with_entities, without_marks};
use super::{Forms, Message, TEST_TITLE, TEXT_CHARS_MAX};

/// Per list. Slack accepts 50 blocks, each with 3,000 characters.
const ITEMS_MAX: usize = 10;
const BLOCK_CHARS_MAX: usize = 2_900;

pub(super) fn forms(message: &Message<'_>) -> Forms {
    let sender = format!("<{}|Bessemer>", with_entities(&message.home));
    // Unlike a `plain_text` block, `text` is formatted.
    let summary = |sender: &str| quoted(&message.summary(sender, |it| without_marks(&escaped(it))));
    let full = object(&[
        ("text", summary(&sender)),
        ("unfurl_links", false.to_string()),
        ("blocks", array(&blocks(message))),
    ]);
    [full, object(&[("text", summary("Bessemer"))])]
}

fn blocks(message: &Message<'_>) -> Vec<String> {
    let (event, mut blocks) = (message.event, Vec::new());
    if event.is_test {
        blocks.push(heading(":wave:", TEST_TITLE, &message.home));
    }
    let (appeared, cleared): (Vec<_>, _) = message.items().partition(|it| it.problem.is_some());
    for item in appeared.iter().take(ITEMS_MAX).chain(cleared.iter().take(ITEMS_MAX)) {
        let (mut icon, mut text) = (":white_check_mark:", item.name.clone());
        if let Some(problem) = item.problem {
            icon = ":red_circle:";
            text += &format!(": {}", truncated(&problem.detail, TEXT_CHARS_MAX));
            if let Some(error) = &problem.error {
                text += &format!("\n{}", truncated(error, TEXT_CHARS_MAX));
            }
        }
        blocks.extend([heading(icon, &item.title(), &item.link), section(plain(&text))]);
    }
    let mut footer = message.footer();
    for (count, what) in [(appeared.len(), "appeared"), (cleared.len(), "cleared")] {
        if count > ITEMS_MAX {
            footer += &format!(" {} more {what}.", count - ITEMS_MAX);
        }
    }
    blocks.push(object(&[("type", quoted("context")), ("elements", array(&[plain(&footer)]))]));
    blocks
}

fn heading(icon: &str, label: &str, link: &str) -> String {
    let text = format!("{icon} *<{}|{label}>*", with_entities(link));
    let verbatim = ("verbatim", true.to_string());
    section(object(&[("type", quoted("mrkdwn")), ("text", quoted(&text)), verbatim]))
}

fn section(text: String) -> String {
    object(&[("type", quoted("section")), ("text", text)])
}

fn plain(text: &str) -> String {
    let text = quoted(&truncated(&escaped(text), BLOCK_CHARS_MAX));
    object(&[("type", quoted("plain_text")), ("text", text), ("emoji", false.to_string())])
}

fn escaped(text: &str) -> String {
    defused(&with_entities(text))
}
