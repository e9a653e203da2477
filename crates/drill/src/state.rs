//! What the clients of one drill share: its clock, its phase and its record.
//!
//! Invariant: all clients run on one thread, and none holds the record across an `await`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bessemer_connection::access::Target;
use bessemer_connection::terminal::escaped;
use bessemer_history::event::{Operation, Uid};
use bessemer_model::{MessageId, Millis, TaskId};

use crate::Options;
use crate::report::AddressRow;
use crate::sightings::Sightings;
use crate::timeline::{Timeline, clock};

pub struct Drill<'a> {
    pub target: &'a Target,
    pub token: String,
    pub project: String,
    pub options: &'a Options,
    pub record: RefCell<Record>,
    /// The wall clock at the start.
    pub started_at_ms: u64,
    started: Instant,
    /// The most by which the wall clock has been ahead of `started`'s clock.
    suspended_ms: Cell<u64>,
    /// When the traffic ends, since `started`.
    stop_at: Cell<Duration>,
    say: &'a dyn Fn(&str),
}

/// Everything that is judged or reported. Times count from the start, on the drill's own clock.
#[derive(Default)]
pub struct Record {
    /// In the order of their calls. One that is in flight has the answer `Unknown`.
    pub operations: Vec<Operation>,
    /// The log time at which each delivered message was posted.
    pub posted_at: BTreeMap<MessageId, (Uid, Millis)>,
    /// The highest log time in a status of the cluster.
    pub log_time_max: Millis,
    pub posted: u64,
    pub acked: u64,
    /// When both queues had been found empty after the last post.
    pub drained_ns: Option<u64>,
    pub tasks: BTreeMap<TaskId, Sightings>,
    pub task_phase: TaskPhase,
    /// The message of the latest task that did not complete.
    pub task_failure: Option<String>,
    pub timeline: Timeline,
    pub transfers: u64,
    /// One row for each address of the target, in its order.
    pub addresses: Vec<AddressRow>,
    pub was_interrupted: bool,
    /// Why the drill cannot go on.
    pub aborted: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TaskPhase {
    /// The pool has had no active runner so far.
    #[default]
    NoRunner,
    /// Task starts have been paused so far.
    Paused,
    Running,
    /// Every task has ended, and was read once more afterwards.
    Finished,
}

impl Record {
    pub fn tasks_complete(&self) -> usize {
        self.tasks.values().filter(|task| task.is_complete()).count()
    }
}

impl<'a> Drill<'a> {
    pub fn new(
        target: &'a Target,
        token: String,
        project: String,
        options: &'a Options,
        say: &'a dyn Fn(&str),
    ) -> Drill<'a> {
        let row = |address: &String| AddressRow { address: address.clone(), ..Default::default() };
        let addresses = target.addresses.iter().map(row).collect();
        Drill {
            target,
            token,
            project,
            options,
            record: RefCell::new(Record { addresses, ..Record::default() }),
            started_at_ms: wall_clock_ms(),
            started: Instant::now(),
            suspended_ms: Cell::new(0),
            stop_at: Cell::new(options.duration),
            say,
        }
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// As `now_ns`, but it also counts the time in which this machine was suspended. Tasks are
    /// judged by it, because a clock that runs slow would make them seem to overlap.
    pub fn real_ns(&self) -> u64 {
        let ahead_ms = wall_clock_ms().saturating_sub(self.started_at_ms + millis(self.elapsed()));
        self.suspended_ms.set(self.suspended_ms.get().max(ahead_ms));
        self.now_ns().saturating_add(self.suspended_ms.get().saturating_mul(1_000_000))
    }

    /// How much longer new messages and tasks are sent.
    pub fn remaining(&self) -> Duration {
        self.stop_at.get().saturating_sub(self.elapsed())
    }

    pub fn is_running(&self) -> bool {
        !self.remaining().is_zero()
    }

    pub fn stop_traffic(&self) {
        self.stop_at.set(self.stop_at.get().min(self.elapsed()));
    }

    pub fn say(&self, text: &str) {
        (self.say)(&format!("{:>6}  {}", clock(millis(self.elapsed())), escaped(text)));
    }

    /// Changes the timeline, and shows the events that this adds.
    pub fn observe(&self, change: impl FnOnce(&mut Timeline, u64)) {
        let timeline = &mut self.record.borrow_mut().timeline;
        let known = timeline.events.len();
        change(timeline, millis(self.elapsed()));
        for event in &timeline.events[known..] {
            self.say(&event.text);
        }
    }

    pub fn progress(&self) -> String {
        let record = self.record.borrow();
        format!(
            "messages: {} posted, {} acked; tasks: {} complete; outages: {}",
            record.posted,
            record.acked,
            record.tasks_complete(),
            record.timeline.outages.len()
        )
    }
}

pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Milliseconds since the Unix epoch.
pub fn wall_clock_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
