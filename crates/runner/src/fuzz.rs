//! What holds for any bytes, as functions that panic when it does not: run by `tests/fuzz/` and by the
//! test here, over the same corpus.

use std::path::{Path, PathBuf};
use std::{fs, io, process};

use bessemer_model::work::response::HEADERS;
use bessemer_package::{Error, Start, check, unpack};

pub use crate::containers::fuzz::image;

/// Input: a package. Unpacks it in a temporary folder: it is refused, or is files and folders there, and
/// links to these or to the system's Python; either way nothing is written beside it, and the check at
/// upload agrees. Returns 0 for what was unpacked.
pub fn package(bytes: &[u8]) -> Option<u8> {
    let around = temporary().join(format!("bessemer-package-{}", process::id()));
    // Deep, so that a way out by a few steps ends where it is seen.
    let inside = around.join("a/b/inside");
    fs::create_dir_all(&inside).expect("a temporary folder can be made");
    let start = Start { file_name: "run.sh".into(), ..Start::default() };
    let unpacked = unpack(io::Cursor::new(bytes), &start, &inside);
    assert!(!matches!(unpacked, Err(Error::Io(_))), "the machine is blamed: {unpacked:?}");
    assert_eq!(check(io::Cursor::new(bytes), &start).is_ok(), unpacked.is_ok());
    let found = found(&around).expect("what was written can be listed");
    let is_allowed =
        |to: PathBuf| to.starts_with(&inside) || to.to_string_lossy().contains("python");
    let is_inside = |link: &PathBuf| link.canonicalize().map_or(true, is_allowed);
    let mut links = found.iter().filter(|(_, about)| about.is_symlink()).map(|(path, _)| path);
    assert!(unpacked.is_err() || links.all(is_inside), "a link leads out: {found:?}");
    fs::remove_dir_all(&around).expect("what was written can be removed");
    for (path, about) in found {
        assert!(path.starts_with(&inside) || inside.starts_with(&path), "{path:?} is outside");
        let is_known = about.is_dir() || about.is_file() || about.is_symlink();
        assert!(is_known, "{path:?} is neither file, folder nor link");
    }
    unpacked.is_ok().then_some(0)
}

/// In memory where that is possible: on a disk, removing folders takes most of the time.
fn temporary() -> PathBuf {
    let memory = PathBuf::from("/dev/shm");
    if memory.is_dir() { memory } else { std::env::temp_dir() }
}

/// All below `folder`.
fn found(folder: &Path) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let about = fs::symlink_metadata(&path)?;
        if about.is_dir() {
            found.extend(self::found(&path)?);
        }
        found.push((path, about));
    }
    Ok(found)
}

/// Input: `$RESPONSE_FILE`. It sets only allowed headers, each of one line. Returns 0 with any.
pub fn response_file(bytes: &[u8]) -> Option<u8> {
    let result = crate::process::results::parse_response(bytes).ok()?;
    assert!(!result.content_type.contains(['\r', '\n']));
    for (name, value) in &result.headers {
        assert!(HEADERS.contains(&&**name) && !value.contains(['\r', '\n']), "{name}");
    }
    (!result.headers.is_empty()).then_some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, bounded, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_response_file_sets_only_allowed_headers() {
        check("worker_output", [0], 2000, super::response_file);
    }

    #[test]
    fn no_image_makes_a_worker_root() {
        check("worker_output", [0], 500, super::image);
    }

    #[test]
    fn a_package_is_unpacked_inside_or_refused() {
        check("runner_package", [0], 1000, super::package);
    }

    #[test]
    fn a_zip_that_only_claims_entries_is_refused_in_bounded_memory() {
        // An end record: 65,535 entries on this disk, none in total, a directory at 1 MiB.
        let zip = b"PK\x05\x06\0\0\0\0\xff\xff\0\0\0\0\0\0\0\0\x10\0\0\0";
        assert_eq!(bounded("runner_package", zip, super::package), None);
    }
}
