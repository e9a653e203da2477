//! What `cluster init` and `add-node` say about the nodes' `backup_target`.

use std::collections::BTreeSet;
use std::path::Path;

use bessemer_backup::Location;

use super::inventory::{INVENTORY, Inventory, Node};
use super::report::{Report, quoted};
use crate::commands::doctor::ENVIRONMENT_FILE;

/// Read-only under the packaged unit.
const READ_ONLY: [&str; 4] = ["/usr", "/etc", "/boot", "/efi"];
/// Hidden by the packaged unit unless it has `root.conf`, each with the line that shows it.
const HIDDEN: [(&str, &str); 5] = [
    ("/home", "ProtectHome=no"),
    ("/root", "ProtectHome=no"),
    ("/run/user", "ProtectHome=no"),
    ("/tmp", "PrivateTmp=no"),
    ("/var/tmp", "PrivateTmp=no"),
];

/// The first `backup_target` that one of `nodes` has.
pub fn target(inventory: &Inventory, nodes: &[&Node]) -> Option<String> {
    let configs = nodes.iter().filter_map(|node| inventory.config(node, &[]).ok());
    configs.map(|config| config.backup_target).find(|target| !target.is_empty())
}

/// The steps that let installed `nodes` write to a target that is a directory.
pub fn prepare_directory(report: &mut Report, inventory: &Inventory, nodes: &[&Node]) {
    if inventory.install_dir.is_none() {
        return;
    }
    let (mut commands, mut lines) = (BTreeSet::new(), BTreeSet::new());
    for config in nodes.iter().filter_map(|node| inventory.config(node, &[]).ok()) {
        let Ok(Some(Location::Path(path))) = config.backup_location() else { continue };
        let is_root = config.runner_slots > 0;
        let owner = if is_root { "" } else { " -o bessemer" };
        commands.insert(format!("sudo install -d -m 700{owner} {}", quoted(path.display())));
        lines.extend(unit_line(&path, is_root));
    }
    if !commands.is_empty() {
        let text = "On each host, create the directory for backups, on storage that outlasts the \
                    machines:";
        report.step(text, commands);
    }
    if !lines.is_empty() {
        let text = "The systemd unit cannot write there. Run `systemctl edit bessemer`, and add \
                    under [Service]:";
        report.step(text, lines);
    }
}

/// The setting that the packaged unit needs to write to `directory`, if any.
fn unit_line(directory: &Path, is_root: bool) -> Option<String> {
    if READ_ONLY.iter().any(|parent| directory.starts_with(parent)) {
        return Some(format!("ReadWritePaths={}", quoted(directory.display())));
    }
    let hidden = HIDDEN.iter().find(|(parent, _)| !is_root && directory.starts_with(parent));
    hidden.map(|(_, line)| (*line).to_owned())
}

/// The step that gives new `nodes` access to a target in S3.
pub fn prepare_bucket(report: &mut Report, inventory: &Inventory, nodes: &[&Node]) {
    let location = target(inventory, nodes).and_then(|target| Location::parse(&target).ok());
    if !matches!(location, Some(Location::S3 { .. })) {
        return;
    }
    let place = match &inventory.install_dir {
        Some(directory) => directory.join(ENVIRONMENT_FILE).display().to_string(),
        None => "each node's environment".to_owned(),
    };
    report.step(
        format!(
            "For backups, set AWS_REGION in {place}. Without an instance role, also set \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
        ),
        [],
    );
}

/// The last line of the output, if none of `nodes` takes backups.
pub fn note_absence(report: &mut Report, inventory: &Inventory, nodes: &[&Node]) {
    if target(inventory, nodes).is_none() {
        report.notes.push(format!(
            "This cluster has no backups: if all disks are lost, so is all data. Give \
             --backup-target, or set backup_target in {INVENTORY}."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_the_unit_protects_needs_a_setting() {
        for (directory, as_root, as_user) in [
            ("/mnt/backups", None, None),
            ("/tmpfs/backups", None, None),
            ("/home/ops/backups", None, Some("ProtectHome=no")),
            ("/var/tmp/b", None, Some("PrivateTmp=no")),
            ("/usr/b", Some("ReadWritePaths=/usr/b"), Some("ReadWritePaths=/usr/b")),
        ] {
            assert_eq!(unit_line(Path::new(directory), true).as_deref(), as_root);
            assert_eq!(unit_line(Path::new(directory), false).as_deref(), as_user);
        }
    }
}
