//! Lets a worker take over the name of a killed worker of the same machine. A join under that name
//! tells the cluster that the old processes have ended, which ends their graces.
//!
//! Invariant: a name is offered only after every process that ran under it has released its locks,
//! and only one worker takes it. A record that was copied, as with a disk image, proves nothing
//! about the original, so it is valid only in its own inode and until the machine restarts.

use std::fs::{self, DirEntry, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bessemer_connection::random::random_hex;
use bessemer_model::work::grace::GRACE_MAX;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

/// The file in a worker's scratch directory.
const RECORD: &str = "name";
/// Starts the name of a record whose worker has ended, beside the scratch directories.
const OFFERED: &str = "bessemer-ended-";

#[derive(Serialize, Deserialize)]
struct Record {
    /// Equal for workers that replace each other.
    role: String,
    name: String,
    /// The machine's boot id, and the inode of this record.
    origin: (String, u64),
}

fn origin(file: &File) -> io::Result<(String, u64)> {
    Ok((fs::read_to_string("/proc/sys/kernel/random/boot_id")?, file.metadata()?.ino()))
}

/// `None` unless the record is the original.
fn read(path: &Path) -> Option<Record> {
    let file = File::open(path).ok()?;
    let record: Record = serde_json::from_reader(io::BufReader::new(&file)).ok()?;
    (record.origin == origin(&file).ok()?).then_some(record)
}

/// Offers the name of the worker that has abandoned the scratch directory `dir`.
pub fn offer(dir: &Path) -> io::Result<()> {
    File::open(dir.join(RECORD))?.set_modified(SystemTime::now())?;
    fs::rename(dir.join(RECORD), dir.with_file_name(format!("{OFFERED}{}", random_hex::<8>())))
}

/// Returns the name of an ended worker with this `role`, or else `fresh`, and records it in the
/// scratch directory `dir`. It also deletes offers that have outlived every grace.
pub fn take_name(dir: &Path, role: &str, fresh: String) -> io::Result<String> {
    let own = dir.join(RECORD);
    for entry in fs::read_dir(dir.parent().unwrap_or(dir)).into_iter().flatten().flatten() {
        let Some(age) = age_of_offer(&entry) else { continue };
        match read(&entry.path()).filter(|_| age <= Duration::from_millis(GRACE_MAX.0)) {
            Some(record) if record.role == role && fs::rename(entry.path(), &own).is_ok() => {
                return Ok(record.name);
            }
            Some(_) => {}
            // Another worker may have removed or taken it.
            None => drop(fs::remove_file(entry.path())),
        }
    }
    let mut file = File::create_new(own)?;
    let record = Record { role: role.to_owned(), name: fresh, origin: origin(&file)? };
    file.write_all(&serde_json::to_vec(&record)?)?;
    Ok(record.name)
}

/// `None` unless the entry is an offer of this user.
fn age_of_offer(entry: &DirEntry) -> Option<Duration> {
    entry.file_name().to_str()?.strip_prefix(OFFERED)?;
    let about =
        entry.metadata().ok().filter(|it| it.is_file() && it.uid() == geteuid().as_raw())?;
    Some(about.modified().ok()?.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_passes_once_to_a_worker_of_the_same_role_and_never_through_a_copy() {
        let root = tempfile::tempdir().unwrap();
        let start = |role: &str, name: &str| {
            fs::create_dir(root.path().join(name)).unwrap();
            take_name(&root.path().join(name), role, name.to_owned()).unwrap()
        };
        assert_eq!([start("mail", "a"), start("mail", "b")], ["a", "b"]);
        offer(&root.path().join("a")).unwrap();
        fs::copy(root.path().join("b").join(RECORD), root.path().join(format!("{OFFERED}copy")))
            .unwrap();
        assert_eq!([start("pdf", "c"), start("mail", "d"), start("mail", "e")], ["c", "a", "e"]);
        offer(&root.path().join("d")).unwrap();
        assert_eq!(start("mail", "f"), "a");
    }
}
