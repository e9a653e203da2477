//! The keys that concern backups.

use std::time::Duration;

use bessemer_backup::{DAY, HOUR, HOURLY_KEPT, Location};

use super::NodeConfig;

const INTERVAL_S_MAX: u64 = 366 * 24 * 3600;
/// A directory or prefix can list 10,000 backups.
const KEEP_MAX: u32 = 5_000;
const BYTES_PER_S_MIN: u64 = 1 << 20;

impl NodeConfig {
    /// `backup_target`; `None` if it is empty.
    pub fn backup_location(&self) -> Result<Option<Location>, String> {
        let target = Some(&self.backup_target).filter(|target| !target.is_empty());
        let location = target.map(|target| Location::parse(target)).transpose();
        location.map_err(|error| format!("backup_target: {error}"))
    }

    /// The time between scheduled backups, and how many hourly ones are kept besides `backup_keep`.
    pub fn backup_schedule(&self) -> (Duration, u32) {
        match (self.backup_interval_s, self.backup_keep) {
            // Hourly backups that are never deleted would fill the target.
            (0, 0) => (DAY, 0),
            (0, _) => (HOUR, HOURLY_KEPT),
            (interval_s, _) => (Duration::from_secs(interval_s), 0),
        }
    }
}

/// Not an error, so that a node which already has backups under such a key still starts.
pub fn warning(config: &NodeConfig) -> Option<String> {
    let error = config.backup_location().ok()??.check_key().err()?;
    Some(format!("backup_target: {error} Scheduled backups fail unless it already holds some"))
}

/// Returns the first error. It touches neither the target nor the network: a node starts even when
/// its backups fail.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    if let Some(Location::Path(path)) = config.backup_location()? {
        if path.is_relative() {
            return Err("backup_target must be an absolute path or s3://BUCKET/PREFIX".to_owned());
        }
        if std::path::absolute(&config.data_dir).is_ok_and(|data_dir| path.starts_with(data_dir)) {
            let problem = "backup_target is inside data_dir, where backups would be lost with the \
                           node's data. Choose a directory on another disk, or S3";
            return Err(problem.to_owned());
        }
    }
    if !config.backup_recipients.is_empty() {
        let checked = bessemer_backup::check_recipients(&config.backup_recipients);
        checked.map_err(|why| format!("backup_recipients: {why}"))?;
    }
    if config.backup_interval_s > INTERVAL_S_MAX {
        return Err(format!("backup_interval_s must be 0 to {INTERVAL_S_MAX}"));
    }
    if config.backup_keep > KEEP_MAX {
        return Err(format!("backup_keep must be 0 to {KEEP_MAX}"));
    }
    if (1..BYTES_PER_S_MIN).contains(&config.backup_bytes_per_s_max) {
        return Err(format!("backup_bytes_per_s_max must be 0 or at least {BYTES_PER_S_MIN}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_interval_adds_hourly_backups() {
        let NodeConfig { backup_interval_s: unset, backup_keep: week, .. } = NodeConfig::default();
        for (backup_interval_s, backup_keep, interval_s, hourly) in [
            (unset, week, 3600, 24),
            (unset, 30, 3600, 24),
            (unset, 0, 86_400, 0),
            (3600, week, 3600, 0),
            (86_400, 2, 86_400, 0),
        ] {
            let config = NodeConfig { backup_interval_s, backup_keep, ..NodeConfig::default() };
            assert_eq!(config.backup_schedule(), (Duration::from_secs(interval_s), hourly));
        }
    }
}
