//! Alerts: a message to another queue when a pull queue's size passes a threshold.
//!
//! They need cluster version 2.

use crate::ids::{AlertId, QueueName};
use crate::units::Millis;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlertKind {
    /// Fires at `trigger`.
    Fixed,
    /// Fires at every positive multiple of `trigger`.
    Progressive,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlertDirection {
    Ascending,
    Descending,
}

impl AlertKind {
    pub fn name(self) -> &'static str {
        match self {
            AlertKind::Fixed => "fixed",
            AlertKind::Progressive => "progressive",
        }
    }
}

impl AlertDirection {
    pub fn name(self) -> &'static str {
        match self {
            AlertDirection::Ascending => "asc",
            AlertDirection::Descending => "desc",
        }
    }
}

/// No two alerts of a queue have the same kind, direction and trigger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlertRule {
    pub kind: AlertKind,
    pub direction: AlertDirection,
    /// At least 1.
    pub trigger: u64,
    /// Gets the alert messages; created as a pull queue if it is missing.
    pub queue: QueueName,
    /// After firing, it is silent for this long.
    pub snooze: Millis,
}

impl AlertRule {
    /// Whether a change of the size reaches or passes a threshold in the rule's direction.
    pub fn is_crossed(&self, before: u64, after: u64) -> bool {
        // The thresholds at or below a size.
        let reached = |size: u64| match self.kind {
            AlertKind::Fixed => u64::from(size >= self.trigger),
            AlertKind::Progressive => size / self.trigger.max(1),
        };
        match self.direction {
            AlertDirection::Ascending => reached(before) < reached(after),
            AlertDirection::Descending => {
                reached(after.saturating_sub(1)) < reached(before.saturating_sub(1))
            }
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alert {
    pub id: AlertId,
    pub rule: AlertRule,
    pub last_triggered_at: Option<Millis>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AlertsPatch {
    Add(Vec<AlertRule>),
    /// An alert whose rule is given again keeps its id and its snooze.
    Replace(Vec<AlertRule>),
    /// Unknown ids are ignored.
    Remove(Vec<AlertId>),
}

impl AlertsPatch {
    /// The rules that it sets.
    pub fn given(&self) -> &[AlertRule] {
        match self {
            AlertsPatch::Add(given) | AlertsPatch::Replace(given) => given,
            AlertsPatch::Remove(_) => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AlertDirection::{Ascending, Descending};
    use super::AlertKind::{Fixed, Progressive};
    use super::*;

    #[test]
    fn an_alert_fires_when_the_size_arrives_at_a_threshold() {
        for (kind, direction, trigger) in (1..4).flat_map(|trigger| {
            [Fixed, Progressive]
                .into_iter()
                .flat_map(move |kind| [(kind, Ascending, trigger), (kind, Descending, trigger)])
        }) {
            let (queue, snooze) = (QueueName::new("q"), Millis::ZERO);
            let rule = AlertRule { kind, direction, trigger, queue, snooze };
            let multiples = if kind == Fixed { 1 } else { 10 };
            for (before, after) in (0..10).flat_map(|a| (0..10).map(move |b| (a, b))) {
                let expected = (1..=multiples).map(|n| n * trigger).any(|at| match direction {
                    Ascending => before < at && at <= after,
                    Descending => after <= at && at < before,
                });
                assert_eq!(rule.is_crossed(before, after), expected, "{rule:?} {before} {after}");
            }
        }
    }
}
