//! Turns a drill's record into a history, has the crate `history` check it, and decides the verdict.
//!
//! Invariants: `valid` needs empty queues, enough messages, and a case for every required check.
//! The drill cannot know whether the operator has ended the faults, so work that is left over makes
//! the verdict `unknown`, never `violation`.

use std::collections::BTreeMap;

use bessemer_history::event::{Op, Operation, QueueRules, Rules, Uid};
use bessemer_history::work::{CodeRules, Work};
use bessemer_history::{Check, History};
use bessemer_model::limits::RETRY_KEY_LIFE;
use bessemer_model::{MessageId, Millis};

use crate::describe::{CHECKS, Subject, describe};
use crate::report::{CheckRow, CheckStatus, Counts, Report, Verdict, ViolationRow, latencies};
use crate::state::{Drill, Record, TaskPhase, millis};
use crate::{Options, messages, tasks};

/// A run with fewer acked messages shows too little.
const MESSAGES_MIN: u64 = 100;

pub fn report(drill: Drill<'_>, task_limit: u32) -> Report {
    let duration_ms = millis(drill.elapsed());
    let mut record = drill.record.into_inner();
    record.timeline.tick(duration_ms);
    let (project, started_at_ms) = (drill.project, drill.started_at_ms);
    Report { project, started_at_ms, ..judge(record, drill.options, task_limit, duration_ms) }
}

fn judge(mut record: Record, options: &Options, task_limit: u32, duration_ms: u64) -> Report {
    let (latency, latency_timeline) = latencies(&record.operations, duration_ms);
    let mut why_unknown = obstacles(&record, options);
    // The retries of a request may then have been applied twice, through no fault of the cluster.
    let history = if have_keys_expired(&record) {
        why_unknown.push(
            "Log time jumped ahead by about a day or more, so the drill's idempotency \
                          keys may have expired. Check the nodes' clocks."
                .to_owned(),
        );
        History::default()
    } else {
        history(&mut record, task_limit)
    };
    let found = bessemer_history::judge_without_log(&history);
    let no_tasks = tasks::why_no_tasks(record.task_phase, options);
    let (mut checks, mut unexercised) = (Vec::new(), Vec::new());
    for about in &CHECKS {
        let count = |of: &BTreeMap<Check, u64>| of.get(&about.check).copied().unwrap_or(0);
        // This check counts only what it can look up in the log, but it reads every response.
        let is_of_all = about.check == Check::HonestAnswers;
        let cases = if is_of_all { found.operations } else { count(&found.opportunities) };
        let violations = count(&found.broken);
        let status = match (violations, cases) {
            (0, 0) => CheckStatus::NotChecked,
            (0, _) => CheckStatus::Passed,
            _ => CheckStatus::Violated,
        };
        let is_required = match about.subject {
            Subject::Messages => true,
            Subject::Tasks => no_tasks.is_none(),
            Subject::Reruns => false,
        };
        if is_required && status == CheckStatus::NotChecked {
            unexercised.push(about.check.id());
        }
        let (id, title, unit) = (about.check.id(), about.title, about.unit);
        checks.push(CheckRow { id, title, status, cases, unit, violations });
    }
    if why_unknown.is_empty() && !unexercised.is_empty() {
        let ids = unexercised.join(", ");
        why_unknown
            .push(format!("These checks had no case to examine: {ids}. Run a longer drill."));
    }
    let verdict = match found.verdict {
        bessemer_history::Verdict::Violation => Verdict::Violation,
        bessemer_history::Verdict::Valid if why_unknown.is_empty() => Verdict::Valid,
        bessemer_history::Verdict::Valid | bessemer_history::Verdict::Unknown => Verdict::Unknown,
    };
    if verdict == Verdict::Unknown && why_unknown.is_empty() {
        why_unknown = found.why_unknown;
    }
    let violation = |it: &bessemer_history::Violation| ViolationRow {
        check: it.check().id(),
        text: describe(it),
    };
    Report {
        verdict,
        why_unknown,
        tasks_not_checked: no_tasks,
        project: String::new(),
        project_removed: false,
        started_at_ms: 0,
        duration_ms,
        was_interrupted: record.was_interrupted,
        counts: counts(&record, task_limit),
        checks,
        violations: found.violations.iter().map(violation).collect(),
        longest_outage_ms: record.timeline.longest_outage().map_or(0, |it| it.duration_ms),
        latency,
        latency_timeline,
        addresses: record.addresses,
        timeline: record.timeline,
    }
}

/// What kept the drill from seeing enough, each as a sentence with its remedy.
fn obstacles(record: &Record, options: &Options) -> Vec<String> {
    if let Some(error) = &record.aborted {
        return vec![format!("The drill's project was deleted or changed while it ran: {error}.")];
    }
    let remedy = match record.was_interrupted {
        true => "Let the drill finish on a healthy cluster.",
        false => "End all faults before the drill ends.",
    };
    let mut found = Vec::new();
    if record.drained_ns.is_none() {
        found.push(format!(
            "The queues were not emptied, so a lost message would not show. {remedy}"
        ));
    } else if record.acked < MESSAGES_MIN {
        found.push(format!(
            "Only {} messages were acked, and a verdict needs {MESSAGES_MIN}. Run a longer drill.",
            record.acked
        ));
    }
    match &record.task_failure {
        Some(why) if record.tasks_complete() == 0 => found.push(format!(
            "No task completed. The last one failed with: {why}. The tasks need `sh` and `sleep`; \
             choose their image with --image, or their runners with --pool."
        )),
        _ if record.task_phase == TaskPhase::Running => found.push(format!(
            "Some tasks had not ended, so a lost task would not show. {remedy} The tasks also need \
             a free slot in pool {:?}.",
            tasks::pool(options)
        )),
        _ => {}
    }
    if options.transfers_leader && record.transfers == 0 {
        found.push(
            "No transfer of leadership succeeded. It needs all members to be healthy.".into(),
        );
    }
    found
}

/// The bound is a little below the keys' life, because log time is only sampled.
fn have_keys_expired(record: &Record) -> bool {
    let times = || record.posted_at.values().map(|(_, at)| *at);
    let last = times().max().unwrap_or(Millis::ZERO).max(record.log_time_max);
    times().min().is_some_and(|first| last.0 - first.0 > RETRY_KEY_LIFE.0 / 24 * 23)
}

fn history(record: &mut Record, task_limit: u32) -> History {
    let mut operations = std::mem::take(&mut record.operations);
    bound_log_times(&mut operations, &record.posted_at);
    operations.sort_by_key(|operation| operation.answered_ns);
    let code = CodeRules { project: 0, concurrency_max: Some(task_limit as usize) };
    let mut work = Work { codes: vec![code], slots: usize::MAX, ..Work::default() };
    for (id, task) in &record.tasks {
        task.add_to(*id, &mut work);
    }
    work.runs.sort_by_key(|run| run.began_ns);
    if record.aborted.is_some() {
        work.vanished.clear();
    }
    let queues = messages::QUEUES.iter().map(|(_, kind)| QueueRules { tenant: 0, kind: *kind });
    let rules = Rules { queues: queues.collect(), ..Rules::default() };
    History { rules, operations, work, drained_ns: record.drained_ns, ..History::default() }
}

/// Bounds the log time of each operation by the posts that certainly came before and after it.
///
/// `operations` are in the order of their calls. If log time was rewound, they stay unbounded.
fn bound_log_times(operations: &mut [Operation], posted_at: &BTreeMap<MessageId, (Uid, Millis)>) {
    if !posted_at.values().is_sorted_by_key(|(_, at)| *at) {
        return;
    }
    // Removing its time leaves out the repetition of a post, which was applied before its call.
    let mut times: BTreeMap<Uid, Millis> = posted_at.values().copied().collect();
    let (mut by_call, mut by_answer) = (Vec::new(), Vec::new());
    for operation in &*operations {
        let Op::Post { uids, .. } = &operation.op else { continue };
        let Some(at) = uids.first().and_then(|uid| times.remove(uid)) else { continue };
        by_call.push((operation.called_ns, at));
        by_answer.push((operation.answered_ns, at));
    }
    by_answer.sort_unstable();
    for operation in operations {
        let before = by_answer.partition_point(|(answered, _)| *answered < operation.called_ns);
        if let Some((_, at)) = by_answer[..before].last() {
            operation.log_low = *at;
        }
        let after = by_call.partition_point(|(called, _)| *called <= operation.answered_ns);
        if let Some((_, at)) = by_call.get(after) {
            operation.log_high = *at;
        }
    }
}

fn counts(record: &Record, task_limit: u32) -> Counts {
    let ended = record.tasks.values().filter(|task| task.end().is_some()).count();
    Counts {
        messages_posted: record.posted,
        messages_acked: record.acked,
        tasks_submitted: record.tasks.len(),
        tasks_complete: record.tasks_complete(),
        tasks_failed: ended - record.tasks_complete(),
        task_reruns: record.tasks.values().map(|task| task.reruns()).sum(),
        task_limit,
        leader_changes: record.timeline.leader_changes(),
        leader_transfers: record.transfers,
    }
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
