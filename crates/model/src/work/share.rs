//! What a project may take of the runners.

/// A project's share of the runners. Source: design P7 and section 6.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share {
    /// Slots that its tasks may use at once; `None` for any number.
    pub running_max: Option<u32>,
    /// While projects compete for slots, each has them in proportion to its weight.
    /// 1..=`SHARE_WEIGHT_MAX`, as systemd's `CPUWeight`.
    pub weight: u32,
}

impl Default for Share {
    fn default() -> Self {
        Share { running_max: None, weight: 100 }
    }
}
