//! Words about shared limits, the settings of keys, retention and deletion.
//!
//! ```text
//! limit api max=2 per-key=1 rate=5/s [pause|resume]      drop-limit api
//! policy c1 limit=api unfinished=2 successes=1m failures=30d [erasing]      `none` removes
//! set-key api|c1 acme [per-key=2] [key-rate=1/s] [pause|resume]   back-off t1 30s [key]
//! erase t1      trim 1000      retained      obstacle c1 [key]      running
//! ```

use bessemer_engine::read_history::{self, Retained};
use bessemer_engine::read_keys;
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::work::{CodeRef, KeyPatch, LimitCommand, LimitScope, PolicyPatch, TaskState};
use bessemer_model::{CodeId, TaskId, WorkCommand};

use crate::limit_words::patch;
use crate::words::{millis, number};
use crate::world::World;

fn paused(words: &[&str]) -> Option<bool> {
    words.contains(&"pause").then_some(true).or(words.contains(&"resume").then_some(false))
}

fn policy(words: &[&str]) -> PolicyPatch {
    let given = |name| {
        let value = words.iter().find_map(|word| word.strip_prefix(name))?;
        Some(Some(value).filter(|value| *value != "none"))
    };
    PolicyPatch {
        limit: given("limit=").map(|name| name.map(Box::from)),
        unfinished_max: given("unfinished=").map(|count| count.map(number)),
        keep_successes: given("successes=").map(|age| age.map(millis)),
        keep_failures: given("failures=").map(|age| age.map(millis)),
        shortens_ended: words.contains(&"erasing"),
    }
}

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let code = |name| CodeRef::Id(CodeId(world.number_of(name)));
    let task = |name| TaskId(world.number_of(name));
    Some(WorkCommand::Limit(Box::new(match *words {
        ["erase", name] => return Some(WorkCommand::DeleteTask { task: task(name) }),
        ["trim", bytes] => return Some(WorkCommand::TrimHistory { bytes_max: number(bytes) }),
        ["policy", name, ref rest @ ..] => {
            let (code, patch, policy) = (code(name), patch(rest), policy(rest));
            return Some(WorkCommand::SetCodeLimits { code, patch, policy });
        }
        ["limit", name, ref rest @ ..] => {
            LimitCommand::Put { name: name.into(), patch: patch(rest), paused: paused(rest) }
        }
        ["drop-limit", name] => LimitCommand::Delete { name: name.into() },
        ["set-key", scope, key, ref rest @ ..] => {
            let is_code = scope.ends_with(char::is_numeric);
            let scope = if is_code {
                LimitScope::Code(code(scope))
            } else {
                LimitScope::Shared(scope.into())
            };
            let (concurrency, rate) = (patch(rest).key_concurrency, patch(rest).key_rate);
            let patch = KeyPatch { concurrency, rate, paused: paused(rest) };
            LimitCommand::SetKey { scope, key: key.into(), patch }
        }
        ["back-off", name, duration, ref rest @ ..] => LimitCommand::BackOff {
            task: task(name),
            only_key: rest == ["key"],
            duration: millis(duration),
        },
        _ => return None,
    })))
}

/// Oldest first.
pub fn tasks(world: &World, wanted: impl Fn(&TaskView) -> bool) -> Vec<TaskView> {
    let (view, all) = (world.engine.kv(), Page::first(usize::MAX));
    let found = read_work::list_tasks(view, &world.project, &wanted, &all, usize::MAX).unwrap().0;
    found.into_iter().rev().collect()
}

pub fn look(world: &World, words: &[&str]) -> Option<String> {
    let all: Vec<String> = match *words {
        ["running"] => {
            let held = tasks(world, |task| task.state == TaskState::Assigned);
            held.iter()
                .map(|task| {
                    (1..)
                        .map(|place| format!("t{place}"))
                        .find(|name| world.number_of(name) == task.id.0)
                        .unwrap()
                })
                .collect()
        }
        ["obstacle", code, ref key @ ..] => {
            let (code, key) = (CodeId(world.number_of(code)), key.first().unwrap_or(&""));
            let found = read_keys::obstacle(world.engine.kv(), code, key, false).unwrap();
            Vec::from_iter(
                found.map(|(what, of)| {
                    format!("{what:?} of {}", of.as_deref().unwrap_or("the code"))
                }),
            )
        }
        ["retained"] => {
            let now = world.engine.applied().log_time;
            let list = |kept: Retained| {
                let cut = kept.cut_to.map(|age| format!(" cut to {} ms", age.0));
                format!("{}{}", kept.tasks, cut.unwrap_or_default())
            };
            let all = read_history::by_function(world.engine.kv(), &world.project, now).unwrap();
            all.into_iter()
                .map(|it| format!("{} {}/{}", it.name, list(it.successes), list(it.failures)))
                .collect()
        }
        _ => return None,
    };
    Some(if all.is_empty() { "none".into() } else { all.join(", ") })
}
