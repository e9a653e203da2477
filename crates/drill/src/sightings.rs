//! What the drill has seen of one task, and when each of its attempts was certainly running.
//!
//! No timestamp of another machine is used. An attempt has started when the drill reads its first
//! line. It cannot have started before the last read that did not list it, so once it has printed
//! that it ran for N seconds, it has run until N seconds after that read at least.
//! Invariant: a run's interval lies within the time in which its program really ran.

use std::collections::BTreeMap;

use bessemer_history::work::{Look, Run, Work};
use bessemer_model::work::End;
use bessemer_model::{Millis, NodeId, TaskId};

/// The task program, for any POSIX shell. Each line has the attempt, a value that tells two starts
/// apart, and the seconds that have passed.
pub const COMMAND: &str = "set -e; start=-; { read -r start </proc/sys/kernel/random/uuid; } \
    2>/dev/null || true; echo \"drill $TASK_ATTEMPT $start 0\"; for seconds in 1 2 3; do sleep 1; \
    echo \"drill $TASK_ATTEMPT $start $seconds\"; done; echo ok >\"$RESULT_FILE\"";
const RUN_SECONDS: u64 = 3;
/// The least that another machine's second lasts on the drill's clock, with a wide margin.
const SECOND_NS_MIN: u64 = 950_000_000;

/// One linearizable read of a task.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub called_ns: u64,
    pub answered_ns: u64,
    /// The number of its latest attempt; 0 before the first.
    pub attempt: u32,
    pub end: Option<End>,
    pub has_result: bool,
}

#[derive(Debug)]
pub struct Sightings {
    /// By the number of the latest attempt: the call of the last read that showed it.
    unchanged_at: BTreeMap<u32, u64>,
    /// By attempt, and the value that its start printed.
    starts: BTreeMap<(u32, String), Start>,
    /// Each read whose end differs from that of the read before it.
    reads: Vec<Read>,
    /// The cluster accepted the task, and later did not know it.
    pub has_vanished: bool,
}

#[derive(Debug)]
struct Start {
    /// When its first line was read.
    seen_ns: u64,
    /// The most that it has printed, and when that was read.
    seconds: u64,
    seconds_seen_ns: u64,
}

impl Sightings {
    pub fn new(submit_called_ns: u64) -> Sightings {
        Sightings {
            unchanged_at: BTreeMap::from([(0, submit_called_ns)]),
            starts: BTreeMap::new(),
            reads: Vec::new(),
            has_vanished: false,
        }
    }

    pub fn add_read(&mut self, read: Read) {
        self.unchanged_at.insert(read.attempt, read.called_ns);
        self.add_final_read(read);
    }

    /// Takes only the end from `read`, because a list of tasks omits their attempts.
    pub fn add_final_read(&mut self, read: Read) {
        if self.reads.last().is_none_or(|last| last.end != read.end) {
            self.reads.push(read);
        }
    }

    /// Takes the whole log, as it was received at `now_ns`. It ignores lines that were cut short.
    pub fn add_log(&mut self, log: &str, now_ns: u64) {
        for (attempt, start, seconds) in log.split_inclusive('\n').filter_map(parse) {
            let new = Start { seen_ns: now_ns, seconds, seconds_seen_ns: now_ns };
            let known = self.starts.entry((attempt, start.to_owned())).or_insert(new);
            if seconds > known.seconds {
                (known.seconds, known.seconds_seen_ns) = (seconds, now_ns);
            }
        }
    }

    pub fn end(&self) -> Option<End> {
        self.reads.last()?.end
    }

    pub fn is_complete(&self) -> bool {
        self.end() == Some(End::Complete)
    }

    pub fn is_unfinished(&self) -> bool {
        self.end().is_none() && !self.has_vanished
    }

    /// How often the task was assigned again after its first attempt.
    pub fn reruns(&self) -> u32 {
        self.unchanged_at.keys().last().map_or(0, |attempt| attempt.saturating_sub(1))
    }

    pub fn add_to(&self, task: TaskId, work: &mut Work) {
        let run = |attempt, began_ns, ended_ns, completed| Run {
            task,
            attempt,
            code: 0,
            runner: NodeId(0),
            uid: task.0,
            log_time: Millis::ZERO,
            began_ns,
            ended_ns,
            completed,
        };
        // The result proves that the program finished, also if its log is incomplete.
        let with_result = self.reads.iter().find(|read| read.has_result).map(|read| read.attempt);
        for ((attempt, _), start) in &self.starts {
            let not_before = self.unchanged_at.range(..*attempt).map(|(_, at_ns)| *at_ns).max();
            let ended_ns = not_before.unwrap_or(0) + start.seconds * SECOND_NS_MIN;
            let completed = start.seconds == RUN_SECONDS || with_result == Some(*attempt);
            let ended_ns = ended_ns.min(start.seconds_seen_ns);
            work.runs.push(run(*attempt, start.seen_ns, ended_ns, completed));
        }
        let is_silent = |attempt: &u32| self.starts.keys().all(|(known, _)| known != attempt);
        work.runs
            .extend(with_result.filter(is_silent).map(|attempt| run(attempt, u64::MAX, 0, true)));
        work.looks.extend(self.reads.iter().map(|read| {
            let Read { called_ns, answered_ns, end, .. } = *read;
            Look { task, called_ns, answered_ns, end }
        }));
        work.vanished.extend(self.has_vanished.then_some(task));
    }
}

fn parse(line: &str) -> Option<(u32, &str, u64)> {
    let words: Vec<&str> = line.strip_suffix('\n')?.split(' ').collect();
    let ["drill", attempt, start, seconds] = words[..] else { return None };
    Some((attempt.parse().ok()?, start, seconds.parse().ok().filter(|it| *it <= RUN_SECONDS)?))
}
