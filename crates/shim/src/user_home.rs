//! A writable `HOME` for a worker whose image has its home directory on a read-only root.
//!
//! The worker gets a mirror of that directory among its own files. What the image installed there
//! stays readable, and what the worker adds counts toward its disk limit and is removed with the
//! task. This runs inside the container, as the worker's user.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

/// Entries of a mirror. A directory that does not fit is linked as a whole, and stays read-only.
const ENTRIES_MAX: usize = 512;
/// Total size of the files that are copied. Further ones are linked.
const COPIED_BYTES_MAX: u64 = 256 << 10;

/// `of_image` if the worker can write to it, or else its mirror, which is created at `mirror`.
/// `None` if it is missing or unreadable.
pub(crate) fn writable(of_image: &Path, mirror: PathBuf) -> Option<PathBuf> {
    fs::read_dir(of_image).ok()?;
    if is_writable(of_image) {
        return Some(of_image.to_owned());
    }
    create_mirror(of_image, &mirror).ok().map(|()| mirror)
}

fn is_writable(path: &Path) -> bool {
    access(path, Access::WRITE_OK).is_ok()
}

/// Recreates the directories of `home` breadth first, and links their files. Files under a dot
/// name, such as `.gitconfig`, are copied, because programs rewrite their settings.
fn create_mirror(home: &Path, mirror: &Path) -> io::Result<()> {
    let device = fs::metadata(home)?.dev();
    let (mut entries_left, mut bytes_left) = (ENTRIES_MAX, COPIED_BYTES_MAX);
    let mut pending = VecDeque::from([(home.to_owned(), mirror.to_owned(), false)]);
    while let Some((from, to, is_hidden)) = pending.pop_front() {
        let listed = fs::read_dir(&from)
            .and_then(|entries| entries.take(entries_left + 1).collect::<io::Result<Vec<_>>>());
        let Some(mut entries) = listed.ok().filter(|entries| entries.len() <= entries_left) else {
            symlink(from, to)?;
            continue;
        };
        entries_left -= entries.len();
        // The same on every runner, and dot names come before letters.
        entries.sort_by_key(fs::DirEntry::file_name);
        fs::create_dir(&to)?;
        for entry in entries {
            let (name, about) = (entry.file_name(), entry.metadata().ok());
            let (from, to) = (entry.path(), to.join(&name));
            let is_hidden = is_hidden || name.as_bytes().starts_with(b".");
            match about {
                // A volume or another mount is linked, so that both paths show the same files.
                Some(about) if about.is_dir() && about.dev() == device && !is_writable(&from) => {
                    pending.push_back((from, to, is_hidden));
                }
                Some(about) if is_hidden && about.len() <= bytes_left && is_data(&from, &about) => {
                    bytes_left -= about.len();
                    fs::copy(from, to)?;
                }
                _ => symlink(from, to)?,
            }
        }
    }
    Ok(())
}

/// A readable file that is not a program: those find their libraries through their real path.
fn is_data(path: &Path, about: &fs::Metadata) -> bool {
    about.is_file() && about.mode() & 0o111 == 0 && access(path, Access::READ_OK).is_ok()
}
