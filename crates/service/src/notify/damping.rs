//! Decides when a subscription's open items change, without I/O.
//!
//! Invariant: an empty `Damper`, as a new leader has, repeats nothing and loses no opening or
//! clearing of an item.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::read_notify::SubscriptionRow;
use bessemer_model::Millis;
use bessemer_model::notify::OPEN_ITEMS_MAX;

use super::{OpenItem, Problem, Problems, is_wanted};

/// Open items with a subject. One item without a subject stands for the rest of their kind.
const NAMED_PER_KIND_MAX: usize = 100;
/// Leaves room for that item of every kind.
const NAMED_MAX: usize = OPEN_ITEMS_MAX - 100;

/// Items of these kinds stay open for long, so one old failure would hide a new incident. They are
/// announced again when their count reaches `SURGE_FACTOR` times their baseline.
const SURGING_KINDS: [&str; 3] = ["tasks_failed", "dead_letters", "pushes_failed"];
const SURGE_FACTOR: u64 = 10;
/// Growth within this time of an announcement belongs to the same incident.
const BASELINE_AGE_MIN: Millis = Millis::from_secs(300);

/// Kind and subject.
type Identity = (Box<str>, Box<str>);

fn identity(kind: &str, subject: &str) -> Identity {
    (kind.into(), subject.into())
}

#[derive(Default)]
pub(super) struct Damper {
    /// What the previous examination found.
    seen: BTreeSet<Identity>,
    /// Open items that every examination has shown to be absent since that time.
    absent_since: BTreeMap<Identity, Duration>,
    /// The lowest count of an open item, by the time of its announcement.
    baselines: BTreeMap<(Identity, Millis), u64>,
}

#[derive(Default)]
pub(super) struct Transition {
    pub appeared: Vec<Problem>,
    pub cleared: Vec<OpenItem>,
    /// Open items that stay. One that the filter now excludes is neither kept nor cleared.
    pub kept: Vec<OpenItem>,
}

impl Damper {
    /// Takes each examination in turn. Returns a change until `row` has it.
    pub fn observe(
        &mut self,
        row: &SubscriptionRow,
        found: &Problems,
        (now, log_time): (Duration, Millis),
        clear_after: Duration,
    ) -> Option<Transition> {
        let (present, new) = select(row, &found.items);
        let before = std::mem::replace(self, Damper { seen: present, ..Damper::default() });
        let mut change = Transition::default();
        // Waiting one examination drops blips, and gathers problems with a common cause.
        if new.iter().any(|it| before.seen.contains(&identity(it.kind, &it.subject))) {
            change.appeared = new;
        }
        let may_surge = found.items.iter().filter(|it| SURGING_KINDS.contains(&it.kind));
        let may_surge: BTreeMap<_, _> =
            may_surge.map(|it| (identity(it.kind, &it.subject), it)).collect();
        for item in row.open.iter().filter(|item| is_wanted(&row.kinds, &item.kind)) {
            let id = identity(&item.kind, &item.subject);
            let problem =
                may_surge.get(&id).filter(|_| log_time >= item.since.after(BASELINE_AGE_MIN));
            let key = (id.clone(), item.since);
            let known = before.baselines.get(&key).copied();
            if let Some(baseline) = known.into_iter().chain(problem.map(|it| it.count.max(1))).min()
            {
                self.baselines.insert(key, baseline);
                if let Some(problem) = problem.filter(|it| it.count / SURGE_FACTOR >= baseline) {
                    change.appeared.push(announced(row, problem));
                    continue;
                }
            }
            if !found.complete_kinds.contains(&&*item.kind) || self.seen.contains(&id) {
                change.kept.push(item.clone());
                continue;
            }
            let since = before.absent_since.get(&id).copied().unwrap_or(now);
            self.absent_since.insert(id, since);
            let is_over = now.saturating_sub(since) >= clear_after;
            if is_over { &mut change.cleared } else { &mut change.kept }.push(item.clone());
        }
        (!change.appeared.is_empty() || change.kept.len() < row.open.len()).then_some(change)
    }
}

pub(super) fn announced(row: &SubscriptionRow, problem: &Problem) -> Problem {
    Problem { error: problem.error.clone().filter(|_| row.include_errors), ..problem.clone() }
}

/// Applies the filter and the limits. Returns all that is present, and what is not yet open.
fn select(row: &SubscriptionRow, found: &[Problem]) -> (BTreeSet<Identity>, Vec<Problem>) {
    let open: BTreeSet<_> = row.open.iter().map(|it| identity(&it.kind, &it.subject)).collect();
    let mut counts = BTreeMap::<&str, usize>::new();
    row.open.iter().for_each(|item| *counts.entry(&item.kind).or_default() += 1);
    let (mut present, mut new) = (BTreeSet::new(), Vec::new());
    let mut excess = BTreeMap::<&'static str, u64>::new();
    for problem in found.iter().filter(|problem| is_wanted(&row.kinds, problem.kind)) {
        let id = identity(problem.kind, &problem.subject);
        if !open.contains(&id) && !present.contains(&id) {
            let count = counts.entry(problem.kind).or_default();
            if *count >= NAMED_PER_KIND_MAX || open.len() + new.len() >= NAMED_MAX {
                *excess.entry(problem.kind).or_default() += 1;
                continue;
            }
            *count += 1;
            new.push(announced(row, problem));
        }
        present.insert(id);
    }
    for (kind, count) in excess {
        if present.insert(identity(kind, "")) && !open.contains(&identity(kind, "")) {
            let detail = format!("{count} more of this kind.");
            new.push(Problem { kind, subject: String::new(), count, detail, error: None });
        }
    }
    (present, new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Examines once a second, and clears after two.
    #[derive(Default)]
    struct Leader {
        damper: Damper,
        row: SubscriptionRow,
        now: Duration,
        count: u64,
    }

    impl Leader {
        /// Each letter is a subject, and `?` makes the examination partial.
        fn see(&mut self, subjects: &str) -> String {
            let items = subjects.chars().filter(|it| *it != '?').map(|subject| Problem {
                kind: "tasks_failed",
                subject: subject.into(),
                count: self.count,
                detail: String::new(),
                error: Some("!".into()),
            });
            let complete_kinds =
                if subjects.contains('?') { &["quota"] } else { &["tasks_failed"] };
            let found = Problems { items: items.collect(), complete_kinds, ..Problems::default() };
            self.now += Duration::from_secs(1);
            let since = Millis::from_secs(self.now.as_secs());
            let change =
                self.damper.observe(&self.row, &found, (self.now, since), Duration::from_secs(2));
            let Some(Transition { appeared, cleared, kept }) = change else { return String::new() };
            self.row.open = kept;
            let mut text = String::new();
            for Problem { kind, subject, error, .. } in appeared {
                text += &format!("+{subject}{}", error.unwrap_or_default());
                let (kind, subject) = identity(kind, &subject);
                self.row.open.push(OpenItem { kind, subject, since });
            }
            cleared.iter().fold(text, |text, item| text + "-" + &item.subject)
        }

        fn play(&mut self, rounds: &str) -> String {
            rounds.split(',').map(|round| self.see(round)).collect::<Vec<_>>().join(",")
        }
    }

    #[test]
    fn changes_are_gathered_and_damped() {
        for (rounds, expected) in [
            ("a,,a,", ",,,"),
            ("a,abc,abc,,,", ",+a+b+c,,,,-a-b-c"),
            ("a,a,,,a,,,a,,,", ",+a,,,,,,,,,-a"),
            ("a?,a?,,,?,?,?,,,", ",+a,,,,,,,,-a"),
        ] {
            assert_eq!(Leader::default().play(rounds), expected, "{rounds}");
        }
    }

    #[test]
    fn a_new_leader_repeats_nothing_and_an_excluded_item_does_not_clear() {
        let mut leader = Leader::default();
        leader.row.include_errors = true;
        assert_eq!(leader.play("ab,ab,a,a"), ",+a!+b!,,");
        leader.damper = Damper::default();
        assert_eq!(leader.play("a,a,a"), ",,-b");
        leader.row.kinds = vec!["quota".into()];
        assert_eq!(leader.play("a,a,a,a"), ",,,");
        assert!(leader.row.open.is_empty());
    }

    #[test]
    fn a_surge_is_announced_again_unless_it_follows_the_announcement() {
        let mut leader = Leader::default();
        for (wait_s, count, expected) in [
            (0, 1, ",+a"),
            (60, 10_000, ","),
            (300, 10_000, ","),
            (0, 2, ","),
            (0, 19, ","),
            (0, 20, "+a,"),
            (0, 10_000, ","),
        ] {
            leader.now += Duration::from_secs(wait_s);
            leader.count = count;
            assert_eq!(leader.play("a,a"), expected, "{count}");
            assert_eq!(leader.row.open.len(), 1);
        }
    }

    #[test]
    fn items_beyond_the_limit_are_one_item_in_any_order() {
        let (mut leader, many) = (Leader::default(), ('A'..).take(5_000).collect::<String>());
        leader.play(&format!("{many},{many}"));
        assert_eq!(leader.row.open.len(), NAMED_PER_KIND_MAX + 1);
        let reversed: String = many.chars().rev().collect();
        assert_eq!(leader.play(&[reversed.as_str(); 4].join(",")), ",,,");
        leader.play(",,");
        assert!(leader.row.open.is_empty());
    }
}
