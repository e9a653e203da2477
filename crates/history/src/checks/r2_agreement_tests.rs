//! Histories that keep R2, and histories that break it.

use super::*;
use crate::fixtures::{Story, *};

fn one() -> Story {
    story().sees((1, 1, 1, 5, 5))
}

/// A node is seen to lead a term, with these indexes committed.
fn leads(node: u64, boot: u64, term: u64, committed: &[u64]) -> Story {
    story().then(node, boot, term, committed)
}

impl Story {
    fn then(self, node: u64, boot: u64, term: u64, committed: &[u64]) -> Story {
        committed.iter().fold(self, |story, index| {
            let mut story = story.sees((node, boot, term, *index, *index as u8));
            story.history.sightings.last_mut().unwrap().leads = true;
            story
        })
    }
}

fn changed(change: impl Fn(&mut Sighting)) -> Story {
    let mut story = one().sees((1, 1, 1, 5, 5));
    change(story.history.sightings.last_mut().unwrap());
    story
}

#[test]
fn kept() {
    keeps(
        Check::Agreement,
        vec![
            ("terms grow, indexes grow", one().sees((2, 1, 2, 6, 6)).sees((1, 1, 2, 6, 6))),
            ("a new boot may begin at older state", one().sees((1, 2, 1, 3, 3))),
            ("openraft: two leaders of one term, one after the other", {
                leads(1, 1, 1, &[5, 6, 7]).sees((1, 1, 1, 9, 9)).then(2, 1, 1, &[7, 8, 9])
            }),
            ("a node that was deposed hears of what its successor commits before it knows", {
                leads(1, 1, 1, &[5, 6, 8]).then(2, 1, 2, &[6, 7, 8])
            }),
            ("a node leads again after a restart, in a new term", {
                leads(1, 1, 1, &[5, 6, 7]).then(1, 2, 2, &[7, 8, 9])
            }),
        ],
    );
}

#[test]
fn broken() {
    breaks(
        Check::Agreement,
        vec![
            ("Raft, figure 2: a term forgotten over a restart", one().sees((1, 2, 0, 5, 5))),
            ("applied goes back", one().sees((1, 1, 1, 4, 4))),
            ("committed goes back", changed(|each| each.committed = LogIndex(4))),
            ("log time goes back", changed(|each| each.log_time = Millis(4))),
            ("two nodes have other log times at one index", {
                let mut story = one().sees((2, 1, 1, 5, 5));
                story.history.sightings[1].log_time = Millis(6);
                story
            }),
            ("Raft, 5.4.2: two leaders commit one index", {
                leads(1, 1, 1, &[5, 7, 8]).then(2, 1, 2, &[6, 7, 8])
            }),
            ("Raft, 5.4.1: a later leader lacks what was committed", {
                leads(1, 1, 1, &[5, 8, 9]).then(2, 1, 2, &[5, 7, 8])
            }),
            ("Raft, 5.2: leading one term by turns", {
                let story = leads(1, 1, 1, &[5, 6, 7]).then(2, 1, 1, &[6, 7, 8]);
                story.then(1, 1, 1, &[7, 8, 9])
            }),
            ("Raft, 5.2: a node leads on after a restart", {
                leads(1, 1, 1, &[5, 6]).then(1, 2, 1, &[6, 7])
            }),
            ("an older boot is seen again", one().sees((1, 2, 1, 5, 5)).sees((1, 1, 1, 5, 5))),
        ],
    );
}
