//! The options of a task in the manifest, and their export for `sdk/generate`.
//!
//! Both are derived from `TaskOption` and `WayIn`.

use bessemer_model::Millis;
use bessemer_model::limits::TASK_DELAY_MAX;
use bessemer_model::work::{OptionKind, SetBy, TaskOption, WayIn};
use bessemer_wire_core::json::{self, Side};
use bessemer_wire_core::v1;
use serde_json::{Map, Value, json};

use super::document::{Node, Problems};
use super::schema::{Key, Type};

pub static OF_SCHEDULE: &[Key] = &keys::<{ count(WayIn::Schedule) }>(WayIn::Schedule);
pub static OF_TRIGGER: &[Key] = &keys::<{ count(WayIn::Trigger) }>(WayIn::Trigger);
pub static OF_WORKER: &[Key] = &keys::<{ count(WayIn::QueueWorker) }>(WayIn::QueueWorker);

/// A pool and a timeout are also settings of a function, and have their rows there. A manifest
/// creates its functions before its triggers, so it needs no `accept_unknown`.
const fn is_key(option: TaskOption, way: WayIn) -> bool {
    matches!(option.set_by(), SetBy::Caller)
        && way.refusal(option).is_none()
        && !matches!(option, TaskOption::Pool | TaskOption::Timeout | TaskOption::AcceptUnknown)
}

const fn count(way: WayIn) -> usize {
    let (mut index, mut count) = (0, 0);
    while index < TaskOption::ALL.len() {
        count += is_key(TaskOption::ALL[index], way) as usize;
        index += 1;
    }
    count
}

const fn keys<const N: usize>(way: WayIn) -> [Key; N] {
    let (mut keys, mut index, mut count) = ([Key("", Type::Flag, ""); N], 0, 0);
    while count < N {
        let option = TaskOption::ALL[index];
        if is_key(option, way) {
            keys[count] = Key(option.name(), type_of(option.kind()), option.help());
            count += 1;
        }
        index += 1;
    }
    keys
}

const fn type_of(kind: OptionKind) -> Type {
    match kind {
        OptionKind::Flag => Type::Flag,
        OptionKind::Duration(min, max) => Type::Duration(min, max),
        OptionKind::Delay => Type::Duration(Millis::ZERO, TASK_DELAY_MAX),
        OptionKind::Identifier(bytes_max) => Type::Name(bytes_max),
        OptionKind::Text(bytes_max) => Type::Text(bytes_max),
        OptionKind::Cost => Type::Cost,
        OptionKind::Priority => Type::OneOf(&["low", "medium", "high"]),
        OptionKind::Serial | OptionKind::Trace => panic!("only a single task can have it"),
    }
}

/// The task of a checked table, without its pool, timeout and payload.
pub fn task(node: &Node, way: WayIn, problems: &mut Problems) -> v1::NewTask {
    let mut fields = Map::new();
    for &option in TaskOption::ALL.iter().filter(|it| is_key(**it, way) && node.has(it.name())) {
        let value = node.get(option.name()).to_json();
        fields.insert(if value.is_object() { "limit_costs".into() } else { option.field() }, value);
    }
    let mut task = v1::NewTask { code: node.text("code"), ..Default::default() };
    // A value of the wrong type is among the problems already.
    let _ = json::read_from(Value::Object(fields), &mut task, Side::Response);
    if task.expires_ms.is_some_and(|expires| expires <= task.delay_ms) {
        problems.forbid(node, &["expires"], "must be longer than delay");
    }
    if task.unique.is_empty() && task.replace {
        problems.forbid(node, &["replace"], "requires unique");
    } else if !task.replace {
        problems.forbid(node, &["delay_max"], "requires replace");
    }
    task
}

/// `task` for a route or a queue's worker. `None` if it has no option, as the API shows it.
pub fn options(node: &Node, way: WayIn, problems: &mut Problems) -> Option<v1::NewTask> {
    let plain = v1::NewTask { code: node.text("code"), ..Default::default() };
    Some(task(node, way, problems)).filter(|task| *task != plain)
}

/// For a route or a subscriber that creates no task.
pub fn require_code(node: &Node, problems: &mut Problems) {
    OF_TRIGGER.iter().for_each(|key| problems.forbid(node, &[key.0], "requires code"));
}

/// Why a table with these groups of keys lacks the option `name`; `None` for any other key.
pub fn refusal(groups: &[&[Key]], name: &str) -> Option<String> {
    let ways = [
        (OF_SCHEDULE, WayIn::Schedule),
        (OF_TRIGGER, WayIn::Trigger),
        (OF_WORKER, WayIn::QueueWorker),
    ];
    let names = |keys: &[Key]| Vec::from_iter(keys.iter().map(|key| key.0));
    let has = |keys: &[Key]| groups.iter().any(|group| names(group) == names(keys));
    let (_, way) = ways.into_iter().find(|(keys, _)| has(keys))?;
    way.explain(*TaskOption::ALL.iter().find(|option| option.name() == name)?)
}

/// The options as a JSON array, one per line.
pub fn to_json() -> String {
    let row = |option: &TaskOption| {
        let kind = match option.kind() {
            OptionKind::Flag => "flag",
            OptionKind::Duration(..) => "duration",
            OptionKind::Delay => "delay",
            OptionKind::Identifier(_) => "identifier",
            OptionKind::Text(_) => "text",
            OptionKind::Serial => "serial",
            OptionKind::Cost => "cost",
            OptionKind::Priority => "priority",
            OptionKind::Trace => "trace",
        };
        let refusals = WayIn::ALL
            .into_iter()
            .filter_map(|way| Some((format!("{way:?}"), way.explain(*option)?.into())));
        json!({
            "name": option.name(),
            "field": option.field(),
            "kind": kind,
            "is_offered": option.set_by() == SetBy::Caller,
            "help": option.help(),
            "refusals": Map::from_iter(refusals),
        })
        .to_string()
    };
    format!("[\n{}\n]", Vec::from_iter(TaskOption::ALL.iter().map(row)).join(",\n"))
}
