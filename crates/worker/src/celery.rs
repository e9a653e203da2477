//! The flags of `celery worker`: those that the SDK applies, and what to do about the others.

use std::path::Path;

use crate::application::run_time_ms_max;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;

use super::Worker;
use super::output::status;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Celery options")]
pub struct CeleryArgs {
    /// Queues to take tasks from. Default: task_queues, or the default queue.
    #[arg(
        short = 'Q',
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "celery",
        conflicts_with = "pools"
    )]
    queues: Vec<String>,
    /// Queues to leave out.
    #[arg(
        short = 'X',
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "celery",
        conflicts_with = "pools"
    )]
    exclude_queues: Vec<String>,
    /// Further modules that define tasks.
    #[arg(short = 'I', long, value_name = "MODULES", value_delimiter = ',', requires = "celery")]
    include: Vec<String>,
    /// Log level of the application. Default: warning.
    #[arg(short, long, value_name = "LEVEL", requires = "celery", ignore_case = true, value_parser = ["debug", "info", "warning", "error", "critical", "fatal"])]
    loglevel: Option<String>,
    /// Node name, in which %h, %n and %d are expanded. Default: celery@%h.
    #[arg(short = 'n', long, value_name = "NAME", requires = "celery")]
    hostname: Option<String>,
    /// Register beat_schedule as schedules of the cluster. Any number of workers may do so.
    #[arg(short = 'B', long, requires = "celery")]
    beat: bool,
    /// Execution pool: prefork, solo for one process, or threads for one process with -c threads.
    #[arg(short = 'P', long, value_name = "NAME", requires = "celery")]
    pool: Option<String>,
    #[command(flatten)]
    others: OtherFlags,
}

/// The variable that the SDK reads; `None` without `--celery`.
pub(super) async fn variable(
    worker: &Worker<'_>,
    scratch: &Path,
) -> anyhow::Result<Option<(String, String)>> {
    let (args, celery) = (worker.args, &worker.args.celery_options);
    let Some(app) = &args.application.celery else { return Ok(None) };
    celery.others.warnings.iter().for_each(|warning| status(warning));
    let run_time_ms_max = run_time_ms_max(&mut worker.cluster.session.clone()).await?;
    let options = json!({
        "app": app,
        "pid": std::process::id(),
        "directory": scratch.to_string_lossy(),
        "queues": celery.queues,
        "exclude_queues": celery.exclude_queues,
        "include": celery.include,
        "loglevel": celery.loglevel,
        "hostname": celery.hostname,
        "beat": celery.beat,
        "pool": celery.pool,
        "concurrency": args.processes,
        "threads": args.threads,
        "pools": args.pools,
        "run_time_ms_max": run_time_ms_max,
    });
    Ok(Some(("_BESSEMER_CELERY".into(), options.to_string())))
}

/// Lets the SDK tell the worker's shutdown from the replacement of one process.
pub fn announce_stop(scratch: &Path) {
    if let Err(error) = std::fs::write(scratch.join("stopping"), "") {
        tracing::warn!(%error, "cannot announce the shutdown to the application");
    }
}

/// Whether a task process has sent `worker_ready`, and none has sent `worker_shutdown` yet. A parent
/// process sends both signals itself, and writes neither file.
pub fn needs_process_to_stop(scratch: &Path) -> bool {
    scratch.join("celery-ready").exists() && !scratch.join("celery-shutdown").exists()
}

/// The long name, with `=` if it takes a value; the short name; and the reason or the remedy.
type Flag = (&'static str, Option<char>, &'static str);

const NO_PREFETCH: &str = "only short tasks are prefetched, and never behind a long one";
const NO_PEERS: &str = "workers talk only to the cluster";
const NO_FILE: &str = "the cluster keeps this state";
const NO_EVENTS: &str = "there are no Celery events, and the console shows tasks and workers";
const NO_DAEMON: &str = "Leave this to systemd or the container";

/// Accepted with a warning.
const NEEDLESS: &[Flag] = &[
    ("optimization=", Some('O'), NO_PREFETCH),
    ("prefetch-multiplier=", None, NO_PREFETCH),
    ("disable-prefetch", None, NO_PREFETCH),
    ("without-gossip", None, NO_PEERS),
    ("without-mingle", None, NO_PEERS),
    ("without-heartbeat", None, NO_PEERS),
    ("heartbeat-interval=", None, NO_PEERS),
    ("statedb=", Some('S'), NO_FILE),
    ("schedule=", Some('s'), NO_FILE),
    ("schedule-filename=", None, NO_FILE),
    ("task-events", Some('E'), NO_EVENTS),
    ("events", None, NO_EVENTS),
    ("no-color", Some('C'), "the output has no colors"),
    ("quiet", Some('q'), "there is no banner"),
];

const REFUSED: &[Flag] = &[
    ("autoscale=", None, "Give -c, and scale the number of workers by their pool's demand"),
    ("time-limit=", None, "Set task_time_limit, which applies on all workers"),
    ("soft-time-limit=", None, "Set task_soft_time_limit, which applies on all workers"),
    ("scheduler=", None, "Run `celery beat --scheduler` as its own process"),
    ("pool-start-method=", None, "Remove it. Give --preload to fork the processes"),
    ("purge", None, "Call app.control.purge() first"),
    ("discard", None, "Call app.control.purge() first"),
    ("logfile=", None, "Redirect standard output; the cluster also keeps each task's log"),
    ("detach", Some('D'), NO_DAEMON),
    ("pidfile=", None, NO_DAEMON),
    ("uid=", None, NO_DAEMON),
    ("gid=", None, NO_DAEMON),
    ("umask=", None, NO_DAEMON),
    ("workdir=", None, "Start the worker in that directory"),
    ("executable=", None, "Give --python"),
    ("broker=", Some('b'), "Give the cluster's address with --url"),
    ("result-backend=", None, "Set result_backend in the application"),
    ("config=", None, "Set the variable CELERY_CONFIG_MODULE"),
    ("loader=", None, "Set the variable CELERY_LOADER"),
    ("skip-checks", None, "Set the variable CELERY_SKIP_CHECKS=1"),
];

/// `NEEDLESS` and `REFUSED`, which the help does not list.
#[derive(Debug)]
struct OtherFlags {
    warnings: Vec<String>,
}

impl clap::Args for OtherFlags {
    fn augment_args(command: Command) -> Command {
        command.args(NEEDLESS.iter().chain(REFUSED).map(|&(id, short, help)| {
            let action = if id.ends_with('=') { ArgAction::Append } else { ArgAction::Count };
            let arg = Arg::new(id).long(id.trim_end_matches('=')).short(short);
            arg.action(action).help(help).hide(true).requires("celery")
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for OtherFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<OtherFlags, clap::Error> {
        let is_given =
            |flag: &&Flag| matches.value_source(flag.0) == Some(ValueSource::CommandLine);
        let refusal = |flag: &Flag| format!("{} is not supported. {}.\n", name(flag), flag.2);
        let refusals: String = REFUSED.iter().filter(is_given).map(refusal).collect();
        if !refusals.is_empty() {
            return Err(clap::Error::raw(ErrorKind::UnknownArgument, refusals.trim_end()));
        }
        let warning =
            |flag: &Flag| format!("warning: {} has no effect: {}. Remove it.", name(flag), flag.2);
        Ok(OtherFlags { warnings: NEEDLESS.iter().filter(is_given).map(warning).collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn name((long, short, _): &Flag) -> String {
    let short = short.map(|short| format!(" (-{short})")).unwrap_or_default();
    format!("Celery's --{}{short}", long.trim_end_matches('='))
}
