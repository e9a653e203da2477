//! What a leader does when nobody asks, and what runners are told.
//!
//! Not here: what users ask for (`service`); which task goes where (`placement`).
//! Invariant: nothing here must last. Whoever leads next finds all of it in the state.

mod affinity;
mod desk;
pub mod egress_moves;
mod eligible;
mod events;
mod history_space;
mod images;
mod job_secrets;
mod key_turns;
mod keyring;
mod liveness;
mod messages;
mod mover;
mod package_reader;
mod placer;
mod planner;
mod queue_windows;
mod resources;
mod secrets;
mod served;
mod session_key;
mod shared_limits;
mod spans;
pub mod sqs;
mod task_tokens;
mod workers;

pub use desk::Desk;
#[cfg(any(test, feature = "fuzz"))]
pub use events::fuzz;
pub use events::shown_payload;
pub use history_space::{deciding_disk, trim_histories};
pub use images::ImagePolicy;
pub use keyring::{EncryptionKey, Keyring, Owner};
pub use mover::advance_moves;
pub use placer::place;
pub use planner::plan;
pub use secrets::Secrets;
pub use served::{once_served, require_version};
pub use session_key::SessionKey;
pub use spans::{SpanPhase, span_id};
pub use task_tokens::{TaskToken, TaskTokens};

use std::time::Duration;

/// How long a proposal may take before it is tried again.
const PATIENCE: Duration = Duration::from_secs(5);
