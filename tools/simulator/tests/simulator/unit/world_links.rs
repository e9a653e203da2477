//! Unit tests of `src/world/links.rs`.

use std::collections::BTreeMap;

use bessemer_model::NodeId;
use bessemer_simulator::world::links::{Direction, Link, Links};

const THERE: Direction = (NodeId(1), NodeId(2));
const BACK: Direction = (NodeId(2), NodeId(1));

#[test]
fn a_trouble_that_ends_leaves_the_others() {
    let mut links = Links::new(Link::default());
    let slow = Link { delay_us: (5, 9_000), ..Link::default() };
    let slowed = links.begin("slow", vec![THERE], slow);
    let cut = links.begin("cut", vec![THERE, BACK], Link::cut());
    let cut_again = links.begin("cut", vec![THERE], Link::cut());
    assert_eq!(links.get(THERE), Link { delay_us: (100, 9_000), ..Link::cut() });
    assert_eq!(links.end(slowed), []);
    assert_eq!(links.get(THERE), Link::cut());
    assert_eq!(links.end(cut), [BACK]);
    assert_eq!(links.end(cut), []);
    assert!(links.get(THERE).cut && !links.get(BACK).cut);
    assert_eq!(links.end(cut_again), [THERE]);
    assert_eq!(links.get(THERE), Link::default());
}

#[test]
fn a_message_counts_for_each_trouble_that_harms_it() {
    let mut links = Links::new(Link::default());
    links.begin("cut", vec![THERE], Link::cut());
    links.begin("slow", vec![THERE], Link { delay_us: (1, 1_000), ..Link::default() });
    links.meet(THERE, |link| link.cut);
    links.meet(BACK, |link| link.cut);
    assert_eq!(links.met(), &BTreeMap::from([("cut", 1)]));
    assert_eq!(links.end_all(), [THERE]);
}
