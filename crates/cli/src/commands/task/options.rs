//! The flags for the options of a task, which are derived from `TaskOption`.

use std::sync::LazyLock;

use bessemer_connection::text::whole_number;
use bessemer_model::work::{OptionKind, SetBy, TaskOption, WayIn};
use bessemer_wire_core::json::{self, Side};
use bessemer_wire_core::reflect::Object;
use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction, ArgMatches, Command, ValueEnum, value_parser};
use serde_json::{Map, Value, json};

use super::cost::{self, Cost};
use crate::commands::code::Priority;

pub type SubmitFlags = TaskFlags<{ WayIn::Submit as usize }>;
pub type ScheduleFlags = TaskFlags<{ WayIn::OneTimeSchedule as usize }>;
pub type RouteFlags = TaskFlags<{ WayIn::Trigger as usize }>;

/// The options that were given for the way in at index `WAY` of `WayIn::ALL`.
#[derive(Debug)]
pub struct TaskFlags<const WAY: usize> {
    /// By the API's names.
    fields: Map<String, Value>,
    costs: Vec<Cost>,
}

/// The flag of each option, in the order of `TaskOption::ALL`. Durations are given in seconds.
static FLAGS: LazyLock<Vec<String>> = LazyLock::new(|| {
    TaskOption::ALL.iter().map(|it| it.field().replace("_ms", "_secs").replace('_', "-")).collect()
});

fn flag(option: TaskOption) -> &'static str {
    &FLAGS[option as usize]
}

/// The API's field for a value of `--clear`, which is the option's name with hyphens.
pub fn field_named(name: &str) -> Option<String> {
    TaskOption::ALL.iter().find(|it| it.name().replace('_', "-") == name).map(|it| it.field())
}

impl<const WAY: usize> TaskFlags<WAY> {
    const IS_SUBMIT: bool = WAY == WayIn::Submit as usize;

    /// The trace context is that of the whole command, and has its flags in `TraceArgs`.
    pub fn options() -> impl Iterator<Item = TaskOption> {
        let all = TaskOption::ALL.iter().copied();
        all.filter(|option| option.set_by() == SetBy::Caller && option.kind() != OptionKind::Trace)
    }

    pub fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.costs.is_empty()
    }

    /// Sets the given options in a `NewTask` or a `TaskPatch`.
    pub fn set_in<T: Object>(mut self, mut task: T) -> anyhow::Result<T> {
        let (cost, by_limit) = cost::split(self.costs)?;
        self.fields.extend([("cost".into(), json!(cost)), ("limit_costs".into(), json!(by_limit))]);
        json::read_from(Value::Object(self.fields), &mut task, Side::Response)?;
        Ok(task)
    }

    fn arg(option: TaskOption) -> Arg {
        // The help names other options in backticks.
        let help = TaskOption::ALL.iter().fold(option.help().to_owned(), |help, other| {
            help.replace(&format!("`{}`", other.name()), &format!("--{}", flag(*other)))
        });
        let help = help.trim_end_matches('.').to_owned();
        let arg = Arg::new(option.name()).long(flag(option)).help(help.clone());
        // A flag without a meaning here is sent anyway, so that the cluster gives the reason.
        let arg = arg.hide(WayIn::ALL[WAY].refusal(option).is_some());
        let arg = match option.kind() {
            OptionKind::Flag => arg.action(ArgAction::SetTrue),
            OptionKind::Duration(..) | OptionKind::Delay => {
                arg.value_name("SECS").value_parser(whole_number)
            }
            OptionKind::Serial => arg.value_name("N").value_parser(whole_number),
            OptionKind::Cost => {
                let arg = arg.value_name("[LIMIT=]N").value_parser(cost::parse);
                arg.action(ArgAction::Append).help(format!("{help}. Repeatable"))
            }
            OptionKind::Priority => {
                arg.value_name("PRIORITY").value_parser(value_parser!(Priority))
            }
            // An empty variable in a script must not turn the option off unnoticed.
            OptionKind::Identifier(_) if Self::IS_SUBMIT => {
                arg.value_name("VALUE").value_parser(NonEmptyStringValueParser::new())
            }
            OptionKind::Identifier(_) | OptionKind::Text(_) | OptionKind::Trace => {
                arg.value_name("VALUE")
            }
        };
        match option {
            TaskOption::Pool => arg.value_name("POOL").alias("cluster"),
            // An update of a schedule may rely on what that has already.
            _ if !Self::IS_SUBMIT => arg,
            TaskOption::Replace => arg.requires("unique"),
            TaskOption::DelayMax => arg.requires("replace"),
            TaskOption::Supersede => arg.requires("unique").conflicts_with_all(["replace", "once"]),
            TaskOption::Once => arg.conflicts_with("replace"),
            _ => arg,
        }
    }
}

impl<const WAY: usize> clap::Args for TaskFlags<WAY> {
    fn augment_args(command: Command) -> Command {
        command.args(Self::options().map(Self::arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const WAY: usize> clap::FromArgMatches for TaskFlags<WAY> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let (mut fields, mut costs) = (Map::new(), Vec::new());
        for option in Self::options() {
            let id = option.name();
            let value: Option<Value> = match option.kind() {
                OptionKind::Flag => matches.get_flag(id).then(|| true.into()),
                OptionKind::Duration(..) | OptionKind::Delay => {
                    crate::commands::ms(matches.get_one(id).copied()).map(Into::into)
                }
                OptionKind::Serial => matches.get_one::<u64>(id).map(|number| (*number).into()),
                OptionKind::Cost => {
                    costs.extend(matches.get_many::<Cost>(id).into_iter().flatten().cloned());
                    None
                }
                OptionKind::Priority => {
                    let word =
                        matches.get_one::<Priority>(id).and_then(Priority::to_possible_value);
                    word.map(|word| word.get_name().into())
                }
                OptionKind::Identifier(_) | OptionKind::Text(_) | OptionKind::Trace => {
                    matches.get_one::<String>(id).map(|text| text.as_str().into())
                }
            };
            fields.extend(value.map(|value| (option.field(), value)));
        }
        Ok(TaskFlags { fields, costs })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}
