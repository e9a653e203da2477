//! The program: reads the command line, runs one command, ends with its exit code.

mod cli;
mod commands;
mod config;
mod open_files;
#[cfg(test)]
mod released;
mod reload;
mod shim;
mod systemd;
mod telemetry;
mod world;

use std::io::Write;
use std::process::ExitCode;

use bessemer_cli::{client, commands as api, exit, random, text};
use clap::Parser;

use crate::cli::{Cli, Command};
use crate::exit::{Exit, code_of};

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
    match run(Cli::parse().command) {
        Ok(()) => Exit::Success.into(),
        Err(error) => {
            // Where standard error cannot be written, the exit code still tells.
            let _ = writeln!(std::io::stderr(), "error: {error:#}");
            code_of(&error).into()
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Node(args) => commands::node::run(&args),
        Command::Runner(mut args) => match args.command.take() {
            Some(command) => client(api::runner::manage(command)),
            None => commands::runner::run(&args),
        },
        Command::Dev(args) => commands::dev::run(&args),
        Command::Console(args) => client(api::console::run(&args)),
        Command::Queue(with) => client(api::queue::run(with.command, &with.access)),
        Command::Code(with) => client(api::code::run(with.command, &with.access)),
        Command::Run(args) => client(commands::run::run(&args)),
        Command::Task(with) => client(api::task::run(with.command, &with.access)),
        Command::Schedule(with) => client(api::schedule::run(with.command, &with.access)),
        Command::Stats(args) => client(api::stats::project(&args)),
        Command::Usage(args) => client(api::stats::usage(&args)),
        Command::Cluster(with) => client(commands::cluster::run(with.command, &with.access)),
        Command::Backup(with) => client(commands::backup::run(with.command, &with.access)),
        Command::Project(with) => client(api::project::run(with.command, &with.access)),
        Command::Pool(with) => client(api::pool::run(with.command, &with.access)),
        Command::Egress(with) => client(api::egress::run(with.command, &with.access)),
        Command::Registry(with) => client(api::registry::run(with.command, &with.access)),
        Command::Token(with) => client(api::token::run(with.command, &with.access)),
        Command::AccessKey(with) => client(api::access_key::run(with.command, &with.access)),
        Command::Route(with) => client(api::route::run(with.command, &with.access)),
        Command::Secret(with) => client(api::secret::run(with.command, &with.access)),
        Command::Attention(args) => client(api::attention::run(args)),
        Command::Audit(with) => client(api::audit::run(with.command, &with.access)),
        Command::Bench(with) => client(commands::bench::run(&with.command, &with.access)),
        Command::Doctor(args) => commands::doctor::run(&args),
        Command::Context(args) => api::context::run(args),
        Command::Config(args) => commands::config::run(&args.command),
        Command::Completions(args) => commands::reference::completions(&args),
        Command::Man(args) => commands::reference::man(&args),
        Command::Reference(args) => commands::reference::run(&args.command),
    }
}

/// Runs a client command on a runtime of one thread.
fn client(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
