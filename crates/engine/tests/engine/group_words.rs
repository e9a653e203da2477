//! Transcript commands for task groups.
//!
//! ```text
//! group g [>>code|>queue] [with=payload] [within=1h] [on-success] [code:payload[#name][*3] …] [seal]
//!       [then-waits] [then-key=k]              the options of the callback
//! add g[?] [code:payload[#name] …] [seal]      `?` adds an id that the group does not have
//! retry-group g
//! cancel-group g   drop-group g   group-info g   members g [failed]   groups   payload-of t1
//! ```

use bessemer_engine::read_task_groups::{self as reads, GroupRow, MemberQuery, MemberView};
use bessemer_engine::read_work::{self, HandedTo};
use bessemer_model::limits::TASK_GROUP_SEAL_DEFAULT;
use bessemer_model::work::task_group::{
    CallbackOptions, GroupOutcome, GroupRef, MemberCounts, MemberState, NewGroup, NewMember,
    TaskGroupCommand, TaskGroupId,
};
use bessemer_model::{TaskId, WorkCommand};

use crate::push_words::destination;
use crate::words::{cut, long, many, millis};
use crate::work_words::task;
use crate::world::World;

pub fn command(words: &[&str]) -> Option<WorkCommand> {
    let option = |name: &str| words.iter().find_map(|word| word.strip_prefix(name));
    let seal = words.contains(&"seal");
    Some(WorkCommand::TaskGroup(Box::new(match words {
        ["group", name, rest @ ..] => {
            let group = NewGroup {
                callback_options: CallbackOptions {
                    accepts_unknown: words.contains(&"then-waits"),
                    inherited_key: option("then-key=").unwrap_or_default().into(),
                },
                name: long(name).into(),
                then: rest.iter().copied().find(|word| word.starts_with('>')).map(destination),
                payload: option("with=").map(long).unwrap_or_default().into(),
                callback_on_success: words.contains(&"on-success"),
                seal_within: option("within=").map_or(TASK_GROUP_SEAL_DEFAULT, millis),
                trace: None,
            };
            TaskGroupCommand::Create { group, members: members(rest), seal }
        }
        ["add", name, rest @ ..] => {
            TaskGroupCommand::Add { group: which(name), members: members(rest), seal }
        }
        ["cancel-group", name] => TaskGroupCommand::Cancel { group: which(name) },
        ["retry-group", name] => TaskGroupCommand::Retry { group: which(name) },
        ["drop-group", name] => TaskGroupCommand::Delete { group: which(name) },
        _ => return None,
    })))
}

fn which(word: &str) -> GroupRef {
    let (name, other) = cut(word, '?');
    GroupRef { name: name.into(), id: other.map(|_| TaskGroupId(1)) }
}

fn members(words: &[&str]) -> Vec<NewMember> {
    let given = words.iter().filter_map(|word| word.split_once(':'));
    let each = given.flat_map(|(code, word)| {
        many(word, |word| {
            let (word, name) = cut(word, '#');
            NewMember { name: name.map(long).unwrap_or_default().into(), task: task(code, word) }
        })
    });
    each.collect()
}

pub fn outcome(world: &mut World, outcome: &GroupOutcome) -> String {
    let mut words = vec![world.name_of('g', outcome.id.0)];
    words.extend(outcome.created.then(|| "created".to_owned()));
    words.extend(outcome.tasks.iter().map(|task| world.name_of('t', task.0)));
    words.join(" ")
}

pub fn find(world: &World, name: &str) -> Option<GroupRow> {
    reads::group(world.engine.kv(), &world.project, &GroupRef::named(name)).unwrap()
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let kv = world.engine.kv().clone();
    Some(match words {
        ["group-info", name] => find(world, name).map_or("none".into(), |row| info(world, &row)),
        ["groups"] => {
            let rows = reads::list(&kv, &world.project, None, None, 100).unwrap();
            let names: Vec<&str> = rows.iter().map(|row| &*row.name).collect();
            let usage = reads::usage(&kv, &world.project).unwrap();
            let [active, idle] = [usage.active, usage.idle]
                .map(|load| format!("{}/{}/{}", load.groups, load.members, load.bytes));
            format!("[{}], active {active}, idle {idle}", names.join(" "))
        }
        ["members", name, filter @ ..] => {
            let state = filter.contains(&"failed").then_some(MemberState::Failed);
            let query = MemberQuery { from: 0, count: 100, state, with_results: true };
            let page = reads::members(&kv, &find(world, name).unwrap(), &query).unwrap();
            let each = page.members.into_iter().map(|MemberView { row, result, .. }| {
                let result = String::from_utf8(result.unwrap_or_default()).unwrap();
                let task = world.name_of('t', row.task.0);
                format!("{task} {:?} {result}{}", row.state, row.message).trim_end().to_owned()
            });
            each.collect::<Vec<_>>().join("; ")
        }
        ["payload-of", task] => {
            let payload = read_work::payload(&kv, TaskId(world.number_of(task))).unwrap();
            String::from_utf8(payload.unwrap()).unwrap()
        }
        _ => return None,
    })
}

fn info(world: &mut World, row: &GroupRow) -> String {
    let MemberCounts { pending, complete, failed, cancelled } = row.counts;
    let counts = [
        (pending, "pending"),
        (complete, "complete"),
        (failed, "failed"),
        (cancelled, "cancelled"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let mut words = vec![row.state.name().to_owned()];
    words.extend(counts.map(|(count, state)| format!("{count} {state}")));
    words.extend(row.callback.as_ref().map(|callback| match callback {
        HandedTo::Task(task) => format!("callback {}", world.name_of('t', task.0)),
        HandedTo::Message(_, message) => format!("callback {}", world.message_name(*message)),
    }));
    words.extend((!row.message.is_empty()).then(|| row.message.to_string()));
    words.join(", ")
}
