//! The client-only `bessemer`: every command of this crate, under the full program's names.
//!
//! Invariant: each command of the full program is either here or in `SERVER_COMMANDS`.

use std::ffi::OsString;

use bessemer_connection::exit::{Exit, ended};
use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::cli::{With, examples};
use crate::commands::{bench, cluster, manual, runner};
use crate::overview::with_groups;
use crate::tree::{ClientCommand, block_on};

/// The commands that only the full program has, besides `runner` without a subcommand.
pub const SERVER_COMMANDS: &[&str] = &[
    "backup",
    "bench limit",
    "bench peers",
    "cluster add-node",
    "cluster configure",
    "cluster init",
    "cluster recover",
    "cluster renew",
    "config",
    "dev",
    "doctor",
    "node",
    "reference",
    "run",
    "worker",
];

/// The client of Bessemer, a self-hosted job runner and message queue.
///
/// Commands that need server code, such as `dev`, `node`, `run` and `backup`, are only in the Linux
/// packages and the container image.
#[derive(Debug, Parser)]
#[command(name = "bessemer", version, propagate_version = true, max_term_width = 100)]
#[command(subcommand_required = true, arg_required_else_help = true)]
#[command(after_help = examples(&["init python", "deploy", "queue post jobs hello"]))]
pub struct Standalone {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Show a cluster's health, and change it. Requires an operator token.
    Cluster(Box<With<cluster::RemoteCommand>>),
    /// List and drain runners.
    #[command(subcommand)]
    Runner(Box<runner::RunnerCommand>),
    /// Benchmark queues and tasks.
    Bench(Box<With<bench::BenchCommand>>),
    /// Print a shell completion script.
    Completions(manual::CompletionsArgs),
    /// Write one man page per command to a directory.
    Man(manual::ManArgs),
}

/// One of `SERVER_COMMANDS` that a program has after all.
pub struct Addition {
    pub command: clap::Command,
    pub run: fn(&clap::ArgMatches) -> anyhow::Result<()>,
}

/// Runs the command line `args`, which starts with the program's name. Exits the process after
/// help, the version or a syntax error.
pub fn run(
    args: &[OsString],
    version: &'static str,
    addition: Option<Addition>,
) -> anyhow::Result<()> {
    crate::cli::check_environment()?;
    let added = || addition.iter().map(|addition| addition.command.clone());
    let tree = || with_groups(Standalone::command().subcommands(added())).version(version);
    let matches = tree().try_get_matches_from(args).map_err(|error| {
        let Some(name) =
            server_command(args, &error).filter(|name| added().all(|it| it.get_name() != *name))
        else {
            error.exit()
        };
        let message = format!(
            "`bessemer {name}` needs the server, and this build has only the client. On Linux, \
             install the bessemer_server wheel, the Debian package or the full tarball. On macOS, \
             run it in the container image. See docs/start/install.md"
        );
        ended(Exit::Usage, message)
    })?;
    if let Some(Addition { command, run }) = &addition
        && let Some(matches) = matches.subcommand_matches(command.get_name())
    {
        return run(matches);
    }
    match Standalone::from_arg_matches(&matches)?.command {
        Command::Client(command) => command.run(),
        Command::Cluster(with) => block_on(cluster::run_remote(with.command, &with.access)),
        Command::Runner(command) => block_on(runner::manage(*command)),
        Command::Bench(with) => block_on(bench::run(&with.command, &with.access)),
        Command::Completions(args) => manual::completions(&args, tree()),
        Command::Man(args) => manual::man(&args, tree()),
    }
}

/// The command of the full program that `args` names, if that is why they did not parse.
fn server_command(args: &[OsString], error: &clap::Error) -> Option<&'static str> {
    let mut words = args.iter().skip(1).map(|arg| arg.to_string_lossy());
    let first = words.find(|word| word != "help")?;
    if first == "runner" && error.kind() == ErrorKind::UnknownArgument {
        return words.next()?.starts_with('-').then_some("runner");
    }
    let nested = format!("{first} {}", error.get(ContextKind::InvalidSubcommand)?);
    SERVER_COMMANDS.iter().copied().find(|name| *name == first || *name == nested)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(line: &str) -> Option<&'static str> {
        let args: Vec<_> = format!("bessemer {line}").split(' ').map(OsString::from).collect();
        server_command(&args, &Standalone::try_parse_from(&args).unwrap_err())
    }

    #[test]
    fn server_commands_are_explained() {
        for name in SERVER_COMMANDS {
            for line in [name.to_string(), format!("{name} --help"), format!("help {name}")] {
                assert_eq!(explained(&line), Some(*name), "{line}");
            }
        }
        assert_eq!(explained("cluster --json init a"), Some("cluster init"));
        assert_eq!(explained("runner --nodes a:1"), Some("runner"));
    }

    #[test]
    fn other_errors_are_left_to_the_parser() {
        for line in ["qeue", "queue run", "cluster statsu", "runner list --jsno", "runner --help"] {
            assert_eq!(explained(line), None, "{line}");
        }
    }
}
