//! Where a deploy comes from: the Git commit of its sources, and the user and host that run it.

use std::path::Path;
use std::process::Command;

/// With `-dirty` if `dir` has uncommitted changes.
pub fn git_commit(dir: &Path) -> Option<String> {
    let git = |words: &[&str]| output_of(Command::new("git").current_dir(dir).args(words));
    let commit = git(&["rev-parse", "--verify", "HEAD"])?;
    let changes = git(&["--no-optional-locks", "status", "--porcelain", "--", "."])?;
    Some(format!("{commit:.40}{}", if changes.is_empty() { "" } else { "-dirty" }))
}

pub fn holder() -> String {
    let user = std::env::var("USER").unwrap_or_else(|_| "a user".into());
    let host = output_of(Command::new("uname").arg("-n"));
    let host = host.unwrap_or_else(|| "an unknown host".into());
    format!("{user:.16} on {host:.36}, process {}", std::process::id())
}

/// `None` if the program is missing or fails.
fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
