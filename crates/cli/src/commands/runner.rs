//! `bessemer runner list|drain|undrain|end-graces`: an operator's view of the runners.
//!
//! Not here: running one (`mod.rs`).

use std::time::{Duration, Instant};

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    DrainRunnerRequest, EndRunnerGracesRequest, EndWorkerGracesRequest, GetRunnerRequest,
    ListRunnersRequest, ListWorkersRequest, RunnerInfo, RunnerState, UndrainRunnerRequest,
};

use crate::cli::examples;
use crate::commands::output::{or_dash, row, show, table};

const POLL_PERIOD: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Subcommand)]
pub enum RunnerCommand {
    /// List the runners with their state, slots and last contact. Requires an operator token.
    #[command(after_help = examples(&["runner list", "runner list --workers --json"]))]
    List {
        /// List the project's workers instead, which needs only a project token.
        #[arg(long)]
        workers: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Let a runner finish its tasks, and give it no new ones. Requires an operator token.
    ///
    /// The drain lasts until `runner undrain`, also across restarts of the runner.
    #[command(after_help = examples(&[
        "runner drain node-2 --wait",
        "runner drain worker-7 --wait --timeout-secs 600",
    ]))]
    Drain {
        /// Runner name. The runner of node N is called node-N.
        #[arg(value_name = "NAME")]
        runner: String,
        /// Wait until the runner has no tasks.
        #[arg(long)]
        wait: bool,
        /// Stop waiting after this many seconds, and exit with 1. The runner stays drained.
        #[arg(long, value_name = "SECS", requires = "wait", value_parser = whole_number)]
        timeout_secs: Option<u64>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Give a drained runner tasks again. Requires an operator token.
    #[command(after_help = examples(&["runner undrain node-2"]))]
    Undrain {
        /// Runner name.
        #[arg(value_name = "NAME")]
        runner: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Give up the tasks of a dead runner or worker now, instead of waiting for their graces.
    ///
    /// Use it only if you know that the machine is dead. If the tasks are still running there, they
    /// can run twice at the same time and exceed their concurrency limits. The runner or worker
    /// must be listed as lost. For a runner, this requires an operator token.
    #[command(after_help = examples(&[
        "runner end-graces node-2",
        "runner end-graces --worker web-1-9f3c2a7e",
    ]))]
    EndGraces {
        /// Name of the runner or worker, as `attention` shows it.
        #[arg(value_name = "NAME")]
        runner: String,
        /// NAME is one of the project's workers, which needs only the member role.
        #[arg(long)]
        worker: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

// Not global here: clap would copy `--ca-file` to `bessemer runner`, whose own has another type.
#[derive(Debug, clap::Args)]
#[command(mut_args(|arg| arg.global(false)))]
pub struct ClientOptions {
    #[command(flatten)]
    access: Access,
}

pub async fn manage(command: RunnerCommand) -> anyhow::Result<()> {
    match command {
        RunnerCommand::List { workers: true, client: ClientOptions { access } } => {
            let all = access.target()?.session()?.call(ListWorkersRequest::default()).await?;
            show(access.json, &all, worker_list(&all.workers));
        }
        RunnerCommand::List { workers: false, client: ClientOptions { access } } => {
            let all = access.target()?.admin_session()?.call(ListRunnersRequest::default()).await?;
            show(access.json, &all, list(&all.runners));
        }
        RunnerCommand::Drain { runner, wait, timeout_secs, client: ClientOptions { access } } => {
            let mut session = access.target()?.admin_session()?;
            let mut now = session.call(DrainRunnerRequest { runner }).await?;
            if wait {
                let timeout = timeout_secs.map_or(Duration::MAX, Duration::from_secs);
                now = wait_until_idle(&mut session, now, timeout).await?;
            }
            show(access.json, &now, summary(&now));
        }
        RunnerCommand::EndGraces { runner, worker, client: ClientOptions { access } } => {
            let (target, name) = (access.target()?, escaped(&runner));
            let done = if worker {
                let request = EndWorkerGracesRequest { worker: runner, ..Default::default() };
                target.session()?.call(request).await?
            } else {
                target.admin_session()?.call(EndRunnerGracesRequest { runner }).await?
            };
            show(
                access.json,
                &done,
                format!("ended the graces of {} on {name}", tasks(done.tasks)),
            );
        }
        RunnerCommand::Undrain { runner, client: ClientOptions { access } } => {
            let mut session = access.target()?.admin_session()?;
            let now = session.call(UndrainRunnerRequest { runner }).await?;
            show(access.json, &now, summary(&now));
        }
    }
    Ok(())
}

/// Fails if the drain is ended meanwhile, since the runner may then get new tasks.
async fn wait_until_idle(
    session: &mut Session,
    mut runner: RunnerInfo,
    timeout: Duration,
) -> anyhow::Result<RunnerInfo> {
    let (name, began, mut reported) = (escaped(&runner.name), Instant::now(), None);
    loop {
        if !runner.drained {
            let why = format!("runner {name} was undrained meanwhile, and takes tasks again");
            return Err(ended(Exit::Failure, why));
        }
        if runner.used == 0 {
            if reported.is_some() && is_gone(&runner) {
                eprintln!(
                    "warning: runner {name} is gone; its unfinished tasks run again elsewhere"
                );
            }
            return Ok(runner);
        }
        let left = tasks(runner.used + runner.extra_tasks);
        if began.elapsed() >= timeout {
            let why = format!(
                "runner {name} still has {left} after {} s, and stays drained. Wait again, or stop \
                 the runner to restart its tasks elsewhere",
                timeout.as_secs()
            );
            return Err(ended(Exit::Failure, why));
        }
        if reported.replace(runner.used) != Some(runner.used) {
            eprintln!("waiting for {left} on runner {name}");
        }
        tokio::time::sleep(POLL_PERIOD).await;
        runner = session.call(GetRunnerRequest { runner: runner.name, stale: false }).await?;
    }
}

fn tasks(count: u32) -> String {
    format!("{count} task{}", if count == 1 { "" } else { "s" })
}

fn is_gone(runner: &RunnerInfo) -> bool {
    matches!(runner.state(), RunnerState::Stopped | RunnerState::Lost)
}

/// The state, with the drain of a runner that is gone.
fn state(runner: &RunnerInfo) -> String {
    let drained = if is_gone(runner) && runner.drained { ",drained" } else { "" };
    format!("{}{drained}", runner.state().word())
}

fn summary(runner: &RunnerInfo) -> String {
    format!(
        "runner {} is {}, with {}",
        escaped(&runner.name),
        state(runner),
        tasks(runner.used + runner.extra_tasks)
    )
}

const COLUMNS: [&str; 8] = [
    "name",
    "state",
    "used",
    "slots",
    "pools",
    "program_version",
    "last_contact_ms",
    "architecture",
];

fn cells(runner: &RunnerInfo) -> [String; 8] {
    let RunnerInfo { name, used, slots, pools, program_version, last_contact_ms, .. } = runner;
    let (version, contact) = (or_dash(program_version.as_ref()), or_dash(*last_contact_ms));
    let architecture = or_dash(Some(&runner.architecture).filter(|it| !it.is_empty()));
    row![name, state(runner), used, slots, pools.join(","), version, contact, architecture]
}

/// A second table has the runners that have volumes or devices.
fn list(runners: &[RunnerInfo]) -> String {
    let all = table(COLUMNS, runners.iter().map(cells));
    let equipped = runners.iter().filter(|it| !it.volumes.is_empty() || !it.devices.is_empty());
    let rows = Vec::from_iter(equipped.map(|runner| {
        let devices = runner.devices.iter().map(|(name, total)| {
            format!("{name}={}/{total}", runner.devices_used.get(name).unwrap_or(&0))
        });
        let [volumes, devices] = [runner.volumes.join(","), Vec::from_iter(devices).join(",")]
            .map(|names| or_dash(Some(names).filter(|it| !it.is_empty())));
        row![runner.name, volumes, devices]
    }));
    match rows.is_empty() {
        true => all,
        false => format!("{all}\n\n{}", table(["name", "volumes", "devices_used"], rows)),
    }
}

/// As `list`, with the version of each worker's code as a last column.
fn worker_list(workers: &[RunnerInfo]) -> String {
    let rows = workers.iter().map(|worker| {
        let paused = if worker.drained { " (paused)" } else { "" };
        let version = or_dash(Some(&worker.version).filter(|it| !it.is_empty()));
        with_last(cells(worker), format!("{version}{paused}"))
    });
    table(with_last(COLUMNS, "version"), rows)
}

fn with_last<T: Clone>(first: [T; 8], last: T) -> [T; 9] {
    std::array::from_fn(|at| first.get(at).unwrap_or(&last).clone())
}
