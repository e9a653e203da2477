//! Unpacks a zip into a directory, or does everything except the writing to validate it.
//!
//! Invariant: nothing is written outside the directory. Every path is created anew, and links
//!   come last, so no write passes through one.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use crate::archive::{Archive, Kind};
use crate::start::Start;
use crate::tree::{Id, Tree};
use crate::{Error, Layout, warnings};

/// Refuses a zip that `unpack` would refuse. Returns warnings for its author, a sentence each.
pub fn check(zip: impl Read + Seek, start: &Start) -> Result<Vec<String>, Error> {
    let mut archive = Archive::open(zip)?;
    let tree = Tree::read(&mut archive)?;
    let root = start.root(&tree);
    let pythons = tree.check_links(root)?;
    extract_files(&mut archive, &tree, root, |_, _| Ok(io::sink()))?;
    Ok(warnings::all(&tree, root, start, &pythons))
}

/// Unpacks `zip` into `dir`, which exists and is empty.
pub fn unpack(zip: impl Read + Seek, start: &Start, dir: &Path) -> Result<Layout, Error> {
    let mut archive = Archive::open(zip)?;
    let tree = Tree::read(&mut archive)?;
    let root = start.root(&tree);
    tree.check_links(root)?;
    let (nodes, path) = (tree.below(root), |id| dir.join(tree.path(root, id)));
    for id in nodes.iter().filter(|id| tree.is_folder(**id)) {
        fs::create_dir(path(*id))?;
        fs::set_permissions(path(*id), Permissions::from_mode(0o755))?;
    }
    extract_files(&mut archive, &tree, root, |id, mode| {
        let file = File::create_new(path(id))?;
        file.set_permissions(Permissions::from_mode(mode))?;
        Ok(file)
    })?;
    for id in nodes {
        if let Kind::Link { target } = &tree.nodes[id].kind {
            symlink(target, path(id))?;
        }
    }
    Ok(Layout::new(tree, root))
}

/// Decompresses each file below `root` into what `create` returns for its node and mode.
fn extract_files<R: Read + Seek, W: io::Write>(
    archive: &mut Archive<R>,
    tree: &Tree,
    root: Id,
    create: impl Fn(Id, u32) -> io::Result<W>,
) -> Result<(), Error> {
    let limits = archive.limits;
    let mut bytes_left = limits.bytes_max - tree.overhead_bytes;
    for id in tree.below(root) {
        if let Kind::File { index, mode, .. } = tree.nodes[id].kind {
            // The sizes that the archive claims were checked; these are the real ones.
            let bytes = archive.copy(index, &mut create(id, mode)?, bytes_left)?;
            bytes_left = bytes_left.checked_sub(bytes).ok_or_else(|| limits.too_large())?;
        }
    }
    Ok(())
}
