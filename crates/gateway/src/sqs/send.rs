//! SendMessage and SendMessageBatch.

use bessemer_model::limits::{BODY_BYTES_MAX, GENERATED_KEY_PREFIX};
use bessemer_model::{
    Attribute, Extras, Labels, MessageId, MessageOptions, NewMessage, Posted, QueueName, Rejection,
    Rules, TraceContext,
};
use bessemer_service::ServiceError;
use bessemer_service::sqs::{MessageUuid, sequence_number};
use http::HeaderMap;

use super::action::{Incoming, Input, Request, Work};
use super::batch::{Batch, Names, write_results};
use super::digest::{self, Digest};
use super::error::{Code, Error};
use super::params::Param;
use super::settings::DELAY_SECONDS_MAX;
use super::text::is_fifo_name;
use super::writer::Writer;
use super::{Call, content};

const GROUP_ID: &str = "MessageGroupId";
static ENTRIES: Names = Names::new("SendMessageBatchRequestEntry", "SendMessageBatchResultEntry");

pub(super) struct Sending {
    batch: Option<Batch>,
    /// One for each entry that is not an error.
    pub messages: Vec<NewMessage>,
    entries: Vec<Result<Sent, Error>>,
}

/// The response to one message.
struct Sent {
    /// Set when the message has been posted.
    id: MessageId,
    has_sequence_number: bool,
    delay_seconds: u64,
    body: Digest,
    attributes: Option<Digest>,
    system_attributes: Option<Digest>,
}

pub(super) fn one(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, None)
}

pub(super) fn batch(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, Some(&ENTRIES))
}

fn parse(input: &Input<'_>, names: Option<&'static Names>) -> Result<Request, Error> {
    let queue = input.queue()?;
    let (batch, given) = Batch::read(input.params, names)?;
    let mut messages = Vec::with_capacity(given.len());
    let read = |params| {
        let (message, sent) = read_message(params, &queue, input.sender)?;
        messages.push(message);
        Ok(sent)
    };
    let entries: Vec<Result<Sent, Error>> = given.into_iter().map(read).collect();
    let bytes: u64 = messages.iter().map(NewMessage::bytes).sum();
    if bytes > BODY_BYTES_MAX as u64 {
        if batch.is_none() {
            return Err(too_large(BODY_BYTES_MAX as u32));
        }
        let why = format!(
            "Batch requests cannot be longer than {BODY_BYTES_MAX} bytes. You have sent \
             {bytes} bytes."
        );
        return Err(Error::new(Code::BATCH_TOO_LONG, why));
    }
    Ok(Request { queue, work: Work::Send(Sending { batch, messages, entries }) })
}

fn read_message(
    params: Param<'_>,
    queue: &QueueName,
    sender: &str,
) -> Result<(NewMessage, Sent), Error> {
    let body = params.required("MessageBody")?;
    content::check_body(body)?;
    let delay = params.seconds("DelaySeconds", DELAY_SECONDS_MAX)?;
    let attributes = content::attributes(params)?;
    let extras = Extras { trace: trace_context(&attributes), attributes, ..Extras::default() };
    extras.check().map_err(ServiceError::from)?;
    let trace_header = content::system_attribute(params)?;
    let labels = Labels {
        deduplication_id: params.message_token("MessageDeduplicationId")?,
        group: params.message_token(GROUP_ID)?,
        sender: Some(sender.into()),
        aws_trace_header: trace_header
            .as_ref()
            .map(|header| String::from_utf8_lossy(&header.value).into()),
    };
    let sent = Sent {
        id: MessageId(0),
        has_sequence_number: is_fifo_name(queue.as_str()),
        delay_seconds: delay.unwrap_or_default().0 / 1000,
        body: digest::of_body(body.as_bytes()),
        attributes: digest::of_attributes(&extras.attributes),
        system_attributes: digest::of_attributes(trace_header.as_slice()),
    };
    let options = MessageOptions {
        overrides_delay: delay.is_some(),
        labels: Some(Box::new(labels)),
        ..MessageOptions::default()
    };
    let (body, delay) = (body.as_bytes().to_vec(), delay.unwrap_or_default());
    Ok((NewMessage { body, delay, extras, options, ..NewMessage::default() }, sent))
}

/// OpenTelemetry's SQS instrumentation sends the trace context as attributes.
fn trace_context(attributes: &[Attribute]) -> Option<TraceContext> {
    let text = |name: &str| {
        let found = attributes.iter().find(|attribute| &*attribute.name == name)?;
        str::from_utf8(&found.value).ok()
    };
    TraceContext::from_headers(text("traceparent")?, text("tracestate").unwrap_or_default())
}

fn too_large(bytes_max: u32) -> Error {
    Error::invalid(format!(
        "One or more parameters are invalid. Reason: Message must be shorter than \
         {bytes_max} bytes."
    ))
}

/// A short-lived key that makes an SDK's own retries safe: they repeat the invocation id. It covers
/// the request too, so a reused id neither drops nor refuses another message. A FIFO queue
/// deduplicates without it.
pub(super) fn idempotency_key(
    headers: &HeaderMap,
    request: &Incoming<'_>,
    queue: &QueueName,
) -> Option<String> {
    let id =
        headers.get("amz-sdk-invocation-id").or_else(|| headers.get("aws-sdk-invocation-id"))?;
    if id.is_empty() || is_fifo_name(queue.as_str()) {
        return None;
    }
    let query = request.uri.query().unwrap_or_default();
    let mut hasher = blake3::Hasher::new();
    for part in
        [id.as_bytes(), request.sender.as_bytes(), queue.as_str().as_bytes(), query.as_bytes()]
    {
        hasher.update(part).update(b"\n");
    }
    let hash = hasher.update(request.body).finalize().to_hex();
    Some([GENERATED_KEY_PREFIX, &hash[..32]].concat())
}

impl Sending {
    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let Sending { batch, messages, mut entries } = self;
        let (cx, queue) = (call.cx, call.queue.clone());
        let posted = if messages.is_empty() {
            call.require_queue().await?;
            Vec::new()
        } else {
            let posting = cx.service.post_each(
                &cx.caller,
                &cx.project,
                queue,
                messages,
                Rules::Sqs,
                cx.key(),
            );
            posting.await.map_err(|error| refused(error, batch.is_some()))?
        };
        for (entry, posted) in entries.iter_mut().filter(|entry| entry.is_ok()).zip(posted) {
            let Ok(sent) = entry else { continue };
            match posted {
                Posted::Stored(id) | Posted::Duplicate(id) => sent.id = id,
                Posted::TooLarge { bytes_max } => *entry = Err(too_large(bytes_max)),
                Posted::DelayRefused => {
                    let reason =
                        "The request include parameter that is not valid for this queue type";
                    *entry =
                        Err(Error::value(&sent.delay_seconds.to_string(), "DelaySeconds", reason));
                }
            }
        }
        write_results(&mut call.out, batch.as_ref(), &entries, write_sent)
    }
}

fn refused(error: ServiceError, is_batch: bool) -> Error {
    match error {
        ServiceError::Rejected(Rejection::OrderingKeyRequired { .. }) => {
            let missing = Error::missing(GROUP_ID);
            if is_batch { Error::invalid(missing.message) } else { missing }
        }
        ServiceError::Rejected(Rejection::DeduplicationIdRequired { .. }) => Error::invalid(
            "The queue should either have ContentBasedDeduplication enabled or \
             MessageDeduplicationId provided explicitly",
        ),
        error => error.into(),
    }
}

fn write_sent(out: &mut Writer, sent: &Sent) {
    out.token("MessageId", &MessageUuid(sent.id));
    out.token("MD5OfMessageBody", &sent.body);
    if let Some(digest) = &sent.attributes {
        out.token("MD5OfMessageAttributes", digest);
    }
    if let Some(digest) = &sent.system_attributes {
        out.token("MD5OfMessageSystemAttributes", digest);
    }
    if let Some(position) = sent.id.sequence().filter(|_| sent.has_sequence_number) {
        out.token("SequenceNumber", &sequence_number(position));
    }
}
