//! Why a backup could not be read or written.

use std::fmt;
#[cfg(feature = "stores")]
use std::{io, path::Path};

use crate::frame::FORMAT_VERSION;

/// Every message states the fact and then the remedy.
#[derive(Debug)]
pub enum Error {
    /// The data does not begin like a backup.
    NotABackup,
    /// Written in a format that this program does not know.
    NewerFormat { format: u32 },
    /// Taken at a cluster version that this program does not support.
    NewerCluster { cluster_version: u32, program_version: String },
    /// The data ends before the trailer.
    Truncated { bytes: u64 },
    /// A checksum or the structure is wrong in the frame that begins at `offset`.
    Damaged { offset: u64, reason: &'static str },
    /// None of the given private keys belongs to one of these public keys.
    WrongKey { recipients: String },
    /// The checksums of an encrypted backup match, but its authentication fails.
    Altered,
    /// The target exists, and was left as it is.
    Exists(String),
    /// There is no such file, object, directory or backup.
    Missing(String),
    /// The location or the S3 settings cannot be used.
    Invalid(String),
    /// A disk or S3 failed or refused.
    Storage(String),
    /// The stream that was being saved failed.
    Source(String),
}

#[cfg(feature = "stores")]
impl Error {
    pub(crate) fn io(doing: &str, path: &Path, error: &io::Error) -> Error {
        let fact = format!("cannot {doing} {}: {error}", path.display());
        match error.kind() {
            io::ErrorKind::NotFound => Error::Missing(format!("{fact}. Check the path.")),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Error::Storage(format!("{fact}. Free some space or choose another target."))
            }
            _ => Error::Storage(fact),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::NotABackup => f.write_str(
                "this is not a Bessemer backup. Name one that `bessemer backup create` wrote.",
            ),
            Error::NewerFormat { format } => write!(
                f,
                "the backup has format {format}, and this program reads formats up to \
                 {FORMAT_VERSION}. Use a newer release of Bessemer."
            ),
            Error::NewerCluster { cluster_version, program_version } => write!(
                f,
                "the backup has cluster version {cluster_version}, which is newer than this \
                 program supports. Use Bessemer {} or later.",
                program_version.escape_debug()
            ),
            Error::Truncated { bytes } => write!(
                f,
                "the backup is truncated: it ends after {bytes} bytes, without its trailer. \
                 Copy it again, or use another backup."
            ),
            Error::Damaged { offset, reason } => write!(
                f,
                "the backup is damaged at byte {offset}: {reason}. Copy it again, or use another \
                 backup."
            ),
            Error::WrongKey { recipients } => write!(
                f,
                "no key in the identity file decrypts this backup. Give the private key of one of \
                 its recipients: {recipients}"
            ),
            Error::Altered => f.write_str(
                "the backup was altered after it was encrypted. Use another copy or another backup.",
            ),
            Error::Exists(location) => write!(
                f,
                "{location} already exists, and a backup never overwrites anything. Choose another \
                 name, or name a directory or a prefix that ends with /."
            ),
            Error::Missing(text)
            | Error::Invalid(text)
            | Error::Storage(text)
            | Error::Source(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for Error {}
