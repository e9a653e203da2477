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

mod catalog;
mod decode;
mod encode;
mod error;
mod files;
mod frame;
mod location;
mod manifest;
mod read;
mod s3;
mod save;

pub use catalog::{Entry, list};
pub use decode::{Chunk, Decoder, Summary};
pub use encode::Encoder;
pub use error::Error;
pub use frame::FORMAT_VERSION;
pub use location::Location;
pub use manifest::{GroupPosition, Manifest};
pub use read::Reader;
pub use save::{Saved, save};
