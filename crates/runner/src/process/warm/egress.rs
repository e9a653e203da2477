//! What a worker's backend needs from the capture of its processes' connections.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_model::egress::{EgressPlan, EgressReport};
use bessemer_seam::BoxFuture;
use tokio::process::{Child, Command};

/// A worker's egress. It does nothing while the project has no egress settings.
pub trait WorkerEgress: fmt::Debug + Send + Sync {
    /// Starts a process, whose connections are captured if the project needs that. Blocks briefly.
    fn spawn(&self, command: Command) -> io::Result<Child>;

    /// For the next join.
    fn report(&self) -> EgressReport;

    /// Applies the plan that a join has returned.
    fn follow(&self, plan: Arc<EgressPlan>);

    /// Waits until a task or a process may start. The error says why none can.
    fn admit(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Whether a process that started then may have connections that are broken or no longer allowed.
    fn is_stale(&self, started_at: Instant) -> bool;

    /// As `Backend::has_lost_tunnel`.
    fn has_lost_tunnel(&self, since: Duration) -> BoxFuture<'_, bool>;
}
