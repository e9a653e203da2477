//! The project rate limit, in virtual time.

use super::*;

/// A post of so many messages.
impl Post for u32 {
    fn messages(&self) -> u32 {
        *self
    }

    fn bytes(&self) -> usize {
        1
    }
}

fn limited(per_s: u64) -> (Pace<u32>, ProjectId) {
    let (mut pace, project) = (Pace::new(0), ProjectId::new("p"));
    pace.set_limit(project.clone(), per_s);
    (pace, project)
}

/// Messages that each of three saturated nodes posts in 100 s. Their beats are 7 ms apart.
fn saturate(per_s: u64, batch: u32) -> [u64; 3] {
    let (mut nodes, mut posted) = ([(); 3].map(|()| limited(per_s)), [0; 3]);
    for ms in 0..100_000 {
        let now = |node: usize| Duration::from_millis(ms + 7 * node as u64);
        for node in 0..3 {
            let (pace, project) = &mut nodes[node];
            while pace.held(project).0 < 64 && !pace.is_over_limit(project, now(node)) {
                pace.hold(project.clone(), batch);
            }
            let messages = pace.take_due(now(node)).len() as u64 * u64::from(batch);
            posted[node] += messages;
            for other in (0..3).filter(|other| *other != node && messages > 0) {
                let (pace, project) = &mut nodes[other];
                pace.charge(project, messages, now(other));
            }
        }
    }
    posted
}

#[test]
fn nodes_share_a_limit_and_none_is_starved() {
    for (per_s, batch) in [(10, 1), (40, 1), (1_000, 1), (1_000, 100)] {
        let (posted, allowed) = (saturate(per_s, batch), per_s * 100);
        let total: u64 = posted.iter().sum();
        assert!(total.abs_diff(allowed) <= allowed / 50, "{per_s}/s: {posted:?}");
        assert!(posted.iter().all(|posted| *posted > total / 10), "{per_s}/s: {posted:?}");
    }
}

#[test]
fn a_post_that_would_wait_too_long_is_refused_until_the_debt_is_paid() {
    let (mut pace, project) = limited(10);
    pace.hold(project.clone(), 100);
    assert_eq!(pace.take_due(Duration::ZERO).len(), 1);
    assert!(pace.is_over_limit(&project, Duration::from_secs(6)));
    assert!(!pace.is_over_limit(&project, Duration::from_secs(7)));
    let other = ProjectId::new("other");
    assert!(!pace.applies_to(&other) && !pace.is_over_limit(&other, Duration::ZERO));
}

#[test]
fn removing_a_limit_releases_waiting_posts_in_order() {
    let (mut pace, project) = limited(1);
    (1..=3).for_each(|messages| pace.hold(project.clone(), messages));
    assert_eq!(pace.take_due(Duration::ZERO).len(), 1);
    pace.set_limit(project.clone(), 0);
    assert!(pace.applies_to(&project), "a new post must not overtake those that wait");
    assert_eq!(pace.take_due(Duration::ZERO), [(project.clone(), 2), (project.clone(), 3)]);
    assert!(!pace.applies_to(&project));
}

#[test]
fn catching_up_on_an_hour_of_posts_does_not_block_the_project_for_an_hour() {
    let (mut pace, project) = limited(100);
    (0..360_000).for_each(|_| pace.charge(&project, 1, Duration::ZERO));
    assert!(!pace.is_over_limit(&project, Duration::from_secs(1)));
}
