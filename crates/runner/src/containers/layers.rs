//! What an engine leaves mounted when it is killed while it lays out a container's first files.
//!
//! That container never came to be, so nothing says who has asked for it, and any runner of the engine unmounts it.
//! Invariant: no file is removed, and nothing is unmounted that is young or in use. Source: decision 0020.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::mount::{UnmountFlags, unmount};

use crate::process::leftovers::mounts_in;

/// An engine that lives needs milliseconds for those files.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// Unmounts them in the directory of an engine that has just answered. Who is not root sees none.
pub(super) fn unmount_forgotten(data_dir: &Path) -> io::Result<()> {
    let layers = data_dir.join("overlay2");
    for place in mounts_in(&layers)? {
        let Some(layer) = place.parent().filter(|_| place.ends_with("merged")) else { continue };
        let is_first =
            layer.parent() == Some(&layers) && layer.to_string_lossy().ends_with("-init");
        let age = || fs::metadata(layer).ok()?.modified().ok()?.elapsed().ok();
        if is_first && age().is_some_and(|age| age > FORGOTTEN_AFTER) {
            // It is in use after all, or another runner was faster.
            let Ok(()) = unmount(&place, UnmountFlags::NOFOLLOW) else { continue };
            tracing::info!(
                place = %place.display(),
                "unmounted a layer that the container engine left behind"
            );
        }
    }
    Ok(())
}
