//! Finds the settings of isolation, egress, pushes and backups in which nodes differ.
//!
//! Not here: which settings a node reports (crate `bessemer`).
//! Invariant: a setting is compared only among the nodes that report it, for the same pool.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::NodeId;
use bessemer_seam::health::PolicySetting;

use crate::secrets::node_names;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolicyComparison {
    /// The nodes whose settings are known, in ascending order.
    pub nodes: Vec<NodeId>,
    /// At most one per key, in ascending order of key.
    pub differences: Vec<PolicyDifference>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolicyDifference {
    pub key: String,
    /// The number of distinct values; at least 2.
    pub values: usize,
    /// Each value with its nodes. Only for operators.
    pub detail: String,
}

pub(crate) fn compare(policies: &BTreeMap<NodeId, Vec<PolicySetting>>) -> PolicyComparison {
    let mut settings = BTreeMap::<_, BTreeMap<&str, BTreeSet<NodeId>>>::new();
    for (node, policy) in policies {
        for PolicySetting { key, pool, value } in policy {
            settings.entry((key, pool)).or_default().entry(value).or_default().insert(*node);
        }
    }
    let mut differences = Vec::new();
    for ((key, pool), values) in settings.into_iter().filter(|(_, values)| values.len() > 1) {
        let parts: Vec<String> = (values.into_iter())
            .map(|(value, nodes)| format!("{value} on {}", node_names(&Vec::from_iter(nodes))))
            .collect();
        let scope = if pool.is_empty() { String::new() } else { format!(" (pool {pool})") };
        let detail = format!("{key} is {}{scope}", parts.join(", but "));
        differences.push(PolicyDifference { key: key.clone(), values: parts.len(), detail });
    }
    differences.dedup_by(|later, first| later.key == first.key);
    PolicyComparison { nodes: policies.keys().copied().collect(), differences }
}
