//! `bessemer cluster drill`: its flags, its output and its exit code.
//!
//! Not here: the traffic and the verdict (crate `drill`).

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::{escaped_json, warn};
use bessemer_drill::{DURATION_MAX, Options, Verdict};

use crate::commands::output::print;

#[derive(Debug, clap::Args)]
pub struct DrillArgs {
    /// How long the traffic runs, up to 120 minutes. Fractions such as 0.5 are allowed.
    #[arg(long, value_name = "MINUTES", default_value = "10", value_parser = minutes)]
    minutes: Duration,
    /// Write the report to this file, as one HTML page.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Transfer leadership to the next voter every 30 seconds, while all members are healthy. This
    /// briefly delays the requests of all projects.
    #[arg(long)]
    transfer_leader: bool,
    /// Runner pool of the tasks. Default: `default`.
    #[arg(long)]
    pool: Option<String>,
    /// Container image of the tasks, which needs `sh` and `sleep`. Default: the runners' default
    /// image, if they use containers.
    #[arg(long)]
    image: Option<String>,
}

pub async fn run(args: DrillArgs, target: &Target, json: bool) -> anyhow::Result<()> {
    let DrillArgs { minutes, report: path, transfer_leader, pool, image } = args;
    if let Some(path) = &path {
        check_writable(path).map_err(|error| ended(Exit::Usage, unwritable(path, &error)))?;
    }
    let options = Options { duration: minutes, transfers_leader: transfer_leader, pool, image };
    // A closed standard error must not keep the drill from removing its project.
    let say = |line: &str| drop(writeln!(std::io::stderr(), "{line}"));
    let report = bessemer_drill::run(target, &options, &say).await?;
    let mut failure = None;
    if let Some(path) = &path {
        match fs::write(path, report.html()) {
            Ok(()) => say(&format!("wrote the report to {}", path.display())),
            Err(error) => failure = Some(unwritable(path, &error)),
        }
    }
    print(if json { escaped_json(&serde_json::to_string(&report)?) } else { report.text() });
    let (exit, message) = match report.verdict {
        Verdict::Valid => return failure.map_or(Ok(()), |why| Err(ended(Exit::Failure, why))),
        Verdict::Violation => (Exit::Violation, "the drill found a violation"),
        Verdict::Unknown => (Exit::Unknown, "the drill could not reach a verdict"),
    };
    failure.as_deref().into_iter().for_each(warn);
    Err(ended(exit, message))
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().ok();
    let duration = minutes.and_then(|minutes| Duration::try_from_secs_f64(minutes * 60.0).ok());
    duration
        .filter(|duration| !duration.is_zero() && *duration <= DURATION_MAX)
        .ok_or_else(|| format!("give a number above 0 and up to {}", DURATION_MAX.as_secs() / 60))
}

/// Leaves an earlier report as it is, and creates no file.
fn check_writable(path: &Path) -> std::io::Result<()> {
    let existed = path.symlink_metadata().is_ok();
    OpenOptions::new().append(true).create(true).open(path)?;
    if existed { Ok(()) } else { fs::remove_file(path) }
}

fn unwritable(path: &Path, error: &std::io::Error) -> String {
    format!("cannot write the report to {}: {error}. Give --report a writable file", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_are_positive_and_bounded() {
        assert_eq!(minutes("0.5"), Ok(Duration::from_secs(30)));
        assert_eq!(minutes("120"), Ok(DURATION_MAX));
        for wrong in ["0", "-1", "120.1", "inf", "NaN", "1e300", "10m", ""] {
            assert!(minutes(wrong).is_err(), "{wrong}");
        }
    }
}
