//! All that a task is given, in one row: its payload, then its request's headers, then its context
//! of variables, attributes and batch. So they are counted, copied and deleted together.

use bessemer_model::work::{Headers, Variables};
use bessemer_model::{Attribute, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::batch::{MessageBatch, put_batch, take_batch};
use crate::codec::bytes::{Reader, Writer};
use crate::codec::message::{put_attributes, take_attributes};
use crate::codec::work_fields::{put_headers, take_headers};
use crate::fault::Fault;
use crate::tables::task::{TaskRow, payload_key};
use crate::task::life::Fresh;

/// Tag of the field that format 3 added to the context.
const BATCH: u8 = 1;

/// What follows the payload, encoded. Empty parts take no bytes.
#[derive(Clone, Default)]
pub(crate) struct Addendum {
    headers: Vec<u8>,
    context: Vec<u8>,
}

impl Addendum {
    pub fn new(headers: &Headers, env: &Variables, attributes: &[Attribute]) -> Addendum {
        let (mut encoded, mut context) = (Writer::default(), Writer::default());
        if !headers.is_empty() {
            put_headers(&mut encoded, headers);
        }
        if !env.is_empty() || !attributes.is_empty() {
            put_headers(&mut context, env);
            put_attributes(&mut context, attributes);
        }
        Addendum { headers: encoded.finish(), context: context.finish() }
    }

    /// For a task whose payload is empty.
    pub fn of_batch(batch: &MessageBatch) -> Addendum {
        let mut context = Writer::default();
        put_headers(&mut context, &Vec::new());
        put_attributes(&mut context, &[]);
        context.field(BATCH, Some(batch), put_batch);
        Addendum { headers: Vec::new(), context: context.finish() }
    }

    pub fn len(&self) -> usize {
        self.headers.len() + self.context.len()
    }

    /// Adds itself to a task that has only a payload.
    pub fn attach(self, mut task: Fresh) -> Fresh {
        (task.header_bytes, task.context_bytes) =
            (self.headers.len() as u32, self.context.len() as u32);
        task.payload.extend(self.headers);
        task.payload.extend(self.context);
        task
    }
}

#[derive(Default)]
pub(crate) struct Input {
    pub payload: Vec<u8>,
    pub headers: Headers,
    pub env: Variables,
    /// Of a batch: those of its message, if it has only one.
    pub attributes: Vec<Attribute>,
    pub batch: Option<MessageBatch>,
}

/// `None` when the row is missing.
pub(crate) fn read(view: &dyn KvRead, id: TaskId, row: &TaskRow) -> Result<Option<Input>, Fault> {
    let key = payload_key(id);
    let Some(payload) = view.get(Table::Body, &key)? else { return Ok(None) };
    let mut input = Input { payload, ..Input::default() };
    let mut split_off = |bytes: u32| {
        let at = input.payload.len().checked_sub(bytes as usize);
        let at = at.ok_or_else(|| Fault::corrupt("a task's input is too short", &key))?;
        Ok::<_, Fault>(input.payload.split_off(at))
    };
    let (context, headers) = (split_off(row.context_bytes)?, split_off(row.header_bytes)?);
    if !headers.is_empty() {
        input.headers = take_headers(&mut Reader::new("headers", &headers))?;
    }
    if !context.is_empty() {
        let mut reader = Reader::new("task context", &context);
        (input.env, input.attributes) = (take_headers(&mut reader)?, take_attributes(&mut reader)?);
        input.batch = reader.field(BATCH, take_batch)?;
        if let Some([only]) = input.batch.as_ref().map(|batch| &batch.messages[..]) {
            input.attributes.clone_from(&only.metadata.extras.attributes);
        }
    }
    Ok(Some(input))
}
