//! What a deploy shares with an upload of single files.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bessemer_connection::exit::{Exit, ended};
use bessemer_model::encoding::without_mark;
use bessemer_package::Error;

pub fn pack_error(error: Error) -> anyhow::Error {
    match error {
        Error::Invalid(why) => ended(Exit::Usage, why),
        Error::Io(error) => anyhow::Error::new(error).context("cannot write the zip"),
    }
}

/// Whether a file begins with `#!`, possibly after a byte order mark. Packing reports read errors.
pub fn has_shebang(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = path.is_file().then(|| File::open(path)?.take(5).read_to_end(&mut start));
    matches!(read, Some(Ok(_))) && without_mark(&start).starts_with(b"#!")
}
