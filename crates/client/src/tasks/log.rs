//! Routes the output of logging libraries to the log of the task that produced it.

use std::io::{self, Write};

use super::attempt::CURRENT;

/// Writes to the log of the task whose code is running, and outside a task to standard error.
///
/// A task's code is its function's future, and the closures of
/// [`Context::blocking`](super::Context::blocking). Give this writer to any logging library that
/// writes on the calling thread.
///
/// Logging never waits. If 8 MiB of logs are waiting for the worker, further lines are dropped, and
/// the log says so.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct LogWriter;

impl LogWriter {
    /// Returns the writer. It finds the running task at each write.
    pub fn new() -> LogWriter {
        LogWriter
    }
}

impl Write for LogWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        if !CURRENT.try_with(|attempt| attempt.log(text)).unwrap_or(false) {
            io::stderr().write_all(text)?;
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a `tracing` layer that writes each event of a task to that task's log, and all other
/// events to standard error. It needs the feature `tracing`.
///
/// Use it in place of `tracing_subscriber::fmt::layer()`, whose options it also has.
///
/// ```
/// use tracing_subscriber::{filter::LevelFilter, prelude::*};
///
/// let layer = bessemer_client::tasks::log_layer();
/// tracing_subscriber::registry().with(layer.with_filter(LevelFilter::INFO)).init();
/// ```
#[cfg(feature = "tracing")]
pub fn log_layer<S>() -> tracing_subscriber::fmt::Layer<
    S,
    tracing_subscriber::fmt::format::DefaultFields,
    tracing_subscriber::fmt::format::Format,
    fn() -> LogWriter,
> {
    tracing_subscriber::fmt::layer().with_ansi(false).with_writer(LogWriter::new as fn() -> _)
}
