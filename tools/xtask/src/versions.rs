//! The rule that only the engine and the model know the cluster versions that every served cluster
//! has passed. After `OLDEST_SERVED` is raised, the findings list what can be deleted.

use std::fs;

use anyhow::{Context, Result};

use crate::Finding;
use crate::source;
use crate::workspace::Workspace;

const DEFINITION: &str = "crates/model/src/cluster.rs";
const DECLARATION: &str = "pub const OLDEST_SERVED: ClusterVersion = ClusterVersion::V";
/// These replay old logs, or run before a cluster is upgraded.
const EXEMPT: &[&str] = &[
    "crates/engine/",
    "crates/model/",
    "crates/backup/src/encode.rs",
    "crates/replica/src/cluster/reports.rs",
    "tools/harness/src/node.rs",
];

pub fn check(workspace: &Workspace) -> Result<Vec<Finding>> {
    let definition = fs::read_to_string(workspace.root.join(DEFINITION)).context(DEFINITION)?;
    let oldest = definition.split_once(DECLARATION).and_then(|(_, rest)| rest.split_once(';'));
    let oldest: u32 = oldest.context("OLDEST_SERVED is not declared")?.0.parse()?;
    let mut findings = Vec::new();
    for package in &workspace.crates {
        for path in package.sources("src")? {
            let shown = workspace.shown(&path);
            if !source::is_test_file(&path) && !EXEMPT.iter().any(|it| shown.starts_with(it)) {
                let code = source::product_code(&fs::read_to_string(&path)?);
                findings.extend(gates(&shown, &code, "ClusterVersion::V", oldest));
            }
        }
    }
    for entry in fs::read_dir(workspace.root.join("proto/bessemer/v1"))? {
        let path = entry?.path();
        let text = fs::read_to_string(&path)?;
        findings.extend(gates(&workspace.shown(&path), &text, "cluster_version: ", oldest));
    }
    Ok(findings)
}

/// The places in `code` where `prefix` is followed by a version up to `oldest`.
fn gates(shown: &str, code: &str, prefix: &str, oldest: u32) -> Vec<Finding> {
    let of_version = |version| {
        let what = format!("every served cluster has version {version}; delete this gate");
        let lines = source::lines_with(code, &format!("{prefix}{version}"));
        lines.into_iter().map(move |line| Finding::new(format!("{shown}:{line}"), what.clone()))
    };
    (1..=oldest).flat_map(of_version).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_up_to_the_oldest_served_one_are_findings() {
        let code = "V::V2\nV::V5\nV::V6\nV::V10\nV::OLDEST_SERVED";
        let places: Vec<_> =
            gates("a.rs", code, "V::V", 5).into_iter().map(|it| it.place).collect();
        assert_eq!(places, ["a.rs:1", "a.rs:2"]);
    }
}
