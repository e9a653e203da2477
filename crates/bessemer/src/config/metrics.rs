//! The keys that bound the number of metric series.

use bessemer_service::SeriesLimits;

use super::NodeConfig;

/// A scrape reads every queue, code package and project that has series.
const LIMIT_MAX: usize = 10_000;

impl NodeConfig {
    pub fn series_limits(&self) -> SeriesLimits {
        SeriesLimits {
            queues: self.metrics_queues_max,
            codes: self.metrics_codes_max,
            projects: self.metrics_projects_max,
        }
    }
}

/// Returns the first error.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    let limits = [
        ("metrics_queues_max", config.metrics_queues_max),
        ("metrics_codes_max", config.metrics_codes_max),
        ("metrics_projects_max", config.metrics_projects_max),
    ];
    match limits.into_iter().find(|(_, limit)| *limit > LIMIT_MAX) {
        Some((key, _)) => Err(format!("{key} must be 0 to {LIMIT_MAX}")),
        None => Ok(()),
    }
}
