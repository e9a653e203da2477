//! Background jobs: define a [`Task`], submit it to a [`Project`], and run it with [`serve`].
//! In tests, [`Eager`] runs it without a cluster.
//!
//! ```no_run
//! use bessemer_client::tasks::{Context, Failure, Project, Router, Task, serve};
//!
//! // The submitter and the server share this definition.
//! const ADD: Task<(i64, i64), i64> = Task::new("add").retries(3);
//!
//! async fn add(_: Context, (a, b): (i64, i64)) -> Result<i64, Failure> {
//!     a.checked_add(b).ok_or_else(|| Failure::permanent("the sum is too large"))
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! // This runs in a program that `bessemer worker -- COMMAND` has started.
//! serve(Router::new().task(ADD, add)).await?;
//!
//! // This runs in any program.
//! let project = Project::from_env()?;
//! let handle = ADD.submit(&project, (20, 22)).await?;
//! assert_eq!(handle.result().await?, 42);
//! # Ok(())
//! # }
//! ```

mod attempt;
mod batch;
mod call;
#[cfg(target_os = "linux")]
mod capture;
mod context;
mod definition;
mod eager;
mod eager_store;
mod emit;
mod failure;
mod frames;
mod handle;
mod hooks;
mod log;
mod mask;
mod payload;
mod project;
mod router;
mod run;
mod saved_steps;
mod session;
mod steps;
mod stream;
mod stream_output;

pub use batch::{BatchItem, BatchResult};
pub use call::Call;
pub use context::Context;
pub use definition::{Batch, BatchTask, Priority, Single, Task};
pub use eager::{Eager, EagerJob};
pub use failure::Failure;
pub use handle::{ResultError, TaskHandle};
pub use hooks::TaskFailed;
pub use log::LogWriter;
#[cfg(feature = "tracing")]
pub use log::log_layer;
pub use project::Project;
pub use router::Router;
pub use session::{Serve, ServeError, serve};
pub use stream::{EventKind, StreamError, StreamEvent, StreamUrl, TaskStream};
pub use stream_output::StreamOutput;

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// No code of the application runs under these locks, so a panic cannot leave their data invalid.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the longest start of `text` that has at most `bytes_max` bytes.
fn truncated(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max.min(text.len())).rfind(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}
