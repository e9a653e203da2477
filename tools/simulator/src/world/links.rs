//! What is wrong with the links between machines at a moment.
//!
//! Not here: what a bad link does to a stream (`net.rs`).
//! Invariant: a link is as bad as all troubles on it together; one that ends leaves the others.

use std::collections::BTreeMap;

use bessemer_model::NodeId;

/// From one machine to another: one direction.
pub type Direction = (NodeId, NodeId);

/// How one direction between two machines behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Link {
    /// A message takes between the two, in microseconds.
    pub delay_us: (u64, u64),
    /// The DNS lookup before each new connection, in milliseconds.
    pub lookup_ms: u64,
    /// Bandwidth.
    pub bytes_per_ms: u64,
    /// Chance that a message breaks its stream, in a million.
    pub reset_per_million: u32,
    /// Nothing comes through.
    pub cut: bool,
}

impl Default for Link {
    /// One rack: a quarter of a millisecond, a gigabit.
    fn default() -> Link {
        Link {
            delay_us: (100, 400),
            lookup_ms: 0,
            bytes_per_ms: 125_000,
            reset_per_million: 0,
            cut: false,
        }
    }
}

impl Link {
    /// A link through which nothing comes.
    pub fn cut() -> Link {
        Link { cut: true, ..Link::default() }
    }

    /// A link with a steady round trip time and a slow DNS lookup.
    pub fn distant(round_trip_ms: u64, lookup_ms: u64) -> Link {
        let one_way_us = round_trip_ms * 500;
        Link { delay_us: (one_way_us, one_way_us + 500), lookup_ms, ..Link::default() }
    }

    /// Whether messages take longer than on a healthy link.
    pub fn delays(&self) -> bool {
        self.delay_us.1 > Link::default().delay_us.1
    }

    /// The worse of both in every respect.
    fn and(self, other: Link) -> Link {
        Link {
            delay_us: (
                self.delay_us.0.max(other.delay_us.0),
                self.delay_us.1.max(other.delay_us.1),
            ),
            lookup_ms: self.lookup_ms.max(other.lookup_ms),
            bytes_per_ms: self.bytes_per_ms.min(other.bytes_per_ms),
            reset_per_million: self.reset_per_million.max(other.reset_per_million),
            cut: self.cut || other.cut,
        }
    }
}

/// Something that is wrong with some links for a while.
struct Trouble {
    /// What messages that met it are counted as.
    name: &'static str,
    on: Vec<Direction>,
    link: Link,
}

/// All links, and their troubles.
pub struct Links {
    usual: Link,
    troubles: BTreeMap<u64, Trouble>,
    next: u64,
    /// Every link with a trouble, as it is now.
    troubled: BTreeMap<Direction, Link>,
    /// Messages that met a trouble, by its name.
    met: BTreeMap<&'static str, u64>,
}

impl Links {
    pub fn new(usual: Link) -> Links {
        let (troubles, troubled, met) = Default::default();
        Links { usual, troubles, next: 0, troubled, met }
    }

    pub fn get(&self, direction: Direction) -> Link {
        self.troubled.get(&direction).copied().unwrap_or(self.usual)
    }

    /// Begins a trouble; `end` of the number it gets ends it.
    pub fn begin(&mut self, name: &'static str, on: Vec<Direction>, link: Link) -> u64 {
        for direction in &on {
            self.troubled.insert(*direction, self.get(*direction).and(link));
        }
        self.troubles.insert(self.next, Trouble { name, on, link });
        self.next += 1;
        self.next - 1
    }

    /// Ends a trouble, unless it is over; gives the links that let something through again.
    pub fn end(&mut self, number: u64) -> Vec<Direction> {
        let Some(ended) = self.troubles.remove(&number) else { return Vec::new() };
        let mut healed = Vec::new();
        for direction in ended.on {
            let was_cut = self.get(direction).cut;
            let left = self.troubles.values().filter(|trouble| trouble.on.contains(&direction));
            match left.map(|trouble| trouble.link).reduce(Link::and) {
                Some(link) => self.troubled.insert(direction, self.usual.and(link)),
                None => self.troubled.remove(&direction),
            };
            if was_cut && !self.get(direction).cut {
                healed.push(direction);
            }
        }
        healed
    }

    /// Ends all; the same.
    pub fn end_all(&mut self) -> Vec<Direction> {
        let numbers: Vec<u64> = self.troubles.keys().copied().collect();
        numbers.into_iter().flat_map(|number| self.end(number)).collect()
    }

    /// Counts a message that took this way, for every trouble that `harms` it.
    pub fn meet(&mut self, direction: Direction, harms: impl Fn(&Link) -> bool) {
        if !self.troubled.contains_key(&direction) {
            return;
        }
        for trouble in self.troubles.values() {
            if trouble.on.contains(&direction) && harms(&trouble.link) {
                *self.met.entry(trouble.name).or_default() += 1;
            }
        }
    }

    pub fn met(&self) -> &BTreeMap<&'static str, u64> {
        &self.met
    }
}
