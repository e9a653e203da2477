//! Tests that the commands, arguments and configuration keys of the last release still exist.
//!
//! A line of a frozen list is a name and its properties, separated by ` | `. Both may be added to.

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

use clap::{Arg, ArgAction, Command, CommandFactory};

use crate::cli::Cli;
use crate::config::{ENV_PREFIX, NodeConfig, RunnerConfig};
use crate::reload::Reloadable;

const SNAPSHOT: &str = "../../tests/compat/api-0.6.0";
const SEPARATOR: &str = " | ";
const OPTIONAL: &str = "optional";

type List = BTreeMap<String, Vec<String>>;

/// Fails if `current` lacks anything in the snapshot's `file`, and returns that list. With
/// `BESSEMER_FREEZE_API`, it first writes `current` to the file.
fn compare(file: &str, current: &List) -> List {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(SNAPSHOT).join(file);
    if env::var_os("BESSEMER_FREEZE_API").is_some() {
        let lines =
            current.iter().map(|(name, all)| format!("{name}{SEPARATOR}{}\n", all.join(SEPARATOR)));
        fs::write(&path, lines.collect::<String>()).expect("writable");
    }
    let (mut released, mut lost) = (List::new(), Vec::new());
    for line in fs::read_to_string(path).expect("the snapshot has it").lines() {
        let (name, properties) = line.split_once(SEPARATOR).expect("a line has properties");
        let properties: Vec<String> = properties.split(SEPARATOR).map(str::to_owned).collect();
        let is_lost = |one: &&String| current.get(name).is_none_or(|now| !now.contains(one));
        lost.extend(properties.iter().filter(is_lost).map(|one| format!("{name}: {one}")));
        released.insert(name.to_owned(), properties);
    }
    assert!(released.len() > 100, "{file} is incomplete");
    assert!(lost.is_empty(), "released, but removed or changed: {lost:#?}");
    released
}

fn properties(arg: &Arg) -> Vec<String> {
    let count = arg.get_num_args().expect("the command is built");
    let flags = [
        ("switch", count.min_values() == 0),
        ("value", count.takes_values()),
        ("repeats", matches!(arg.get_action(), ArgAction::Append | ArgAction::Count)),
        ("global", arg.is_global_set()),
        (OPTIONAL, !arg.is_required_set()),
    ];
    let mut all: Vec<_> = flags.iter().filter(|flag| flag.1).map(|flag| flag.0.into()).collect();
    let shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    all.extend(shorts.map(|short| format!("-{short}")));
    all.extend(arg.get_env().map(|name| format!("${}", name.display())));
    all.extend(arg.get_value_delimiter().map(|delimiter| format!("delimiter {delimiter}")));
    if count.takes_values() {
        all.extend(arg.get_default_values().iter().map(|value| format!("default {value:?}")));
    }
    for value in arg.get_possible_values() {
        all.extend(value.get_name_and_aliases().map(|name| format!("={name}")));
    }
    all
}

/// Adds `command` and all below it. Each alias has its own lines, so that a name may become one.
fn add_command(list: &mut List, path: &str, command: &Command, parent: Option<&Command>) {
    let runs = (!command.is_subcommand_required_set()).then_some("runs");
    list.insert(path.to_owned(), ["command"].into_iter().chain(runs).map(str::to_owned).collect());
    for arg in command.get_arguments() {
        let mut above = parent.into_iter().flat_map(Command::get_arguments);
        let is_shared =
            arg.is_global_set() || matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
        if is_shared && above.any(|other| other.get_id() == arg.get_id()) {
            continue;
        }
        let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        let short = arg.get_short().filter(|_| arg.get_long().is_none());
        let names = longs
            .map(|long| format!("--{long}"))
            .chain(short.map(|short| format!("-{short}")))
            .chain(arg.get_index().map(|index| format!("<{index}>")));
        list.extend(names.map(|name| (format!("{path} {name}"), properties(arg))));
    }
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        for name in below.get_all_aliases().chain([below.get_name()]) {
            add_command(list, &format!("{path} {name}"), below, Some(command));
        }
    }
}

#[test]
fn released_command_lines_are_accepted() {
    let (mut cli, mut current) = (Cli::command(), List::new());
    cli.build();
    add_command(&mut current, "bessemer", &cli, None);
    let released = compare("cli.txt", &current);
    for (name, properties) in current.iter().filter(|(name, _)| !released.contains_key(*name)) {
        let (command, _) = name.rsplit_once(' ').expect("it is below `bessemer`");
        let is_optional = properties.iter().any(|one| one == OPTIONAL || one == "command");
        assert!(is_optional || !released.contains_key(command), "{name} is newly required");
    }
}

fn keys<C: Reloadable>(program: &str) -> List {
    let defaults = toml::Table::try_from(C::default()).expect("the defaults are TOML");
    let describe = |(key, default): (String, toml::Value)| {
        let variable = format!("${ENV_PREFIX}{}", key.to_ascii_uppercase());
        let mut properties = vec![default.type_str().to_owned(), variable];
        properties.extend(C::RELOADED.contains(&key.as_str()).then(|| "reloads".to_owned()));
        (format!("{program} {key}"), properties)
    };
    defaults.into_iter().map(describe).collect()
}

#[test]
fn released_configuration_keys_exist() {
    let mut current = keys::<NodeConfig>("node");
    current.extend(keys::<RunnerConfig>("runner"));
    compare("config.txt", &current);
}
