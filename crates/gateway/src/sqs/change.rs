//! DeleteMessage, ChangeMessageVisibility and their batches.
//!
//! Invariant: a superseded receipt handle changes nothing, although its delete succeeds.

use bessemer_model::message::shortened;
use bessemer_model::{Action, Changed, MessageId};
use bessemer_service::sqs::{QueueTag, ReceiptHandle};

use super::Call;
use super::action::{Input, Request, Work};
use super::batch::{Batch, Names, write_results};
use super::error::{Code, Error};
use super::params::Param;
use super::settings::VISIBILITY_SECONDS_MAX;

const HANDLE: &str = "ReceiptHandle";
const TIMEOUT: &str = "VisibilityTimeout";
static DELETE_ENTRIES: Names =
    Names::new("DeleteMessageBatchRequestEntry", "DeleteMessageBatchResultEntry");
static VISIBILITY_ENTRIES: Names = Names::new(
    "ChangeMessageVisibilityBatchRequestEntry",
    "ChangeMessageVisibilityBatchResultEntry",
);

pub(super) struct Changing {
    batch: Option<Batch>,
    entries: Vec<Result<Entry, Error>>,
}

struct Entry {
    handle: ReceiptHandle,
    action: Action,
}

pub(super) fn delete(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, None, read_delete)
}

pub(super) fn delete_batch(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, Some(&DELETE_ENTRIES), read_delete)
}

pub(super) fn visibility(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, None, read_visibility)
}

pub(super) fn visibility_batch(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, Some(&VISIBILITY_ENTRIES), read_visibility)
}

fn parse(
    input: &Input<'_>,
    names: Option<&'static Names>,
    read: fn(Param<'_>, QueueTag) -> Result<Entry, Error>,
) -> Result<Request, Error> {
    let queue = input.queue()?;
    let tag = QueueTag::of(&queue);
    let (batch, given) = Batch::read(input.params, names)?;
    let entries = given.into_iter().map(|params| read(params, tag)).collect();
    Ok(Request { queue, work: Work::Change(Changing { batch, entries }) })
}

fn read_handle(params: Param<'_>, queue: QueueTag) -> Result<ReceiptHandle, Error> {
    let text = params.required(HANDLE)?;
    ReceiptHandle::parse(text, queue).ok_or_else(|| invalid_handle(text))
}

fn read_delete(params: Param<'_>, queue: QueueTag) -> Result<Entry, Error> {
    let handle = read_handle(params, queue)?;
    Ok(Entry { handle, action: Action::Delete { reservation: handle.reservation } })
}

fn read_visibility(params: Param<'_>, queue: QueueTag) -> Result<Entry, Error> {
    let timeout = params.seconds(TIMEOUT, VISIBILITY_SECONDS_MAX)?;
    let timeout = timeout.ok_or_else(|| Error::missing(TIMEOUT))?;
    let handle = read_handle(params, queue)?;
    Ok(Entry { handle, action: Action::SetVisibility { reservation: handle.reservation, timeout } })
}

fn invalid_handle(text: &str) -> Error {
    let text = shortened(text);
    let why = format!("The input receipt handle \"{text}\" is not a valid receipt handle.");
    Error::new(Code::RECEIPT_HANDLE, why)
}

impl Entry {
    /// The error that SQS gives for this result, if any.
    fn error(&self, changed: Changed) -> Option<Error> {
        let refused = |reason| Error::value(&self.handle.to_string(), HANDLE, reason);
        Some(match (changed, self.action) {
            (Changed::Done, _) | (Changed::Missing | Changed::Stale, Action::Delete { .. }) => {
                return None;
            }
            (Changed::Invalid, _) => invalid_handle(&self.handle.to_string()),
            (Changed::Missing, _) => {
                refused("Message does not exist or is not available for visibility timeout change")
            }
            (Changed::TooLong, Action::SetVisibility { timeout, .. }) => {
                let reason = format!(
                    "Total VisibilityTimeout for the message is beyond the limit \
                     [{VISIBILITY_SECONDS_MAX} seconds]"
                );
                Error::value(&(timeout.0 / 1000).to_string(), TIMEOUT, &reason)
            }
            (Changed::Stale | Changed::Lapsed | Changed::TooLong, _) => {
                refused("The receipt handle has expired")
            }
            (Changed::WrongState, _) => {
                Error::new(Code::NOT_IN_FLIGHT, "The specified message isn't in flight.")
            }
        })
    }
}

impl Changing {
    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let Changing { batch, mut entries } = self;
        let (cx, queue) = (call.cx, call.queue.clone());
        let changes: Vec<(MessageId, Action)> =
            entries.iter().flatten().map(|entry| (entry.handle.message, entry.action)).collect();
        let results = if changes.is_empty() {
            call.require_queue().await?;
            Vec::new()
        } else {
            cx.service.change_each(&cx.caller, &cx.project, queue, changes, None).await?
        };
        for (entry, changed) in entries.iter_mut().filter(|entry| entry.is_ok()).zip(results) {
            if let Some(error) = entry.as_ref().ok().and_then(|entry| entry.error(changed)) {
                *entry = Err(error);
            }
        }
        write_results(&mut call.out, batch.as_ref(), &entries, |_, _| {})
    }
}
