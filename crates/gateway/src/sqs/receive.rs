//! ReceiveMessage, also of messages that other protocols posted.
//!
//! Invariant: a delivered body is XML text, and its digests are those of what is delivered.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::limits::ATTRIBUTE_NAME_CHARS_MAX;
use bessemer_model::{Attribute, AttributeKind, Metadata, ReservedMessage};
use bessemer_service::Receive;
use bessemer_service::sqs::{
    GETTERS, Getter, MessageUuid, QueueTag, ReceiptHandle, retype, text_body,
};

use super::action::{Input, Request, Work};
use super::address::Site;
use super::error::Error;
use super::protocol::{ATTRIBUTE_NAMES, ATTRIBUTES, Collection, MESSAGE_ATTRIBUTES};
use super::settings::{VISIBILITY_SECONDS_MAX, WAIT_SECONDS_MAX};
use super::text::is_fifo_name;
use super::writer::Writer;
use super::{Call, digest};

const COUNT_MAX: u32 = 10;
/// Bounds what a long poll holds.
const PATTERNS_MAX: usize = 100;
/// About what a message without attributes takes in a response, besides its body.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

const MESSAGES: Collection =
    Collection { query_json: "messages", ..Collection::new("Messages", "Message") };
const SYSTEM_NAMES: Collection =
    Collection::new("MessageSystemAttributeNames", "MessageSystemAttributeName");
const PATTERNS: Collection = Collection::new("MessageAttributeNames", "MessageAttributeName");

pub(super) struct Receiving {
    ask: Receive,
    wanted: Wanted,
}

/// The attributes that a receive asks for.
struct Wanted {
    system: Vec<Getter>,
    /// Names, `prefix.*`, or `All`.
    patterns: Vec<String>,
}

pub(super) fn parse(input: &Input<'_>) -> Result<Request, Error> {
    let (params, queue) = (input.params, input.queue()?);
    let attempt = params.message_token("ReceiveRequestAttemptId")?;
    let ask = Receive {
        count: params.integer("MaxNumberOfMessages", 1..=COUNT_MAX)?.unwrap_or(1),
        timeout: params.seconds("VisibilityTimeout", VISIBILITY_SECONDS_MAX)?,
        attempt: attempt.filter(|_| is_fifo_name(queue.as_str())),
        wait: params.seconds("WaitTimeSeconds", WAIT_SECONDS_MAX)?,
    };
    // Unknown names are ignored: the type of `AttributeNames` lists the attributes of queues.
    let names = [params.texts(&SYSTEM_NAMES)?, params.texts(&ATTRIBUTE_NAMES)?].concat();
    let is_wanted = |(name, _): &Getter| names.contains(name) || names.contains(&"All");
    let system = GETTERS.iter().copied().filter(is_wanted).collect();
    let mut patterns = params.texts(&PATTERNS)?;
    if patterns.len() > PATTERNS_MAX {
        let why = format!("MessageAttributeNames can have at most {PATTERNS_MAX} names.");
        return Err(Error::invalid(why));
    }
    patterns.retain(|pattern| pattern.chars().count() <= ATTRIBUTE_NAME_CHARS_MAX + ".*".len());
    let wanted = Wanted { system, patterns: patterns.into_iter().map(str::to_owned).collect() };
    Ok(Request { queue, work: Work::Receive(Receiving { ask, wanted }) })
}

impl Receiving {
    /// Whether a server error becomes an empty response: kombu 5.7 stops polling for good after
    /// one. A short poll still reports it, and so does a receive whose retry would recover its
    /// messages by an attempt id.
    pub fn fails_as_empty(&self) -> bool {
        self.ask.wait.is_some_and(|wait| wait.0 > 0) && self.ask.attempt.is_none()
    }

    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let cx = call.cx;
        let delivery = cx.service.receive(&cx.caller, &cx.project, &call.queue, self.ask).await?;
        cx.set_undo(delivery.undo);
        self.wanted.write(&mut call.out, &call.site, QueueTag::of(&call.queue), &delivery.messages);
        Ok(())
    }
}

impl Wanted {
    fn write(
        &self,
        out: &mut Writer,
        site: &Site<'_>,
        queue: QueueTag,
        messages: &[ReservedMessage],
    ) {
        let bytes = |message: &ReservedMessage| message.body.as_ref().map_or(0, Vec::len);
        out.reserve(messages.iter().map(|message| bytes(message) + MESSAGE_OVERHEAD_BYTES).sum());
        out.list(&MESSAGES, messages.len(), &|out, index| {
            self.write_message(out, site, queue, &messages[index]);
        });
    }

    fn write_message(
        &self,
        out: &mut Writer,
        site: &Site<'_>,
        queue: QueueTag,
        message: &ReservedMessage,
    ) {
        let mut attributes = self.attributes(&message.metadata);
        let body = text_body(message, &mut attributes);
        let handle = ReceiptHandle { message: message.id, reservation: message.reservation, queue };
        out.token("MessageId", &MessageUuid(message.id));
        out.token("ReceiptHandle", &handle);
        out.token("MD5OfBody", &digest::of_body(body.as_bytes()));
        out.text("Body", &body);

        let system =
            self.system.iter().filter_map(|(name, get)| Some((*name, get(message, site.owner())?)));
        out.text_map(&ATTRIBUTES, &system.collect::<Vec<_>>());
        let Some(digest) = digest::of_attributes(&attributes) else { return };
        out.token("MD5OfMessageAttributes", &digest);
        let names: Vec<&str> = attributes.iter().map(|attribute| &*attribute.name).collect();
        out.map(&MESSAGE_ATTRIBUTES, &names, &|out, index| {
            let attribute = &attributes[index];
            match attribute.kind() {
                Some(AttributeKind::Binary) => {
                    out.token("BinaryValue", &STANDARD.encode(&attribute.value))
                }
                _ => out.text("StringValue", &String::from_utf8_lossy(&attribute.value)),
            }
            out.text("DataType", &attribute.data_type);
        });
    }

    fn matches(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| match pattern.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => pattern == name || pattern == "All" || pattern == "*",
        })
    }

    /// The message attributes to deliver. A string that is not XML text becomes binary.
    fn attributes(&self, metadata: &Metadata) -> Vec<Attribute> {
        let stored = &metadata.extras.attributes;
        let mut found: Vec<Attribute> =
            stored.iter().filter(|attribute| self.matches(&attribute.name)).cloned().collect();
        found.iter_mut().for_each(retype);
        // Only by name, as tracing libraries ask for it: `All` returns what the sender attached.
        let Some(trace) = &metadata.extras.trace else { return found };
        let state = trace.tracestate().map(str::to_owned);
        for (name, value) in [("traceparent", Some(trace.traceparent())), ("tracestate", state)] {
            let is_wanted = self.patterns.iter().any(|pattern| pattern == name)
                && !stored.iter().any(|attribute| &*attribute.name == name);
            found.extend(value.filter(|_| is_wanted).map(|value| Attribute::text(name, value)));
        }
        found
    }
}
