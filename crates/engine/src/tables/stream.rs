//! Streams of jobs, added by format 6. A job is named by its first try.
//!
//! Table `Row`: `*s` job → stream · `*t` stream's number → the steps that have valid items.
//! Table `Body`: stream's number, chunk's number → chunk.
//! Table `Index`: `*` parent job, chunk's number → the child job that has this chunk.

use bessemer_model::work::End;
use bessemer_model::work::stream::StreamChange;
use bessemer_model::{CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::stream::{put_item, take_item};
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::{index, row};
use crate::tables::task::TaskRow;
use crate::tables::{bytes_key, number_key, read};

const VERSION: u8 = 1;
/// What a chunk counts besides its changes.
const CHUNK_OVERHEAD_BYTES: u64 = 64;

const ITEM: u8 = 1;
const PROGRESS: u8 = 2;
const RESTART: u8 = 3;
const GAP: u8 = 4;
const COMPLETE: u8 = 5;
const ERROR: u8 = 6;
const TIMED_OUT: u8 = 7;
const CANCELLED: u8 = 8;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StreamRow {
    pub job: TaskId,
    pub project: u64,
    pub code: CodeName,
    /// Of its chunks' keys. A replaced task can get a new stream before the old chunks are gone.
    pub number: u64,
    /// The job that started this one.
    pub parent: Option<TaskId>,
    /// Kept tasks that have `TaskFlow::stream_bytes`.
    pub tries: u64,
    /// The sum of that field, so that the task history counts each byte once.
    pub charged_bytes: u64,
    /// The try and the attempt whose items it takes.
    pub writer: (TaskId, u32),
    /// The try of `writer` has not ended.
    pub is_active: bool,
    /// The offset of the next item of `writer`.
    pub offset: u64,
    /// A gap has told readers that no further items are stored. A restart clears it.
    pub is_closed: bool,
    /// The next attempt replaces some output, whichever steps are saved by then.
    pub needs_restart: bool,
    /// It has a gap after the last restart that kept no step.
    pub has_gap: bool,
    /// The sum of `Chunk::bytes`.
    pub bytes: u64,
    /// The part of `bytes` in progress chunks, and how many of those there are.
    pub progress_bytes: u64,
    pub progress_count: u32,
    /// The number of the newest progress chunk; 0 for none.
    pub last_progress: u64,
    /// The number of the newest chunk; 0 for none.
    pub newest: u64,
}

/// The changes that one command has made to a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Chunk {
    pub at: Millis,
    pub changes: Vec<StreamChange>,
}

pub(crate) fn key(job: TaskId) -> Vec<u8> {
    [row::STREAM.bytes(), &job.0.to_be_bytes()].concat()
}

pub(crate) fn steps_key(stream: u64) -> Vec<u8> {
    [row::STREAM_STEP.bytes(), &stream.to_be_bytes()].concat()
}

pub(crate) fn chunk_key(stream: u64, chunk: u64) -> Vec<u8> {
    [stream.to_be_bytes(), chunk.to_be_bytes()].concat()
}

/// The first key after the chunks of a stream.
pub(crate) fn chunks_end(stream: u64) -> Vec<u8> {
    chunk_key(stream, u64::MAX)
}

pub(crate) fn family_key(parent: TaskId, chunk: u64) -> Vec<u8> {
    bytes_key(index::CHILD_STREAM, parent.0, &chunk.to_be_bytes())
}

/// The first key after the chunks of a job's children.
pub(crate) fn family_end(parent: TaskId) -> Vec<u8> {
    number_key(index::CHILD_STREAM, parent.0 + 1)
}

pub(crate) fn find(view: &dyn KvRead, job: TaskId) -> Result<Option<StreamRow>, Fault> {
    read(view, Table::Row, &key(job), StreamRow::decode)
}

/// The steps that have items which no restart has replaced.
pub(crate) fn steps(view: &dyn KvRead, stream: u64) -> Result<Vec<Box<str>>, Fault> {
    Ok(read(view, Table::Row, &steps_key(stream), decode_steps)?.unwrap_or_default())
}

pub(crate) fn encode_steps(names: &[Box<str>]) -> Vec<u8> {
    let mut writer = Writer::with_capacity(64);
    writer.u8(VERSION);
    put_names(&mut writer, names);
    writer.finish()
}

pub(crate) fn decode_steps(bytes: &[u8]) -> Result<Vec<Box<str>>, DecodeError> {
    let mut reader = Reader::new("steps of a stream", bytes);
    reader.version(VERSION)?;
    let names = take_names(&mut reader)?;
    reader.end()?;
    Ok(names)
}

fn put_names(writer: &mut Writer, names: &[Box<str>]) {
    writer.list(names, |writer, name| writer.text(name));
}

fn take_names(reader: &mut Reader<'_>) -> Result<Vec<Box<str>>, DecodeError> {
    reader.list(|reader| reader.text().map(Box::from))
}

impl TaskRow {
    /// The first try of its job, which names the stream. `id` is its own.
    pub fn stream_job(&self, id: TaskId) -> TaskId {
        self.original.unwrap_or(id)
    }
}

impl StreamRow {
    /// What it adds to `WorkUsage::stream_bytes`.
    pub fn active_bytes(&self) -> u64 {
        if self.is_active { self.bytes } else { 0 }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(96);
        writer.u8(VERSION);
        writer.var(self.job.0);
        writer.var(self.project);
        writer.text(self.code.as_str());
        writer.var(self.number);
        writer.option_var(self.parent.map(|job| job.0));
        writer.var(self.tries);
        writer.var(self.charged_bytes);
        writer.var(self.writer.0.0);
        writer.var(self.writer.1.into());
        writer.u8(self.is_active.into());
        writer.var(self.offset);
        writer.u8(self.is_closed.into());
        writer.u8(self.needs_restart.into());
        writer.u8(self.has_gap.into());
        writer.var(self.bytes);
        writer.var(self.progress_bytes);
        writer.var(self.progress_count.into());
        writer.var(self.last_progress);
        writer.var(self.newest);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<StreamRow, DecodeError> {
        let mut reader = Reader::new("stream row", bytes);
        reader.version(VERSION)?;
        let row = StreamRow {
            job: TaskId(reader.var()?),
            project: reader.var()?,
            code: CodeName::new(reader.text()?),
            number: reader.var()?,
            parent: reader.option_var()?.map(TaskId),
            tries: reader.var()?,
            charged_bytes: reader.var()?,
            writer: (TaskId(reader.var()?), reader.var32()?),
            is_active: reader.flag()?,
            offset: reader.var()?,
            is_closed: reader.flag()?,
            needs_restart: reader.flag()?,
            has_gap: reader.flag()?,
            bytes: reader.var()?,
            progress_bytes: reader.var()?,
            progress_count: reader.var32()?,
            last_progress: reader.var()?,
            newest: reader.var()?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl Chunk {
    /// What it counts towards the limits.
    pub fn bytes(&self) -> u64 {
        let bytes = |change: &StreamChange| match change {
            StreamChange::Item(item) => item.bytes(),
            StreamChange::Progress { message, .. } => message.len() as u64,
            StreamChange::Restart { keep_steps } => {
                keep_steps.iter().map(|name| name.len() as u64).sum()
            }
            StreamChange::Gap { .. } | StreamChange::End(_) => 0,
        };
        CHUNK_OVERHEAD_BYTES + self.changes.iter().map(bytes).sum::<u64>()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(self.bytes() as usize);
        writer.u8(VERSION);
        writer.var(self.at.0);
        writer.list(&self.changes, put_change);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Chunk, DecodeError> {
        let mut reader = Reader::new("chunk of a stream", bytes);
        reader.version(VERSION)?;
        let chunk = Chunk { at: Millis(reader.var()?), changes: reader.list(take_change)? };
        reader.end()?;
        Ok(chunk)
    }
}

fn put_change(writer: &mut Writer, change: &StreamChange) {
    match change {
        StreamChange::Item(item) => {
            writer.u8(ITEM);
            put_item(writer, item);
        }
        StreamChange::Progress { percent, message } => {
            writer.u8(PROGRESS);
            writer.u8(*percent);
            writer.text(message);
        }
        StreamChange::Restart { keep_steps } => {
            writer.u8(RESTART);
            put_names(writer, keep_steps);
        }
        StreamChange::Gap { count } => {
            writer.u8(GAP);
            writer.option_var(*count);
        }
        StreamChange::End(End::Complete) => writer.u8(COMPLETE),
        StreamChange::End(End::Error) => writer.u8(ERROR),
        StreamChange::End(End::TimedOut) => writer.u8(TIMED_OUT),
        StreamChange::End(End::Cancelled) => writer.u8(CANCELLED),
    }
}

fn take_change(reader: &mut Reader<'_>) -> Result<StreamChange, DecodeError> {
    Ok(match reader.u8()? {
        ITEM => StreamChange::Item(take_item(reader)?),
        PROGRESS => {
            StreamChange::Progress { percent: reader.u8()?, message: reader.text()?.into() }
        }
        RESTART => StreamChange::Restart { keep_steps: take_names(reader)? },
        GAP => StreamChange::Gap { count: reader.option_var()? },
        COMPLETE => StreamChange::End(End::Complete),
        ERROR => StreamChange::End(End::Error),
        TIMED_OUT => StreamChange::End(End::TimedOut),
        CANCELLED => StreamChange::End(End::Cancelled),
        other => return Err(reader.unknown(other)),
    })
}
