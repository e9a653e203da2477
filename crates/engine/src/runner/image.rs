//! Whether a runner may take a task whose code names an image or is warm.
//!
//! Not here: the preference for container runners, which is a matter of placement.
//! Invariant: while `image_fallback` is off, no such task is assigned to a runner that is not known
//! to provide the image.

use bessemer_model::work::ImageFit;
use bessemer_model::{ClusterVersion, CodeId};

use crate::fault::Fault;
use crate::read_work::requirements;
use crate::state::State;
use crate::tables::runner::RunnerRow;

/// How `runner` would run the revision; `None` if it may not.
pub(crate) fn admit(
    state: &State,
    runner: &RunnerRow,
    code: CodeId,
    revision: u32,
) -> Result<Option<ImageFit>, Fault> {
    if state.is_at_least(ClusterVersion::V3)
        && !runner.capabilities.as_ref().is_some_and(|known| known.handlers)
        && requirements(&state.rows, code, revision)?.handlers
    {
        return Ok(None);
    }
    let fallback = state.core.cluster.image_fallback;
    let fit = match &runner.capabilities {
        Some(capabilities) if capabilities.containers => ImageFit::Fits,
        None if fallback => ImageFit::Unknown,
        known => ImageFit::of(known.as_ref(), &requirements(&state.rows, code, revision)?.image),
    };
    Ok(fit.is_eligible(fallback, false).then_some(fit))
}
