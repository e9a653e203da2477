//! Where the log ended when the node last started, stored outside the log's directory.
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

/// Records the position durably. `data` is the identity of `dir`.
pub fn write(dir: &Path, data: DataId, segment: u32, offset: u32) -> io::Result<()> {
    let text = format!("{FIRST_LINE}\ndata {data}\nsegment {segment}\noffset {offset}\n");
    files::replace_file(&dir.join(FILE), &sealed::seal(&text))
}

/// Segment and offset. `None` without the file, or if it is left over from another identity.
pub fn read(dir: &Path, data: DataId) -> io::Result<Option<(u32, u32)>> {
    let path = dir.join(FILE);
    let Some(bytes) = files::read_if_there(&path)? else { return Ok(None) };
    let (owner, position) = parse(&bytes).ok_or_else(|| {
        let why = format!("{} is damaged; replace this node under a new node id", path.display());
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    Ok((owner == data).then_some(position))
}

fn parse(bytes: &[u8]) -> Option<(DataId, (u32, u32))> {
    let mut lines = sealed::lines(bytes)?;
    lines.next().filter(|line| *line == FIRST_LINE)?;
    let mut field = |name: &str| sealed::number(lines.next()?.strip_prefix(name)?);
    let data = DataId(field("data ")?);
    Some((data, (field("segment ")?.try_into().ok()?, field("offset ")?.try_into().ok()?)))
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
        write(dir, data, 3, 4096).unwrap();
        assert_eq!(read(dir, data).unwrap(), Some((3, 4096)));
        assert_eq!(read(dir, DataId(78)).unwrap(), None);
        let bytes = fs::read(dir.join(FILE)).unwrap();
        assert!(bytes.starts_with(b"bessemer-log-end 1\ndata 77\nsegment 3\noffset 4096\ncrc "));
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[place] ^= 1;
            fs::write(dir.join(FILE), damaged).unwrap();
            assert_eq!(read(dir, data).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
