//! The keys that concern the delivery of push queues.

use bessemer_outbound::{AddressPolicy, HttpOutbound, OutboundOptions, Proxy};

use super::NodeConfig;
use super::tasks::is_base_url;

impl NodeConfig {
    /// `public_url` or its default, without a trailing slash.
    pub fn public_base_url(&self) -> String {
        match &*self.public_url {
            "" => self.own_url(),
            given => given.trim_end_matches('/').to_owned(),
        }
    }

    /// The client for push requests, which keeps at most `pooled_max` connections for reuse.
    pub fn outbound(&self, pooled_max: usize) -> Result<HttpOutbound, String> {
        let policy = AddressPolicy::allowing(&self.push_allow_networks.0)
            .map_err(|why| format!("push_allow_networks: {why}"))?;
        let ca_file = Some(self.push_ca_file.clone()).filter(|path| !path.as_os_str().is_empty());
        let exceptions = &self.push_proxy_exceptions.0;
        let proxy = (!self.push_proxy.is_empty())
            .then(|| Proxy::new(&self.push_proxy, exceptions, self.push_proxy_resolves_names));
        HttpOutbound::new(OutboundOptions {
            policy,
            private_networks: self.private_networks()?,
            ca_file,
            proxy: proxy.transpose()?,
            pooled_max,
        })
    }
}

/// Returns the first error. It does not quote `public_url`, which may have a password.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    if !config.public_url.is_empty() && !is_base_url(&config.public_url) {
        let problem = "public_url is not a URL such as https://bessemer.example. It must start \
                       with http:// or https://, and have no user, query or fragment";
        return Err(problem.to_owned());
    }
    if !(50..=3_600_000).contains(&config.notify_interval_ms) {
        return Err("notify_interval_ms must be 50 to 3600000".to_owned());
    }
    if config.notify_clear_after_ms > 86_400_000 {
        return Err("notify_clear_after_ms must be at most 86400000".to_owned());
    }
    config.outbound(0).map(drop)
}
