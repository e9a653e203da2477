//! Reads single files of a package without unpacking it.

use std::io::{Read, Seek};

use crate::Error;
use crate::archive::Archive;

/// An open package.
pub struct Contents<R>(Archive<R>);

impl<R: Read + Seek> Contents<R> {
    /// Returns the package and the names of its entries, in their order.
    pub fn open(zip: R) -> Result<(Contents<R>, Vec<String>), Error> {
        let mut archive = Archive::open(zip)?;
        let names = (0..archive.len()).map(|index| Ok(archive.entry(index)?.0));
        let names = names.collect::<Result<_, Error>>()?;
        Ok((Contents(archive), names))
    }

    /// The first `bytes_max` bytes of the entry at `index`.
    pub fn read(&mut self, index: usize, bytes_max: u64) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.0.copy(index, &mut bytes, bytes_max)?;
        bytes.truncate(bytes_max as usize);
        Ok(bytes)
    }
}
