//! The lineage fields of task and message rows, added by format 4. They have no rows of their own.

use bessemer_model::work::task_group::TaskGroupId;
use bessemer_model::{MessageId, Millis, QueueName, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// What a task created with its token. It may no longer exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Child {
    /// Its first try.
    Task(TaskId),
    Group(TaskGroupId),
    Message(QueueName, MessageId),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Children {
    /// Distinct, and bounded as `task/children.rs` describes.
    pub listed: Vec<Child>,
    pub omitted: u32,
}

/// Where a message came from. Its tasks keep a copy, because they outlive it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Provenance {
    /// The task whose token posted it.
    pub started_by: Option<TaskId>,
    /// The latest one.
    pub redrive: Option<Box<Redrive>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Redrive {
    /// Counts the message's redrives, from 1.
    pub number: u32,
    pub at: Millis,
    /// The queue that the redrive took it from.
    pub from: QueueName,
    /// The queue in which it had failed, unless it was not a dead letter.
    pub failed_in: Option<QueueName>,
}

/// Consecutive entries of `TaskRow::messages` with the same provenance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProvenanceRun {
    pub count: u32,
    pub provenance: Provenance,
}

impl Children {
    pub fn put(writer: &mut Writer, children: &Children) {
        writer.list(&children.listed, |writer, child| match child {
            Child::Task(id) => {
                writer.u8(1);
                writer.var(id.0);
            }
            Child::Group(id) => {
                writer.u8(2);
                writer.var(id.0);
            }
            Child::Message(queue, id) => {
                writer.u8(3);
                writer.text(queue.as_str());
                writer.fixed(id.0);
            }
        });
        writer.var(children.omitted.into());
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Children, DecodeError> {
        let listed = reader.list(|reader| match reader.u8()? {
            1 => Ok(Child::Task(TaskId(reader.var()?))),
            2 => Ok(Child::Group(TaskGroupId(reader.var()?))),
            3 => Ok(Child::Message(QueueName::new(reader.text()?), MessageId(reader.fixed()?))),
            other => Err(reader.unknown(other)),
        })?;
        Ok(Children { listed, omitted: reader.var32()? })
    }
}

impl Redrive {
    pub fn put(writer: &mut Writer, redrive: &Redrive) {
        writer.var(redrive.number.into());
        writer.var(redrive.at.0);
        writer.text(redrive.from.as_str());
        writer.option_text(redrive.failed_in.as_ref().map(QueueName::as_str));
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Box<Redrive>, DecodeError> {
        Ok(Box::new(Redrive {
            number: reader.var32()?,
            at: Millis(reader.var()?),
            from: QueueName::new(reader.text()?),
            failed_in: reader.option_text()?.map(QueueName::new),
        }))
    }
}

impl ProvenanceRun {
    pub fn put(writer: &mut Writer, run: &ProvenanceRun) {
        writer.var(run.count.into());
        writer.option_var(run.provenance.started_by.map(|task| task.0));
        writer.option(run.provenance.redrive.as_deref(), Redrive::put);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<ProvenanceRun, DecodeError> {
        let (count, started_by) = (reader.var32()?, reader.option_var()?.map(TaskId));
        let provenance = Provenance { started_by, redrive: reader.option(Redrive::take)? };
        Ok(ProvenanceRun { count, provenance })
    }
}
