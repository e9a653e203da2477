//! `bessemer code`: the code packages that tasks run.

use std::io::{self, Write};

use bessemer_connection::access::{Access, Target};
use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_connection::text::whole_number;
use bessemer_model::{Permission, work};
use bessemer_wire_core::v1::{
    self, CancelTasksRequest, CodeSettings, DeleteCodeRequest, GetCodeRequest, GetPackageRequest,
    ListCodeDependentsRequest, ListCodesRequest, ListCodesResponse, ListRevisionsRequest,
    ListRevisionsResponse, MoveWaitingTasksRequest, PauseCodeRequest, PutCodeRequest,
    ResumeCodeRequest, RollbackCodeRequest,
};

use super::backlog::Backlog;
use super::code_limits::{self, KeysArgs, LimitFlags, LimitsArgs};
use super::key_settings::{self, KeyArgs, Scope};
use super::ms;
use super::output::{dash_if_empty, or_dash, row, show, show_all, table};
use super::results::{self, Destinations, InvokeArgs};
use super::stats::{self, CodeListArgs, CodeStatsArgs};
use super::webhook::{self, WebhookArgs};
use super::what::{Packed, Previous, What};
use crate::cli::examples;

const MORE_DEPENDENTS: &str =
    "there may be more dependents: the project is large, or this token may not read them";

#[derive(Debug, clap::Subcommand)]
pub enum CodeCommand {
    /// Upload a code package as a new function, or as a new revision of one.
    ///
    /// A new revision keeps the settings that are not given, until --drop removes them.
    #[command(after_help = examples(&[
        "code upload resize resize.py lib --retries 3",
        "code upload job job.py --handler job.handler",
        "code upload report --image alpine:3 -- echo hello",
        "code upload transcode --image media:1 --cpus 2 --volume media:/data --device gpu=1",
        "code upload resize --env LEVEL=debug --drop at_most_once",
        "code upload bill bill.py --secret DB_PASSWORD --allow post:invoices",
        "code upload resize resize.py --on-success code:publish --on-failure queue:failed",
    ]))]
    Upload(Box<UploadArgs>),
    /// List all functions of the project.
    #[command(after_help = examples(&["code list --sort failures", "code list --sort run --days 7"]))]
    List(CodeListArgs),
    /// Show the settings of a function.
    Info(Named),
    /// Show how the function's tasks ended, how long they ran and waited, and what they used.
    #[command(after_help = examples(&["code stats resize --days 30"]))]
    Stats(CodeStatsArgs),
    /// Show the function's concurrency and rate limits, or change them without a new revision.
    #[command(after_help = examples(&[
        "code limits notify --key-concurrency 2 --rate 100/s",
        "code limits notify --rate none",
    ]))]
    Limits(LimitsArgs),
    /// List the function's keys with the most waiting and running tasks.
    #[command(after_help = examples(&["code keys notify --count 10"]))]
    Keys(KeysArgs),
    /// Give one key its own settings under a function's limits, or list the keys that have some.
    #[command(after_help = examples(&["code key send acme --concurrency 20", "code key send globex --pause"]))]
    Key {
        /// Name of the function.
        name: String,
        #[command(flatten)]
        args: KeyArgs,
    },
    /// List all stored revisions of a function, newest first.
    Revisions(Named),
    /// Restore the files and settings of an earlier revision, as a new revision.
    #[command(after_help = examples(&["code rollback resize --revision 3"]))]
    Rollback {
        /// Name of the function.
        name: String,
        /// Revision to restore. Default: the one before the newest.
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
        revision: Option<u32>,
        /// Also move waiting and delayed tasks to the new revision.
        #[arg(long)]
        move_waiting: bool,
    },
    /// Move the function's waiting and delayed tasks to its newest revision.
    ///
    /// They keep their ids, due times, order, pools, keys and groups. Running tasks continue, and
    /// their retries run the newest revision.
    MoveWaiting(Named),
    /// Write a function's code package to standard output as a zip file.
    #[command(after_help = examples(&["code download resize > resize.zip"]))]
    Download {
        /// Name of the function.
        name: String,
        /// Revision to download. Default: the newest.
        #[arg(long)]
        revision: Option<u32>,
    },
    /// Run a task, wait for it and its retries, and print its result.
    #[command(after_help = examples(&["code invoke resize photo.jpg > small.jpg"]))]
    Invoke(InvokeArgs),
    /// Print a URL that starts a task of the function for each POST, and can do nothing else.
    ///
    /// Each call creates a token, which `bessemer token revoke` revokes. Requires the owner role.
    #[command(after_help = examples(&["code webhook resize", "code webhook resize --expires 1y"]))]
    Webhook(WebhookArgs),
    /// Stop starting the function's tasks. Running tasks continue.
    Pause(Named),
    /// Resume starting the function's tasks.
    Resume(Named),
    /// Cancel the function's waiting tasks. Running tasks continue.
    Cancel(Named),
    /// List the routes, schedules, queues and chains that start the function.
    Dependents(Named),
    /// Delete a function, with a warning for each dependent. Existing tasks still run.
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Name of the function.
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct UploadArgs {
    /// Name of the function.
    name: String,
    #[command(flatten)]
    what: What,
    /// Maximum number of tasks that run at once. Default: no limit.
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u32>,
    #[command(flatten)]
    limits: LimitFlags,
    /// Number of automatic retries of a failed task, 0 to 100. By default, only a task that
    /// asks for a retry gets one.
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Seconds between a failure and its retry. Default: a backoff from 1 second to 10 minutes.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    retries_delay_secs: Option<u64>,
    /// Use exponential backoff with jitter: the retry delay doubles up to this many seconds.
    /// Without it, --retries-delay-secs is a fixed delay.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    retries_delay_max_secs: Option<u64>,
    /// Priority of tasks that specify none. Default: low.
    #[arg(long)]
    priority: Option<Priority>,
    /// Runner pool of tasks that specify none. Default: default.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pool: Option<String>,
    /// Timeout in seconds of tasks that specify none. Default: the project's maximum.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    timeout_secs: Option<u64>,
    /// Reuse a container for successive tasks, for higher throughput. Processes and files of the
    /// previous task are removed first.
    #[arg(long)]
    reuse: bool,
    /// Run only on runners with this CPU, x86_64 or aarch64, because the package has native code.
    #[arg(long, value_name = "CPU")]
    architecture: Option<work::Architecture>,
    /// Fail a task whose runner is lost after it may have started, instead of running it again.
    #[arg(long)]
    at_most_once: bool,
    /// Seconds that its tasks keep running after their runner has lost its lease. The cluster waits
    /// as long before it treats them as lost. Default: the time that a task has run, from 60 to
    /// 600, and 600 with --at-most-once.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    disconnect_grace_secs: Option<u64>,
    /// Submit a task of this function when a task times out, crashes, is lost, is cancelled or
    /// expires, and is not retried.
    #[arg(long, value_name = "FUNCTION")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    on_abort: Option<String>,
    /// Warm instances that each runner of the function's pool keeps ready, 0 to 100. Default: 0.
    #[arg(long, value_name = "N")]
    warm_min: Option<u32>,
    /// Tasks that one instance of a handler runs at once in one slot, 1 to 1000. Default: 1.
    #[arg(long, value_name = "N")]
    instance_concurrency: Option<u32>,
    /// Tasks with the same key that one call of a handler gets as a list, 1 to 1000.
    #[arg(long, value_name = "N")]
    batch: Option<u32>,
    /// Milliseconds that the oldest task waits for its batch to fill. Default: 1000.
    #[arg(long, value_name = "MS", value_parser = whole_number)]
    batch_wait_ms: Option<u64>,
    /// Secret that tasks get as the environment variable of the same name. Repeatable.
    #[arg(long = "secret", value_name = "NAME")]
    secrets: Vec<String>,
    /// Permission of the tasks' own tokens, such as post:results. Repeatable. You must have it
    /// yourself.
    #[arg(long, value_name = "ACTION:PATTERN", value_parser = super::token::permission)]
    allow: Vec<Permission>,
    #[command(flatten)]
    destinations: Destinations,
    /// Which revision a task runs: the newest when it starts (latest), or when it is submitted
    /// (pinned). Default: latest.
    #[arg(long, value_name = "POLICY")]
    revision: Option<RevisionPolicy>,
    /// Also move waiting and delayed tasks to the new revision.
    #[arg(long)]
    move_waiting: bool,
    /// Git commit that the revision is built from, shown by `code revisions`.
    #[arg(long, value_name = "COMMIT")]
    git_commit: Option<String>,
    /// Keep the command or handler even if it names none of the given scripts.
    #[arg(long)]
    keep_settings: bool,
    /// A setting of the newest revision to remove, such as config, allow, on_success, env.NAME or
    /// secrets.NAME. Repeatable.
    #[arg(long = "drop", value_name = "SETTING")]
    drop_settings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum RevisionPolicy {
    Pinned,
    Latest,
}

/// Tasks with a higher priority start first.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Priority {
    #[value(alias = "0")]
    Low,
    #[value(alias = "1")]
    Medium,
    #[value(alias = "2")]
    High,
}

impl Priority {
    /// As a field of a request.
    pub fn number(given: Option<Priority>) -> i32 {
        i32::from(match given {
            None => v1::Priority::Unspecified,
            Some(Priority::Low) => v1::Priority::Low,
            Some(Priority::Medium) => v1::Priority::Medium,
            Some(Priority::High) => v1::Priority::High,
        })
    }
}

pub async fn run(command: CodeCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        CodeCommand::Upload(args) => upload(&mut session, &args, json).await?,
        CodeCommand::Rollback { name: code, revision, move_waiting } => {
            let revision = revision.unwrap_or(0);
            let request =
                RollbackCodeRequest { code, revision, move_waiting, ..Default::default() };
            let new = session.call(request).await?;
            new.warnings.iter().for_each(|warning| warn(warning));
            warn_dropped(&new.dropped_settings);
            let (revision, restored) = (new.revision, new.restored_revision);
            show(json, &new, format!("revision {revision}, a copy of revision {restored}"));
            Backlog { moved: new.moved, waiting: new.waiting_on_older_revisions }.report(&new.name);
        }
        CodeCommand::MoveWaiting(Named { name: code }) => {
            let done = session.call(MoveWaitingTasksRequest { code, ..Default::default() }).await?;
            show(json, &done, format!("{} moved to revision {}", done.moved, done.revision));
        }
        CodeCommand::Invoke(args) => results::invoke(args, &mut session, json).await?,
        CodeCommand::Webhook(args) => webhook::run(args, &target, json).await?,
        CodeCommand::List(CodeListArgs { sort: None, days: None }) => {
            list(&mut session, json).await?
        }
        CodeCommand::List(args) => stats::code_list(&mut session, args, json).await?,
        CodeCommand::Info(Named { name: code }) => {
            show_all(json, &session.call(GetCodeRequest { code, ..Default::default() }).await?);
        }
        CodeCommand::Limits(args) => code_limits::limits(&mut session, args, json).await?,
        CodeCommand::Key { name, args } => {
            key_settings::run(&mut session, Scope::Code(name), args, json).await?
        }
        CodeCommand::Keys(args) => code_limits::keys(&mut session, args, json).await?,
        CodeCommand::Stats(args) => stats::code(&mut session, args, json).await?,
        CodeCommand::Revisions(Named { name }) => revisions(&mut session, &name, json).await?,
        CodeCommand::Download { name: code, revision } => {
            let request =
                GetPackageRequest { code, revision: revision.unwrap_or(0), ..Default::default() };
            let package = session.download(request).await?;
            io::copy(&mut &*package, &mut io::stdout()).and_then(|_| io::stdout().flush())?;
        }
        CodeCommand::Pause(Named { name: code }) => {
            let done = session.call(PauseCodeRequest { code, ..Default::default() }).await?;
            show(json, &done, if done.changed { "paused" } else { "paused before" });
        }
        CodeCommand::Resume(Named { name: code }) => {
            let done = session.call(ResumeCodeRequest { code, ..Default::default() }).await?;
            show(json, &done, if done.changed { "resumed" } else { "resumed before" });
        }
        CodeCommand::Cancel(Named { name: code }) => {
            target.confirm(&format!("Cancel all waiting tasks of function {code:?}"))?;
            let done = session.call(CancelTasksRequest { code, ..Default::default() }).await?;
            show(json, &done, format!("{} cancelled", done.cancelled));
        }
        CodeCommand::Dependents(Named { name: code }) => {
            let all =
                session.call(ListCodeDependentsRequest { code, ..Default::default() }).await?;
            let rows = all.dependents.iter().map(|one| row![one.kind, one.name]);
            show(json, &all, table(["kind", "name"], rows));
            if all.partial {
                warn(MORE_DEPENDENTS);
            }
        }
        CodeCommand::Delete(Named { name }) => delete(&target, &mut session, name, json).await?,
    }
    Ok(())
}

async fn delete(
    target: &Target,
    session: &mut Session,
    code: String,
    json: bool,
) -> anyhow::Result<()> {
    // Deleting must also work with a token that may not read.
    let request = ListCodeDependentsRequest { code: code.clone(), ..Default::default() };
    let listed = session.call(request).await;
    if let Ok(all) = &listed {
        for one in &all.dependents {
            warn(&format!("{} {:?} depends on function {code:?}", one.kind, one.name));
        }
        if all.partial {
            warn(MORE_DEPENDENTS);
        }
    }
    target.confirm(&format!("Delete function {code:?}"))?;
    show(json, &session.call(DeleteCodeRequest { code, ..Default::default() }).await?, "deleted");
    if let Err(error) = listed {
        warn(&format!("could not list what depended on it: {error}"));
    }
    Ok(())
}

async fn list(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let page =
            session.call(ListCodesRequest { previous, per_page, ..Default::default() }).await?;
        Ok(Page::new(page.codes, per_page, |code| code.name.clone()))
    });
    let all = ListCodesResponse { codes: all.await?.entries, next: None };
    let rows = all.codes.iter().map(|code| {
        let [file, command] = start(code.settings.as_ref());
        row![code.name, code.revision, file, command, code.paused, code.waiting, code.running]
    });
    let columns = ["name", "revision", "file_name", "command", "paused", "waiting", "running"];
    show(json, &all, table(columns, rows));
    Ok(())
}

async fn revisions(session: &mut Session, code: &str, json: bool) -> anyhow::Result<()> {
    let all = Paging::ALL.fetch(async |previous: String, per_page| {
        let (code, previous) = (code.to_owned(), previous.parse().unwrap_or(0));
        let request = ListRevisionsRequest { code, previous, per_page, ..Default::default() };
        Ok(Page::new(session.call(request).await?.revisions, per_page, |r| r.revision.to_string()))
    });
    let all = ListRevisionsResponse { revisions: all.await?.entries, next: None };
    let rows = all.revisions.iter().map(|revision| {
        let [file, command] = start(revision.settings.as_ref());
        let checksum = format!("{:.12}", dash_if_empty(&revision.package_checksum));
        let commit = dash_if_empty(&revision.git_commit);
        row![revision.revision, file, command, or_dash(revision.package_bytes), checksum, commit]
    });
    let columns = ["revision", "file_name", "command", "package_bytes", "checksum", "git_commit"];
    show(json, &all, table(columns, rows));
    Ok(())
}

/// The cells for the file or handler, and the command, that a revision runs.
fn start(settings: Option<&CodeSettings>) -> [&str; 2] {
    settings
        .map_or(["", ""], |CodeSettings { file_name, handler, command, .. }| {
            [if file_name.is_empty() { handler } else { file_name }, command]
        })
        .map(dash_if_empty)
}

async fn upload(session: &mut Session, args: &UploadArgs, json: bool) -> anyhow::Result<()> {
    let mut previous = previous(session, args).await?;
    let replaced = previous.take_if(|previous| !args.keep_settings && args.what.replaces(previous));
    let Packed { settings, package, warnings, drops_runtime } =
        args.what.pack(previous.as_ref())?;
    let is_warm = settings.implies_warm() || previous.is_some_and(|previous| previous.warm);
    if !is_warm && args.warm_min.is_some_and(|count| count > 0) {
        return Err(ended(Exit::Usage, "--warm-min requires --handler or --warm"));
    }
    if !is_warm && args.instance_concurrency.is_some() {
        return Err(ended(Exit::Usage, "--instance-concurrency requires --handler or --warm"));
    }
    let mut request = request(args, &settings, drops_runtime);
    if replaced.is_some() {
        let start = ["command", "file_name", "runtime", "handler", "warm"];
        request.drop_settings.extend(start.map(str::to_owned));
    }
    let new = session.upload(request, package).await?;
    new.warnings.iter().filter(|new| !warnings.contains(new)).for_each(|warning| warn(warning));
    let is_asked = |name: &String| {
        args.drop_settings.iter().any(|it| it == name || name.starts_with(&format!("{it}.")))
    };
    warn_dropped(&Vec::from_iter(new.dropped_settings.iter().filter(|it| !is_asked(it)).cloned()));
    show(json, &new, format!("revision {}", new.revision));
    Backlog { moved: new.moved, waiting: new.waiting_on_older_revisions }.report(&new.name);
    Ok(())
}

fn warn_dropped(settings: &[String]) {
    if !settings.is_empty() {
        let names = settings.join(", ");
        warn(&format!("dropped from the previous revision: {}", names.escape_debug()));
    }
}

/// `None` if there is no such function, or the token may not read it.
async fn previous(session: &mut Session, args: &UploadArgs) -> anyhow::Result<Option<Previous>> {
    let code = match session
        .call(GetCodeRequest { code: args.name.clone(), ..Default::default() })
        .await
    {
        Err(error) if ["CodeMissing", "Forbidden"].iter().any(|it| has_code(&error, it)) => {
            return Ok(None);
        }
        found => found?,
    };
    let CodeSettings { mut command, file_name, runtime, mut handler, warm, on_workers, .. } =
        code.settings.unwrap_or_default();
    if args.drop_settings.iter().any(|name| name == "handler" || name == "warm") || on_workers {
        handler.clear();
    }
    if args.drop_settings.iter().any(|name| name == "command") {
        command.clear();
    }
    Ok(Some(Previous { command, file_name, runtime, handler, warm }))
}

fn request(args: &UploadArgs, what: &work::CodeSettings, drops_runtime: bool) -> PutCodeRequest {
    // A request omits a zero, so a setting that is given as 0 is dropped instead.
    let reset = [
        ("runtime", drops_runtime),
        ("retries", args.retries == Some(0)),
        ("retry_delay_ms", args.retries_delay_secs == Some(0)),
        ("retry_delay_max_ms", args.retries_delay_max_secs == Some(0)),
        ("warm_min", args.warm_min == Some(0)),
    ];
    let reset = reset.iter().filter(|(_, is_reset)| *is_reset).map(|(name, _)| (*name).to_owned());
    let mounts = what.program.volumes.iter().flat_map(|volumes| &volumes.mounts);
    let settings = CodeSettings {
        image: what.program.image.to_string(),
        command: what.program.command.to_string(),
        file_name: what.program.file_name.to_string(),
        runtime: what.program.runtime.to_string(),
        config: what.program.config.to_string(),
        env: what
            .program
            .env
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        concurrency_max: args.max_concurrency,
        retries: args.retries,
        retry_delay_ms: ms(args.retries_delay_secs),
        retry_delay_max_ms: ms(args.retries_delay_max_secs).unwrap_or(0),
        priority: Priority::number(args.priority),
        reuse: args.reuse,
        stack: what.program.stack.to_string(),
        writable_root: what.program.writable_root,
        secrets: args.secrets.clone(),
        allow: super::token::texts(&args.allow),
        on_success: args.destinations.on_success(),
        on_failure: args.destinations.on_failure(),
        on_cancel: args.destinations.on_cancel(),
        aliases: Vec::new(),
        warm: what.program.warm,
        lambda_compat: what.program.lambda_compat,
        architecture: args.architecture.map(|it| it.to_string()).unwrap_or_default(),
        on_workers: false,
        at_most_once: args.at_most_once,
        disconnect_grace_ms: ms(args.disconnect_grace_secs),
        revision_policy: i32::from(match args.revision {
            None => v1::RevisionPolicy::Unspecified,
            Some(RevisionPolicy::Pinned) => v1::RevisionPolicy::Pinned,
            Some(RevisionPolicy::Latest) => v1::RevisionPolicy::Latest,
        }),
        on_abort: args.on_abort.clone().unwrap_or_default(),
        handler: what.program.handler.to_string(),
        warm_min: args.warm_min.unwrap_or(0),
        instance_concurrency: args.instance_concurrency,
        batch: args.batch,
        batch_wait_ms: args.batch_wait_ms,
        pool: args.pool.clone().unwrap_or_default(),
        timeout_ms: ms(args.timeout_secs),
        memory_mib: what.program.memory_mib,
        cpus: what.program.cpus.map(|cpus| bessemer_wire_core::cores(cpus.0)),
        disk_mib: what.program.disk_mib,
        shm_mib: what.program.shm_mib,
        devices: what.program.devices.iter().map(ToString::to_string).collect(),
        volumes: mounts.map(ToString::to_string).collect(),
    };
    PutCodeRequest {
        code: args.name.clone(),
        settings: Some(settings),
        limits: args.limits.changes(None),
        git_commit: args.git_commit.clone().unwrap_or_default(),
        keep_settings: true,
        move_waiting: args.move_waiting,
        drop_settings: args.drop_settings.iter().cloned().chain(reset).collect(),
        ..Default::default()
    }
}
