//! Queue settings that cluster version 2 added: FIFO, defaults for posts and reserves, the pause,
//! tags and stored attributes.

use std::collections::BTreeMap;

use crate::limits::BODY_BYTES_MAX;
use crate::units::Millis;

/// Whose rules a command follows where protocols differ. Each command lists the differences.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Rules {
    #[default]
    Native,
    Sqs,
}

/// The part of `QueueSettings` that cluster version 2 added. It holds for every protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueOptions {
    /// Every posted message needs an ordering key. Fixed when the queue is created.
    pub fifo: bool,
    /// A message without a deduplication id gets the hex SHA-256 of its body. FIFO only.
    pub content_deduplication: bool,
    /// Deduplication ids are compared within an ordering key, not the whole queue. FIFO only.
    pub deduplicate_per_key: bool,
    /// `message_expiration` does not apply to new messages.
    pub never_expire: bool,
    /// A returned message goes behind the ready ones of its priority, whoever held it.
    pub rotate_returned: bool,
    /// The delay of a message that specifies none: 0..=`DELAY_MAX`.
    pub delay: Millis,
    /// How long an SQS receive waits if it specifies no time: 0..=`WAIT_MAX`. The engine only
    /// stores it.
    pub wait: Millis,
    /// Maximum size of a posted message with its attributes: 1..=`BODY_BYTES_MAX`.
    pub message_bytes_max: u32,
    /// Set by `QueueCommand::Pause`. Use `is_paused`: a pause that has ended may still be here.
    pub pause: Option<Pause>,
}

impl Default for QueueOptions {
    fn default() -> QueueOptions {
        QueueOptions {
            fifo: false,
            content_deduplication: false,
            deduplicate_per_key: false,
            never_expire: false,
            rotate_returned: false,
            delay: Millis::ZERO,
            wait: Millis::ZERO,
            message_bytes_max: BODY_BYTES_MAX as u32,
            pause: None,
        }
    }
}

impl QueueOptions {
    /// Whether no message is delivered at log time `now`.
    pub fn is_paused(&self, now: Millis) -> bool {
        self.pause.is_some_and(|pause| now < pause.until)
    }
}

/// A span of log time in which a queue delivers nothing. Posts and acknowledgements continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pause {
    pub since: Millis,
    /// `Millis::NEVER`: until the queue is resumed.
    pub until: Millis,
}

/// Names with text values, in the byte order of the names.
pub type TextMap = BTreeMap<Box<str>, Box<str>>;

/// Names with their new values; `None` removes a name. A later entry overrides an earlier one.
pub type TextChanges = Vec<(Box<str>, Option<Box<str>>)>;

/// What is stored about a queue without affecting its messages. It has a row of its own, so that
/// posts and reserves neither read nor write it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueueAnnotations {
    /// `None` for a queue that was created at cluster version 1.
    pub created_at: Option<Millis>,
    /// When it was created, or a `PutQueue` last changed more than its tags. `None` if that was at
    /// cluster version 1.
    pub modified_at: Option<Millis>,
    /// At most `TAGS_MAX`.
    pub tags: TextMap,
    /// SQS attributes that are returned but not enforced, under their SQS names: `Policy`,
    /// `RedriveAllowPolicy`, `FifoThroughputLimit`, and those of server-side encryption. At most
    /// `STORED_ATTRIBUTES_BYTES_MAX` together.
    pub attributes: TextMap,
}

/// Changes to `QueueOptions` and `QueueAnnotations`, and the mode of the whole `QueuePatch`.
/// `None` leaves a setting as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OptionsPatch {
    /// With `Rules::Sqs`, `message_timeout` may be 0; a new queue defaults to
    /// `SQS_TIMEOUT_DEFAULT` and `SQS_EXPIRATION_DEFAULT`; and a dead-letter queue must exist and
    /// be FIFO exactly if this queue is (`SettingInvalid`).
    pub rules: Rules,
    /// Create or compare: an existing queue is left as it is. `QueueDiffers` if the patch would
    /// have changed anything but its tags.
    pub create_only: bool,
    /// `QueueTypeFixed` if it differs from that of an existing queue, unless only posts have
    /// changed that queue.
    pub fifo: Option<bool>,
    /// `SettingInvalid` if true for a queue that is not FIFO.
    pub content_deduplication: Option<bool>,
    /// `SettingInvalid` if true for a queue that is not FIFO.
    pub deduplicate_per_key: Option<bool>,
    /// If this is `None`, a patch that sets `message_expiration` turns it off.
    pub never_expire: Option<bool>,
    /// Needs cluster version 3.
    pub rotate_returned: Option<bool>,
    pub delay: Option<Millis>,
    pub wait: Option<Millis>,
    pub message_bytes_max: Option<u32>,
    /// Removes every tag before `tags` is applied.
    pub replace_tags: bool,
    pub tags: TextChanges,
    pub attributes: TextChanges,
    /// Compare and set: `QueueDiffers` unless these stored attributes have these values now.
    pub expected_attributes: TextChanges,
}

impl OptionsPatch {
    /// `None` if it changes nothing, so that the command does not need cluster version 2.
    pub fn boxed(self) -> Option<Box<OptionsPatch>> {
        (self != OptionsPatch::default()).then(|| Box::new(self))
    }
}
