//! Runs `ip` and `arping`: without a shell, without this process's environment, and with a timeout.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::http::excerpt;

const TIMEOUT: Duration = Duration::from_secs(4);
/// Searched after `PATH`, which often lacks them for users other than root.
const SYSTEM_DIRS: [&str; 2] = ["/usr/sbin", "/sbin"];

pub(super) struct Program {
    name: &'static str,
    /// Debian's name.
    package: &'static str,
    /// What the program needs in order to change anything.
    capability: &'static str,
}

pub(super) const IP: Program =
    Program { name: "ip", package: "iproute2", capability: "CAP_NET_ADMIN" };
pub(super) const ARPING: Program =
    Program { name: "arping", package: "iputils-arping", capability: "CAP_NET_RAW" };

impl Program {
    pub fn path(&self) -> Result<PathBuf, String> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let dirs = std::env::split_paths(&path).chain(SYSTEM_DIRS.map(PathBuf::from));
        let mut files = dirs.filter(|dir| dir.is_absolute()).map(|dir| dir.join(self.name));
        files.find(|file| file.is_file()).ok_or_else(|| {
            format!("The program {} was not found. Install the package {}", self.name, self.package)
        })
    }

    /// Returns the standard output, if the program succeeds.
    pub async fn run(&self, args: &[&str]) -> Result<Vec<u8>, String> {
        let mut command = Command::new(self.path()?);
        command.args(args).env_clear().stdin(Stdio::null()).kill_on_drop(true);
        let why = match timeout(TIMEOUT, command.output()).await {
            Ok(Ok(output)) if output.status.success() => return Ok(output.stdout),
            Ok(Ok(output)) => match excerpt(&String::from_utf8_lossy(&output.stderr)) {
                text if text.is_empty() => output.status.to_string(),
                text => text,
            },
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no result within {} s", TIMEOUT.as_secs()),
        };
        let mut message = format!("`{} {}` failed: {why}", self.name, args.join(" "));
        if why.contains("not permitted") {
            message += &format!(". Run Bessemer as root or with {}", self.capability);
        }
        Err(message)
    }
}
