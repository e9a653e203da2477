//! The character sets that SQS allows.

pub(super) use bessemer_service::sqs::{is_xml_char, is_xml_text};

/// Maximum length of a queue name, a batch entry id and a permission label.
pub(super) const NAME_BYTES_MAX: usize = 80;
const FIFO_SUFFIX: &str = ".fifo";
const MESSAGE_TOKEN_BYTES_MAX: usize = 128;

/// 1 to 80 letters, digits, hyphens and underscores.
pub(super) fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

pub(super) fn is_queue_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && is_name(text.strip_suffix(FIFO_SUFFIX).unwrap_or(text))
}

pub(super) fn is_fifo_name(text: &str) -> bool {
    text.ends_with(FIFO_SUFFIX)
}

/// The syntax of group, deduplication and receive attempt ids.
pub(super) fn is_message_token(text: &str) -> bool {
    (1..=MESSAGE_TOKEN_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_graphic())
}
