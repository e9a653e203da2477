//! The settings that nodes compare with each other: isolation, egress, push, backup and sign-on.
//!
//! Invariants: none of these keys is reloadable, because peers read them once per connection; a
//! value that is secret, or may differ between machines, is reduced to `set` or `unset`.

use std::collections::BTreeSet;

use bessemer_seam::health::PolicySetting;

use super::NodeConfig;

impl NodeConfig {
    /// Leaves out the keys that have no effect on this node.
    pub fn policy(&self) -> Vec<PolicySetting> {
        let mut of_node = vec![
            ("backup_recipients", sorted(&self.backup_recipients)),
            ("egress_provider", self.egress_provider.clone()),
            ("egress_private_networks", sorted(&self.egress_private_networks.0)),
            ("push_allow_networks", sorted(&self.push_allow_networks.0)),
            ("push_ca_file", presence(&self.push_ca_file.to_string_lossy())),
            ("push_proxy", presence(&self.push_proxy)),
        ];
        if !self.push_proxy.is_empty() {
            of_node.extend([
                ("push_proxy_exceptions", sorted(&self.push_proxy_exceptions.0)),
                ("push_proxy_resolves_names", self.push_proxy_resolves_names.to_string()),
            ]);
        }
        if !self.oidc_issuer.is_empty() {
            of_node.extend([
                ("oidc_issuer", self.oidc_issuer.clone()),
                ("oidc_operator_groups", digest(&self.oidc_operator_groups)),
                ("oidc_roles", digest(&self.oidc_roles)),
                ("oidc_email_roles", digest(&self.oidc_email_roles)),
                ("oidc_operator_emails", digest(&self.oidc_operator_emails)),
                ("oidc_subject_roles", digest(&self.oidc_subject_roles)),
                ("oidc_operator_subjects", digest(&self.oidc_operator_subjects)),
                ("oidc_extra_audiences", digest(&self.oidc_extra_audiences)),
            ]);
        }
        let mut of_tasks = vec![
            ("container_engine", presence(&self.container_engine)),
            ("egress_subnet", presence(&self.egress_subnet)),
            ("egress_ipv6_subnet", presence(&self.egress_ipv6_subnet)),
        ];
        of_tasks.push(match self.container_engine.is_empty() {
            true => ("task_user", presence(self.task_account().unwrap_or_default())),
            false => ("insecure_container_engine", self.insecure_container_engine.to_string()),
        });
        let pools = self.runner_pools.iter().filter(|_| self.runner_slots > 0);
        let scopes = pools.map(|pool| (pool.as_str(), &of_tasks)).chain([("", &of_node)]);
        let settings = scopes.flat_map(|(pool, values)| {
            values.iter().map(move |(key, value)| PolicySetting {
                key: (*key).to_owned(),
                pool: pool.to_owned(),
                value: value.clone(),
            })
        });
        settings.collect()
    }
}

fn presence(value: &str) -> String {
    if value.is_empty() { "unset" } else { "set" }.to_owned()
}

/// For a list that may be long, and in which case matters.
fn digest(entries: &[String]) -> String {
    let hash = blake3::hash(format!("{:?}", BTreeSet::from_iter(entries)).as_bytes());
    format!("a list with the digest {}", &hash.to_hex()[..8])
}

fn sorted(names: &[String]) -> String {
    let names: BTreeSet<String> = names.iter().map(|it| it.trim().to_lowercase()).collect();
    format!("[{}]", Vec::from_iter(names).join(", "))
}
