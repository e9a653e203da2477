//! Reads of the temporary projects of `bessemer doctor --smoke`.

use bessemer_model::{Millis, ProjectId, smoke};
use bessemer_seam::kv::KvRead;

use crate::fault::Fault;
pub use crate::project::lookup::smoke::is_smoke;
use crate::project::lookup::smoke::projects;

/// One that has expired by `now`.
pub fn expired(view: &dyn KvRead, now: Millis) -> Result<Option<ProjectId>, Fault> {
    let mut ids = projects(view)?.into_iter().map(|(id, _)| id);
    Ok(ids.find(|id| smoke::expiry(id).is_some_and(|expiry| expiry <= now)))
}
