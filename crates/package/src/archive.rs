//! Reads a zip with bounded work: its entries, under the names that their author saw.
//!
//! Not here: how the entries fit together (`tree.rs`).

use std::cell::Cell;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::rc::Rc;

use zip::result::ZipError;
use zip::{CompressionMethod, ZipArchive};

use crate::{Error, shown};

/// A zip of up to this size has the base limits; those of a larger one grow in proportion.
const BASE_ZIP_BYTES: u64 = 64 << 20;
const BASE_ENTRIES_MAX: u64 = 50_000;
const BASE_UNPACKED_BYTES_MAX: u64 = 1 << 30;
/// Average size of an entry in the central directory, which is held in memory.
const DIRECTORY_BYTES_PER_ENTRY: u64 = 384;

/// The record that ends every zip, and its greatest distance from the end of the file.
const END_SIGNATURE: &[u8] = b"PK\x05\x06";
const END_BYTES_MAX: u64 = 22 + 65_535;

/// The file type bits of a Unix mode; 0 if the archive has none.
const TYPE: u32 = 0o170_000;
const TYPE_FILE: u32 = 0o100_000;
const TYPE_FOLDER: u32 = 0o040_000;
const TYPE_LINK: u32 = 0o120_000;
/// Linux's limit for the target of a symbolic link.
const LINK_BYTES_MAX: u64 = 4095;

/// What a zip may unpack to. It depends on the zip's size alone, so all machines agree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub entries_max: u64,
    pub bytes_max: u64,
}

impl Limits {
    pub fn of(zip_bytes: u64) -> Limits {
        let scaled = |base: u64| {
            let product = u128::from(base) * u128::from(zip_bytes.max(BASE_ZIP_BYTES));
            u64::try_from(product / u128::from(BASE_ZIP_BYTES)).unwrap_or(u64::MAX)
        };
        Limits { entries_max: scaled(BASE_ENTRIES_MAX), bytes_max: scaled(BASE_UNPACKED_BYTES_MAX) }
    }

    pub fn too_many(self) -> Error {
        let limit = self.entries_max;
        Error::Invalid(format!("The package has more than {limit} entries; remove some"))
    }

    pub fn too_large(self) -> Error {
        let mib = self.bytes_max >> 20;
        Error::Invalid(format!("The package unpacks to more than {mib} MiB; make it smaller"))
    }
}

#[derive(Debug)]
pub(crate) enum Kind {
    Folder,
    /// `index` is its position in the archive; `bytes` is the size that the archive claims.
    File {
        index: usize,
        mode: u32,
        bytes: u64,
    },
    Link {
        target: String,
    },
}

/// Fails once more was read than its budget allows: the parser keeps what it reads in memory, and
/// overlapping entries would have the same bytes decompressed over and over.
struct Metered<R> {
    inner: BufReader<R>,
    /// `None` once it is exceeded.
    budget: Rc<Cell<Option<u64>>>,
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.budget.set(self.budget.get().and_then(|left| left.checked_sub(read as u64)));
        self.budget.get().map(|_| read).ok_or_else(|| io::Error::other("its entries overlap"))
    }
}

impl<R: Seek> Seek for Metered<R> {
    /// Keeps the buffer where it can: the parser seeks before every entry.
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(to) = to else { return self.inner.seek(to) };
        let distance = i128::from(to) - i128::from(self.inner.stream_position()?);
        // An offset that no file has would be reported as an error of this machine.
        if to > u64::from(u32::MAX) << 8 {
            return Err(io::Error::other("an offset is out of range"));
        }
        self.inner.seek_relative(distance as i64).map(|()| to)
    }

    fn stream_position(&mut self) -> io::Result<u64> {
        self.inner.stream_position()
    }
}

pub(crate) struct Archive<R> {
    zip: ZipArchive<Metered<R>>,
    pub limits: Limits,
    buffer: Vec<u8>,
}

impl<R: Read + Seek> Archive<R> {
    pub fn open(mut reader: R) -> Result<Archive<R>, Error> {
        let zip_bytes = reader.seek(SeekFrom::End(0))?;
        reader.seek(SeekFrom::Start(zip_bytes.saturating_sub(END_BYTES_MAX)))?;
        let mut end = Vec::new();
        reader.read_to_end(&mut end)?;
        if !end.windows(END_SIGNATURE.len()).any(|bytes| bytes == END_SIGNATURE) {
            let why = "The package is not a zip archive, or is truncated; pack the code again";
            return Err(Error::Invalid(why.to_owned()));
        }
        let limits = Limits::of(zip_bytes);
        let budget = Rc::new(Cell::new(Some(limits.entries_max * DIRECTORY_BYTES_PER_ENTRY)));
        let metered = Metered { inner: BufReader::new(reader), budget: budget.clone() };
        let zip = ZipArchive::new(metered).map_err(|error| match budget.get() {
            Some(_) => unreadable("The package is not a readable zip archive", error),
            None => limits.too_many(),
        })?;
        if zip.len() as u64 > limits.entries_max {
            return Err(limits.too_many());
        }
        // Headers are read for the listing and again with the contents.
        budget.set(Some(3 * zip_bytes));
        Ok(Archive { zip, limits, buffer: vec![0; 64 << 10] })
    }

    pub fn len(&self) -> usize {
        self.zip.len()
    }

    /// Name and kind of an entry. The name has `/` as its separator, and is otherwise unchecked.
    pub fn entry(&mut self, index: usize) -> Result<(String, Kind), Error> {
        let file = self.zip.by_index_raw(index);
        let file = file.map_err(|error| unreadable("The package is damaged", error))?;
        // Many tools write UTF-8 without the flag for it, so `name` tries UTF-8 before CP437.
        let name = file.name().map_err(|error| unreadable("The package is damaged", error))?;
        let name = name.replace('\\', "/");
        let (mode, bytes) = (file.unix_mode().unwrap_or(0o755), file.size());
        let invalid = |why: &str| Err(Error::Invalid(format!("{} {why}", shown(&name))));
        if !matches!(mode & TYPE, 0 | TYPE_FILE | TYPE_FOLDER | TYPE_LINK) {
            return invalid("in the package is not a file, folder or link; leave it out");
        }
        if name.ends_with('/') || (mode & TYPE == TYPE_FOLDER && bytes == 0) {
            return Ok((name, Kind::Folder));
        }
        if file.encrypted() {
            return invalid("in the package is encrypted; pack it without a password");
        }
        if let Some(method) = unsupported(file.compression()) {
            return invalid(&format!(
                "in the package uses the compression method {method}; use Deflate, Deflate64, \
                 bzip2 or no compression"
            ));
        }
        drop(file);
        if mode & TYPE != TYPE_LINK {
            // Whoever runs the worker may read and execute it, whatever the archive says.
            return Ok((name, Kind::File { index, mode: mode & 0o777 | 0o500, bytes }));
        }
        let mut target = Vec::new();
        let bytes = self.copy(index, &mut target, LINK_BYTES_MAX)?;
        match String::from_utf8(target) {
            Ok(target) if (1..=LINK_BYTES_MAX).contains(&bytes) && !target.contains('\0') => {
                Ok((name, Kind::Link { target }))
            }
            _ => invalid("in the package is a link without a valid target; leave it out"),
        }
    }

    /// Decompresses an entry and verifies its checksum. Returns its size, or stops early and
    /// returns `bytes_max + 1`.
    pub fn copy(&mut self, index: usize, to: &mut dyn Write, bytes_max: u64) -> Result<u64, Error> {
        let name =
            self.zip.name_for_index(index).and_then(Result::ok).unwrap_or_default().into_owned();
        let damaged =
            |error| unreadable(&format!("{} in the package is damaged", shown(&name)), error);
        let mut file = self.zip.by_index(index).map_err(damaged)?.take(bytes_max + 1);
        let mut bytes = 0;
        loop {
            match file.read(&mut self.buffer).map_err(|error| damaged(error.into()))? {
                0 => return Ok(bytes),
                read => {
                    to.write_all(&self.buffer[..read])?;
                    bytes += read as u64;
                }
            }
        }
    }
}

/// Only errors of the operating system are this machine's fault.
fn unreadable(what: &str, error: ZipError) -> Error {
    let why = match error {
        ZipError::Io(error) if error.raw_os_error().is_some() => return Error::Io(error),
        ZipError::Io(error) => error.to_string(),
        other => other.to_string(),
    };
    Error::Invalid(format!("{what} ({why}); pack the code again"))
}

/// The name of a method that cannot be decompressed.
fn unsupported(method: CompressionMethod) -> Option<String> {
    use CompressionMethod as M;
    if [M::STORE, M::DEFLATE, M::DEFLATE64, M::BZIP2].contains(&method) {
        return None;
    }
    let names = [
        (M::LZMA, "LZMA"),
        (M::ZSTD, "Zstandard"),
        (M::XZ, "XZ"),
        (M::PPMD, "PPMd"),
        (M::SHRINK, "Shrink"),
        (M::IMPLODE, "Implode"),
    ];
    let known = names.iter().find(|(known, _)| *known == method);
    Some(known.map_or_else(|| format!("{method:?}"), |(_, name)| (*name).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_zips_over_64_mib() {
        let of = |mib: u64| (Limits::of(mib << 20).entries_max, Limits::of(mib << 20).bytes_max);
        assert_eq!([of(0), of(64)], [(50_000, 1 << 30); 2]);
        assert_eq!(of(256), (200_000, 4 << 30));
    }
}
