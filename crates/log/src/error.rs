//! Why the log cannot go on.
//!
//! Not here: a full device, which is a state (`LogStats::disk_full`) and passes.

use std::error::Error;
use std::fmt;
use std::io;

use bessemer_model::GroupId;

use crate::position::Position;

/// Every one is final: the log refuses all later work with the same error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogError {
    /// The device failed. What was not yet durable may be lost; a sync is never tried twice.
    Io { action: &'static str, file: String, kind: io::ErrorKind, detail: String },
    /// Bytes that were durable are not what was written.
    Corrupt { segment: u32, offset: u32, reason: &'static str },
    /// The log is missing, or ends before a position that was durable.
    Lost { durable: Position },
    /// The newest segment is smaller than it was created, so records may be missing.
    Shortened { segment: u32, bytes: u64, expected: u64 },
    /// A whole record that this version does not know.
    UnknownRecord { segment: u32, offset: u32, kind: u8, version: u8 },
    /// The device did not keep up for so long that memory ran out.
    QueueOverflow { bytes: usize, bytes_max: usize },
    /// An entry, vote or log id above its bound.
    TooLarge { bytes: usize, bytes_max: usize },
    /// An append that does not follow the group's last entry.
    OutOfOrder { group: GroupId, expected: u64, got: u64 },
    /// The votes and purge points of all groups do not fit into a quarter of a segment.
    TooManyGroups { bytes: usize, bytes_max: usize },
    /// `LogOptions::segment_bytes` is out of its range.
    SegmentBytes { bytes: u64 },
}

impl LogError {
    pub(crate) fn io(action: &'static str, file: &str, error: &io::Error) -> LogError {
        LogError::Io {
            action,
            file: file.to_owned(),
            kind: error.kind(),
            detail: error.to_string(),
        }
    }
}

impl fmt::Display for LogError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogError::Io { action, file, kind: _, detail } => {
                write!(
                    f,
                    "cannot {action} log file {file:?}: {detail}; check the disk, then restart \
                     the node"
                )
            }
            LogError::Corrupt { segment, offset, reason } => write!(
                f,
                "log segment {segment} is damaged at byte {offset}: {reason}; this node must be \
                 replaced under a new node id"
            ),
            LogError::Lost { durable: Position { segment, offset } } => write!(
                f,
                "the log is missing or truncated: it had reached byte {offset} of segment \
                 {segment}; mount its disk if it has its own, or else replace this node under a \
                 new node id"
            ),
            LogError::Shortened { segment, bytes, expected } => write!(
                f,
                "log segment {segment} was truncated from {expected} to {bytes} bytes, and may have \
                 lost acknowledged writes; replace this node under a new node id"
            ),
            LogError::UnknownRecord { segment, offset, kind, version } => write!(
                f,
                "log segment {segment} has a record of kind {kind}, version {version} at byte \
                 {offset}, which a newer program wrote; start that version"
            ),
            LogError::QueueOverflow { bytes, bytes_max } => write!(
                f,
                "{bytes} bytes are waiting to be written to the log, over the limit of \
                 {bytes_max}; the disk is too slow or stalled"
            ),
            LogError::TooLarge { bytes, bytes_max } => {
                write!(f, "a log record of {bytes} bytes exceeds the limit of {bytes_max}")
            }
            LogError::OutOfOrder { group, expected, got } => {
                write!(f, "entry {got} of group {group} is out of order: expected {expected}")
            }
            LogError::TooManyGroups { bytes, bytes_max } => write!(
                f,
                "the state of all groups takes {bytes} bytes of each log segment, over the limit \
                 of {bytes_max}; raise the segment size"
            ),
            LogError::SegmentBytes { bytes } => write!(
                f,
                "invalid log segment size of {bytes} bytes; it must be a multiple of 8 between 4 \
                 KiB and 1 GiB"
            ),
        }
    }
}

impl Error for LogError {}
