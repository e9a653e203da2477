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
use tracing_subscriber::filter::{LevelFilter, Targets};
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

/// Reads the setting `log_level`. Without a level for all modules, that level is `info`.
/// The parser of `Targets` would take a misspelled level for a module, and log nothing.
pub fn parse_level(text: &str) -> Result<Targets, String> {
    let mut filter = Targets::new().with_default(LevelFilter::INFO);
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (module, word) = part.split_once('=').unwrap_or(("", part));
        let level = match word.trim() {
            "" => None,
            word if word.eq_ignore_ascii_case("warning") => Some(LevelFilter::WARN),
            word => word.parse::<LevelFilter>().ok(),
        };
        let level = level.ok_or_else(|| {
            format!(
                "invalid log_level {text:?}: {word:?} is not a level. Use error, warn, info, debug \
                 or trace, and MODULE=LEVEL for one module"
            )
        })?;
        filter = match module.trim() {
            "" => filter.with_default(level),
            module => filter.with_target(module.replace('-', "_"), level),
        };
    }
    Ok(filter)
}

impl Logging {
    /// Sets the level, `info` or `info,target=debug,…`, and opens `file` anew; an empty one means
    /// standard error. After an error nothing has changed.
    pub fn configure(&self, level: &str, file: &Path) -> anyhow::Result<()> {
        let filter = parse_level(level).map_err(|why| ended(Exit::Usage, why))?;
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
