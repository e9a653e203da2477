//! `bessemer egress`: source addresses and destination rules of projects.
//!
//! Invariant: a change concerns a project only if `--project` is on the command line. A default
//! from the environment or a context could stop the wrong project's tasks.

mod moves;
mod rules;
mod tables;

use std::net::Ipv4Addr;
use std::time::Duration;

use bessemer_connection::access::{Access, Target};
use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{
    AssignEgressRequest, EgressChange, EgressSource, GetProjectEgressRequest, ListEgressRequest,
    ProjectEgress, ReleaseEgressRequest, VerifyEgressRequest,
};

use self::rules::RulesCommand;
use super::output::show;
use crate::cli::examples;

/// How long a node waits for runners to apply a change.
const APPLY_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Subcommand)]
pub enum EgressCommand {
    /// Assign addresses to a project or a set, or make a project use a set.
    ///
    /// From then on, the project's tasks run only in containers on a runner that holds one of its
    /// addresses, or on workers that connect through a node that holds one. Otherwise they wait.
    /// Running workers finish their tasks, and then replace their processes. If they could start no
    /// tasks afterwards, the command names them, and needs --yes.
    #[command(after_help = examples(&[
        "egress assign 203.0.113.7 203.0.113.8 --project shop",
        "egress assign 203.0.113.9 --set shared",
        "egress assign --set shared --project blog",
    ]))]
    Assign {
        /// Public IPv4 addresses, as destinations see them.
        #[arg(value_name = "ADDRESS", required_unless_present = "set")]
        addresses: Vec<Ipv4Addr>,
        /// Named set that projects can share. It gets the addresses, and --project uses it.
        #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        set: Option<String>,
        /// Stop using the project's present addresses: leave its set, and release its other
        /// addresses.
        #[arg(long)]
        replace: bool,
    },
    /// Release addresses. The tasks of a project that loses its last one wait.
    #[command(after_help = examples(&[
        "egress release 203.0.113.8",
        "egress release --all --project shop",
    ]))]
    Release {
        /// Assigned addresses. With --project, each must be that project's own.
        #[arg(value_name = "ADDRESS", required_unless_present = "all")]
        addresses: Vec<Ipv4Addr>,
        /// Release all addresses of --project, or take it out of its set. Its connections then come
        /// from the hosts' addresses.
        #[arg(long, conflicts_with = "addresses")]
        all: bool,
    },
    /// Move an address to a standby without stopping its tasks.
    ///
    /// The holder gets no more tasks of the projects that use the address, and hands it over when
    /// their running tasks have finished. `runner drain` does this for all of a runner's addresses.
    #[command(after_help = examples(&[
        "egress move 203.0.113.7",
        "egress move 203.0.113.7 --to node-2 --wait-secs 600",
        "egress move 203.0.113.7 --cancel",
    ]))]
    Move(moves::MoveArgs),
    /// List addresses with their state, holder and last verification.
    ///
    /// An operator sees the whole cluster, or one project with --project. A project token sees its
    /// project.
    #[command(after_help = examples(&["egress list", "egress list --project shop --plain"]))]
    List {
        /// Print only the selected project's addresses, one per line, whatever their state.
        #[arg(long, conflicts_with = "json")]
        plain: bool,
    },
    /// Allow or deny a project's connections by destination.
    #[command(subcommand)]
    #[command(after_help = examples(&[
        r#"egress rules set --project shop "deny 0.0.0.0/0:25""#,
        "egress rules list --project shop",
    ]))]
    Rules(RulesCommand),
    /// Ask the echo server which source address it sees from each holder.
    ///
    /// Checks all addresses, or those of --project, and the workers that use them. Exits with 0 only
    /// if each was verified to match. Requires an operator token, and egress_echo_url on the holders.
    #[command(after_help = examples(&["egress verify", "egress verify --project shop"]))]
    Verify {
        /// Seconds to wait for the holders, at most 120.
        #[arg(long, value_name = "SECS", default_value_t = 30, value_parser = whole_number)]
        wait_secs: u64,
    },
}

pub async fn run(command: EgressCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json, project) = (access.target()?, access.json, typed_project(access)?);
    match command {
        EgressCommand::Assign { addresses, set, replace } => {
            if set.is_none() || addresses.is_empty() || replace {
                required(project)?;
            }
            let mut session = operator_session(&target, project)?;
            if replace {
                let project = session.project();
                target.confirm(&format!("Replace the egress addresses of project {project:?}"))?;
            }
            let (addresses, set) = (texts(&addresses), set.unwrap_or_default());
            let request = AssignEgressRequest {
                addresses,
                set,
                replace,
                force: access.yes,
                ..Default::default()
            };
            let done = session.call(request.clone()).await?;
            let owner = match (project, &*request.set) {
                (Some(project), "") => format!("project {project} uses"),
                (Some(project), set) => format!("project {project} uses set {set}:"),
                (None, set) => format!("set {set} has"),
            };
            report(json, &done, Some(format!("{owner} {}", done.addresses.join(" "))));
        }
        EgressCommand::Release { addresses, all } => {
            let addresses = texts(&addresses);
            let mut result = None;
            if all {
                let project = required(project)?;
                target.confirm(&format!("Return project {project:?} to the hosts' addresses"))?;
                result = Some(format!("project {project} uses the hosts' addresses"));
            } else {
                target.confirm(&format!("Release {}", addresses.join(", ")))?;
            }
            let request = ReleaseEgressRequest { addresses, all, ..Default::default() };
            report(json, &operator_session(&target, project)?.call(request).await?, result);
        }
        EgressCommand::Move(args) => {
            moves::run(args, operator_session(&target, None)?, json).await?
        }
        EgressCommand::List { plain: true } => plain(&of_project(&target).await?),
        EgressCommand::List { plain: false } => list(&target, project, json).await?,
        EgressCommand::Rules(command) => rules::run(command, &target, project, json).await?,
        EgressCommand::Verify { wait_secs } => {
            verify(operator_session(&target, project)?, wait_secs, json).await?;
        }
    }
    Ok(())
}

/// The value of `--project`, unless it comes from the environment.
fn typed_project(access: &Access) -> anyhow::Result<Option<&str>> {
    let is_flag = |word: &str| word == "--project" || word.starts_with("--project=");
    let is_typed = std::env::args_os().any(|word| word.to_str().is_some_and(is_flag));
    match access.project.as_deref().map(str::trim).filter(|_| is_typed) {
        // An unset shell variable must not turn a command for one project into another command.
        Some("") => Err(ended(Exit::Usage, "--project is empty; give a project's id or name")),
        project => Ok(project),
    }
}

fn required(project: Option<&str>) -> anyhow::Result<&str> {
    let why = "this change needs --project on the command line; BESSEMER_PROJECT and the context's \
               project do not apply to egress changes";
    project.ok_or_else(|| ended(Exit::Usage, why))
}

fn operator_session(target: &Target, project: Option<&str>) -> anyhow::Result<Session> {
    let mut session = target.admin_session()?;
    session.wait_longer(APPLY_WAIT);
    Ok(match project {
        Some(project) => session.in_project(project),
        None => session.in_project_with_id(""),
    })
}

/// Of the selected project, with the admin token if there is one: it can read any project.
async fn of_project(target: &Target) -> anyhow::Result<ProjectEgress> {
    let project = target.session()?.project().to_owned();
    target.admin_session()?.in_project(&project).call(GetProjectEgressRequest::default()).await
}

fn texts(addresses: &[Ipv4Addr]) -> Vec<String> {
    addresses.iter().map(Ipv4Addr::to_string).collect()
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("warning: {}", escaped(warning));
    }
}

/// Prints what was released and `result`, and warnings on standard error.
fn report(json: bool, done: &EgressChange, result: Option<String>) {
    let released =
        (!done.released.is_empty()).then(|| format!("released {}", done.released.join(" ")));
    let restarting = (!done.restarting_workers.is_empty()).then(|| {
        let names = done.restarting_workers.join(", ");
        format!(
            "these workers finish their running tasks, and then replace their processes: {names}"
        )
    });
    let lines = released.iter().chain(&result).chain(&restarting);
    let lines: Vec<String> = lines.map(|line| escaped(line)).collect();
    show(json, done, lines.join("\n"));
    warn(&done.warnings);
    if !done.pending_runners.is_empty() {
        eprintln!(
            "warning: these runners have not applied the change yet, so their tasks may still follow \
             the previous settings: {}",
            escaped(&done.pending_runners.join(", "))
        );
    }
}

fn plain(found: &ProjectEgress) {
    let lines: Vec<String> = found.addresses.iter().map(|one| escaped(&one.address)).collect();
    show(false, found, lines.join("\n"));
    if found.source() == EgressSource::Host {
        eprintln!("the project has no egress address; it connects from the hosts' addresses");
    } else if lines.is_empty() {
        eprintln!("the project has no egress address; its tasks wait");
    }
}

async fn list(target: &Target, project: Option<&str>, json: bool) -> anyhow::Result<()> {
    if project.is_none() {
        match target.admin_session()?.call(ListEgressRequest::default()).await {
            Err(error) if has_code(&error, "Forbidden") => {}
            found => {
                let found = found?;
                show(json, &found, tables::cluster(&found));
                warn(&found.warnings);
                return Ok(());
            }
        }
    }
    let found = of_project(target).await?;
    show(json, &found, tables::project(&found));
    Ok(())
}

async fn verify(mut session: Session, wait_secs: u64, json: bool) -> anyhow::Result<()> {
    session.wait_longer(Duration::from_secs(wait_secs));
    let request = VerifyEgressRequest { wait_ms: super::ms(Some(wait_secs)), ..Default::default() };
    let found = session.call(request).await?;
    show(json, &found, tables::checks(&found.checks));
    let why = match found.checks.is_empty() {
        _ if found.verified => return Ok(()),
        true => "there is no egress address to verify; assign one with `bessemer egress assign`",
        false => "not every address and worker was verified to match",
    };
    Err(ended(Exit::Failure, why))
}
