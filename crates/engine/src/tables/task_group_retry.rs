//! The fields of a task group's row that link it to its retry, which format 4 added. Defaults write
//! nothing.

use bessemer_model::work::task_group::TaskGroupId;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// These continue the tags of `task_group.rs`.
const OF: u8 = 90;
const BY: u8 = 91;
const PROGRESS: u8 = 92;
const BEING_COPIED: u8 = 93;
const UNSEALED: u8 = 94;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupRetry {
    /// The source: the group that this one retries.
    pub of: Option<LinkedGroup>,
    /// With `of`: unsuccessful members that could not be run again.
    pub not_rerun: u32,
    /// The group that retries this one. Set at most once.
    pub by: Option<LinkedGroup>,
    /// Set until every member of the source has been copied and, if necessary, submitted.
    pub progress: Option<RetryProgress>,
    /// `by` still reads this group's members, so this group is not idle.
    pub(crate) is_being_copied: bool,
    /// It ended while it was open, so it may lack members.
    pub is_unsealed: bool,
}

/// It may have been deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LinkedGroup {
    pub id: TaskGroupId,
    pub name: Box<str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetryProgress {
    /// Members of the source. The copy is complete when the group has as many.
    pub total: u32,
    /// The unsuccessful members before this index have been submitted.
    pub(crate) rerun_from: u32,
}

impl GroupRetry {
    pub(crate) fn put_fields(&self, writer: &mut Writer) {
        writer.field(OF, self.of.as_ref(), |writer, source| {
            put_linked(writer, source);
            writer.var(self.not_rerun.into());
        });
        writer.field(BY, self.by.as_ref(), put_linked);
        writer.field(PROGRESS, self.progress, |writer, progress| {
            writer.var(progress.total.into());
            writer.var(progress.rerun_from.into());
        });
        writer.flag_field(BEING_COPIED, self.is_being_copied);
        writer.flag_field(UNSEALED, self.is_unsealed);
    }

    pub(crate) fn take_fields(reader: &mut Reader<'_>) -> Result<GroupRetry, DecodeError> {
        let (of, not_rerun) =
            reader.field(OF, |reader| Ok((take_linked(reader)?, reader.var32()?)))?.unzip();
        Ok(GroupRetry {
            of,
            not_rerun: not_rerun.unwrap_or(0),
            by: reader.field(BY, take_linked)?,
            progress: reader.field(PROGRESS, |reader| {
                Ok(RetryProgress { total: reader.var32()?, rerun_from: reader.var32()? })
            })?,
            is_being_copied: reader.flag_field(BEING_COPIED)?,
            is_unsealed: reader.flag_field(UNSEALED)?,
        })
    }
}

fn put_linked(writer: &mut Writer, group: &LinkedGroup) {
    writer.var(group.id.0);
    writer.text(&group.name);
}

fn take_linked(reader: &mut Reader<'_>) -> Result<LinkedGroup, DecodeError> {
    Ok(LinkedGroup { id: TaskGroupId(reader.var()?), name: reader.text()?.into() })
}
