//! The chain's two codes. Each worker appends the name of its code to the payload.
//!
//! The multicast queue feeds the first, whose result goes to the second, whose result goes to
//! `Sink::Results`. The payload of a failed task goes to `Sink::Failures`.

use std::time::Duration;

use bessemer_history::event::Uid;
use bessemer_history::work::{CodeNumber, CodeRules, Run};
use bessemer_model::push::Destination;
use bessemer_model::work::{CodeSettings, Job, Program, Scheduling, TaskResult};
use bessemer_model::{Attribute, CodeName, Millis};

use super::history::{Sink, Step};
use super::{Ledger, is_trace_of, uid_in};
use crate::queues::TENANTS;
use crate::seed::Rng;
use crate::tasks::{self, Errand};

pub(super) const CODES: [&str; 2] = ["first", "second"];
/// What follows the posted body in the payload of each code, and in the last result.
const SUFFIXES: [&str; 3] = ["", " first", " first second"];

/// For the checks of tasks. These codes follow those of the tenants.
pub fn rules() -> [CodeRules; 2] {
    [CodeRules { project: TENANTS, concurrency_max: None }; 2]
}

fn first_number() -> CodeNumber {
    tasks::codes().len()
}

/// The settings of both codes, a destination before the code that names it.
pub(super) fn settings() -> [(CodeName, CodeSettings); 2] {
    let [first, second] = CODES.map(CodeName::new);
    let base = CodeSettings {
        program: Program { command: "a step".into(), ..Program::default() },
        scheduling: Scheduling {
            on_failure: Some(Destination::Queue(Sink::Failures.address().1)),
            ..Scheduling::default()
        },
        ..CodeSettings::default()
    };
    let to_queue = Some(Destination::Queue(Sink::Results.address().1));
    let to_code = Some(Destination::code(second.clone(), tasks::pool()));
    let retried = CodeSettings {
        scheduling: Scheduling {
            retries: Some(1),
            retry_delay: Millis(1_000),
            ..base.clone().scheduling
        },
        ..base.clone()
    };
    [
        (
            second,
            CodeSettings {
                scheduling: Scheduling { on_success: to_queue, ..retried.scheduling },
                ..retried
            },
        ),
        (
            first,
            CodeSettings {
                scheduling: Scheduling { on_success: to_code, ..base.scheduling },
                ..base
            },
        ),
    ]
}

/// What the worker does, and its result. `None` unless it is a valid job of the chain.
pub fn errand(job: &Job, ledger: &Ledger) -> Option<(Errand, TaskResult)> {
    let code = CODES.iter().position(|name| *name == job.code.as_str())?;
    let traceparent = job.program.env.iter().find(|(name, _)| &**name == "TRACEPARENT");
    let has_trace = |uid: &Uid| is_trace_of(*uid, traceparent.map(|(_, value)| &**value));
    let Some(uid) = uid_in(&job.payload, SUFFIXES[code], &job.attributes).filter(has_trace) else {
        ledger.blame(format!("a worker got the wrong payload, attributes or trace: {job:?}"));
        return None;
    };
    let mut rng = Rng::new(job.task.0 ^ uid << 32);
    let errand = Errand {
        uid,
        code: first_number() + code,
        lasts: Duration::from_millis(rng.below(400)),
        prepare_ms_max: 20,
        fails: rng.chance(200_000),
        obeys: true,
        gives_back: false,
    };
    let body = [&job.payload, &b" "[..], CODES[code].as_bytes()].concat();
    Some((errand, TaskResult { body, ..TaskResult::default() }))
}

pub(super) fn step(run: &Run) -> Option<Step> {
    let code = run.code.checked_sub(first_number())?;
    Some(Step { code, uid: run.uid, task: run.task, completed: run.completed })
}

/// The uid of a message in `sink`, if its body and attributes are what belongs there.
pub(super) fn uid_stored(sink: Sink, body: &[u8], attributes: &[Attribute]) -> Option<Uid> {
    let suffixes = match sink {
        Sink::Results => &SUFFIXES[2..],
        Sink::Failures => &SUFFIXES[..2],
        Sink::Copies | Sink::Shares | Sink::Dead => &SUFFIXES[..1],
    };
    suffixes.iter().find_map(|suffix| uid_in(body, suffix, attributes))
}
