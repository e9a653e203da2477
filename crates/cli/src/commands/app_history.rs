//! `bessemer app history` and `app rollback`.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, ended, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_deploy::manifest::{MANIFEST, application_name};
use bessemer_deploy::{diff, lock, origin};
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::v1::{
    Deployment, DeploymentChange, GetCodeRequest, ListApplicationsRequest, ListDeploymentsRequest,
    ListTasksRequest, RollbackApplicationRequest, RollbackApplicationResponse,
};

use super::output::{moment, print, show};
use super::task::{RetryFailed, retry_failed};

/// Added to the request timeout, since a rollback commits one code package after another.
const ROLLBACK_TIME: Duration = Duration::from_secs(120);

#[derive(Debug, clap::Args)]
pub struct Name {
    /// Name of the application. Default: that of ./bessemer.app.toml, or the project's only one.
    name: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    name: Name,
    /// The deployment to restore, from `app history`. Default: the one before the latest deploy;
    /// after a `code upload`, the newest; after a rollback, the same one again.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    /// Print the changes, but make none.
    #[arg(long)]
    dry_run: bool,
    /// Move the waiting and delayed tasks of the restored functions to the restored code.
    #[arg(long)]
    move_waiting: bool,
    /// Retry the tasks of the restored functions that have failed since the first undone deploy.
    #[arg(long)]
    retry_failed: bool,
    /// Seconds to wait for a deploy of the application. 0 fails at once.
    #[arg(long, value_name = "SECS", default_value_t = 15)]
    lock_wait_secs: u64,
}

impl Name {
    async fn resolve(self, session: &mut Session) -> anyhow::Result<String> {
        if let Some(name) = self.name {
            return Ok(name);
        }
        if Path::new(MANIFEST).exists() {
            let name = application_name(Path::new(MANIFEST));
            return name.context("the manifest is invalid; give the application's name");
        }
        let all = session.call(ListApplicationsRequest::default()).await?.applications;
        match &Vec::from_iter(all.into_iter().map(|one| one.name))[..] {
            [] => Err(ended(Exit::NotFound, "the project has no application")),
            [only] => Ok(only.clone()),
            names => Err(ended(Exit::Usage, format!("name one of {}", names.join(", ")))),
        }
    }
}

pub async fn history(session: &mut Session, name: Name, json: bool) -> anyhow::Result<()> {
    let application = name.resolve(session).await?;
    let found = session.call(ListDeploymentsRequest { application, ..Default::default() }).await?;
    let by_hand = lines(&found.changed_by_hand);
    let mut text = Vec::from_iter(by_hand.map(|line| format!("changed by hand: {line}")));
    for entry in &found.deployments {
        text.push(escaped(&heading(entry, found.rollback_to)));
        text.extend(lines(&entry.changes).map(|line| format!("    {line}")));
        if entry.changes_omitted > 0 {
            text.push(format!("    and {} more changes", entry.changes_omitted));
        }
        let Deployment { tasks_completed, tasks_failed, .. } = entry;
        if entry.kind != "baseline" {
            text.push(format!("    tasks: {tasks_completed} completed, {tasks_failed} failed"));
        }
    }
    if text.is_empty() {
        text.push("no history; it starts with the next deploy that changes something".into());
    }
    show(json, &found, text.join("\n"));
    Ok(())
}

fn heading(entry: &Deployment, rollback_to: u64) -> String {
    let Deployment { number, kind, holder, git_commit, environment, .. } = entry;
    let who = if entry.actor_name.is_empty() { &entry.actor } else { &entry.actor_name };
    let what = match kind.as_str() {
        "baseline" => "state before the next deploy".to_owned(),
        "rollback" => format!("rollback to {} by {who} ({holder})", entry.restored),
        _ if who.is_empty() => format!("{kind} {holder}"),
        _ => format!("{kind} by {who} ({holder})"),
    };
    let dirty = if git_commit.ends_with("-dirty") { "-dirty" } else { "" };
    let notes = [
        (!entry.version.is_empty()).then(|| format!(", version {}", entry.version)),
        (!git_commit.is_empty()).then(|| format!(", commit {git_commit:.12}{dirty}")),
        (!environment.is_empty()).then(|| format!(", environment {environment}")),
        (!entry.complete).then(|| " [incomplete]".to_owned()),
        entry.paused.then(|| " [paused]".to_owned()),
        (*number == rollback_to).then(|| " [rollback target]".to_owned()),
    ];
    let notes: String = notes.into_iter().flatten().collect();
    format!("{number:<3} {}  {what}{notes}", moment(Some(entry.started_at_ms)))
}

/// One line per resource, as a deploy prints it.
fn lines(changes: &[DeploymentChange]) -> impl Iterator<Item = String> {
    changes.chunk_by(|one, next| (&one.kind, &one.name) == (&next.kind, &next.name)).map(|all| {
        let DeploymentChange { action, kind, name, .. } = &all[0];
        let settings = all.iter().filter(|change| !change.field.is_empty());
        let details = Vec::from_iter(settings.map(diff::detail)).join(", ");
        let colon = if details.is_empty() { "" } else { ": " };
        escaped(&format!("{action} {kind} {name}{colon}{details}"))
    })
}

pub async fn roll_back(target: &Target, args: RollbackArgs, json: bool) -> anyhow::Result<()> {
    let mut session = target.session()?;
    let (name, dry_run) = (args.name.resolve(&mut session).await?, args.dry_run);
    let request = RollbackApplicationRequest {
        application: name.clone(),
        to: args.to.unwrap_or(0),
        holder: origin::holder(),
        move_waiting: args.move_waiting,
        dry_run: true,
        ..Default::default()
    };
    let mut result = session.call(request.clone()).await?;
    if !dry_run {
        let (to, wait) = (result.restored, Duration::from_secs(args.lock_wait_secs));
        if !result.changes.is_empty() {
            target.confirm(&format!("Roll back {name} to deployment {to}"))?;
        }
        session.wait_longer(ROLLBACK_TIME);
        let request = RollbackApplicationRequest { to, dry_run, ..request };
        let done = lock::call_unlocked(&mut session, request, &name, wait).await;
        result = done.map_err(|error| match is_unavailable(&error) {
            true => error.context("the rollback may be incomplete; run the command again"),
            false => error,
        })?;
    }
    if !json {
        summarize(&name, &result, dry_run);
    }
    warn_if_paused(&mut session, &result.codes).await;
    let mut object = serde_json::to_value(Json::new(&result, Side::Response))?;
    if args.retry_failed {
        let since =
            ListTasksRequest { ended_from_ms: Some(result.failed_since_ms), ..Default::default() };
        let retried = retry_failed(
            &mut session,
            since,
            |task| result.codes.contains(&task.code),
            RetryFailed { with_parents: false, dry_run },
        );
        let count = retried.await.map_err(|error| match is_unavailable(&error) {
            true => error.context("cannot retry all failed tasks; run the command again"),
            false => error.context("cannot retry all failed tasks"),
        })?;
        object["retried"] = count.into();
        if !json {
            print(format!("{} {}", if dry_run { "would retry" } else { "retried" }, tasks(count)));
        }
        if result.left.iter().any(|left| left.kind == "code") {
            eprintln!(
                "functions that are left get no retries; fix them, then run `bessemer task retry \
                 --all --function NAME --ended-since WHEN`"
            );
        }
    }
    if json {
        print(escaped_json(&object.to_string()));
    }
    if result.partial {
        return Err(ended(Exit::Failure, "the rollback cannot restore every function"));
    }
    Ok(())
}

/// Skips the functions that the token cannot read.
async fn warn_if_paused(session: &mut Session, codes: &[String]) {
    for code in codes {
        let request = GetCodeRequest { code: code.clone(), ..Default::default() };
        match session.call(request).await {
            Ok(found) if found.paused => {
                let code = escaped(code);
                eprintln!("warning: {code} stays paused; run `bessemer code resume {code}`");
            }
            Err(error) if is_unavailable(&error) => return,
            _ => {}
        }
    }
}

fn summarize(name: &str, result: &RollbackApplicationResponse, dry_run: bool) {
    lines(&result.changes).for_each(print);
    for left in &result.left {
        print(escaped(&format!("leave {} {}: {}", left.kind, left.name, left.reason)));
    }
    let to = result.restored;
    print(match lines(&result.changes).count() {
        0 if result.partial => format!("{name} is unchanged"),
        0 => format!("{name} has nothing to restore from deployment {to}; --to selects another"),
        count if dry_run => format!("plan for {name}: {count} to restore from deployment {to}"),
        count => format!("rolled back {name} to deployment {to}: {count} restored"),
    });
    if result.moved > 0 {
        print(format!("{} {}", if dry_run { "would move" } else { "moved" }, tasks(result.moved)));
    }
    if result.waiting_on_older_revisions > 0 {
        let waiting = tasks(result.waiting_on_older_revisions);
        print(format!("{waiting} waiting on older revisions; add --move-waiting to move them"));
    }
}

fn tasks(count: u64) -> String {
    format!("{count} task{}", if count == 1 { "" } else { "s" })
}
