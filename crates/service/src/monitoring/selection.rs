//! Chooses the queues, code packages or projects that get their own metric series.
//!
//! Half of the places go to the projects in turn, each with its largest backlogs, so that one
//! project cannot crowd out the others. The rest go to the largest backlogs overall.
//! Invariants: memory is proportional to the limit, not to the number of candidates; the result
//! depends only on the candidates, so nodes that see the same backlogs choose alike.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bessemer_model::ProjectId;

/// A queue or a code package by name, or with an empty name the project itself.
pub(super) type Subject = (ProjectId, String);

/// The `limit` smallest of the items offered.
pub(super) struct Smallest<T> {
    items: BTreeSet<T>,
    limit: usize,
    /// Whether any item was left out.
    pub has_overflowed: bool,
}

impl<T: Ord> Smallest<T> {
    pub fn new(limit: usize) -> Smallest<T> {
        Smallest { items: BTreeSet::new(), limit, has_overflowed: false }
    }

    pub fn offer(&mut self, item: T) {
        let is_full = self.items.len() >= self.limit;
        if is_full && self.items.last().is_none_or(|last| item > *last) {
            self.has_overflowed = true;
        } else if self.items.insert(item) && is_full {
            self.items.pop_last();
            self.has_overflowed = true;
        }
    }

    /// Removes all items, and returns them in ascending order.
    pub fn take(&mut self) -> impl Iterator<Item = T> + use<T> {
        self.has_overflowed = false;
        std::mem::take(&mut self.items).into_iter()
    }
}

/// Orders the best candidate first.
type Ranked = (Reverse<(u64, u64)>, Subject);

pub(super) struct Selection {
    limit: usize,
    incumbents: BTreeSet<Subject>,
    /// Of the project whose candidates are being offered.
    current: Smallest<Ranked>,
    /// By the rank within their project.
    in_turn: Smallest<(usize, Ranked)>,
    largest: Smallest<Ranked>,
}

impl Selection {
    /// `incumbents` have series now.
    pub fn new(limit: usize, incumbents: BTreeSet<Subject>) -> Selection {
        Selection {
            limit,
            incumbents,
            current: Smallest::new(limit),
            in_turn: Smallest::new(limit.div_ceil(2)),
            largest: Smallest::new(limit),
        }
    }

    /// `activity` breaks ties. To displace an incumbent, a candidate needs more than twice its
    /// backlog and at least 2, so that series do not come and go.
    pub fn offer(&mut self, subject: Subject, backlog: u64, activity: u64) {
        let doubled = backlog.saturating_mul(2);
        let score = match self.incumbents.contains(&subject) {
            true => doubled.max(1).saturating_mul(2).saturating_add(1),
            false => doubled,
        };
        self.current.offer((Reverse((score, activity)), subject));
    }

    /// Call it after the last candidate of each project.
    pub fn end_project(&mut self) {
        for (rank, ranked) in self.current.take().enumerate() {
            self.in_turn.offer((rank, ranked.clone()));
            self.largest.offer(ranked);
        }
    }

    pub fn finish(mut self) -> BTreeSet<Subject> {
        let mut chosen: BTreeSet<Subject> = self.in_turn.take().map(|(_, (_, it))| it).collect();
        for (_, subject) in self.largest.take() {
            if chosen.len() < self.limit {
                chosen.insert(subject);
            }
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each project has the queues `0`, `1`, … with these backlogs. Subjects are written as `a0`.
    fn choose(limit: usize, incumbents: &[&str], projects: &[(&str, &[u64])]) -> Vec<String> {
        let subject = |text: &&str| (ProjectId::new(&text[..1]), text[1..].to_owned());
        let mut selection = Selection::new(limit, incumbents.iter().map(subject).collect());
        for (project, backlogs) in projects {
            for (queue, backlog) in backlogs.iter().enumerate() {
                selection.offer((ProjectId::new(*project), queue.to_string()), *backlog, 0);
            }
            selection.end_project();
        }
        selection.finish().into_iter().map(|(project, name)| format!("{project}{name}")).collect()
    }

    #[test]
    fn the_largest_backlogs_win() {
        assert_eq!(choose(2, &[], &[("a", &[1, 9, 0, 5])]), ["a1", "a3"]);
        assert_eq!(choose(9, &[], &[("a", &[0]), ("b", &[0])]), ["a0", "b0"]);
        assert!(choose(0, &["a0"], &[("a", &[1])]).is_empty());
    }

    #[test]
    fn one_project_does_not_crowd_out_the_others() {
        let projects: [(&str, &[u64]); 3] =
            [("a", &[90, 91, 92, 93, 94, 95, 96]), ("b", &[0, 1]), ("c", &[0])];
        assert_eq!(choose(6, &[], &projects), ["a3", "a4", "a5", "a6", "b1", "c0"]);
    }

    #[test]
    fn an_incumbent_yields_only_to_more_than_twice_its_backlog() {
        assert_eq!(choose(1, &["a1"], &[("a", &[20, 10])]), ["a1"]);
        assert_eq!(choose(1, &["a1"], &[("a", &[21, 10])]), ["a0"]);
        assert_eq!(choose(1, &["a1"], &[("a", &[1, 0])]), ["a1"]);
        assert_eq!(choose(1, &["a1"], &[("a", &[2, 0])]), ["a0"]);
    }

    #[test]
    fn a_repeated_item_takes_no_place() {
        let mut smallest = Smallest::new(2);
        [3, 1, 3, 1].into_iter().for_each(|item| smallest.offer(item));
        assert!(!smallest.has_overflowed);
        smallest.offer(2);
        assert!(smallest.has_overflowed);
        assert_eq!(smallest.take().collect::<Vec<_>>(), [1, 2]);
    }
}
