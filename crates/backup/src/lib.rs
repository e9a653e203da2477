//! The backup format, and the files and buckets that hold backups.
//!
//! A backup is one stream: a [`Manifest`], checksummed [`Chunk`]s of rows, and a trailer with a
//! hash of everything. [`Encoder`] and [`Decoder`] do no I/O. [`save`] and [`Reader`] write and
//! read a [`Location`].
//!
//! Invariants: a backup appears under its name only when it is complete, verified and durable, and
//! never replaces anything.
//!
//! ```no_run
//! # async fn example() -> Result<(), bessemer_backup::Error> {
//! use bessemer_backup::{Location, Reader};
//!
//! let mut reader = Reader::open(&Location::parse("s3://backups/production/")?).await?;
//! while let Some(chunk) = reader.next_chunk().await? {
//!     for (key, value) in chunk.rows() {
//!         println!("{} {:?} {key:?} {}", chunk.group, chunk.table, value.len());
//!     }
//! }
//! // Only now is the backup known to be complete.
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "stores")]
mod catalog;
mod decode;
mod encode;
#[cfg(feature = "stream")]
mod envelope;
mod error;
#[cfg(feature = "stores")]
mod files;
mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
#[cfg(feature = "stream")]
mod keys;
#[cfg(feature = "stores")]
mod location;
mod manifest;
#[cfg(feature = "stores")]
mod read;
#[cfg(feature = "stores")]
mod retention;
#[cfg(feature = "stores")]
mod s3;
#[cfg(feature = "stores")]
mod save;
mod snapshot;
#[cfg(feature = "stream")]
mod stream;

pub use decode::{Chunk, Decoder, Summary};
pub use encode::Encoder;
pub use error::Error;
pub use frame::FORMAT_VERSION;
pub use manifest::{GroupPosition, Manifest};
pub use snapshot::{Scheduled, Snapshot};
#[cfg(feature = "stores")]
pub use {
    catalog::{Entry, list},
    location::Location,
    read::Reader,
    retention::{DAY, HOUR, HOURLY_KEPT, Pruned, ScheduleTarget},
    save::{Saved, save},
};
#[cfg(feature = "stream")]
pub use {
    envelope::{Ciphertext, Decryption},
    keys::{Identities, check_recipients},
    stream::{STALL_MAX, stream},
};
