//! `bessemer cluster pause|resume`: stop and restart task starts and push deliveries.

use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{ClusterPause, PauseClusterRequest, ResumeClusterRequest};

use crate::commands::output::show;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Selection {
    /// Task starts. Without this flag and --pushes, both are selected.
    #[arg(long)]
    tasks: bool,
    /// Push deliveries.
    #[arg(long)]
    pushes: bool,
}

/// Pauses what is selected, or resumes it, and prints what is paused afterwards.
pub async fn set(
    session: &mut Session,
    selection: Selection,
    paused: bool,
    json: bool,
) -> anyhow::Result<()> {
    let Selection { tasks, pushes } = selection;
    let (tasks, pushes) = (tasks || !pushes, pushes || !tasks);
    let now = match paused {
        true => session.call(PauseClusterRequest { tasks, pushes }).await?,
        false => session.call(ResumeClusterRequest { tasks, pushes }).await?,
    };
    let ClusterPause { tasks_paused, pushes_paused } = &now;
    show(json, &now, format!("tasks_paused {tasks_paused}\npushes_paused {pushes_paused}"));
    Ok(())
}
