//! `bessemer deploy`: makes a project match an application's manifest.
//!
//! Its flags and output are here. Crate `deploy` reads the manifest, plans and writes.

mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_connection::access::{Access, Target};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, escaped_json, warn};
use bessemer_deploy::app::{App, Id, Kind, Spec};
use bessemer_deploy::apply::{self, Applier};
use bessemer_deploy::document::Node;
use bessemer_deploy::live::Live;
use bessemer_deploy::lock::Lock;
use bessemer_deploy::manifest::{MANIFEST, directory, read_manifest};
use bessemer_deploy::notifications::NotificationPlan;
use bessemer_deploy::origin::git_commit;
use bessemer_deploy::ownership::take_over_from_workers;
use bessemer_deploy::plan::{Change, Options, Plan, Step};
use bessemer_deploy::unfinished::{Undeclared, Unfinished};
use bessemer_deploy::{build, codes, keys};
use bessemer_wire_core::v1::RevisionPolicy;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::backlog::{self, Backlog};
use super::output::print;
use crate::cli::examples;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = examples(&[
    "deploy --dry-run",
    "deploy --env prod --context prod --prune",
    "deploy --watch",
]))]
pub struct DeployArgs {
    /// The manifest, or the directory that has it.
    #[arg(short, long, value_name = "PATH", default_value = MANIFEST)]
    file: PathBuf,
    /// Apply the overrides of this environment of the manifest.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    env: Option<String>,
    /// Validate and print the changes, but make none.
    #[arg(long)]
    dry_run: bool,
    /// Delete what earlier deploys of the application created and the manifest no longer has.
    #[arg(long)]
    prune: bool,
    /// With --prune, also delete queues and subscribers that have messages, functions that
    /// have suspended jobs or are used from outside the application, and destinations of
    /// unfinished groups and tasks.
    #[arg(long, requires = "prune")]
    force: bool,
    /// Take over resources of the manifest that exist already and belong to no application.
    #[arg(long)]
    adopt: bool,
    /// Also replace, or with --prune delete, functions that `bessemer worker` has registered.
    #[arg(long)]
    take_over: bool,
    /// Allow another environment than that of the application's previous deploy in this project.
    #[arg(long)]
    switch_env: bool,
    /// Move the application's waiting and delayed tasks to the newest revisions.
    #[arg(long)]
    move_waiting: bool,
    /// Seconds to wait for another deploy of the application. 0 fails at once.
    #[arg(long, value_name = "SECS", default_value_t = 15)]
    lock_wait_secs: u64,
    /// Deploy again whenever a file changes, and print the logs of the application's tasks.
    #[arg(long, conflicts_with_all = ["dry_run", "force"])]
    watch: bool,
    /// Print the JSON Schema of the manifest, and deploy nothing.
    #[arg(long)]
    schema: bool,
    #[command(flatten)]
    access: Access,
}

impl DeployArgs {
    pub fn manifest_path(&self) -> PathBuf {
        if self.file.is_dir() { self.file.join(MANIFEST) } else { self.file.clone() }
    }

    fn environment(&self) -> &str {
        self.env.as_deref().unwrap_or_default()
    }

    fn options(&self) -> Options {
        let DeployArgs { prune, force, adopt, take_over, switch_env, .. } = *self;
        Options { prune, force, adopt, take_over, switch_env }
    }

    fn manifest(&self) -> anyhow::Result<Node> {
        read_manifest(&self.manifest_path(), self.environment())
    }
}

pub struct Deployed {
    /// The application's functions.
    pub codes: Vec<String>,
}

pub async fn run(args: &DeployArgs) -> anyhow::Result<()> {
    if args.schema {
        print(format!("{:#}", keys::json_schema()));
        Ok(())
    } else if args.watch {
        watch::run(args, &args.access).await
    } else {
        once(args, &args.access).await.map(drop)
    }
}

/// What the application's zips are built from. Reads only the manifest.
pub fn sources(args: &DeployArgs) -> anyhow::Result<Vec<build::Source>> {
    Ok(codes::sources(&args.manifest()?, &args.manifest_path()))
}

/// Deploys, and prints what changed.
pub async fn once(args: &DeployArgs, access: &Access) -> anyhow::Result<Deployed> {
    let (manifest, target) = (args.manifest()?, access.target()?);
    let mut session = target.session()?;
    let app = App::build(&manifest, &args.manifest_path(), args.environment())?;
    let mut live = Live::read(&mut session, &app, args.prune).await?;
    if args.take_over {
        take_over_from_workers(&app, &mut live);
    }
    let mut moved = 0;
    let mut plan = Plan::new(&app, &live, args.options())?;
    let notifications = NotificationPlan::read(&mut session, &manifest, args.prune).await?;
    for name in notifications.names("delete").filter(|_| !args.dry_run) {
        target.confirm(&format!("Delete notification {name}"))?;
    }
    let show = |step: &Step| {
        if !access.json {
            print(escaped(&step.line()));
        }
    };
    if args.dry_run {
        plan.steps.iter().for_each(show);
    } else if !plan.is_empty() {
        let wait = Duration::from_secs(args.lock_wait_secs);
        let lock = Lock::take(session.clone(), &app, wait).await?;
        let result = tokio::select! {
            result = with_lock(args, &target, session, lock.clone(), &app, show) => result,
            error = lock.clone().lost() => Err(error),
        };
        lock.release().await;
        (plan, moved) = result?;
    }
    for step in &notifications.steps {
        if !args.dry_run {
            step.apply(&mut target.session()?).await?;
        }
        if !access.json {
            print(step.line());
        }
    }
    let codes: Vec<String> = app.names(Kind::Code).cloned().collect();
    let (session, move_waiting) = (&mut target.session()?, args.move_waiting);
    let backlog = match args.dry_run {
        true => backlog::predict(session, &codes, move_waiting, &new_revisions(&plan)).await?,
        false => backlog::settle(session, &codes, move_waiting, moved).await?,
    };
    // The deploy has succeeded, even if its token may not read tasks.
    let _ = warn_of_unfinished_jobs(session, &app, &plan).await;
    summarize(&app, &plan, &notifications, backlog, args.dry_run, access.json);
    Ok(Deployed { codes })
}

async fn warn_of_unfinished_jobs(
    session: &mut Session,
    app: &App,
    plan: &Plan,
) -> anyhow::Result<()> {
    let unfinished = Unfinished::read(session).await?;
    for undeclared @ Undeclared { code, .. } in unfinished.undeclared(session, app).await? {
        // Workers may register further functions of the application.
        let is_deployed = code.settings.as_ref().is_some_and(|settings| !settings.on_workers);
        if is_deployed && plan.kept.contains(&Kind::Code.named(&code.name)) {
            warn(&escaped(&undeclared.warning()));
        }
    }
    unfinished.unfit(session, app).await?.iter().for_each(|warning| warn(&escaped(warning)));
    Ok(())
}

/// The existing functions that get a revision, and whether their waiting tasks follow it.
fn new_revisions(plan: &Plan) -> BTreeMap<&str, bool> {
    let mut all = BTreeMap::new();
    for step in &plan.steps {
        if let Change::Update { old: Spec::Code(old), new: Spec::Code(new) } = &step.change
            && apply::creates_revision(old, new)
        {
            let mut both = old.settings.iter().chain(&new.settings);
            let follow = both.any(|it| it.revision_policy() == RevisionPolicy::Latest);
            all.insert(step.id.name.as_str(), follow);
        }
    }
    all
}

/// Plans again, since another deploy may have run meanwhile, and applies that plan. Also returns
/// the number of tasks that were moved.
async fn with_lock(
    args: &DeployArgs,
    target: &Target,
    mut session: Session,
    mut lock: Lock,
    app: &App,
    show: impl Fn(&Step),
) -> anyhow::Result<(Plan, u64)> {
    let mut live = Live::read(&mut session, app, args.prune).await?;
    let taken = args.take_over.then(|| take_over_from_workers(app, &mut live));
    let plan = Plan::new(app, &live, args.options())?;
    let deleted: Vec<String> = plan.ids("delete").map(Id::to_string).collect();
    if !deleted.is_empty() {
        target.confirm(&escaped(&format!("Delete {}", deleted.join(", "))))?;
    }
    for (former, ids) in taken.into_iter().flatten() {
        lock.take_over(former, &ids).await?;
    }
    let git_commit = git_commit(directory(&args.manifest_path())).unwrap_or_default();
    let mut applier = Applier::new(session, lock, app, git_commit);
    (applier.force, applier.move_waiting) = (args.force, args.move_waiting);
    let moved = applier.run(&plan, show).await?;
    Ok((plan, moved))
}

fn summarize(
    app: &App,
    plan: &Plan,
    notifications: &NotificationPlan,
    backlog: Backlog,
    dry_run: bool,
    json: bool,
) {
    plan.warnings.iter().for_each(|warning| warn(&escaped(warning)));
    let (name, unchanged) = (&app.name, plan.unchanged + notifications.unchanged);
    if json {
        let entry = |id: &Id| json!({"kind": id.kind.word(), "name": id.name});
        let changes = plan.steps.iter().map(|step| {
            let mut change = entry(&step.id);
            (change["action"], change["details"]) = (step.action().into(), json!(step.details));
            change
        });
        let changes = changes.chain(notifications.steps.iter().map(|step| step.to_json()));
        let kept = notifications.kept.iter().map(|it| json!({"kind": "notification", "name": it}));
        let summary = json!({
            "application": name,
            "environment": app.environment,
            "dry_run": dry_run,
            "changes": Vec::from_iter(changes),
            "kept": Vec::from_iter(plan.kept.iter().map(entry).chain(kept)),
            "unchanged": unchanged,
            "moved": backlog.moved,
            "waiting_on_older_revisions": backlog.waiting,
        });
        return print(escaped_json(&summary.to_string()));
    }
    let kept = notifications.kept.iter().map(|name| format!("notification {name}"));
    for id in plan.kept.iter().map(Id::to_string).chain(kept) {
        print(escaped(&format!("keep {id}: not in the manifest; --prune deletes it")));
    }
    let count = |action| plan.ids(action).count() + notifications.names(action).count();
    let counted = |action| match count(action) {
        count if dry_run => format!("{count} to {action}"),
        count => format!("{count} {action}d"),
    };
    let rare = ["pause", "resume"].into_iter().filter(|action| count(action) > 0);
    let counts =
        Vec::from_iter(["create", "update", "delete"].into_iter().chain(rare).map(counted));
    let start = if dry_run { "plan for" } else { "deployed" };
    print(format!("{start} {name}: {}, {unchanged} unchanged", counts.join(", ")));
}
