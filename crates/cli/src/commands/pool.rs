//! `bessemer pool`: runner pools and their reservations.

use bessemer_connection::access::Access;
use bessemer_connection::exit::has_code;
use bessemer_connection::session::Session;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{
    DeletePoolRequest, GetPoolDemandRequest, GetPoolTokenRequest, GetWorkerDemandRequest,
    ListPoolsRequest, ListRunnersRequest, Pool, PutPoolRequest, RunnerState,
};
use clap::builder::NonEmptyStringValueParser;

use super::output::{or_dash, row, show, table};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum PoolCommand {
    /// List pools with their runners, slots and reservations.
    List,
    /// Print the slots that a pool could use now. Requires an operator token or its runner token.
    #[command(after_help = examples(&["pool demand gpu", "pool demand default --workers"]))]
    Demand {
        /// Pool name.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Print the demand for the project's workers instead, which needs only a project token.
        #[arg(long)]
        workers: bool,
    },
    /// Replace a pool's settings; those not given are removed, except --project-only. Requires an
    /// operator token.
    #[command(after_help = examples(&["pool set gpu --reserve shop=2 --memory-mib 4096"]))]
    Set {
        /// Pool name.
        name: String,
        /// Slots reserved for a project, by id or name, on runners that serve only this pool.
        /// Repeatable.
        #[arg(long, value_name = "PROJECT=SLOTS", value_parser = reserved)]
        reserve: Vec<(String, u32)>,
        /// Target start latency in milliseconds. Tasks that start later are counted and logged.
        #[arg(long, value_name = "MS", value_parser = whole_number)]
        start_within_ms: Option<u64>,
        /// Memory limit per task in MiB. Default: the runner's task_memory_bytes_max.
        #[arg(long, value_name = "MIB")]
        memory_mib: Option<u32>,
        /// Disk limit per task in MiB. Default: the runner's task_disk_bytes_max.
        #[arg(long, value_name = "MIB")]
        disk_mib: Option<u32>,
        /// Run only the tasks of this project, by id or name. Lasts until --all-projects.
        #[arg(long, value_name = "PROJECT", value_parser = NonEmptyStringValueParser::new())]
        project_only: Option<String>,
        /// Lift the restriction of --project-only.
        #[arg(long, conflicts_with = "project_only")]
        all_projects: bool,
    },
    /// Remove a pool's settings. Its runners and tasks continue. Requires an operator token.
    Unset {
        /// Pool name.
        name: String,
    },
    /// Print a token with which `bessemer runner` serves only this pool. Requires an operator token.
    #[command(after_help = examples(&["pool token gpu > runner.token"]))]
    Token {
        /// Pool name.
        name: String,
    },
}

fn reserved(text: &str) -> Result<(String, u32), String> {
    let (project, slots) = text.rsplit_once('=').ok_or("expected PROJECT=SLOTS")?;
    let slots = slots.parse().map_err(|error| format!("invalid slot count {slots:?}: {error}"))?;
    Ok((project.to_owned(), slots))
}

pub async fn run(command: PoolCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json) = (access.target()?, access.json);
    match command {
        PoolCommand::List => {
            let mut session = target.session_with(&target.token()?);
            let all = session.call(ListPoolsRequest::default()).await?;
            show(json, &all, list(&all.pools));
        }
        PoolCommand::Demand { name: pool, workers: true } => {
            let request = GetWorkerDemandRequest { pool, ..Default::default() };
            let demand = target.session()?.call(request).await?;
            show(json, &demand, demand.demand_slots.to_string());
        }
        PoolCommand::Demand { name: pool, workers: false } => {
            let request = GetPoolDemandRequest { pool, stale: false };
            let demand = target.admin_session()?.call(request).await?;
            show(json, &demand, demand.demand_slots.to_string());
        }
        PoolCommand::Set {
            name: pool,
            reserve,
            start_within_ms,
            memory_mib,
            disk_mib,
            project_only,
            all_projects,
        } => {
            let (mut session, reserved) = (target.admin_session()?, reserve.into_iter().collect());
            let project_only = match project_only {
                Some(typed) => {
                    warn_of_shared_runners(&mut session, &pool).await?;
                    session.project_ids(&[&typed]).await?.pop()
                }
                None => all_projects.then(String::new),
            };
            let request = PutPoolRequest {
                pool,
                reserved,
                start_within_ms,
                memory_mib,
                disk_mib,
                project_only,
            };
            let done = match session.call(request.clone()).await {
                Err(error) if has_code(&error, "ProjectMissing") => {
                    let typed: Vec<&str> = request.reserved.keys().map(String::as_str).collect();
                    let ids = session.project_ids(&typed).await?;
                    let reserved = ids.into_iter().zip(request.reserved.into_values()).collect();
                    session.call(PutPoolRequest { reserved, ..request }).await?
                }
                done => done?,
            };
            show(json, &done, "set");
        }
        PoolCommand::Unset { name: pool } => {
            let mut session = target.admin_session()?;
            target.confirm(&format!(
                "Remove the settings, reservations and restriction of pool {pool:?}"
            ))?;
            show(json, &session.call(DeletePoolRequest { pool }).await?, "forgotten");
        }
        PoolCommand::Token { name: pool } => {
            let found = target.admin_session()?.call(GetPoolTokenRequest { pool }).await?;
            show(json, &found, &found.token);
        }
    }
    Ok(())
}

async fn warn_of_shared_runners(session: &mut Session, pool: &str) -> anyhow::Result<()> {
    for runner in session.call(ListRunnersRequest::default()).await?.runners {
        let is_shared = runner.pools.len() > 1 && runner.pools.iter().any(|own| own == pool);
        if is_shared && runner.state() != RunnerState::Lost {
            eprintln!(
                "warning: runner {:?} also serves other pools, through which it can still run \
                 other projects' tasks",
                runner.name
            );
        }
    }
    Ok(())
}

fn list(pools: &[Pool]) -> String {
    let rows = pools.iter().map(|pool| {
        let Pool { name, runners, slots, used, waiting, punctual, late, .. } = pool;
        let reserved = pool.reserved.iter().map(|(project, slots)| format!("{project}={slots}"));
        let (reserved, within) =
            (reserved.collect::<Vec<_>>().join(" "), or_dash(pool.start_within_ms));
        let [memory, disk] = [pool.memory_mib, pool.disk_mib].map(or_dash);
        let (demand, only) = (pool.demand_slots, or_dash(pool.project_only.as_ref()));
        row![
            name, runners, slots, used, waiting, reserved, within, punctual, late, memory, disk,
            demand, only
        ]
    });
    let columns = [
        "name",
        "runners",
        "slots",
        "used",
        "waiting",
        "reserved",
        "start_within_ms",
        "punctual",
        "late",
        "memory_mib",
        "disk_mib",
        "demand_slots",
        "project_only",
    ];
    table(columns, rows)
}
