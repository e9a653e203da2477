//! The checker of streams rejects what a reader must never get.

use bessemer_history::event::Applied;
use bessemer_model::work::stream::{AppendStream, StreamChange, StreamItem};
use bessemer_model::work::{Assignment, End};
use bessemer_model::{
    Command, LogIndex, Millis, Outcome, ProjectId, Request, RunnerId, TaskId, WorkCommand,
    WorkOutcome,
};
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::flow::history::{History, Task};
use bessemer_simulator::flow::streams::{Reading, STREAMING, check};

const JOB: TaskId = TaskId(1);

fn item(value: char) -> StreamItem {
    StreamItem { value: value.to_string().into(), step: "".into() }
}

fn applied(command: WorkCommand, outcome: WorkOutcome) -> Applied {
    let (project, command) = (ProjectId::new("flow"), Command::Work(command));
    let request = Request { project, retry: None, origin: None, command };
    let answer = Ok(Outcome::Work(outcome));
    Applied { index: LogIndex(1), log_time: Millis::ZERO, lane: None, request, answer }
}

fn start(attempt: u32) -> Applied {
    let one = Assignment { task: JOB, runner: RunnerId::new("a"), incarnation: 1, slot: None };
    let outcome = WorkOutcome::Assigned { attempts: vec![Some(attempt)] };
    applied(WorkCommand::AssignTasks { assignments: vec![one] }, outcome)
}

fn append(attempt: u32, offset: u64, values: &str) -> Applied {
    let items = values.chars().map(item).collect();
    let append = Box::new(AppendStream { task: JOB, attempt, offset, items });
    applied(WorkCommand::AppendStream(append), WorkOutcome::StreamAppended { is_closed: false })
}

/// In `read`, `!` is a restart, `_` a gap of one item, and `.` the end.
fn accepts(log: &[Applied], read: &str) -> bool {
    let change = |letter| match letter {
        '!' => StreamChange::Restart { keep_steps: Vec::new() },
        '_' => StreamChange::Gap { count: Some(1) },
        '.' => StreamChange::End(End::Complete),
        value => StreamChange::Item(item(value)),
    };
    let ended = Some((Millis::ZERO, End::Complete));
    let task = Task { code: STREAMING.into(), ended, ..Task::default() };
    let history = History { tasks: [(JOB, task)].into(), ..History::default() };
    let reading = Reading { job: JOB, changes: read.chars().map(change).collect() };
    let mut findings = Findings::default();
    check(log, &history, &[reading], &mut findings);
    findings.violations.is_empty()
}

#[test]
fn a_reader_gets_each_item_once_and_in_order_with_restarts_and_gaps() {
    let log = [start(1), append(1, 0, "ab"), append(1, 1, "bc"), start(2), append(2, 1, "d")];
    assert!(accepts(&log, "abc!_d."));
    for wrong in ["abbc!_d.", "ac!_d.", "bac!_d.", "abc_d.", "abc!d.", "abc.", "abc!_d", "!abc!_d."]
    {
        assert!(!accepts(&log, wrong), "{wrong}");
    }
}

#[test]
fn a_stale_attempt_must_not_write() {
    assert!(!accepts(&[start(1), start(2), append(1, 0, "a")], "a."));
}
