//! Queue attributes: from a request to a `QueuePatch`, and from a queue to a response.

use std::ops::RangeInclusive;

use bessemer_model::limits::{
    BODY_BYTES_MAX, MAX_RESERVATIONS_MAX, SQS_EXPIRATION_MAX, STORED_ATTRIBUTES_BYTES_MAX,
    VISIBILITY_MAX,
};
use bessemer_model::message::shortened;
use bessemer_model::{
    DeadLetterPatch, Millis, OptionsPatch, QueueAnnotations, QueueName, QueuePatch, Rules,
};
use bessemer_service::QueueView;
use serde_json::{Map, Value};

use super::address::{Site, queue_of, split_arn};
use super::error::{Code, Error};
use super::restrictions::{REDRIVE_ALLOW_POLICY, check_kms_key, check_policy, redrive_sources};
use super::text::{is_fifo_name, is_xml_text};

pub(super) const VISIBILITY_SECONDS_MAX: u32 = (VISIBILITY_MAX.0 / 1000) as u32;
pub(super) const DELAY_SECONDS_MAX: u32 = 900;
pub(super) const WAIT_SECONDS_MAX: u32 = 20;
pub(super) const POLICY: &str = "Policy";
const REDRIVE_POLICY: &str = "RedrivePolicy";
const KMS_KEY: &str = "KmsMasterKeyId";

/// A stored attribute with one of these values is removed instead, so that giving the default
/// compares equal to giving nothing.
const THROUGHPUT_DEFAULT: &str = "perQueue";
const SSE_DEFAULT: &str = "false";
const KEY_REUSE_DEFAULT: &str = "300";

/// What GetQueueAttributes shows.
pub(super) struct Shown<'a> {
    pub site: &'a Site<'a>,
    pub name: &'a QueueName,
    pub queue: &'a QueueView,
    pub annotations: &'a QueueAnnotations,
}

impl Shown<'_> {
    fn stored(&self, name: &str, default: Option<&str>) -> Option<String> {
        self.annotations.attributes.get(name).map(|value| &**value).or(default).map(str::to_owned)
    }

    fn if_fifo(&self, value: &str) -> Option<String> {
        self.queue.settings.options.fifo.then(|| value.to_owned())
    }
}

/// The name of an attribute, and its value if the queue has one.
pub(super) type Getter = (&'static str, fn(&Shown<'_>) -> Option<String>);

fn seconds(time: Millis) -> Option<String> {
    Some((time.0 / 1000).to_string())
}

static GETTERS: [Getter; 21] = [
    ("QueueArn", |q| Some(q.site.arn(q.name))),
    ("ApproximateNumberOfMessages", |q| {
        let hidden = q.queue.reserved + q.queue.delayed + q.queue.buried;
        Some(q.queue.size.saturating_sub(hidden).to_string())
    }),
    ("ApproximateNumberOfMessagesNotVisible", |q| Some(q.queue.reserved.to_string())),
    ("ApproximateNumberOfMessagesDelayed", |q| Some(q.queue.delayed.to_string())),
    ("CreatedTimestamp", |q| seconds(q.annotations.created_at.unwrap_or_default())),
    ("LastModifiedTimestamp", |q| seconds(q.annotations.modified_at.unwrap_or_default())),
    ("VisibilityTimeout", |q| seconds(q.queue.settings.message_timeout)),
    ("MaximumMessageSize", |q| Some(q.queue.settings.options.message_bytes_max.to_string())),
    ("MessageRetentionPeriod", |q| match q.queue.settings.message_life() {
        // SQS has no value for "never", so it shows its longest period.
        Millis::NEVER => seconds(SQS_EXPIRATION_MAX),
        life => seconds(life),
    }),
    ("DelaySeconds", |q| seconds(q.queue.settings.options.delay)),
    ("ReceiveMessageWaitTimeSeconds", |q| seconds(q.queue.settings.options.wait)),
    (REDRIVE_POLICY, |q| {
        let dead_letter = q.queue.settings.dead_letter.as_ref()?;
        let (arn, count) =
            (Value::from(q.site.arn(&dead_letter.queue)), dead_letter.max_reservations);
        Some(format!(r#"{{"deadLetterTargetArn":{arn},"maxReceiveCount":{count}}}"#))
    }),
    ("FifoQueue", |q| q.if_fifo("true")),
    ("ContentBasedDeduplication", |q| {
        q.if_fifo(&q.queue.settings.options.content_deduplication.to_string())
    }),
    ("DeduplicationScope", |q| {
        q.if_fifo(if q.queue.settings.options.deduplicate_per_key {
            "messageGroup"
        } else {
            "queue"
        })
    }),
    ("FifoThroughputLimit", |q| {
        q.if_fifo(&q.stored("FifoThroughputLimit", Some(THROUGHPUT_DEFAULT))?)
    }),
    (POLICY, |q| q.stored(POLICY, None)),
    (REDRIVE_ALLOW_POLICY, |q| q.stored(REDRIVE_ALLOW_POLICY, None)),
    ("SqsManagedSseEnabled", |q| q.stored("SqsManagedSseEnabled", Some(SSE_DEFAULT))),
    (KMS_KEY, |q| q.stored(KMS_KEY, None)),
    ("KmsDataKeyReusePeriodSeconds", |q| {
        let default = q.stored(KMS_KEY, None).map(|_| KEY_REUSE_DEFAULT);
        q.stored("KmsDataKeyReusePeriodSeconds", default)
    }),
];

/// The attributes that `names` asks for, each once. Fails with `InvalidAttributeName`.
pub(super) fn getters(names: &[&str]) -> Result<Vec<Getter>, Error> {
    let is_known = |name: &str| name == "All" || GETTERS.iter().any(|(known, _)| *known == name);
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        return Err(unknown(name));
    }
    let is_wanted = |(name, _): &Getter| names.contains(name) || names.contains(&"All");
    Ok(GETTERS.iter().copied().filter(is_wanted).collect())
}

/// The attribute for a setting that the engine names in `QueueDiffers`.
pub(super) fn sqs_name(setting: &str) -> &str {
    match setting {
        "message_timeout" => "VisibilityTimeout",
        "message_expiration" | "never_expire" => "MessageRetentionPeriod",
        "dead_letter" => REDRIVE_POLICY,
        "fifo" => "FifoQueue",
        "content_deduplication" => "ContentBasedDeduplication",
        "deduplication_scope" => "DeduplicationScope",
        "delay" => "DelaySeconds",
        "wait" => "ReceiveMessageWaitTimeSeconds",
        "message_bytes_max" => "MaximumMessageSize",
        stored => stored,
    }
}

fn unknown(name: &str) -> Error {
    Error::new(Code::ATTRIBUTE_NAME, format!("Unknown Attribute {}.", shortened(name)))
}

/// The changes that `attributes` ask of `queue`, and the options among them.
pub(super) fn patch(
    queue: &QueueName,
    attributes: &[(&str, &str)],
    account: u64,
) -> Result<(QueuePatch, OptionsPatch), Error> {
    let mut patch = QueuePatch::default();
    let mut options = OptionsPatch { rules: Rules::Sqs, ..OptionsPatch::default() };
    for &(name, value) in attributes {
        let given = Given { name, value };
        let mut store = |value: &str, default: &str| {
            options.attributes.push((name.into(), (value != default).then(|| value.into())));
        };
        match name {
            "VisibilityTimeout" => {
                patch.message_timeout = Some(given.seconds(0..=VISIBILITY_SECONDS_MAX)?);
            }
            "MessageRetentionPeriod" => {
                patch.message_expiration = Some(given.seconds(60..=1_209_600)?);
            }
            "DelaySeconds" => options.delay = Some(given.seconds(0..=DELAY_SECONDS_MAX)?),
            "ReceiveMessageWaitTimeSeconds" => {
                options.wait = Some(given.seconds(0..=WAIT_SECONDS_MAX)?);
            }
            "MaximumMessageSize" => {
                options.message_bytes_max = Some(given.integer(1024..=BODY_BYTES_MAX as u32)?);
            }
            REDRIVE_POLICY => patch.dead_letter = Some(redrive_policy(value, account)?),
            "FifoQueue" => options.fifo = Some(given.boolean()?),
            "ContentBasedDeduplication" | "DeduplicationScope" | "FifoThroughputLimit"
                if !is_fifo_name(queue.as_str()) =>
            {
                return Err(unknown(name));
            }
            "ContentBasedDeduplication" => options.content_deduplication = Some(given.boolean()?),
            "DeduplicationScope" => {
                options.deduplicate_per_key = Some(given.either("queue", "messageGroup")?);
            }
            "FifoThroughputLimit" => {
                given.either(THROUGHPUT_DEFAULT, "perMessageGroupId")?;
                store(value, THROUGHPUT_DEFAULT);
            }
            POLICY | REDRIVE_ALLOW_POLICY if value.is_empty() => store(value, ""),
            POLICY => {
                check_policy(&given.object()?).map_err(|why| given.invalid(why))?;
                store(value, "");
            }
            REDRIVE_ALLOW_POLICY => {
                redrive_sources(&given.object()?).map_err(|why| given.invalid(why))?;
                store(value, "");
            }
            "SqsManagedSseEnabled" => store(&given.boolean()?.to_string(), SSE_DEFAULT),
            KMS_KEY if is_xml_text(value) => {
                check_kms_key(value).map_err(|why| given.invalid(why))?;
                store(value, "");
            }
            KMS_KEY => return Err(given.invalid("It must be text")),
            "KmsDataKeyReusePeriodSeconds" => {
                store(&given.integer(60..=86_400)?.to_string(), KEY_REUSE_DEFAULT);
            }
            _ => return Err(unknown(name)),
        }
    }
    Ok((patch, options))
}

/// One attribute of a request. Its methods fail with `InvalidAttributeValue`.
struct Given<'a> {
    name: &'a str,
    value: &'a str,
}

impl Given<'_> {
    fn invalid(&self, reason: &str) -> Error {
        let why = format!("Invalid value for the parameter {}. {reason}.", self.name);
        Error::new(Code::ATTRIBUTE_VALUE, why)
    }

    fn integer(&self, range: RangeInclusive<u32>) -> Result<u32, Error> {
        let valid = self.value.parse().ok().filter(|number| range.contains(number));
        let (min, max) = range.into_inner();
        valid.ok_or_else(|| self.invalid(&format!("It must be an integer from {min} to {max}")))
    }

    fn seconds(&self, range: RangeInclusive<u32>) -> Result<Millis, Error> {
        Ok(Millis::from_secs(self.integer(range)?.into()))
    }

    /// Whether it is the second of two values.
    fn either(&self, first: &str, second: &str) -> Result<bool, Error> {
        if self.value != first && self.value != second {
            return Err(self.invalid(&format!("It must be {first} or {second}")));
        }
        Ok(self.value == second)
    }

    fn object(&self) -> Result<Map<String, Value>, Error> {
        json_object(self.value)
            .ok_or_else(|| self.invalid("It must be a JSON object of at most 32 KiB"))
    }

    fn boolean(&self) -> Result<bool, Error> {
        Given { value: &self.value.to_ascii_lowercase(), ..*self }.either("false", "true")
    }
}

/// The size limit bounds the memory of the parsed value.
pub(super) fn json_object(text: &str) -> Option<Map<String, Value>> {
    let is_valid = text.len() <= STORED_ATTRIBUTES_BYTES_MAX && is_xml_text(text);
    is_valid.then(|| serde_json::from_str(text).ok())?
}

fn redrive_policy(text: &str, account: u64) -> Result<DeadLetterPatch, Error> {
    if text.is_empty() {
        return Ok(DeadLetterPatch::Remove);
    }
    let invalid = |reason: &str| Error::value(text, REDRIVE_POLICY, reason);
    let policy =
        json_object(text).ok_or_else(|| invalid("Redrive policy is not a valid JSON map"))?;
    let lacks =
        |member| invalid(&format!("Redrive policy does not contain mandatory attribute: {member}"));
    let member = |name: &'static str| policy.get(name).ok_or_else(|| lacks(name));
    let target = member("deadLetterTargetArn")?.as_str().and_then(split_arn);
    let (owner, name) = target.ok_or_else(|| invalid("Invalid value for deadLetterTargetArn"))?;
    let queue = queue_of(owner, name, account, || invalid("Dead letter target does not exist"))?;
    let count = match member("maxReceiveCount")? {
        Value::String(count) => count.parse().ok(),
        count => count.as_u64().and_then(|count| u32::try_from(count).ok()),
    };
    let count = count.filter(|count| (1..=MAX_RESERVATIONS_MAX).contains(count));
    let count = count.ok_or_else(|| {
        invalid(&format!(
            "Invalid value for maxReceiveCount, valid values are from 1 to {MAX_RESERVATIONS_MAX} \
             both inclusive"
        ))
    })?;
    Ok(DeadLetterPatch::Set { queue: Some(queue), max_reservations: Some(count) })
}
