//! Lets a worker and its application use the members' addresses that the worker learns.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bessemer_client_core::{FallbackFile, Runner};
use bessemer_connection::terminal::warn;
use bessemer_remote::{follow_members, recall_members};
use rustix::process::geteuid;
use tokio::task::JoinSet;

/// Works until the result is dropped. Workers with the same user, addresses and token share a file
/// in the temporary directory, which outlasts them.
pub fn follow(calls: &Runner, token: &str) -> JoinSet<()> {
    let user = geteuid().as_raw();
    let key = blake3::hash(format!("{user} {} {token}", calls.urls().join(",")).as_bytes());
    let file = std::env::temp_dir().join(format!("bessemer-members-{:.32}", key.to_hex().as_str()));
    // Another user must not choose where the token goes.
    if file.symlink_metadata().is_ok_and(|about| about.is_file() && about.uid() == user) {
        recall_members(calls, &file);
    }
    follow_members(calls, file)
}

/// Keeps the worker's fallback in a file in `scratch`, until the tasks are dropped. Also returns the
/// variable that names the file for the SDKs.
pub fn publish_fallback(calls: &Runner, scratch: &Path) -> (JoinSet<()>, (String, String)) {
    let (file, mut fallback, mut tasks) =
        (scratch.join("fallback"), calls.fallback(), JoinSet::new());
    let variable = (FallbackFile::VARIABLE.to_owned(), file.display().to_string());
    tasks.spawn(async move {
        loop {
            let url = fallback.borrow_and_update().clone().unwrap_or_default();
            if let Err(error) = write_line(&file, &url) {
                warn(&format!("cannot write {}: {error}", file.display()));
            }
            if fallback.changed().await.is_err() {
                return;
            }
        }
    });
    (tasks, variable)
}

fn write_line(file: &Path, line: &str) -> io::Result<()> {
    let draft = file.with_extension("new");
    std::fs::write(&draft, format!("{line}\n"))?;
    std::fs::rename(draft, file)
}
