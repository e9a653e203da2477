//! The program: reads the command line, runs one command, ends with its exit code.

mod cli;
mod commands;
mod config;
mod open_files;
#[cfg(test)]
mod released;
mod reload;
mod shim;
mod tasks_unit;
mod world;

use std::process::ExitCode;

use bessemer_cli::commands as api;
use bessemer_cli::overview::with_groups;
use bessemer_cli::tree::block_on;
use bessemer_connection::{exit, random, text, toml_text};
use bessemer_host::{systemd, telemetry};
use clap::{CommandFactory, FromArgMatches};

use crate::cli::{Cli, Command};

const _: () = assert!(
    bessemer_seam::mutants::COMPILED == cfg!(feature = "mutants"),
    "bugs are planted in this build, and nobody has asked for them: see the feature `mutants`"
);

/// For RocksDB, too. The C library's own takes a fifth of a node's processor time under load.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    // For each task, where its own program cannot be started (`shim.rs`): before anything else.
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|first| first == "shim") {
        return bessemer_shim::main(&args.collect::<Vec<_>>());
    }
    if let Err(error) = bessemer_cli::cli::check_environment() {
        return exit::report(Err(error));
    }
    let matches = with_groups(Cli::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    exit::report(run(cli.command))
}

fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Node(args) => commands::node::run(&args),
        Command::Runner(mut args) => match args.command.take() {
            Some(command) => block_on(api::runner::manage(command)),
            None => commands::runner::run(&args),
        },
        Command::Worker(args) => bessemer_worker::run(&args, || shim::program(false)),
        Command::Dev(args) => commands::dev::run(&args),
        Command::Run(args) => block_on(commands::run::run(&args)),
        Command::Client(command) => command.run(),
        Command::Cluster(with) => block_on(commands::cluster::run(with.command, &with.access)),
        Command::Backup(with) => block_on(commands::backup::run(with.command, &with.access)),
        Command::Bench(with) => block_on(commands::bench::run(&with.command, &with.access)),
        Command::Doctor(args) => commands::doctor::run(&args),
        Command::Config(args) => commands::config::run(&args.command),
        Command::Completions(args) => api::manual::completions(&args, Cli::command()),
        Command::Man(args) => api::manual::man(&args, Cli::command()),
        Command::Reference(args) => commands::reference::run(&args.command),
    }
}
