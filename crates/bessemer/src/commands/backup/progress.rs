//! Progress of a backup on standard error: a bar on a terminal, and otherwise an occasional line.

use std::io::Write;
use std::time::{Duration, Instant};

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

const LINE_PERIOD: Duration = Duration::from_secs(10);

/// Dropping it clears the bar.
pub struct Progress {
    bar: ProgressBar,
    last_line: Instant,
}

impl Progress {
    /// `total_bytes` is `None` if the size is not known in advance.
    pub fn new(doing: &'static str, total_bytes: Option<u64>) -> Progress {
        let (bar, template) = match total_bytes {
            Some(total) => (ProgressBar::new(total), "{msg} [{bar:30}] {bytes}/{total_bytes}"),
            None => (ProgressBar::no_length(), "{msg}: {bytes}, {bytes_per_sec}, {elapsed}"),
        };
        let style = ProgressStyle::with_template(template).expect("the template is valid");
        let bar = bar.with_style(style.progress_chars("=> ")).with_message(doing);
        Progress { bar, last_line: Instant::now() }
    }

    pub fn set(&mut self, bytes: u64) {
        self.bar.set_position(bytes);
        if self.bar.is_hidden() && self.last_line.elapsed() >= LINE_PERIOD {
            self.last_line = Instant::now();
            // A closed standard error must not end a backup.
            writeln!(std::io::stderr(), "{}: {}", self.bar.message(), HumanBytes(bytes)).ok();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
