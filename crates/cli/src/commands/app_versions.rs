//! `bessemer app versions`, `app pause-version` and `app resume-version`.

use anyhow::Context;
use bessemer_connection::exit::{Exit, ended, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, escaped_json, warn};
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::v1::{
    ListTasksRequest, ListWorkersRequest, PauseWorkerVersionRequest, ResumeWorkerVersionRequest,
    TaskState, WorkerVersion,
};

use super::output::{dash_if_empty, moment, print, row, show, table};
use super::task::{RetryFailed, retry_failed};

#[derive(Debug, clap::Args)]
pub struct Version {
    /// Name of the version, as `app versions` shows it.
    #[arg(id = "name", value_name = "VERSION")]
    name: String,
    /// Name of the application. Default: the only one that has this version.
    #[arg(long, value_name = "NAME")]
    app: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct PauseArgs {
    #[command(flatten)]
    version: Version,
    /// Then retry the tasks that have failed on this version, so that other workers run them.
    #[arg(long)]
    retry_failed: bool,
}

impl Version {
    /// The names of the application and the version.
    async fn resolve(self, session: &mut Session) -> anyhow::Result<(String, String)> {
        let Version { name, app } = self;
        if let Some(app) = app {
            return Ok((app, name));
        }
        let all = session.call(ListWorkersRequest::default()).await;
        let all = all.context("cannot find the version's application; give --app")?.versions;
        let having = all.into_iter().filter(|one| one.version == name).map(|one| one.application);
        match &Vec::from_iter(having)[..] {
            [only] => Ok((only.clone(), name)),
            [] => {
                let why =
                    format!("no worker has run version {name:?}; see `bessemer app versions`");
                Err(ended(Exit::NotFound, why))
            }
            names => {
                let why = format!("{} have a version {name}; give --app", names.join(" and "));
                Err(ended(Exit::Usage, why))
            }
        }
    }
}

pub async fn list(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let mut all = session.call(ListWorkersRequest::default()).await?;
    (all.workers, all.pools) = Default::default();
    let rows = all.versions.iter().map(|one| {
        let state = match (one.paused, one.workers) {
            (true, _) => "paused",
            (false, 0) => "stopped",
            (false, _) => "running",
        };
        let WorkerVersion { application, version, workers, tasks_completed, tasks_failed, .. } =
            one;
        let dirty = if one.git_commit.ends_with("-dirty") { "-dirty" } else { "" };
        let (started, commit) =
            (moment(Some(one.started_at_ms)), format!("{:.12}{dirty}", one.git_commit));
        let commit = dash_if_empty(&commit);
        row![application, version, state, workers, tasks_completed, tasks_failed, started, commit]
    });
    let columns =
        ["application", "version", "state", "workers", "completed", "failed", "started", "commit"];
    show(json, &all, table(columns, rows));
    Ok(())
}

pub async fn pause(session: &mut Session, args: PauseArgs, json: bool) -> anyhow::Result<()> {
    let (application, version) = args.version.resolve(session).await?;
    let request = PauseWorkerVersionRequest { application, version, ..Default::default() };
    let paused = session.call(request).await?;
    if !json {
        print(summary("paused", &paused));
    }
    warn_if_unserved(&paused);
    let mut object = serde_json::to_value(Json::new(&paused, Side::Response))?;
    if args.retry_failed {
        let WorkerVersion { application, version, .. } = paused;
        let filters = ListTasksRequest { application, version, ..Default::default() };
        // Before the retries, so that a task which ends between the two requests is in one of them.
        let states = vec![TaskState::Preparing.into(), TaskState::Running.into()];
        let running =
            session.call(ListTasksRequest { states, per_page: 1, ..filters.clone() }).await;
        let options = RetryFailed { with_parents: true, dry_run: false };
        let retried = retry_failed(session, filters, |_| true, options).await;
        let count = retried.map_err(|error| match is_unavailable(&error) {
            true => error.context("cannot retry all failed tasks; run the command again"),
            false => error.context("the version is paused, but its failed tasks cannot be retried"),
        })?;
        if running.is_ok_and(|found| !found.tasks.is_empty()) {
            warn(
                "tasks are still running on this version; run the command again after they have ended",
            );
        }
        object["retried"] = count.into();
        if !json {
            print(format!("retried {}", counted(count, "task")));
        }
    }
    if json {
        print(escaped_json(&object.to_string()));
    }
    Ok(())
}

pub async fn resume(session: &mut Session, version: Version, json: bool) -> anyhow::Result<()> {
    let (application, version) = version.resolve(session).await?;
    let request = ResumeWorkerVersionRequest { application, version, ..Default::default() };
    let resumed = session.call(request).await?;
    show(json, &resumed, summary("resumed", &resumed));
    Ok(())
}

fn summary(verb: &str, found: &WorkerVersion) -> String {
    let workers = counted(found.workers.into(), "worker");
    format!("{verb} version {} of {}, which has {workers}", found.version, found.application)
}

fn warn_if_unserved(paused: &WorkerVersion) {
    let (count, named) = (paused.exclusive_function_count as usize, &paused.exclusive_functions);
    let functions = match count.saturating_sub(named.len()) {
        _ if count == 0 => return,
        0 => named.join(", "),
        _ if named.is_empty() => counted(count as u64, "function"),
        more => format!("{} and {more} more", named.join(", ")),
    };
    warn(&escaped(&format!(
        "no other worker is left for {functions}. Tasks wait until you start workers of another \
         version, or run `bessemer app resume-version {} --app {}`",
        paused.version, paused.application
    )));
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
