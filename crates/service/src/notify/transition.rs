//! Adapts a change of the open items to what its receiver has missed, and to what it can take.
//!
//! Invariant: an item that is left out of a report keeps its state, so a later report has it.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::read_notify::SubscriptionRow;
use bessemer_model::Millis;
use bessemer_model::notify::{REPORT_MESSAGES_MAX, is_refusal};

use super::damping::{Transition, announced};
use super::{DeliveryStatus, OpenItem, Problem, Problems, is_wanted};

/// After a message was refused in both forms, unless the subscription is changed earlier.
const REPEAT_AFTER: Millis = Millis::from_secs(300);

/// The HTTP status and the time with which the last message was dropped, if no other is waiting.
fn dropped(events: &DeliveryStatus) -> Option<(u16, Millis)> {
    let is_dropped = events.pending == 0 && events.failures_in_a_row > 0;
    events.last_failure.as_ref().filter(|_| is_dropped).map(|it| (it.status, it.at))
}

/// When the last message was dropped, if the receiver refused it and no other is waiting.
pub(super) fn refused_at(row: &SubscriptionRow, events: &DeliveryStatus) -> Option<Millis> {
    let (status, at) = dropped(events)?;
    (is_refusal(status) || row.is_gone(status)).then_some(at)
}

/// Whether the receiver is deleted, so that nothing is sent until the subscription is changed or a
/// test message is delivered.
pub(super) fn is_stopped(
    row: &SubscriptionRow,
    events: &DeliveryStatus,
    tests: &DeliveryStatus,
) -> bool {
    dropped(events).is_some_and(|(status, at)| {
        row.is_gone(status) && row.changed_at <= at && tests.last_delivered_at <= Some(at)
    })
}

/// Adds what the receiver has missed to `change`, because it is new or has refused a message.
/// Without a change, the latter waits until the receiver may have been fixed.
pub(super) fn with_repeats(
    change: Option<Transition>,
    (row, found): (&SubscriptionRow, &Problems),
    refused_at: Option<Millis>,
    log_time: Millis,
) -> Option<Transition> {
    let is_due = |at: &Millis| {
        change.is_some() || row.changed_at > *at || log_time >= at.after(REPEAT_AFTER)
    };
    let refused_before = refused_at.filter(is_due).map_or(Millis::ZERO, |at| at.after(Millis(1)));
    let missed_before = refused_before.max(row.repeat_before);
    if let Some(mut change) = change {
        change.repeat(row, found, missed_before);
        return Some(change);
    }
    let has_missed = row.open.iter().any(|item| item.since < missed_before);
    let kept = has_missed.then(|| row.open.clone())?;
    let mut change = Transition { kept, ..Transition::default() };
    change.repeat(row, found, missed_before);
    (!change.appeared.is_empty()).then_some(change)
}

fn is_same(item: &OpenItem, problem: &Problem) -> bool {
    *item.kind == *problem.kind && *item.subject == *problem.subject
}

impl Transition {
    /// Announces the items again that were announced before that time and are still present.
    fn repeat(&mut self, row: &SubscriptionRow, found: &Problems, missed_before: Millis) {
        let present: BTreeMap<_, _> =
            found.items.iter().map(|it| ((it.kind, it.subject.as_str()), it)).collect();
        for item in std::mem::take(&mut self.kept) {
            match present.get(&(&*item.kind, &*item.subject)).copied() {
                Some(problem) if item.since < missed_before => {
                    self.appeared.push(announced(row, problem));
                }
                _ => self.kept.push(item),
            }
        }
    }

    /// Also clears the items that the filter now excludes, because an alert of PagerDuty stays open
    /// until it is resolved.
    pub fn clear_excluded(&mut self, row: &SubscriptionRow) {
        let excluded = row.open.iter().filter(|item| !is_wanted(&row.kinds, &item.kind));
        self.cleared.extend(excluded.cloned());
    }

    /// Keeps `REPORT_MESSAGES_MAX` changes, for a format that has a message for each. The kinds
    /// take turns, so that many items of one kind do not delay another.
    pub fn limit(&mut self, row: &SubscriptionRow) {
        let (mut counts, mut ranked) = (BTreeMap::<_, usize>::new(), BTreeSet::new());
        for (index, problem) in self.appeared.iter().enumerate() {
            let rank = counts.entry(problem.kind).or_default();
            ranked.insert((*rank, index));
            *rank += 1;
        }
        let chosen: BTreeSet<_> =
            ranked.into_iter().take(REPORT_MESSAGES_MAX).map(|(_, index)| index).collect();
        for (index, problem) in std::mem::take(&mut self.appeared).into_iter().enumerate() {
            if chosen.contains(&index) {
                self.appeared.push(problem);
            } else {
                self.kept.extend(row.open.iter().find(|item| is_same(item, &problem)).cloned());
            }
        }
        let room = self.cleared.len().min(REPORT_MESSAGES_MAX - chosen.len());
        self.kept.extend(self.cleared.drain(room..));
    }
}
