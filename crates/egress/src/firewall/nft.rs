//! Runs the `nft` program, and notices changes that others make to the ruleset.

use std::io::{self, ErrorKind};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use crate::kernel::Generation;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Shared by all tables of a machine, so that a write to one does not cast doubt on the others.
pub(crate) struct Nft {
    generation: Arc<Generation>,
    /// The generation id that was seen last.
    seen: Option<u32>,
    /// Grows whenever the ruleset may have been changed by another program.
    epoch: u64,
}

impl Nft {
    pub fn new(generation: Arc<Generation>) -> Nft {
        Nft { generation, seen: None, epoch: 0 }
    }

    /// Fails unless this process can read the ruleset, by netlink and with `nft`.
    pub async fn check(&mut self) -> Result<(), String> {
        self.epoch()?;
        self.list_tables().await.map(drop)
    }

    /// The present epoch. A table that was read back in it is unchanged.
    pub(super) fn epoch(&mut self) -> Result<u64, String> {
        self.advance(0)
    }

    /// The generation id at which a table that was read back in `epoch` is known to be unchanged.
    pub(super) fn generation_in(&self, epoch: u64) -> Option<u32> {
        self.seen.filter(|_| epoch == self.epoch)
    }

    fn advance(&mut self, own_writes: u32) -> Result<u64, String> {
        let id = self.generation.get().map_err(|error| explain("cannot use nftables", &error))?;
        if self.seen.replace(id) != Some(id.wrapping_sub(own_writes)) {
            self.epoch += 1;
        }
        Ok(self.epoch)
    }

    /// Applies a script as one transaction. `is_change` is false if it may have no effect.
    pub(super) async fn write(&mut self, script: &str, is_change: bool) -> Result<(), String> {
        run(&["-f", "-"], script).await?;
        self.advance(u32::from(is_change)).map(drop)
    }

    pub(super) async fn list_table(&self, name: &str) -> Result<String, String> {
        run(&["list", "table", "inet", name], "").await
    }

    pub(super) async fn list_tables(&self) -> Result<String, String> {
        run(&["list", "tables"], "").await
    }
}

/// An error of the kernel, with the remedy if it is a missing privilege.
pub(super) fn explain(what: &str, error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::PermissionDenied => {
            format!("{what}: {error}. egress_subnet needs root or CAP_NET_ADMIN")
        }
        _ => format!("{what}: {error}"),
    }
}

async fn run(arguments: &[&str], input: &str) -> Result<String, String> {
    let mut command = Command::new("nft");
    command.args(arguments).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| {
        format!("cannot run nft: {error}. egress_subnet needs nftables installed and nft in PATH")
    })?;
    let mut stdin = child.stdin.take().expect("it is piped");
    // If nft exits early, its message explains more than the broken pipe.
    let feed = async move { drop(stdin.write_all(input.as_bytes()).await) };
    let ended = timeout(TIMEOUT, async { tokio::join!(feed, child.wait_with_output()).1 }).await;
    let output = ended.map_err(|_| format!("nft did not finish in {} s", TIMEOUT.as_secs()))?;
    let output = output.map_err(|error| format!("cannot run nft: {error}"))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<&str> = message.lines().map(str::trim).take(2).collect();
        return Err(format!("nft failed ({}): {}", output.status, lines.join(" ")));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
