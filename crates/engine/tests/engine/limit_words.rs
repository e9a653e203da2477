//! Words about keys and limits.
//!
//! ```text
//! submit job a@k                       a task with the key k
//! submit job a@~k                      a task that names the key k to inherit
//! limits c1 max=2 per-key=1 rate=5/s key-rate=1/m:3     : burst; `none` removes
//! limited job rate=5/s                 an upload with limits
//! keys c1                              the busiest keys; ~ marks an inherited one
//! key-of t1                            a task's key
//! ```

use bessemer_engine::read_keys::{self, KeyView};
use bessemer_engine::read_work;
use bessemer_model::work::{CodeRef, LimitsPatch, NewTask, Rate};
use bessemer_model::{CodeId, TaskId, WorkCommand};

use crate::words::{cut, long, number};
use crate::work_words;
use crate::world::World;

pub fn with_key(mut task: NewTask, key: &str) -> NewTask {
    match key.strip_prefix('~') {
        Some(key) => task.options.inherited_key = long(key).into(),
        None => task.options.key = long(key).into(),
    }
    task
}

pub fn patch(words: &[&str]) -> LimitsPatch {
    let given = |name| {
        let value = words.iter().find_map(|word| word.strip_prefix(name))?;
        Some(Some(value).filter(|value| *value != "none"))
    };
    let count = |word: &str| number(word) as u32;
    let rate = |word: &str| {
        let (rate, burst) = cut(word, ':');
        let rate: Rate = rate.parse().unwrap();
        Rate { burst: burst.map_or(rate.burst, count), ..rate }
    };
    LimitsPatch {
        concurrency_max: given("max=").map(|value| value.map(count)),
        key_concurrency: given("per-key=").map(|value| value.map(count)),
        rate: given("rate=").map(|value| value.map(rate)),
        key_rate: given("key-rate=").map(|value| value.map(rate)),
    }
}

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    match words {
        ["limits", code, rest @ ..] => {
            let code = CodeRef::Id(CodeId(world.number_of(code)));
            Some(WorkCommand::SetCodeLimits {
                code,
                patch: patch(rest),
                policy: Default::default(),
            })
        }
        ["limited", name, rest @ ..] => {
            let mut command = work_words::command(world, &["code", name])?;
            if let WorkCommand::PutCode { upload, .. } = &mut command {
                upload.limits = patch(rest);
            }
            Some(command)
        }
        _ => None,
    }
}

pub fn look(world: &World, words: &[&str]) -> Option<String> {
    let mark = |is_inherited| if is_inherited { "~" } else { "" };
    if let ["early", id] = words {
        let id = crate::references::early_id(id);
        let found = read_work::early_task(world.engine.kv(), &world.project, id).unwrap();
        let name = |task: TaskId| {
            (1..).map(|at| format!("t{at}")).find(|it| world.number_of(it) == task.0)
        };
        return Some(found.and_then(name).unwrap_or("none".into()));
    }
    if let ["key-of", task] = words {
        let id = TaskId(world.number_of(task));
        let task = read_work::task(world.engine.kv(), &world.project, id).unwrap().unwrap();
        let key = format!("{}{}", mark(task.inherits_key), task.key);
        return Some(if key.is_empty() { "none".into() } else { key });
    }
    let ["keys", code] = words else { return None };
    let keys = read_keys::busiest(world.engine.kv(), CodeId(world.number_of(code)), 3).unwrap();
    let words = |KeyView { key, waiting, running, limit, is_inherited, .. }| {
        let limit = limit.map_or(String::new(), |limit| format!(" at {limit:?}"));
        format!("{}{key} {waiting} waiting {running} running{limit}", mark(is_inherited))
    };
    let keys: Vec<String> = keys.into_iter().map(words).collect();
    Some(if keys.is_empty() { "none".into() } else { keys.join(", ") })
}
