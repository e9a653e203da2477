//! The log's disk on real files: `seam::log_disk` over one directory.
//!
//! Not here: segments and records (crate `log`); which directory (its caller, which holds the
//! directory's lock).
//! Invariants: a file that `create` returned is full of written zeros, so that no later sync has
//! to change the file system's own tables; names are durable when `create` and `remove` return. A removed
//! file becomes a new one only when nobody has it open, and gets its new name only when its zeros are durable.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bessemer_seam::log_disk::{LogDisk, LogFile};
use bessemer_seam::mutants::{self, Mutant};
use rustix::fs::{FlockOperation, flock};

use crate::files::{Context, create_dir, sync_dir};

/// Zeros are synced this many bytes at a time, so that the sync of a log record written meanwhile
/// never waits behind a whole segment.
const ZERO_SYNC_BYTES: u64 = 2 << 20;
/// And written this many at a time. Linux keeps what one call wrote together in its memory, and looks
/// at all of it for each record that is written there later: a sync takes a third more processor time
/// where zeros came in calls of 2 MiB.
const ZERO_WRITE_BYTES: u64 = 16 << 10;

/// While records are written, zeros come in steps of so many bytes with a pause after each: at full speed they would keep the device
/// busy for some tenths of a second, and each record would wait for ten times as long as usual.
const ZERO_STEP_BYTES: u64 = 256 << 10;
const ZERO_PAUSE: Duration = Duration::from_millis(10);
/// Unless records would catch up: zeros stay so many times ahead.
const ZERO_LEAD_TIMES: u64 = 2;
/// After so many pauses without a record, nobody is in a hurry but whoever waits for the file.
const IDLE_PAUSES: u32 = 4;

/// The file that was removed last, of which the next one is made: its blocks, and its pages in memory, are there already
/// (decision 0027).
const RETIRED: &str = "retired";
/// It is kept only where this many times its size is free.
const RETIRED_FREE_TIMES: u64 = 8;

/// One that is not needed is given back so many bytes at a time, with the pauses of zeros: a device that is told of freed blocks
/// (`discard`) takes 40 ms for a segment, and no record meanwhile.
const FREE_STEP_BYTES: u64 = 1 << 20;

/// Free space is asked for again after this long: the log asks at every drain, and keeps far more
/// than can be written meanwhile.
const FREE_LIFE: Duration = Duration::from_millis(50);

/// A directory of log files.
#[derive(Clone, Debug)]
pub struct FileDisk {
    dir: PathBuf,
    /// What the system said last, and when. Clones share it.
    free: Arc<Mutex<Option<(Instant, u64)>>>,
    /// Size of the device at that time; 0 before.
    total: Arc<AtomicU64>,
    /// Bytes written to all its files, but for zeros.
    written: Arc<AtomicU64>,
}

/// One of its files, open for reading and writing. Holds a shared lock on it, which says so.
#[derive(Debug)]
pub struct DiskFile {
    file: File,
    written: Arc<AtomicU64>,
}

impl FileDisk {
    /// Opens the directory `dir`; makes it, and its parents, when missing.
    pub fn open(dir: &Path) -> io::Result<FileDisk> {
        create_dir(dir)?;
        let (free, total, written) = Default::default();
        Ok(FileDisk { dir: dir.to_owned(), free, total, written })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// The retired file, to be changed. `None`, and it is gone, where somebody still reads it.
    fn retired(&self) -> io::Result<Option<File>> {
        let retired = self.path(RETIRED);
        let file = match File::options().read(true).write(true).open(&retired) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.context("open", &retired)?,
        };
        // A process may have ended within `remove`: a power cut would then bring the old name back, with the change.
        sync_dir(&self.dir)?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            return fs::remove_file(&retired).context("remove", &retired).map(|()| None);
        }
        Ok(Some(file))
    }

    /// Fills the retired file with zeros and gives it the name `path`. `None`, and it is gone, where it will not do.
    fn reuse(&self, path: &Path, bytes: u64) -> io::Result<Option<File>> {
        let (Some(file), retired) = (self.retired()?, self.path(RETIRED)) else { return Ok(None) };
        if file.metadata()?.len() != bytes || fill(&file, bytes, &self.written).is_err() {
            fs::remove_file(&retired).context("remove", &retired)?;
            return Ok(None);
        }
        fs::rename(&retired, path).context("rename", &retired).map_err(full)?;
        Ok(Some(file))
    }

    fn opened(&self, file: File) -> DiskFile {
        // Where there are no locks, no file is used again.
        let _ = flock(&file, FlockOperation::NonBlockingLockShared);
        DiskFile { file, written: self.written.clone() }
    }
}

impl LogDisk for FileDisk {
    type File = DiskFile;

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = crate::files::names(&self.dir)?;
        names.retain(|name| name != RETIRED);
        Ok(names)
    }

    fn create(&self, name: &str, bytes: u64) -> io::Result<DiskFile> {
        let path = self.path(name);
        let reused = if path.exists() { None } else { self.reuse(&path, bytes)? };
        let file = reused.map_or_else(|| allocate(&path, bytes, &self.written), Ok)?;
        sync_dir(&self.dir)?;
        Ok(self.opened(file))
    }

    fn open(&self, name: &str) -> io::Result<DiskFile> {
        let path = self.path(name);
        let file = File::options().read(true).write(true).open(&path).context("open", &path)?;
        Ok(self.opened(file))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        let bytes = fs::metadata(&path).context("remove", &path)?.len();
        let has_room = self.free_bytes()? / RETIRED_FREE_TIMES >= bytes;
        if has_room && let Some(before) = self.retired()? {
            // What is left of it goes with its name.
            let _ = shrink(&before, &self.written);
        }
        let removed =
            if has_room { fs::rename(&path, self.path(RETIRED)) } else { fs::remove_file(&path) };
        removed.context("remove", &path)?;
        sync_dir(&self.dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        if mutants::on(Mutant::DiskNeverLow) {
            return Ok(u64::MAX);
        }
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, bytes)) = *free
            && at.elapsed() < FREE_LIFE
        {
            return Ok(bytes);
        }
        let stat = rustix::fs::statvfs(&self.dir)
            .map_err(io::Error::from)
            .context("get the free space of", &self.dir)?;
        let bytes = stat.f_bavail.saturating_mul(stat.f_frsize);
        *free = Some((Instant::now(), bytes));
        self.total.store(stat.f_blocks.saturating_mul(stat.f_frsize), Ordering::Relaxed);
        Ok(bytes)
    }

    fn total_bytes(&self) -> Option<u64> {
        Some(self.total.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }
}

impl LogFile for DiskFile {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.written.fetch_add(data.len() as u64, Ordering::Relaxed);
        self.file.write_all_at(data, offset)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset)
    }

    fn sync(&self) -> io::Result<()> {
        if mutants::on_but_every(Mutant::SyncedNowAndThen, 20) {
            return Ok(());
        }
        self.file.sync_data()
    }
}

/// A new file of `bytes` zeros.
fn allocate(path: &Path, bytes: u64, written: &AtomicU64) -> io::Result<File> {
    let options = File::options().read(true).write(true).create_new(true).clone();
    let file = options.open(path).context("create", path).map_err(full)?;
    if let Err(error) = fill(&file, bytes, written) {
        // The first error is the one that tells; a leftover is found and removed at open.
        let _ = fs::remove_file(path);
        return Err(error).context("allocate", path).map_err(full);
    }
    Ok(file)
}

/// Makes `file` `bytes` zeros, durably. Allocates first: a full device says so at once.
///
/// Writing the zeros doubles the log's writes, in the background. In return each sync of a record
/// takes about 0.09 ms instead of 0.15 ms (ext4, virtual disk, 4 KiB appends): blocks that were
/// only allocated must each be marked as written in the file system's journal.
fn fill(file: &File, bytes: u64, written: &AtomicU64) -> io::Result<()> {
    if bytes > 0 {
        match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
            Ok(()) => {}
            // The zeros below allocate as well.
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let zeros = [0; ZERO_WRITE_BYTES as usize];
    let (mut at, mut pace) = (0, ZeroPace::new(written.load(Ordering::Relaxed)));
    while at < bytes {
        let block = ZERO_WRITE_BYTES.min(bytes - at);
        file.write_all_at(&zeros[..block as usize], at)?;
        at += block;
        if at.is_multiple_of(ZERO_STEP_BYTES) && pace.pauses(at, written.load(Ordering::Relaxed)) {
            file.sync_data()?;
            std::thread::sleep(ZERO_PAUSE);
        } else if at.is_multiple_of(ZERO_SYNC_BYTES) {
            file.sync_data()?;
        }
    }
    file.sync_all()
}

/// Takes all blocks from `file`, giving way to records as its zeros did.
fn shrink(file: &File, written: &AtomicU64) -> io::Result<()> {
    let steps = file.metadata()?.len().div_ceil(FREE_STEP_BYTES);
    let mut pace = ZeroPace::new(written.load(Ordering::Relaxed));
    for step in 1..=steps {
        file.set_len((steps - step) * FREE_STEP_BYTES)?;
        if pace.pauses(step * ZERO_STEP_BYTES, written.load(Ordering::Relaxed)) {
            file.sync_data()?;
            std::thread::sleep(ZERO_PAUSE);
        }
    }
    Ok(())
}

/// When the zeros of one file give way to records, by how many bytes of those were written.
struct ZeroPace {
    first: u64,
    last: u64,
    pauses_left: u32,
}

impl ZeroPace {
    fn new(written: u64) -> ZeroPace {
        ZeroPace { first: written, last: written, pauses_left: 0 }
    }

    /// Whether a pause follows the step that has made it so many `zeros`.
    fn pauses(&mut self, zeros: u64, written: u64) -> bool {
        let is_new = std::mem::replace(&mut self.last, written) != written;
        self.pauses_left = if is_new { IDLE_PAUSES } else { self.pauses_left.saturating_sub(1) };
        self.pauses_left > 0 && zeros >= ZERO_LEAD_TIMES * (written - self.first)
    }
}

/// A quota that is used up is a full device.
fn full(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::QuotaExceeded {
        return io::Error::new(io::ErrorKind::StorageFull, error);
    }
    error
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn keeps_the_contract() {
        let root = tempfile::tempdir().unwrap();
        let mut number = 0;
        bessemer_seam::log_disk_suite::check(|| {
            number += 1;
            FileDisk::open(&root.path().join(number.to_string())).unwrap()
        });
    }

    #[test]
    fn zeros_give_way_to_records_unless_those_catch_up_or_have_ended() {
        let mut pace = ZeroPace::new(1000);
        assert!(!pace.pauses(100, 1000), "as when the log is opened");
        assert!(pace.pauses(200, 1100));
        assert!(!pace.pauses(300, 1151));
        let after = [400, 500, 600, 700, 800].map(|zeros| pace.pauses(zeros, 1151));
        assert_eq!(after, [true, true, true, false, false]);
    }

    #[test]
    fn a_new_file_is_allocated_whole() {
        let root = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(root.path()).unwrap();
        disk.create("a.log", 5_000_000).unwrap();
        let allocated = fs::metadata(root.path().join("a.log")).unwrap().blocks() * 512;
        assert!(allocated >= 5_000_000, "{allocated}");
    }

    #[test]
    fn a_removed_file_becomes_the_next_unless_it_is_read_or_has_another_size() {
        let root = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(root.path()).unwrap();
        let read = |file: &DiskFile| {
            let mut bytes = vec![9; file.bytes().unwrap() as usize];
            file.read_at(0, &mut bytes).map(|()| bytes).unwrap()
        };
        for (is_read, bytes, is_reused) in
            [(false, 99, true), (true, 99, false), (false, 50, false)]
        {
            let old = disk.create("old", 99).unwrap();
            old.write_at(0, &[7; 99]).unwrap();
            // Keeps its number from going to another file.
            let watched = File::open(root.path().join("old")).unwrap();
            let reader = is_read.then_some(old);
            disk.remove("old").unwrap();
            assert!(disk.list().unwrap().is_empty());
            let new = disk.create("new", bytes).unwrap();
            assert_eq!(read(&new), vec![0; bytes as usize]);
            assert!(reader.is_none_or(|old| read(&old) == [7; 99]));
            let number = |file: &File| file.metadata().unwrap().ino();
            assert_eq!(number(&new.file) == number(&watched), is_reused);
            assert_eq!(crate::files::names(root.path()).unwrap(), ["new"]);
            drop(new);
            disk.remove("new").unwrap();
        }
    }

    #[test]
    fn a_removed_file_that_the_next_replaces_is_emptied_unless_it_is_read() {
        let root = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(root.path()).unwrap();
        let bytes = 2 * FREE_STEP_BYTES + 99;
        for is_read in [false, true] {
            let reader = is_read.then_some(disk.create("first", bytes).unwrap());
            drop(disk.create("second", bytes).unwrap());
            let watched = ["first", "second"].map(|name| File::open(root.path().join(name)));
            disk.remove("first").unwrap();
            disk.remove("second").unwrap();
            let left = watched.map(|file| file.unwrap().metadata().unwrap().len());
            assert_eq!(left, [if reader.is_some() { bytes } else { 0 }, bytes]);
            assert_eq!(crate::files::names(root.path()).unwrap(), [RETIRED]);
        }
    }

    #[test]
    fn a_file_that_does_not_fit_leaves_nothing_behind() {
        let root = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(root.path()).unwrap();
        let bytes = disk.free_bytes().unwrap().saturating_mul(4).max(1 << 45);
        let error = disk.create("a.log", bytes).unwrap_err();
        let kinds = [io::ErrorKind::StorageFull, io::ErrorKind::FileTooLarge];
        assert!(kinds.contains(&error.kind()), "{error}");
        assert!(disk.list().unwrap().is_empty());
    }

    #[test]
    fn errors_name_the_path() {
        let root = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(root.path()).unwrap();
        let error = disk.open("missing.log").unwrap_err();
        assert!(error.to_string().contains("missing.log"), "{error}");
    }
}
