//! Reads the entries of a log that another process may have open. It changes and repairs nothing.

use bessemer_model::GroupId;
use bessemer_seam::log_disk::LogDisk;

use crate::error::LogError;
use crate::record::Record;
use crate::recover::{open_segments, read_records};

/// Calls `visit` with the group and the bytes of every entry that is written in a segment, also if
/// the entry is not committed or was truncated since. A damaged record ends its segment.
pub fn peek_entries<D: LogDisk>(
    disk: &D,
    mut visit: impl FnMut(GroupId, &[u8]),
) -> Result<(), LogError> {
    for segment in open_segments(disk)? {
        let Some(salt) = segment.salt() else { continue };
        read_records(&segment, salt, |_, header, record| {
            if let Record::Entry { payload, .. } = record {
                visit(header.group, payload);
            }
            Ok(())
        })?;
    }
    Ok(())
}
