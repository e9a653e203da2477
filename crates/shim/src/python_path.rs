//! Activates the import hook that `bessemer deploy` packs with Python dependencies.
//!
//! Invariant: the environment of a package without that hook does not change.

use std::ffi::OsString;
use std::path::Path;

use crate::protocol::Spec;

pub(crate) const VARIABLE: &str = "PYTHONPATH";
const HOOK_DIR: &str = ".bessemer-imports";

/// The hook's directory, followed by the value of the code package or of its image.
pub(crate) fn with_hook(spec: &Spec, task_dir: &Path) -> Option<OsString> {
    let dir = task_dir.join(HOOK_DIR);
    let mut path = dir.join("sitecustomize.py").is_file().then(|| dir.into_os_string())?;
    let own = spec.env.iter().rfind(|(name, _)| name == VARIABLE);
    let of_image = || spec.container.as_ref().and_then(|_| std::env::var_os(VARIABLE));
    let given = own.map(|(_, value)| OsString::from(value)).or_else(of_image);
    if let Some(given) = given.filter(|given| !given.is_empty()) {
        path.push(":");
        path.push(given);
    }
    Some(path)
}
