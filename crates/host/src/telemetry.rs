//! Where log lines go and how they look.
//!
//! Not here: metrics (crate `gateway`, ops door).
//! Each line says what happened, to what; errors are logged once, where they are handled.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use bessemer_connection::exit::{Exit, ended};
use serde::{Deserialize, Serialize};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};

/// How log lines are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    Text,
    Json,
}

/// Changes the level and the file of the process's log.
pub struct Logging {
    filter: reload::Handle<Targets, Registry>,
    output: Arc<Output>,
}

/// The log file; `None` stands for standard error.
#[derive(Default)]
struct Output(Mutex<Option<File>>);

impl Write for &Output {
    /// Writes all of `line`, so that it is not split between two files.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(file) => file.write_all(line)?,
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts logging for the life of the process, as `Logging::configure` describes. Call once.
pub fn start(format: LogFormat, level: &str, file: &Path) -> anyhow::Result<Logging> {
    let (filter, handle) = reload::Layer::new(Targets::new());
    let logging = Logging { filter: handle, output: Arc::default() };
    let lines =
        tracing_subscriber::fmt::layer().with_ansi(false).with_writer(logging.output.clone());
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    subscriber.try_init().context("logging was started twice")?;
    logging.configure(level, file)?;
    Ok(logging)
}

impl Logging {
    /// Sets the level, `info` or `info,target=debug,…`, and opens `file` anew; an empty one means
    /// standard error. After an error nothing has changed.
    pub fn configure(&self, level: &str, file: &Path) -> anyhow::Result<()> {
        let filter: Targets = level
            .parse()
            .map_err(|e| ended(Exit::Usage, format!("invalid log_level {level:?}: {e}")))?;
        let opened = if file.as_os_str().is_empty() {
            None
        } else {
            let open = OpenOptions::new().create(true).append(true).mode(0o600).open(file);
            Some(open.with_context(|| format!("cannot write the log file {}", file.display()))?)
        };
        self.filter.reload(filter).context("logging has stopped")?;
        *self.output.0.lock().unwrap_or_else(PoisonError::into_inner) = opened;
        Ok(())
    }
}
