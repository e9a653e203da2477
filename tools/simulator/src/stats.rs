//! Checks the statistics at the end of a run, against the log and against each other.
//!
//! Not here: that all nodes have the same ones, which comparing their rows shows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bessemer_engine::read_stats::{self, QueueStats};
use bessemer_engine::{Fault, read, read_activity};
use bessemer_history::event::Applied;
use bessemer_model::activity::Seen;
use bessemer_model::stats::{Activity, EndCounts, StatsRange, TaskTotals};
use bessemer_model::{
    Command, MessageId, Outcome, ProjectId, QueueName, ReservationId, SecurityCommand,
};
use bessemer_seam::kv::KvRead;

use crate::mishaps::{Kind, Mishaps};
use crate::queues::{TENANTS, project_of, queue_name, queues_of};

/// What the outcomes in the log say about one queue. Sets, because a keyed request repeats its outcome.
#[derive(Default)]
struct Logged {
    posted: BTreeSet<MessageId>,
    reservations: BTreeMap<MessageId, BTreeSet<ReservationId>>,
    /// Whether a node reported a consumer.
    is_polled: bool,
}

impl Logged {
    fn of(log: &[Applied], project: &ProjectId, queue: &QueueName) -> Logged {
        let mut logged = Logged::default();
        for applied in log.iter().filter(|applied| applied.request.project == *project) {
            if let Ok(outcome) = &applied.answer {
                logged.add(queue, &applied.request.command, outcome);
            }
        }
        logged
    }

    fn add(&mut self, name: &QueueName, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::PostMessages { queue, .. }, Outcome::Posted { ids }) if queue == name => {
                self.posted.extend(ids);
            }
            (Command::ReserveMessages { queue, .. }, Outcome::Reserved { messages })
                if queue == name =>
            {
                for message in messages {
                    self.reservations.entry(message.id).or_default().insert(message.reservation);
                }
            }
            (Command::Security(SecurityCommand::RecordActivity { sightings }), _) => {
                self.is_polled |= sightings
                    .iter()
                    .any(|one| matches!(&one.what, Seen::Consumer(queue, _) if queue == name));
            }
            (Command::Transaction { commands }, Outcome::Transacted { outcomes }) => {
                for (command, outcome) in commands.iter().zip(outcomes) {
                    self.add(name, command, outcome);
                }
            }
            _ => {}
        }
    }

    /// No fewer than the redeliveries: a reservation whose response was lost causes none.
    fn repeats(&self) -> u64 {
        self.reservations.values().map(|ids| ids.len() as u64 - 1).sum()
    }
}

/// Checks the projects in `rows`, which are the result of `log`.
pub fn check(rows: &dyn KvRead, log: &[Applied], mishaps: &mut Mishaps) {
    if let Err(fault) = check_projects(rows, log, mishaps) {
        mishaps.blame(Kind::Statistics, format!("they cannot be read: {fault}"));
    }
}

fn check_projects(rows: &dyn KvRead, log: &[Applied], mishaps: &mut Mishaps) -> Result<(), Fault> {
    let now = read::group(rows)?.log_time;
    for tenant in 0..TENANTS {
        let id = project_of(tenant);
        let Some(project) = read_stats::project(rows, &id)? else { continue };
        let mut expect = |holds: bool, what: String| {
            mishaps.looked(Kind::Statistics, 1);
            if !holds {
                mishaps.blame(Kind::Statistics, format!("project {id}: {what}"));
            }
        };
        for name in queues_of(tenant).map(queue_name) {
            let Some(queue) = read_stats::queue(rows, &id, &name, now)? else { continue };
            let logged = Logged::of(log, &id, &name);
            let (posted, repeats) = (logged.posted.len() as u64, logged.repeats());
            let what = format!("{posted} posts and {repeats} repeats in the log, but {queue:?}");
            expect(agrees(&queue, posted, repeats), what);

            let consumers = read_activity::consumers(rows, &id, &name)?;
            let history = read_activity::queue_history(rows, &id, &name, StatsRange::Day, now)?;
            let (Some(consumers), Some(history)) = (consumers, history) else {
                expect(false, format!("{name} has no consumers or no history"));
                continue;
            };
            let what = format!("{name} has {consumers:?}, unlike the log");
            expect(consumers.last_seen().is_some() == logged.is_polled, what);
            let range = history.points.first().map_or(now, |point| point.at)..=now;
            if history.since.is_none() && log.iter().all(|one| range.contains(&one.log_time)) {
                let charted: u64 = history.points.iter().map(|point| point.activity.posted).sum();
                expect(charted == posted, format!("the history of {name} has {charted} posts"));
            }
        }
        let queues = read_stats::queues(rows, &id, "", u32::MAX, now)?;
        let posted: u64 = queues.iter().map(|queue| queue.activity.posted).sum();
        expect(posted <= project.activity.posted, format!("its queues have {posted} posts"));

        let points = read_stats::points(rows, &id, StatsRange::Day, now)?;
        // A clock fault or a rewind can move a part of the run out of the range.
        let range = points.first().map_or(now, |point| point.at)..=now;
        if log.iter().all(|applied| range.contains(&applied.log_time)) {
            let acked: u64 = points.iter().map(|point| point.activity.acked).sum();
            expect(acked == project.activity.acked, format!("its history has {acked} acks"));
        }

        let mut usage = TaskTotals::default();
        read_stats::scan_usage(rows, &id, 0..=u64::MAX, None, &mut |row| {
            usage.merge(&row.totals);
            ControlFlow::Continue(())
        })?;
        let ended: EndCounts = project.tasks_ended;
        expect(usage.ended == ended, format!("{ended:?}, but its usage has {:?}", usage.ended));
        let codes = read_stats::codes(rows, &id, "", u32::MAX, now)?;
        let delayed: u64 = codes.iter().map(|code| code.delayed).sum();
        expect(delayed == project.tasks_delayed, format!("its codes have {delayed} delayed tasks"));
    }
    Ok(())
}

/// Every message that came in is still there or has left in one counted way. The workload clears no
/// queue.
pub fn agrees(queue: &QueueStats, posted: u64, repeats: u64) -> bool {
    let Activity { acked, expired, dead_lettered, redelivered, .. } = queue.activity;
    queue.total == queue.size() + acked + expired + dead_lettered
        && queue.activity.posted == posted
        && redelivered <= repeats
}
