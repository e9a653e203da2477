//! Records of correct and of faulty clusters, and their verdicts.

use std::time::Duration;

use bessemer_history::event::{Answer, Got, Held};
use bessemer_model::work::End;
use bessemer_model::{Rejection, ReservationId, TaskId};

use super::*;
use crate::messages::in_flight;
use crate::sightings::{Read, Sightings};

const MS: u64 = 1_000_000;
const LOG_START_MS: u64 = 1_000_000;

/// Sequential traffic. Each operation takes 10 ms, in real time and in log time.
#[derive(Default)]
struct Story {
    record: Record,
    now_ms: u64,
    generation: u64,
}

impl Story {
    fn op(&mut self, op: Op, answer: Answer) {
        let (called_ns, answered_ns) = (self.now_ms * MS, (self.now_ms + 9) * MS);
        self.record.operations.push(Operation { answered_ns, answer, ..in_flight(op, called_ns) });
        self.now_ms += 10;
    }

    fn post(&mut self, queue: usize, uid: Uid) {
        let at = Millis(LOG_START_MS + self.now_ms);
        self.record.posted_at.entry(MessageId(uid)).or_insert((uid, at));
        let key = (queue == 1).then_some(0);
        let op = Op::Post { queue, uids: vec![uid], delay: Millis::ZERO, key, keyed: true };
        self.op(op, Answer::Posted(vec![MessageId(uid)]));
    }

    fn reserve(&mut self, queue: usize, uid: Uid, reserved_count: u32) -> Held {
        self.generation += 1;
        let (message, reservation) = (MessageId(uid), ReservationId::new(self.generation, 0, 0));
        let op = Op::Reserve { queue, count: 4, timeout: Millis(5_000), wait: Millis::ZERO };
        let got = Got { message, uid: Some(uid), reserved_count, reservation };
        self.op(op, Answer::Reserved(vec![got]));
        Held { queue, message, reservation }
    }

    fn ack(&mut self, held: Held) {
        self.record.acked += 1;
        self.op(Op::Ack(held), Answer::Acked(1));
    }

    fn round_trip(&mut self, uid: Uid) {
        self.post(0, uid);
        let held = self.reserve(0, uid, 1);
        self.ack(held);
    }

    /// Messages below uid 1,000 that give every check of messages a case.
    fn correct(messages: u64) -> Story {
        let mut story = Story::default();
        for (uid, queue) in (0..messages).zip([0, 1].into_iter().cycle()) {
            story.post(queue, uid);
            story.post(queue, uid);
            let first = story.reserve(queue, uid, 1);
            story.op(Op::Release { held: first, delay: Millis::ZERO }, Answer::Released);
            let second = story.reserve(queue, uid, 2);
            let stale = Rejection::ReservationStale { message: first.message };
            story.op(Op::Ack(first), Answer::Refused(stale));
            story.ack(second);
        }
        story.record.drained_ns = Some(u64::MAX);
        story
    }

    fn with_tasks(tasks: impl IntoIterator<Item = Sightings>) -> Story {
        let mut story = Story::correct(100);
        story.record.tasks = (1..).map(TaskId).zip(tasks).collect();
        story.record.task_phase = TaskPhase::Finished;
        story
    }

    /// With a limit of one task.
    fn report(self) -> Report {
        let duration = Duration::from_secs(60);
        let options = Options { duration, transfers_leader: false, pool: None, image: None };
        judge(self.record, &options, 1, 60_000)
    }

    fn verdict(self) -> (Verdict, Vec<&'static str>) {
        let report = self.report();
        assert_eq!(
            report.verdict == Verdict::Unknown,
            !report.why_unknown.is_empty(),
            "{report:?}"
        );
        (report.verdict, report.violations.iter().map(|violation| violation.check).collect())
    }
}

fn read(at_ms: u64, attempt: u32, end: Option<End>) -> Read {
    Read { called_ns: at_ms * MS, answered_ns: (at_ms + 1) * MS, attempt, end, has_result: false }
}

fn lines(attempt: u32, seconds: u64) -> String {
    (0..=seconds).map(|second| format!("drill {attempt} a {second}\n")).collect()
}

/// A task that still waited at the first time, had started at the second, and completed at the third.
fn task(waiting_ms: u64, started_ms: u64, complete_ms: u64) -> Sightings {
    let mut task = Sightings::new(0);
    task.add_read(read(waiting_ms, 0, None));
    task.add_log(&lines(1, 0), started_ms * MS);
    task.add_log(&lines(1, 3), complete_ms * MS);
    task.add_read(read(complete_ms, 1, Some(End::Complete)));
    task
}

const VALID: (Verdict, Vec<&str>) = (Verdict::Valid, Vec::new());
const UNKNOWN: (Verdict, Vec<&str>) = (Verdict::Unknown, Vec::new());

fn violation(check: &str) -> (Verdict, Vec<&str>) {
    (Verdict::Violation, vec![check])
}

#[test]
fn without_runners_only_messages_are_called_valid() {
    let report = Story::correct(100).report();
    assert_eq!(report.verdict, Verdict::Valid);
    for check in &report.checks {
        assert_eq!(check.status == CheckStatus::NotChecked, check.id.starts_with('T'), "{check:?}");
    }
    assert!(report.text().contains("Tasks were not checked, because pool \"default\" has no"));
}

#[test]
fn too_little_traffic_is_unknown() {
    assert_eq!(Story::default().verdict(), UNKNOWN);
    assert_eq!(Story::correct(99).verdict(), UNKNOWN);
    assert_eq!(Story::with_tasks([]).verdict(), UNKNOWN);
    let mut without_second_acks = Story::default();
    (0..100).for_each(|uid| without_second_acks.round_trip(uid));
    without_second_acks.record.drained_ns = Some(u64::MAX);
    assert_eq!(without_second_acks.verdict(), UNKNOWN);
}

#[test]
fn a_message_is_lost_only_if_the_queue_was_found_empty() {
    for (drained_ns, expected) in [(Some(u64::MAX), violation("Q1")), (None, UNKNOWN)] {
        let mut story = Story::correct(100);
        story.post(0, 1_000);
        story.record.drained_ns = drained_ns;
        assert_eq!(story.verdict(), expected);
    }
}

#[test]
fn a_message_may_be_overtaken_only_behind_a_reserve_whose_response_was_lost() {
    for (reserved_count, expected) in [(1, violation("Q7")), (2, VALID)] {
        let mut story = Story::correct(100);
        story.post(0, 1_000);
        story.round_trip(1_001);
        let held = story.reserve(0, 1_000, reserved_count);
        story.ack(held);
        assert_eq!(story.verdict(), expected);
    }
}

#[test]
fn a_second_holder_is_judged_in_log_time() {
    let story = |wait_ms: u64| {
        let mut story = Story::correct(100);
        story.post(0, 1_000);
        story.reserve(0, 1_000, 1);
        story.now_ms += wait_ms;
        let second = story.reserve(0, 1_000, 2);
        story.ack(second);
        story.round_trip(1_001);
        story
    };
    assert_eq!(story(100).verdict(), violation("Q4"));
    assert_eq!(story(5_000).verdict(), VALID);
    let mut jumped = story(100);
    jumped.record.posted_at.insert(MessageId(1_001), (1_001, Millis(2 * LOG_START_MS)));
    assert_eq!(jumped.verdict(), VALID);
    let mut rewound = story(5_000);
    rewound.record.posted_at.insert(MessageId(1_001), (1_001, Millis(5)));
    assert_eq!(rewound.verdict(), VALID);
}

#[test]
fn nothing_is_judged_once_idempotency_keys_may_have_expired() {
    let mut story = Story::correct(100);
    story.post(0, 1_000);
    story.record.log_time_max = Millis(LOG_START_MS).after(RETRY_KEY_LIFE);
    assert_eq!(story.verdict(), UNKNOWN);
}

#[test]
fn tasks_exceed_the_limit_only_if_they_certainly_ran_together() {
    let first = || task(0, 400, 3_400);
    assert_eq!(Story::with_tasks([first(), task(0, 500, 3_500)]).verdict(), violation("T3"));
    assert_eq!(Story::with_tasks([first(), task(2_900, 3_400, 6_400)]).verdict(), VALID);
    // An outage hid the second task's run, which came to light while the third was running.
    let late = [first(), task(2_900, 20_500, 20_500), task(20_000, 20_400, 23_400)];
    assert_eq!(Story::with_tasks(late).verdict(), VALID);
}

#[test]
fn an_attempt_counts_only_for_as_long_as_it_has_reported() {
    for (first_seconds, expected) in [(0, VALID), (3, violation("T4"))] {
        let mut task = Sightings::new(0);
        task.add_log(&lines(1, 0), 300 * MS);
        task.add_read(read(1_000, 1, None));
        task.add_log(&lines(2, 0), 1_500 * MS);
        task.add_log(&(lines(1, first_seconds) + &lines(2, 3)), 4_500 * MS);
        task.add_read(read(4_500, 2, Some(End::Complete)));
        let (verdict, mut checks) = Story::with_tasks([task]).verdict();
        checks.retain(|check| *check != "T3");
        assert_eq!((verdict, checks), expected);
    }
}

#[test]
fn an_attempt_starts_twice_only_with_two_whole_lines() {
    let logs = [
        ("drill 1 a 0\ndrill 1 a 0\n", VALID),
        ("drill 1 bdrill 1 a 0\ndrill 1 c 0", VALID),
        ("drill 1 b 0\n", violation("T1")),
    ];
    for (log, expected) in logs {
        let mut task = task(0, 400, 3_400);
        task.add_log(log, 5_000 * MS);
        assert_eq!(Story::with_tasks([task]).verdict(), expected, "{log}");
    }
}

#[test]
fn a_task_must_stay_and_keep_its_end() {
    let other = || task(0, 400, 3_400);
    let (mut vanished, mut changed) = (Sightings::new(0), other());
    vanished.has_vanished = true;
    assert_eq!(Story::with_tasks([other(), vanished]).verdict(), violation("T2"));
    changed.add_final_read(read(9_000, 0, None));
    assert_eq!(Story::with_tasks([changed]).verdict(), violation("T2"));
    for (has_result, expected) in [(true, VALID), (false, violation("T2"))] {
        let mut silent = Sightings::new(0);
        silent.add_read(Read { has_result, ..read(9_000, 1, Some(End::Complete)) });
        assert_eq!(Story::with_tasks([other(), silent]).verdict(), expected);
    }
}

#[test]
fn unfinished_or_only_failed_tasks_are_unknown() {
    let mut waiting = Story::with_tasks([task(0, 400, 3_400), Sightings::new(0)]);
    waiting.record.task_phase = TaskPhase::Running;
    assert_eq!(waiting.verdict(), UNKNOWN);
    let mut failed = Sightings::new(0);
    failed.add_read(read(100, 1, Some(End::Error)));
    let mut story = Story::with_tasks([failed]);
    story.record.task_failure = Some("no such image".to_owned());
    assert!(story.report().why_unknown[0].contains("no such image"));
}

#[test]
fn text_from_the_cluster_stays_text() {
    let hostile = "<img src=x>&amp;\u{1b}[2J";
    let mut story = Story::default();
    story.record.aborted = Some(hostile.to_owned());
    story.record.timeline.failed(hostile);
    story.record.timeline.tick(900);
    let report = story.report();
    let html = report.html();
    assert_eq!(html.matches("&lt;img src=x&gt;&amp;amp;").count(), 2);
    assert!(!html.contains("<img") && !html.contains("NaN"));
    assert!(!report.text().contains('\u{1b}'));
}
