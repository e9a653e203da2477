//! `bessemer deploy --watch`: deploys whenever a file changes, and prints the logs of tasks.
//!
//! It polls, which also works in container mounts and on network file systems.
//! Invariant: files are scanned before a deploy reads them, so no change during a deploy is missed.

mod logs;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bessemer_connection::access::Access;
use bessemer_connection::exit::{has_code, is_unavailable};
use bessemer_connection::terminal::warn;
use bessemer_deploy::build::select;
use bessemer_package::Item;
use logs::Logs;
use tokio::task::LocalSet;

use super::DeployArgs;

const POLL_PERIOD: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How long a deploy waits for files that keep changing.
const SETTLE_MAX: Duration = Duration::from_secs(3);

/// The size and the inode change time of each input, or `None` if it is missing.
type Snapshot = BTreeMap<PathBuf, Option<(u64, i64, i64)>>;

/// Runs until the process is interrupted.
pub async fn run(args: &DeployArgs, access: &Access) -> anyhow::Result<()> {
    // Probably the wrong directory, which no save fixes.
    if !args.manifest_path().exists() {
        super::sources(args)?;
    }
    let logs = Logs::new(access.target()?.session()?, access.json);
    LocalSet::new().run_until(watch(args, access, logs)).await;
    Ok(())
}

async fn watch(args: &DeployArgs, access: &Access, mut logs: Logs) {
    let (mut files, mut codes) = (scan(args), Vec::new());
    let (mut due, mut is_failing) = (Some(Instant::now()), false);
    loop {
        let polled = logs.poll(&codes).await;
        if let (Err(error), false) = (&polled, is_failing) {
            warn(&format!("cannot follow tasks: {error:#}"));
        }
        is_failing = polled.is_err();
        let started = Instant::now();
        let before = std::mem::replace(&mut files, scan(args));
        // A large tree must not keep a processor busy.
        let pause = POLL_PERIOD.max(started.elapsed() * 4);
        // Editors and `git checkout` write in several steps.
        let delay = if files == before { Duration::ZERO } else { SETTLE_MAX };
        if files != before {
            due.get_or_insert(started);
        }
        if due.take_if(|due| *due + delay <= started).is_some() {
            match super::once(args, access).await {
                Ok(deployed) => codes = deployed.codes,
                Err(error) => {
                    eprintln!("error: {error:#}");
                    let retries = is_unavailable(&error) || has_code(&error, "ApplicationLocked");
                    due = retries.then(|| Instant::now() + RETRY_DELAY);
                }
            }
            let next = if due.is_some() { "retrying" } else { "watching for changes" };
            eprintln!("{next}; press Ctrl-C to stop");
        }
        tokio::time::sleep(pause).await;
    }
}

/// What cannot be listed is left out. The deploy reports it, and its repair is a change.
fn scan(args: &DeployArgs) -> Snapshot {
    let mut paths = vec![args.manifest_path()];
    for source in super::sources(args).unwrap_or_default() {
        paths.extend(source.dependencies.iter().map(|file| source.dir.join(file)));
        let files = select::candidates(&source).unwrap_or_default();
        paths.extend(files.0.into_iter().map(|(name, item)| match item {
            Item::File(path) => path,
            Item::Link(_) => source.dir.join(name),
        }));
    }
    let stamped = paths.into_iter().map(|path| {
        let about = path.metadata().ok();
        (path, about.map(|about| (about.len(), about.ctime(), about.ctime_nsec())))
    });
    stamped.collect()
}
