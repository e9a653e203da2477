//! The top-level commands that are the same in the full program and in the client-only one.

use crate::cli::{With, examples};
use crate::commands::{
    access_key, app, attention, audit, code, console, context, deploy, egress, init, limit, notify,
    pool, project, queue, registry, route, schedule, search, secret, stats, task, token,
};

#[derive(Debug, clap::Subcommand)]
pub enum ClientCommand {
    /// Write a small, working application into the current directory.
    Init(init::InitArgs),
    /// Make the project match the application's manifest, bessemer.app.toml.
    Deploy(deploy::DeployArgs),
    /// Show deployed applications and their history, or roll one back.
    #[command(after_help = examples(&["app list", "app history shop", "app rollback shop"]))]
    App(With<app::AppCommand>),
    /// Print a link that signs in to the web console.
    ///
    /// The link contains the token, so treat it as a secret.
    Console(console::ConsoleArgs),
    /// Post, reserve and acknowledge messages, and manage queues.
    #[command(after_help = examples(&[
        "queue post jobs hello",
        "queue reserve jobs",
        "queue list --all",
    ]))]
    Queue(With<queue::QueueCommand>),
    /// List, limit and pause functions, and upload code packages.
    #[command(after_help = examples(&["code upload resize resize.py", "code list"]))]
    Code(With<code::CodeCommand>),
    /// Submit tasks, and show their state and logs.
    #[command(after_help = examples(&[
        "task submit resize photo.jpg --wait",
        "task list --state error",
    ]))]
    Task(With<task::TaskCommand>),
    /// Run tasks on a cron schedule, at an interval, or at a given time.
    #[command(after_help = examples(&["schedule create report --cron @daily", "schedule list"]))]
    Schedule(With<schedule::ScheduleCommand>),
    /// Serve HTTP requests with a function or a queue.
    #[command(after_help = examples(&["route add GET /report --function report", "route list"]))]
    Route(With<route::RouteCommand>),
    /// Show the backlog of a project and its recent throughput.
    Stats(stats::StatsArgs),
    /// Show the tasks of a project and their run time, by day and function.
    Usage(stats::UsageArgs),
    /// List a project's problems: failures, old backlogs, dead letters and quotas.
    Attention(attention::AttentionArgs),
    /// Post to Slack or a webhook when something needs attention, and when it clears.
    #[command(after_help = examples(&[
        "notify add oncall --url-env SLACK_WEBHOOK_URL --format slack",
        "notify test oncall",
    ]))]
    Notify(With<notify::NotifyCommand>),
    /// Find an id, a name or text in a project's queues, messages, tasks and schedules.
    Search(search::SearchArgs),
    /// Manage projects and their quotas. Requires an operator token.
    #[command(after_help = examples(&["project create shop", "project quota shop"]))]
    Project(With<project::ProjectCommand>),
    /// List runner pools, and set their reservations and limits.
    #[command(after_help = examples(&["pool list", "pool set gpu --reserve shop=2"]))]
    Pool(With<pool::PoolCommand>),
    /// Give projects fixed source addresses, and limit where they can connect.
    ///
    /// Changes require an operator token. They apply to a project only if --project is on the
    /// command line: BESSEMER_PROJECT and the context's project do not count.
    #[command(after_help = examples(&[
        "egress assign 203.0.113.7 203.0.113.8 --project shop",
        "egress list",
        "egress verify",
    ]))]
    Egress(With<egress::EgressCommand>),
    /// Manage a project's credentials for container image registries.
    #[command(after_help = examples(&["registry login docker.io -u deploy"]))]
    Registry(With<registry::RegistryCommand>),
    /// Manage rate and concurrency limits that several functions share.
    #[command(after_help = examples(&["limit set stripe --rate 100/s", "limit key stripe acme --concurrency 20"]))]
    Limit(With<limit::LimitCommand>),
    /// Store passwords and keys for tasks, encrypted and write-only.
    #[command(after_help = examples(&["secret set DB_PASSWORD < password.txt", "secret list"]))]
    Secret(With<secret::SecretCommand>),
    /// Create, list and revoke the tokens of a project or of operators.
    #[command(after_help = examples(&["token create --allow post:orders", "token list"]))]
    Token(With<token::TokenCommand>),
    /// Create, list and revoke the access keys with which SQS clients sign requests.
    #[command(after_help = examples(&["access-key create --name celery", "access-key list"]))]
    AccessKey(With<access_key::AccessKeyCommand>),
    /// Show who changed what, and when.
    #[command(after_help = examples(&["audit list"]))]
    Audit(With<audit::AuditCommand>),
    /// Save and select connection settings for clusters.
    #[command(after_help = examples(&[
        "context create prod --url http://mq:8080 --project shop --token-file shop.token",
        "context use prod",
    ]))]
    Context(context::ContextArgs),
}

impl ClientCommand {
    pub fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Init(args) => init::run(&args),
            Self::Console(args) => block_on(console::run(&args)),
            Self::Queue(with) => block_on(queue::run(with.command, &with.access)),
            Self::Code(with) => block_on(code::run(with.command, &with.access)),
            Self::Task(with) => block_on(task::run(with.command, &with.access)),
            Self::Schedule(with) => block_on(schedule::run(with.command, &with.access)),
            Self::Route(with) => block_on(route::run(with.command, &with.access)),
            Self::Deploy(args) => block_on(deploy::run(&args)),
            Self::App(with) => block_on(app::run(with.command, &with.access)),
            Self::Stats(args) => block_on(stats::project(&args)),
            Self::Usage(args) => block_on(stats::usage(&args)),
            Self::Attention(args) => block_on(attention::run(args)),
            Self::Notify(with) => block_on(notify::run(with.command, &with.access)),
            Self::Search(args) => block_on(search::run(args)),
            Self::Project(with) => block_on(project::run(with.command, &with.access)),
            Self::Pool(with) => block_on(pool::run(with.command, &with.access)),
            Self::Egress(with) => block_on(egress::run(with.command, &with.access)),
            Self::Registry(with) => block_on(registry::run(with.command, &with.access)),
            Self::Limit(with) => block_on(limit::run(with.command, &with.access)),
            Self::Secret(with) => block_on(secret::run(with.command, &with.access)),
            Self::Token(with) => block_on(token::run(with.command, &with.access)),
            Self::AccessKey(with) => block_on(access_key::run(with.command, &with.access)),
            Self::Audit(with) => block_on(audit::run(with.command, &with.access)),
            Self::Context(args) => context::run(args),
        }
    }
}

/// Runs a client command on a runtime of one thread.
pub fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
