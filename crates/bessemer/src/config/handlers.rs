//! The limits of a machine's warm instances, from the `handler_*` keys.

use std::time::Duration;

use bessemer_runner::process::WarmSettings;

use super::{NodeConfig, RunnerConfig};

const START_MS_MAX: u128 = 3_600_000;

impl NodeConfig {
    /// For the runners of all groups together.
    pub fn warm_settings(&self) -> Result<WarmSettings, String> {
        checked(WarmSettings {
            instances_max: instances_max(self.handler_instances_max, self.runner_slots),
            idle_max: Duration::from_millis(self.handler_idle_ms_max),
            age_max: Duration::from_millis(self.handler_age_ms_max),
            tasks_max: self.handler_tasks_max,
            start_max: Duration::from_millis(self.handler_start_ms_max),
            ..WarmSettings::default()
        })
    }
}

impl RunnerConfig {
    /// For the runners of all groups together.
    pub fn warm_settings(&self) -> Result<WarmSettings, String> {
        checked(WarmSettings {
            instances_max: instances_max(self.handler_instances_max, self.slots),
            idle_max: Duration::from_millis(self.handler_idle_ms_max),
            age_max: Duration::from_millis(self.handler_age_ms_max),
            tasks_max: self.handler_tasks_max,
            start_max: Duration::from_millis(self.handler_start_ms_max),
            ..WarmSettings::default()
        })
    }
}

/// Every slot must be able to have an instance.
fn instances_max(configured: u32, slots: u32) -> usize {
    if configured == 0 { 2 * slots as usize } else { configured.max(slots) as usize }
}

fn checked(settings: WarmSettings) -> Result<WarmSettings, String> {
    if settings.age_max.is_zero() || settings.tasks_max == 0 {
        return Err("handler_age_ms_max and handler_tasks_max must be at least 1".to_owned());
    }
    if !(1..=START_MS_MAX).contains(&settings.start_max.as_millis()) {
        return Err(format!("handler_start_ms_max must be 1 to {START_MS_MAX}"));
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_never_fewer_than_slots() {
        assert_eq!([0, 1, 5].map(|configured| instances_max(configured, 4)), [8, 4, 5]);
    }

    #[test]
    fn a_limit_that_no_instance_could_meet_is_refused() {
        let config = NodeConfig::default;
        assert!(config().warm_settings().is_ok());
        assert!(NodeConfig { handler_tasks_max: 0, ..config() }.warm_settings().is_err());
        assert!(NodeConfig { handler_start_ms_max: 0, ..config() }.warm_settings().is_err());
    }
}
