//! Whether a runner may take a task whose code names an image or an architecture, is warm, or has
//! `lambda_compat`, volumes or batches.
//!
//! Placement never proposes a runner that is not known to provide the image. The logs of earlier
//! releases have such assignments, so they are refused here only if `image_fallback` was off.

use bessemer_model::work::{Architecture, Capabilities, CodeSettings, ImageFit, MountNeeds};

use crate::state::State;
use crate::tables::runner::RunnerRow;

/// How `runner` would run a revision; `None` if it may not. No revision is warm below cluster
/// version 3, or has `lambda_compat` or an architecture below version 4.
pub(crate) fn admit(
    state: &State,
    runner: &RunnerRow,
    settings: &CodeSettings,
) -> Option<ImageFit> {
    let known = runner.capabilities.as_ref();
    let takes_batches = settings.scheduling.batch.is_some() && !settings.program.on_workers;
    if (settings.program.warm && !known.is_some_and(|it| it.handlers))
        || (settings.program.lambda_compat && !known.is_some_and(|it| it.lambda_compat))
        || settings.required_architecture().is_some_and(|it| it != Architecture::of(known))
        || (takes_batches && !Capabilities::runs_batches(known))
        || !MountNeeds::of(&settings.program).are_met_by(known)
    {
        return None;
    }
    let fit = ImageFit::of(known, &settings.program.image);
    (fit == ImageFit::Fits || state.core.cluster.image_fallback).then_some(fit)
}
