//! The options of `bessemer queue create` for FIFO queues, defaults of messages, and tags.

use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{DeduplicationScope, QueuePatch};

use super::metadata::by_name;
use crate::commands::ms;
use crate::commands::schedule::word;

#[derive(Debug, clap::Args)]
pub struct OptionsArgs {
    /// Create a FIFO queue, in which every message needs an ordering key. Cannot be changed later.
    #[arg(long)]
    fifo: bool,
    /// In a FIFO queue, deduplicate messages without a deduplication id by their body.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    content_based_deduplication: Option<bool>,
    /// In a FIFO queue, among which messages a deduplication id is compared. Default for a new
    /// queue: queue.
    #[arg(long, value_name = "SCOPE", value_parser = word::<DeduplicationScope>())]
    deduplication_scope: Option<DeduplicationScope>,
    /// Put a released or timed-out message behind the ready messages of its priority, so that it
    /// cannot starve them. The order within an ordering key holds.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    rotate_returned: Option<bool>,
    /// Delay of messages without their own in seconds, at most 7 days. Default for a new queue: 0.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    delay_secs: Option<u64>,
    /// Keep new messages until they are acknowledged or deleted, as a new queue does.
    /// --message-expiration-secs ends this.
    #[arg(long, conflicts_with = "message_expiration_secs")]
    never_expire: bool,
    /// Maximum size of a message with its attributes. Default for a new queue: 1048576.
    #[arg(long, value_name = "BYTES")]
    message_bytes_max: Option<u32>,
    /// Add or replace a tag. Repeatable.
    #[arg(long, value_name = "NAME=VALUE")]
    tag: Vec<String>,
    /// Remove a tag. Repeatable.
    #[arg(long, value_name = "NAME")]
    remove_tag: Vec<String>,
}

impl OptionsArgs {
    /// A patch with only these settings.
    pub fn into_patch(self) -> anyhow::Result<QueuePatch> {
        let tags = self.tag.iter().map(|text| {
            let pair = text.split_once('=').ok_or("use NAME=VALUE");
            pair.map(|(name, value)| (name.to_owned(), value.to_owned()))
        });
        let tags = by_name("--tag", tags)?;
        Ok(QueuePatch {
            fifo: self.fifo.then_some(true),
            content_based_deduplication: self.content_based_deduplication,
            deduplication_scope: self.deduplication_scope.unwrap_or_default().into(),
            rotate_returned: self.rotate_returned,
            delay_ms: ms(self.delay_secs),
            never_expire: self.never_expire.then_some(true),
            message_bytes_max: self.message_bytes_max,
            tags,
            remove_tags: self.remove_tag,
            ..QueuePatch::default()
        })
    }
}
