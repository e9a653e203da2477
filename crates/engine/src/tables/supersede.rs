//! The fields of a task's row by which a newer job replaces it, which format 6 added. Defaults write
//! nothing.
//!
//! Table `Index`: `~f` family, task. A *family* is a job with `supersede` and all that it has started,
//! directly or not, and has the id of that job's first try.

use bessemer_model::TaskId;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::index;

/// These continue the tags of `task_flow.rs`.
const NUMBER: u8 = 180;
const IS_REMEMBERED: u8 = 181;
const FAMILY: u8 = 182;
const REVOKED: u8 = 183;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Supersession {
    /// `TaskOptions::supersede` of its job.
    pub number: Option<u64>,
    /// `task/once.rs` keeps `number` under this try, which is the first one of the newest job.
    pub is_remembered: bool,
    /// The family that it belongs to as a descendant. A try of the job itself has it only if it
    /// was submitted with `retry_of`, or overwritten by `replace`.
    pub family: Option<TaskId>,
    pub revoked: Option<Revoked>,
}

/// Why a task is cancelled for good. It then ends as cancelled whatever its runner reports, and its
/// token is refused, so that it can start nothing more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Revoked {
    Superseded = 0,
    /// Its end creates no task or message, because that would copy its data.
    Deleted = 1,
}

impl Revoked {
    /// Stored in the task's row, so it can change only with the cluster version.
    pub fn message(self) -> &'static str {
        match self {
            Revoked::Superseded => "Superseded by a newer job",
            Revoked::Deleted => "Cancelled for deletion",
        }
    }

    pub fn put(writer: &mut Writer, revoked: Revoked) {
        writer.u8(revoked as u8);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Revoked, DecodeError> {
        crate::codec::work::take_one(reader, &[Revoked::Superseded, Revoked::Deleted])
    }
}

pub(crate) fn family_prefix(family: TaskId) -> Vec<u8> {
    [index::FAMILY_MEMBER.bytes(), &family.0.to_be_bytes()].concat()
}

pub(crate) fn family_key(family: TaskId, task: TaskId) -> Vec<u8> {
    [&family_prefix(family)[..], &task.0.to_be_bytes()].concat()
}

impl Supersession {
    /// Without what applies to one try only.
    pub fn for_retry(self) -> Supersession {
        Supersession { is_remembered: false, revoked: None, ..self }
    }

    pub fn put_fields(self, writer: &mut Writer) {
        writer.field(NUMBER, self.number, Writer::var);
        writer.flag_field(IS_REMEMBERED, self.is_remembered);
        writer.field(FAMILY, self.family.map(|task| task.0), Writer::var);
        writer.field(REVOKED, self.revoked, Revoked::put);
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<Supersession, DecodeError> {
        Ok(Supersession {
            number: reader.field(NUMBER, Reader::var)?,
            is_remembered: reader.flag_field(IS_REMEMBERED)?,
            family: reader.field(FAMILY, Reader::var)?.map(TaskId),
            revoked: reader.field(REVOKED, Revoked::take)?,
        })
    }
}
