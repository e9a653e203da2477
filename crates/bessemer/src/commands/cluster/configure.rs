//! `bessemer cluster configure`: rewrites the nodes' configurations from the inventory.
//!
//! Invariants: all nodes are checked before the first file is written; a value that was edited in a
//! node's file is lost only with `--force`; keys are printed, never values.

use std::path::PathBuf;

use super::inventory::{CONFIG, INVENTORY, Inventory};
use super::node_file::{self, Comparison};
use super::report::Report;
use super::{DEFAULT_OUT, files, usage};

#[derive(Debug, clap::Args)]
pub struct ConfigureArgs {
    /// Directory that `cluster init` wrote.
    #[arg(long, short, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Discard edits to a node's bessemer.toml that the inventory does not have.
    #[arg(long)]
    force: bool,
}

pub fn configure(args: &ConfigureArgs) -> anyhow::Result<Report> {
    let (inventory, _lock) = Inventory::open(&args.out)?;
    let mut report = Report::new(&inventory);
    let (mut entries, mut changes, mut edits) = (Vec::new(), Vec::new(), String::new());
    for node in inventory.present() {
        let Comparison { path, wanted, changed, edited } = node_file::compare(&inventory, node)?;
        if !edited.is_empty() {
            edits += &format!("\n  {}: {}", path.display(), edited.join(", "));
        }
        if !changed.is_empty() {
            changes.push(format!("node {}: {}", node.id, changed.join(", ")));
        }
        report.add(&inventory, node, None);
        entries.push(node_file::entry(path, &wanted)?);
    }
    if entries.is_empty() {
        let root = inventory.root.display();
        return Err(usage(format!("{root} has no node directory. Restore them from your backup")));
    }
    if !edits.is_empty() && !args.force {
        return Err(usage(format!(
            "these files were edited, and differ from the inventory; nothing was changed. Copy the \
             values to [settings] in {INVENTORY}, or discard them with --force:{edits}"
        )));
    }
    files::write(&entries)?;
    if changes.is_empty() {
        report.step("No value changed. Check the running nodes with `bessemer doctor`.", []);
        return Ok(report);
    }
    if let Some(directory) = &inventory.install_dir {
        let shown = directory.display();
        let check = format!(
            "bessemer config check --config {}",
            super::quoted(directory.join(CONFIG).display())
        );
        report.step(format!("Copy each node's {CONFIG} to {shown} on its host, and run:"), [check]);
    }
    report.step(
        "A stopping node waits a minute for its tasks by default. For longer ones, put each restart \
         between:",
        ["bessemer runner drain node-ID --wait", "bessemer runner undrain node-ID"].map(String::from),
    );
    report.step("Restart the nodes one at a time, for these keys:", changes);
    Ok(report)
}
