//! `bessemer limit`: limits that several functions share.

use bessemer_connection::access::Access;
use bessemer_deploy::limits::settings;
use bessemer_wire_core::v1::{
    DeleteLimitRequest, GetLimitRequest, Limit, LimitSettings, ListLimitsRequest, SetLimitRequest,
};

use super::code_limits::{StartFlags, concurrency, starts_table};
use super::key_settings::{self, KeyArgs, Scope};
use super::output::{moment, or_dash, row, show, table};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum LimitCommand {
    /// Create a shared limit, or change some of its settings. The next deploy that declares the
    /// limit sets them again.
    #[command(after_help = examples(&["limit set stripe --rate 100/s --key-concurrency 2"]))]
    Set {
        /// Name of the limit.
        name: String,
        /// Maximum number of tasks that run at once, or `none`. Default: unchanged.
        #[arg(long, value_name = "N", value_parser = concurrency)]
        max_concurrency: Option<u32>,
        #[command(flatten)]
        flags: StartFlags,
    },
    /// List the project's shared limits, with their running and waiting tasks.
    List,
    /// Show a shared limit and the functions that use it.
    #[command(after_help = examples(&["limit show stripe"]))]
    Show(Named),
    /// Start no more tasks under a shared limit. Running tasks continue.
    #[command(after_help = examples(&["limit pause stripe"]))]
    Pause(Named),
    /// Let tasks start under a shared limit again. This also ends a pause that a task asked for.
    #[command(after_help = examples(&["limit resume stripe"]))]
    Resume(Named),
    /// Give one key its own settings under a shared limit, or list the keys that have some.
    #[command(after_help = examples(&["limit key stripe acme --concurrency 20", "limit key stripe globex --pause", "limit key stripe"]))]
    Key {
        /// Name of the limit.
        name: String,
        #[command(flatten)]
        args: KeyArgs,
    },
    /// Delete a shared limit that no function uses, with the settings of its keys.
    #[command(after_help = examples(&["limit delete stripe"]))]
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Name of the limit.
    name: String,
}

pub async fn run(command: LimitCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json) = (access.target()?, access.json);
    let mut session = target.session()?;
    let paused = matches!(command, LimitCommand::Pause(_));
    let limit = match command {
        LimitCommand::Set { name: limit, max_concurrency, flags } => {
            let settings = Some(settings(flags.changes(max_concurrency)));
            session.call(SetLimitRequest { limit, settings, ..Default::default() }).await?
        }
        LimitCommand::Show(Named { name: limit }) => {
            session.call(GetLimitRequest { limit, ..Default::default() }).await?
        }
        LimitCommand::Pause(Named { name: limit })
        | LimitCommand::Resume(Named { name: limit }) => {
            // A mistyped name must not create a limit.
            session.call(GetLimitRequest { limit: limit.clone(), ..Default::default() }).await?;
            session
                .call(SetLimitRequest { limit, paused: Some(paused), ..Default::default() })
                .await?
        }
        LimitCommand::List => {
            let found = session.call(ListLimitsRequest::default()).await?;
            let rows = found.limits.iter().map(|it| {
                let LimitSettings { concurrency_max, rate, .. } =
                    it.settings.clone().unwrap_or_default();
                row![
                    it.name,
                    or_dash(concurrency_max),
                    or_dash(rate),
                    it.running,
                    it.waiting,
                    state(it)
                ]
            });
            let text = table(["name", "concurrency", "rate", "running", "waiting", "state"], rows);
            show(json, &found, text);
            return Ok(());
        }
        LimitCommand::Key { name, args } => {
            return key_settings::run(&mut session, Scope::Limit(name), args, json).await;
        }
        LimitCommand::Delete(Named { name: limit }) => {
            target.confirm(&format!("Delete the shared limit {limit}"))?;
            let deleted = session.call(DeleteLimitRequest { limit, ..Default::default() }).await?;
            show(json, &deleted, "deleted");
            return Ok(());
        }
    };
    let (running, waiting, functions) = (limit.running, limit.waiting, limit.functions.join(", "));
    let rows = [row![state(&limit), running, waiting, super::output::dash_if_empty(&functions)]];
    let usage = table(["state", "running", "waiting", "functions"], rows);
    let starts = starts_table(limit.settings.clone().unwrap_or_default());
    show(json, &limit, format!("{}\n\n{usage}", starts.trim_end()));
    Ok(())
}

fn state(limit: &Limit) -> String {
    match limit.backoff_until_ms {
        _ if limit.paused => "paused".to_owned(),
        until @ Some(_) => format!("paused by a task until {}", moment(until)),
        None => "active".to_owned(),
    }
}
