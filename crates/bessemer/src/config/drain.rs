//! How `drain_delay_ms` and `drain_ms_max` combine into the times of a stop.
//!
//! Invariant: with a delay of at most `DELAY_MS_DEFAULT`, a stop takes at most `drain_ms_max`.

use std::time::Duration;

use super::NodeConfig;

/// Enough for Kubernetes to remove an endpoint, or for two failed probes two seconds apart.
pub const DELAY_MS_DEFAULT: u64 = 5_000;
/// More is taken for a typing error.
pub const DELAY_MS_MAX: u64 = 600_000;
/// What a delay leaves for finishing requests, handing over leadership and flushing.
const SHUTDOWN_MS_MIN: u64 = 4_000;

/// The times of a stop, both counted from the signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DrainTimes {
    /// Until the client listener closes.
    pub delay: Duration,
    /// Until the process ends, finished or not.
    pub total: Duration,
}

impl NodeConfig {
    pub fn drain_times(&self) -> DrainTimes {
        let total_ms = self.drain_ms_max + self.drain_delay_ms.saturating_sub(DELAY_MS_DEFAULT);
        let delay_ms = self.drain_delay_ms.min(total_ms.saturating_sub(SHUTDOWN_MS_MIN));
        DrainTimes {
            delay: Duration::from_millis(delay_ms),
            total: Duration::from_millis(total_ms),
        }
    }
}

/// A warning if the operator chose a delay that `drain_ms_max` shortens.
pub fn warning(config: &NodeConfig) -> Option<String> {
    let (chosen_ms, delay_ms) = (config.drain_delay_ms, config.drain_times().delay.as_millis());
    (chosen_ms != DELAY_MS_DEFAULT && delay_ms < chosen_ms.into()).then(|| {
        let enough_ms = SHUTDOWN_MS_MIN + chosen_ms.min(DELAY_MS_DEFAULT);
        format!(
            "drain_ms_max shortens drain_delay_ms from {chosen_ms} to {delay_ms}. Raise \
             drain_ms_max to {enough_ms}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_delay_never_lengthens_a_stop() {
        for (drain_delay_ms, drain_ms_max, delay_ms, total_ms, warns) in [
            (DELAY_MS_DEFAULT, NodeConfig::default().drain_ms_max, 5_000, 9_000, false),
            (DELAY_MS_DEFAULT, 6_000, 2_000, 6_000, false),
            (DELAY_MS_DEFAULT, 1_000, 0, 1_000, false),
            (0, 9_000, 0, 9_000, false),
            (20_000, 9_000, 20_000, 24_000, false),
            (3_000, 5_000, 1_000, 5_000, true),
        ] {
            let config = NodeConfig { drain_delay_ms, drain_ms_max, ..NodeConfig::default() };
            let DrainTimes { delay, total } = config.drain_times();
            assert_eq!((delay.as_millis(), total.as_millis()), (delay_ms, total_ms));
            assert_eq!(warning(&config).is_some(), warns);
        }
    }
}
