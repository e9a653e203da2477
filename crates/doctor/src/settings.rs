//! Whether the nodes agree on isolation, egress, push and backup policy.

use crate::cluster::Survey;
use crate::{Check, Finding, node_names, or_else};

const FIX: &str = "Set it under [settings] in inventory.toml, run `bessemer cluster configure`, \
                   and install the files: see docs/cluster/setup.md#change-settings";

/// Uses the comparison of the node that knows the settings of the most members.
pub fn agreement(survey: &Survey) -> Vec<Finding> {
    let check = Check::SETTINGS;
    let members = || survey.members().iter().map(|member| member.node);
    let all = survey.statuses.values().filter_map(|status| status.node_settings.as_ref());
    let best = all.max_by_key(|it| members().filter(|node| it.nodes.contains(node)).count());
    let best = best.cloned().unwrap_or_default();
    let mut found: Vec<_> =
        best.differences.iter().map(|it| check.warning(&it.detail, FIX)).collect();
    let missing: Vec<u64> = members().filter(|node| !best.nodes.contains(node)).collect();
    if !missing.is_empty() {
        found.push(check.unknown(
            format!("the settings of {} were not compared", node_names(&missing)),
            "Run the command again when all nodes are up",
        ));
    }
    or_else(found, check.ok("the nodes agree on isolation, egress, push and backup policy"))
}
