//! `bessemer task reference`: reads, awaits, cancels and deletes references.

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{CancelReferenceRequest, DeleteReferenceRequest, GetReferenceRequest};
use clap::builder::NonEmptyStringValueParser;

use crate::cli::examples;
use crate::commands::ms;
use crate::commands::output::{show, show_all};

#[derive(Debug, clap::Subcommand)]
pub enum ReferenceCommand {
    /// Show a reference with its value, its newest task and that task's result.
    #[command(after_help = examples(&["task reference get order-7 --wait"]))]
    Get {
        #[command(flatten)]
        named: Named,
        /// Wait until its task has ended, its value is final, or it is cancelled. The name need
        /// not exist yet.
        #[arg(long)]
        wait: bool,
    },
    /// Cancel a reference's task, and any task that is submitted with it later.
    Cancel {
        #[command(flatten)]
        named: Named,
        /// Let a task that is running finish.
        #[arg(long)]
        keep_running: bool,
        /// Seconds for which later tasks are cancelled too, at most 366 days. Default: 86400.
        #[arg(long, value_name = "SECS", value_parser = whole_number)]
        ttl_secs: Option<u64>,
    },
    /// Forget a reference with its value, parts and cancellation. Its task is not changed.
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Name of the reference.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    reference: String,
}

pub async fn run(
    command: ReferenceCommand,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    match command {
        ReferenceCommand::Get { named: Named { reference }, wait: true } => {
            show_all(json, &session.settled(reference).await?);
        }
        ReferenceCommand::Get { named: Named { reference }, wait: false } => {
            let found =
                session.call(GetReferenceRequest { reference, ..Default::default() }).await?;
            if found.version == 0 {
                let name = escaped(&found.name);
                let why = format!("reference {name} does not exist, or has expired");
                return Err(ended(Exit::NotFound, why));
            }
            show_all(json, &found);
        }
        ReferenceCommand::Cancel { named: Named { reference }, keep_running, ttl_secs } => {
            let ttl_ms = ms(ttl_secs);
            let request =
                CancelReferenceRequest { reference, keep_running, ttl_ms, ..Default::default() };
            show(json, &session.call(request).await?, "cancelled");
        }
        ReferenceCommand::Delete(Named { reference }) => {
            let request = DeleteReferenceRequest { reference, ..Default::default() };
            show(json, &session.call(request).await?, "deleted");
        }
    }
    Ok(())
}
