//! The flow control fields of a task's row, which format 3 added. Defaults write nothing.

use bessemer_model::TaskId;
use bessemer_model::work::RetryHint;
use bessemer_model::work::task_group::GroupLink;

use crate::codec::bytes::{Reader, Writer};
use crate::codec::report::{put_retry_hint, take_retry_hint};
use crate::codec::task_group::{put_link, take_link};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;

/// These continue the tags of `task.rs`.
const KEY: u8 = 30;
const UNIQUE: u8 = 40;
const AFTER: u8 = 41;
const RETRY_HINT: u8 = 42;
const GROUP: u8 = 50;
const INHERITS_POOL: u8 = 60;
const INHERITS_TIMEOUT: u8 = 61;

/// A retry starts with a copy of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TaskFlow {
    /// As in `TaskOptions`.
    pub key: Box<str>,
    /// Its unique value; empty for none.
    pub unique: Box<str>,
    /// The unfinished task of the same unique value that it follows. While this is set, it is
    /// delayed and has no timer.
    pub after: Option<TaskId>,
    /// What its worker asked for when it failed.
    pub retry_hint: Option<RetryHint>,
    pub group: Option<Box<GroupLink>>,
    /// Its trigger gave no such value, so a manual retry takes the newest default.
    pub inherits_pool: bool,
    pub inherits_timeout: bool,
}

impl TaskFlow {
    pub fn put_fields(&self, writer: &mut Writer) {
        put_text_field(writer, KEY, &self.key);
        put_text_field(writer, UNIQUE, &self.unique);
        writer.field(AFTER, self.after.map(|task| task.0), Writer::var);
        writer.field(RETRY_HINT, self.retry_hint, put_retry_hint);
        writer.field(GROUP, self.group.as_deref(), put_link);
        writer.flag_field(INHERITS_POOL, self.inherits_pool);
        writer.flag_field(INHERITS_TIMEOUT, self.inherits_timeout);
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<TaskFlow, DecodeError> {
        Ok(TaskFlow {
            // In the order of `put_fields`.
            key: take_text_field(reader, KEY)?,
            unique: take_text_field(reader, UNIQUE)?,
            after: reader.field(AFTER, Reader::var)?.map(TaskId),
            retry_hint: reader.field(RETRY_HINT, take_retry_hint)?,
            group: reader.field(GROUP, take_link)?.map(Box::new),
            inherits_pool: reader.flag_field(INHERITS_POOL)?,
            inherits_timeout: reader.flag_field(INHERITS_TIMEOUT)?,
        })
    }
}
