//! The temporary projects of `bessemer doctor --smoke`, which are recognized by their ids.
//!
//! Only operators create projects, so only they get what is special about these: a task runs only
//! on the runner that its label names, and restricted pools admit it. The leader deletes such a
//! project when it expires.

use crate::{Millis, ProjectId};

/// The start of their ids.
pub const PREFIX: &str = "~smoke-";
/// The code package whose tasks name their runners.
pub const CODE: &str = "doctor-smoke";

/// `unique` tells concurrent runs apart.
pub fn project_id(expiry: Millis, unique: &str) -> ProjectId {
    ProjectId::new(format!("{PREFIX}{}-{unique}", expiry.0))
}

/// The log time at which the project expires; `None` for an ordinary project.
pub fn expiry(project: &ProjectId) -> Option<Millis> {
    let (expiry_ms, _) = project.as_str().strip_prefix(PREFIX)?.split_once('-')?;
    // Only a plausible time, of 2001 or later, so that no id such as `~smoke-1-a` matches.
    expiry_ms.parse().ok().filter(|ms| *ms >= 1_000_000_000_000).map(Millis)
}
