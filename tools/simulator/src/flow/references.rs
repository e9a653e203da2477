//! Tasks with a reference, `once`, `at_most_once` and `on_abort`, which add parts and submit their
//! own retries, and their checker. Requests are sent twice, with different idempotency keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::{Fault, read_references};
use bessemer_history::event::Applied;
use bessemer_model::work::reference::TTL_DEFAULT;
use bessemer_model::work::{CodeSettings, End, NewTask, Program, ReferenceChange, Scheduling};
use bessemer_model::{AttemptId, CodeName, Command, Outcome, WorkCommand, WorkOutcome};
use bessemer_seam::kv::KvRead;
use serde_json::{Value, json};

use super::check::Findings;
use super::history::{Event, History};
use super::{Client, new_task, pool, text};

/// Neither code package has automatic retries. The second is the `on_abort` of the first.
pub(super) const CODES: [&str; 2] = [GUARDED, ABORTED];
const GUARDED: &str = "guarded";
const ABORTED: &str = "aborted";
/// The reference to which every task adds a part.
const PARTS: &str = "parts";

impl Client {
    /// Submits and cancels tasks until virtual time `until`.
    pub(super) async fn use_references(mut self, until: Duration) {
        let mut has_codes = false;
        while self.workload.sim.now() < until {
            self.sleep(1_500).await;
            if !std::mem::replace(&mut has_codes, true) {
                self.put_guarded_codes().await;
            }
            let name = self.workload.uid().to_string();
            let mut task = new_task(GUARDED, &json!({"name": name, "retries": self.rng.below(3)}));
            (task.options.reference, task.options.once) = (name[..].into(), name[..].into());
            for _ in 0..2 {
                if self.rng.below(6) == 0 {
                    let keep_running = self.rng.below(2) == 0;
                    let change = ReferenceChange::Cancel { keep_running, ttl: TTL_DEFAULT };
                    self.work(WorkCommand::ChangeReference { name: name[..].into(), change }).await;
                }
                self.work(WorkCommand::SubmitTasks { tasks: vec![task.clone()] }).await;
                self.sleep(300).await;
            }
        }
    }

    async fn put_guarded_codes(&mut self) {
        for code in CODES {
            let mut settings = Box::new(CodeSettings {
                program: Program { command: code.into(), ..Program::default() },
                scheduling: Scheduling {
                    at_most_once: code == GUARDED,
                    on_abort: (code == GUARDED).then(|| CodeName::new(ABORTED)),
                    ..Scheduling::default()
                },
                ..CodeSettings::default()
            });
            settings.scheduling.defaults.pool = Some(pool());
            let name = CodeName::new(code);
            self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
        }
    }

    /// The successor that the last try of a guarded task leaves in its report.
    pub(super) fn successor(&mut self, payload: &Value) -> Option<Box<NewTask>> {
        let is_last = payload["retries"] == 0;
        let next = json!({"follows": text(payload, "name")});
        // The cluster rejects a missing function, and hands that successor to `on_abort`.
        is_last.then(|| Box::new(new_task(self.rng.pick::<&str>(&[ABORTED, "missing"]), &next)))
    }

    /// What the handler of a guarded task does; nothing for another payload.
    pub(super) async fn handle_guarded(&mut self, attempt: AttemptId, payload: &Value) {
        let Some(retries) = payload["retries"].as_u64() else { return };
        let name = text(payload, "name");
        let change =
            ReferenceChange::AddPart { part: name.into(), value: name.into(), ttl: TTL_DEFAULT };
        self.work(WorkCommand::ChangeReference { name: PARTS.into(), change }).await;
        let Some(retries) = retries.checked_sub(1) else { return };
        let mut task = new_task(GUARDED, &json!({"name": name, "retries": retries}));
        task.options.retry_of = Some(attempt.task);
        for _ in 0..2 {
            let submit = WorkCommand::SubmitTasks { tasks: vec![task.clone()] };
            self.send(Command::Work(submit), Some(attempt)).await;
        }
    }
}

/// `number` is that of the flow project.
pub(super) fn check(
    history: &History,
    (rows, number): (&dyn KvRead, u64),
    findings: &mut Findings,
) -> Result<(), Fault> {
    let of_code = |code: &'static str| history.tasks.iter().filter(move |(_, it)| it.code == code);
    let mut starts = BTreeMap::<_, Vec<_>>::new();
    for (at, event) in &history.events {
        if let Event::Started { task, .. } = event {
            starts.entry(*task).or_default().push(*at);
        }
    }
    let mut tries = BTreeSet::new();
    for (id, task) in of_code(GUARDED) {
        let (name, Some((ended_at, end))) = (text(&task.payload, "name"), task.ended) else {
            continue;
        };
        findings.require(tries.insert((name, task.retry)), || format!("{id} is a duplicate"));
        // The scripted runners return no attempt without reporting its start.
        let runs = starts.get(id).map_or(0, Vec::len);
        findings.require(runs <= 1, || format!("{id} ran {runs} times despite at_most_once"));
        let aborts = of_code(ABORTED).filter(|(_, it)| text(&it.payload, "task") == id.to_string());
        let reasons = Vec::from_iter(aborts.map(|(_, it)| text(&it.payload, "reason")));
        let expected = usize::from(end != End::Complete && task.again.is_none());
        findings.require(reasons.len() == expected, || format!("{id} has the aborts {reasons:?}"));
        findings.count("lost tasks aborted", reasons == ["lost"]);
        findings.count("retries submitted by tasks", task.again.is_some());
        if let Some(again) = task.again {
            let is_early = starts.get(&again).is_some_and(|times| times[0] < ended_at);
            findings.require(!is_early, || format!("{again} started before the end of {id}"));
        } else {
            let found = read_references::reference(rows, number, name)?;
            let agrees = found.is_settled && found.task.is_some_and(|it| it.id == *id);
            findings.require(agrees, || format!("reference {name} is not settled by {id}"));
        }
    }
    Ok(())
}

/// Parts are numbered in the order of their first writes, and nothing starts after a cancel.
pub(super) fn check_log(log: &[Applied], history: &History, findings: &mut Findings) {
    let (mut positions, mut cancelled) = (BTreeMap::new(), BTreeSet::new());
    let mut reported = BTreeSet::new();
    for Applied { request, answer, .. } in log {
        let (Command::Work(command), Ok(outcome)) = (&request.command, answer) else { continue };
        match (command, outcome) {
            (
                WorkCommand::ChangeReference {
                    change: ReferenceChange::AddPart { part, .. }, ..
                },
                Outcome::Work(WorkOutcome::PartAdded { position, existed, .. }),
            ) => {
                let next = positions.len() as u32 + 1;
                let is_stable = *positions.entry(part).or_insert(next) == *position;
                findings.require(is_stable, || format!("part {part} has the position {position}"));
                findings.count("parts repeated", *existed);
            }
            (WorkCommand::ChangeReference { name, change: ReferenceChange::Cancel { .. } }, _) => {
                findings.count("references cancelled", cancelled.insert(&**name));
            }
            (
                WorkCommand::AssignTasks { assignments },
                Outcome::Work(WorkOutcome::Assigned { attempts }),
            ) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    let task = attempt.and(history.tasks.get(&one.task));
                    let is_late =
                        task.is_some_and(|it| cancelled.contains(text(&it.payload, "name")));
                    findings.require(!is_late, || format!("{} started after a cancel", one.task));
                }
            }
            (
                WorkCommand::ReportAttempts { reports },
                Outcome::Work(WorkOutcome::Reported { accepted }),
            ) => {
                let accepted = reports.iter().zip(accepted).filter(|(_, accepted)| **accepted);
                let carried = accepted.filter_map(|(it, _)| it.event.successor());
                reported
                    .extend(carried.map(|task| super::history::json(&task.payload).to_string()));
            }
            _ => {}
        }
    }
    check_successors(history, &reported, findings);
}

/// Each successor in an accepted report was created once, or else given to `on_abort` once.
fn check_successors(history: &History, reported: &BTreeSet<String>, findings: &mut Findings) {
    let mut found = Vec::new();
    for task in history.tasks.values().filter(|task| task.code == ABORTED) {
        let was_rejected = task.payload["reason"] == "successor";
        findings.count("successors rejected", was_rejected);
        if was_rejected {
            found.push(text(&task.payload, "payload").to_owned());
        } else if task.payload.get("follows").is_some() {
            findings.count("successors created", true);
            found.push(task.payload.to_string());
        }
    }
    found.sort();
    let agrees = found.iter().eq(reported);
    findings.require(agrees, || format!("the successors are {found:?} instead of {reported:?}"));
}
