//! Code packages as zip files: the CLI packs them, the gateway validates them, runners unpack them.
//!
//! Not here: where packages are stored, or how they travel. All functions block.
//! Invariants: `check` and `unpack` apply the same rules, so an accepted upload unpacks on every
//!   runner; memory, reads and writes are bounded, whatever the archive claims about itself.

mod archive;
mod contents;
mod entry;
mod files;
mod findings;
mod layout;
mod pack;
mod private;
mod ready_zip;
mod rules;
mod screen;
mod start;
mod tree;
mod unpack;
mod warnings;

use std::{fmt, io};

pub use contents::Contents;
pub use entry::Entry;
pub use files::{Files, Filter, Item};
pub use layout::Layout;
pub use pack::{IGNORE_FILE, pack, pack_contents, pack_files};
pub use ready_zip::open_zip;
pub use screen::CLUTTER;
pub use start::Start;
pub use unpack::{check, unpack};

/// Why a package cannot be packed, validated or unpacked.
#[derive(Debug)]
pub enum Error {
    /// The package is at fault, on every machine. The sentence is for its author.
    Invalid(String),
    /// This machine failed to read or write.
    Io(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Invalid(why) => f.write_str(why),
            Error::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

/// An entry's name for a message: shortened, with control characters escaped.
fn shown(name: &str) -> String {
    let escaped = |char: char| match char.is_control() {
        true => char.escape_default().to_string(),
        false => char.to_string(),
    };
    name.chars().take(200).map(escaped).collect()
}
