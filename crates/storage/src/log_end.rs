//! Where the log ended about a second ago, stored outside the log's directory.
//!
//! A log that was deleted, zeroed or left unmounted looks like a new one. This file tells them
//! apart. Invariant: it never names a position that is not durable.

use std::io;
use std::path::Path;

use bessemer_model::DataId;

use crate::{files, sealed};

/// Its name in a data directory, which `rm -r log*` must not match. Releases up to 0.2.0 neither
/// write nor read it.
pub const FILE: &str = "durable-end";
const FIRST_LINE: &str = "bessemer-log-end 1";

/// The numbers of the log's `DurableEnd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogEnd {
    pub segment: u32,
    pub offset: u32,
    /// Both sizes are 0 in a file of 0.3.0, which ignores their lines.
    pub segment_bytes: u64,
    pub later_segment_bytes: u64,
}

/// Records the end durably. `data` is the identity of `dir`.
pub fn write(dir: &Path, data: DataId, end: LogEnd) -> io::Result<()> {
    files::replace_file(&dir.join(FILE), &encode(data, end))
}

fn encode(data: DataId, end: LogEnd) -> Vec<u8> {
    let LogEnd { segment, offset, segment_bytes, later_segment_bytes } = end;
    let text = format!(
        "{FIRST_LINE}\ndata {data}\nsegment {segment}\noffset {offset}\n\
         segment-bytes {segment_bytes}\nlater-segment-bytes {later_segment_bytes}\n"
    );
    sealed::seal(&text)
}

/// `None` without the file, or if it is left over from another identity.
pub fn read(dir: &Path, data: DataId) -> io::Result<Option<LogEnd>> {
    let path = dir.join(FILE);
    let Some(bytes) = files::read_if_there(&path)? else { return Ok(None) };
    let (owner, position) = parse(&bytes).ok_or_else(|| {
        let why = format!("{} is damaged; replace this node under a new node id", path.display());
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    Ok((owner == data).then_some(position))
}

fn parse(bytes: &[u8]) -> Option<(DataId, LogEnd)> {
    let mut lines = sealed::lines(bytes)?;
    lines.next().filter(|line| *line == FIRST_LINE)?;
    let mut field = |name: &str| sealed::number(lines.next()?.strip_prefix(name)?);
    let data = DataId(field("data ")?);
    let end = LogEnd {
        segment: field("segment ")?.try_into().ok()?,
        offset: field("offset ")?.try_into().ok()?,
        segment_bytes: field("segment-bytes ").unwrap_or(0),
        later_segment_bytes: field("later-segment-bytes ").unwrap_or(0),
    };
    Some((data, end))
}

/// Whether `bytes` are accepted. Panics unless each number that was read is written as it appears
/// there. Unknown lines after the offset are ignored, so that later releases can add some.
#[cfg(any(test, feature = "fuzz"))]
pub(crate) fn check_form(bytes: &[u8]) -> bool {
    let Some((data, end)) = parse(bytes) else { return false };
    let written = encode(data, end);
    assert_eq!(parse(&written), Some((data, end)));
    let mut given = sealed::lines(bytes).expect("only an intact file is accepted");
    for line in sealed::lines(&written).expect("it was just sealed") {
        assert!(given.next() == Some(line) || line.ends_with("-bytes 0"), "{line:?} was not given");
    }
    true
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_position_is_read_only_by_its_directory_and_only_intact() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, data) = (dir.path(), DataId(77));
        assert_eq!(read(dir, data).unwrap(), None);
        let released = "bessemer-log-end 1\ndata 77\nsegment 3\noffset 4096\n";
        fs::write(dir.join(FILE), sealed::seal(released)).unwrap();
        let end = LogEnd { segment: 3, offset: 4096, ..LogEnd::default() };
        assert_eq!(read(dir, data).unwrap(), Some(end));
        let end = LogEnd { segment_bytes: 8192, later_segment_bytes: 16384, ..end };
        write(dir, data, end).unwrap();
        assert_eq!(read(dir, data).unwrap(), Some(end));
        assert_eq!(read(dir, DataId(78)).unwrap(), None);
        let bytes = fs::read(dir.join(FILE)).unwrap();
        assert!(bytes.starts_with(released.as_bytes()), "0.3.0 reads these lines");
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[place] ^= 1;
            fs::write(dir.join(FILE), damaged).unwrap();
            assert_eq!(read(dir, data).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
