//! SIGHUP: reads the configuration again and applies the keys that can change at run time.
//!
//! A component that can follow a change lists its keys in `Reloadable::RELOADED` and waits on the
//! channel that `start` returns. The channel fires on every successful reload, changed or not, so
//! that a component can also read again the files that its keys name.
//! Invariants: the channel holds the configuration in force; a failed reload changes no key; the
//!   log file is reopened either way.

use std::path::Path;
use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::config::{Keys, Loaded, NodeConfig, RunnerConfig};
use crate::systemd;
use crate::telemetry::Logging;

/// A configuration of which some keys take effect without a restart.
pub trait Reloadable: Keys + Clone + Send + Sync + 'static {
    const RELOADED: &'static [&'static str];

    /// `log_level` and `log_file`.
    fn logging(&self) -> (&str, &Path);

    /// Checks the mix of reloaded keys and those that keep their value until a restart.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// A warning if a change from `previous` takes full effect only after a restart.
    fn incomplete_change(&self, _previous: &Self) -> Option<&'static str> {
        None
    }
}

impl Reloadable for NodeConfig {
    const RELOADED: &'static [&'static str] = &[
        "log_level",
        "log_file",
        "runner_tokens_file",
        "encryption_key_file",
        "drain_delay_ms",
        "drain_ms_max",
        "drain_on_stop_ms",
        "tls_cert_file",
        "tls_key_file",
        "tls_ca_file",
        "tls_allow_plaintext",
        "ops_tls",
        "peer_tls_cert_file",
        "peer_tls_key_file",
        "peer_tls_ca_file",
        "peer_tls_mode",
        "insecure_peers",
    ];

    /// Without it, a reload could allow clear-text peers on a node that runs without `admin_token`.
    fn check(&self) -> Result<(), String> {
        crate::config::check(self)
    }

    fn incomplete_change(&self, previous: &Self) -> Option<&'static str> {
        let has_tls = |config: &Self| !config.tls_cert_file.as_os_str().is_empty();
        let changed =
            has_tls(self) != has_tls(previous) || self.tls_ca_file != previous.tls_ca_file;
        (changed && self.runner_slots > 0).then_some(
            "tasks on this node keep the previous BESSEMER_URL scheme and tls_ca_file path. \
             Restart the node to change them",
        )
    }

    fn logging(&self) -> (&str, &Path) {
        (&self.log_level, &self.log_file)
    }
}

impl Reloadable for RunnerConfig {
    const RELOADED: &'static [&'static str] = &["log_level", "log_file"];

    fn logging(&self) -> (&str, &Path) {
        (&self.log_level, &self.log_file)
    }
}

struct Reloader<C, L> {
    load: L,
    logging: Logging,
    config: watch::Sender<C>,
    succeeded: Gauge,
}

/// Handles SIGHUP for as long as the runtime lives. `load` reads and checks all layers of the
/// configuration. Returns the configuration in force.
pub fn start<C: Reloadable>(
    config: C,
    load: impl Fn() -> anyhow::Result<Loaded<C>> + Send + Sync + 'static,
    logging: Logging,
    registry: &mut Registry,
) -> std::io::Result<watch::Receiver<C>> {
    let mut hangups = signal(SignalKind::hangup())?;
    let (config, receiver) = watch::channel(config);
    let succeeded = Gauge::default();
    succeeded.set(1);
    registry.register(
        "bessemer_config_last_reload_successful",
        "0 if the last SIGHUP found an invalid configuration, otherwise 1",
        succeeded.clone(),
    );
    let reloader = Arc::new(Reloader { load, logging, config, succeeded });
    // Detached: it holds nothing that must be released before the process ends.
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            let reloader = reloader.clone();
            // An error means that the runtime is shutting down.
            let _ = tokio::task::spawn_blocking(move || reloader.on_hangup()).await;
        }
    });
    Ok(receiver)
}

impl<C: Reloadable, L: Fn() -> anyhow::Result<Loaded<C>>> Reloader<C, L> {
    fn on_hangup(&self) {
        systemd::reloading();
        let running = self.config.borrow().clone();
        let result = self.reload(&running);
        if let Err(error) = &result {
            let (level, file) = running.logging();
            if let Err(error) = self.logging.configure(level, file) {
                tracing::error!("{error:#}; still writing to the previous log file");
            }
            tracing::error!("configuration not reloaded; keeping the previous one: {error:#}");
        }
        self.succeeded.set(result.is_ok().into());
        systemd::reloaded(result.is_ok());
    }

    fn reload(&self, running: &C) -> anyhow::Result<()> {
        let Loaded { config: loaded, warnings } = (self.load)()?;
        let Merged { config, applied, need_restart } = merge(running, &loaded)?;
        config.check().map_err(|why| {
            anyhow::anyhow!("{why} (changes to {} need a restart)", need_restart.join(", "))
        })?;
        let (level, file) = config.logging();
        self.logging.configure(level, file)?;
        let incomplete = config.incomplete_change(running);
        self.config.send_replace(config);
        for warning in warnings.iter().map(String::as_str).chain(incomplete) {
            tracing::warn!("{warning}");
        }
        // Only names are logged: a value may be a secret.
        if !need_restart.is_empty() {
            tracing::warn!("these changed keys need a restart: {}", need_restart.join(", "));
        }
        tracing::info!(changed = applied.join(", "), "configuration reloaded");
        Ok(())
    }
}

/// The keys that differ in `loaded` and that a reload does not apply.
pub fn pending_restart<C: Reloadable>(running: &C, loaded: &C) -> Vec<String> {
    merge(running, loaded).map_or_else(|_| Vec::new(), |merged| merged.need_restart)
}

struct Merged<C> {
    /// The running configuration with the `applied` keys replaced.
    config: C,
    applied: Vec<String>,
    need_restart: Vec<String>,
}

fn merge<C: Reloadable>(running: &C, loaded: &C) -> anyhow::Result<Merged<C>> {
    let mut table = toml::Table::try_from(running)?;
    let (mut applied, mut need_restart) = (Vec::new(), Vec::new());
    for (key, value) in toml::Table::try_from(loaded)? {
        if table.get(&key) == Some(&value) {
            continue;
        }
        if C::RELOADED.contains(&key.as_str()) {
            applied.push(key.clone());
            table.insert(key, value);
        } else {
            need_restart.push(key);
        }
    }
    Ok(Merged { config: table.try_into()?, applied, need_restart })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reloadable_keys_are_replaced() {
        let running = NodeConfig::default();
        let expected = NodeConfig { log_level: "debug".into(), ..running.clone() };
        let loaded = NodeConfig { threads: 7, ..expected.clone() };
        let merged = merge(&running, &loaded).unwrap();
        assert_eq!(merged.config, expected);
        assert_eq!(merged.applied, ["log_level"]);
        assert_eq!(merged.need_restart, ["threads"]);
    }

    #[test]
    fn clear_text_peers_cannot_be_allowed_before_the_admin_token_is_in_force() {
        let running = NodeConfig {
            node_id: 1,
            data_dir: "data".into(),
            peer_listen: "192.0.2.1:7080".parse().unwrap(),
            peer_tls_cert_file: "cert".into(),
            peer_tls_key_file: "key".into(),
            peer_tls_ca_file: "ca".into(),
            ..NodeConfig::default()
        };
        let loaded = NodeConfig {
            peer_tls_mode: crate::config::PeerTlsMode::Accept,
            insecure_peers: true,
            admin_token: "a token that needs a restart".into(),
            ..running.clone()
        };
        assert_eq!((running.check(), loaded.check()), (Ok(()), Ok(())));
        let why = merge(&running, &loaded).unwrap().config.check().unwrap_err();
        assert!(why.starts_with("admin_token is missing"), "{why}");
    }

    #[test]
    fn every_reloadable_key_exists() {
        fn check<C: Reloadable>() {
            for key in C::RELOADED {
                assert!(C::KEYS.iter().any(|(name, _)| name == key), "{key}");
            }
        }
        check::<NodeConfig>();
        check::<RunnerConfig>();
    }
}
