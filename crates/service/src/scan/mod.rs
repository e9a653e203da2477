//! Searches that read many rows: how text is matched, how scans are paced, and the scan of messages.

mod messages;
mod pacer;
mod text;

pub use messages::{FoundMessage, MessagePage, MessageSearch};
pub(crate) use pacer::Pacer;
pub use text::{Excerpt, TextMatcher};
