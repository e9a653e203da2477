//! `bessemer audit`: the log of administrative changes.

use bessemer_connection::access::{Access, Target};
use bessemer_connection::exit::has_code;
use bessemer_connection::pages::{Page, Paging};
use bessemer_wire_core::v1::{
    AuditRecord, ListAuditRequest, ListAuditResponse, ListProjectAuditRequest,
};

use super::output::{dash_if_empty, hint_more, moment, row, show, table};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum AuditCommand {
    /// List administrative changes, newest first. An operator sees the whole cluster, or one
    /// project with --project; an owner sees its project.
    #[command(after_help = examples(&["audit list", "audit list --all --json"]))]
    List(Paging),
}

pub async fn run(AuditCommand::List(paging): AuditCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    // A project from the environment is a default, not a filter that was asked for.
    let is_filtered =
        access.project.is_some() && access.project != std::env::var("BESSEMER_PROJECT").ok();
    let found = match is_filtered {
        true => of_project(&target, &paging).await,
        false => match of_cluster(&target, &paging).await {
            Err(error) if has_code(&error, "Forbidden") => of_project(&target, &paging).await,
            found => found,
        },
    };
    let Page { entries: records, next } = found?;
    let rows = records.iter().map(|one| {
        let name = if one.actor_name.is_empty() {
            String::new()
        } else {
            format!(" ({})", one.actor_name)
        };
        let [address, project, target, detail] =
            [&one.address, &one.project, &one.target, &one.detail].map(|text| dash_if_empty(text));
        let (time, actor) = (moment(Some(one.at_ms)), format!("{}{name}", one.actor));
        row![time, actor, address, one.action, project, target, one.result, detail]
    });
    let text = table(
        ["time", "actor", "address", "action", "project", "target", "result", "detail"],
        rows,
    );
    show(access.json, &ListAuditResponse { records, next: next.clone() }, text);
    hint_more("records", next.as_deref());
    Ok(())
}

async fn of_cluster(target: &Target, paging: &Paging) -> anyhow::Result<Page<AuditRecord>> {
    let mut session = target.admin_session()?;
    let pages = paging.fetch(async |previous, per_page| {
        Ok(page(session.call(ListAuditRequest { previous, per_page }).await?))
    });
    pages.await
}

async fn of_project(target: &Target, paging: &Paging) -> anyhow::Result<Page<AuditRecord>> {
    let project = target.session()?.project().to_owned();
    let mut session = target.admin_session()?.in_project(&project);
    let pages = paging.fetch(async |previous, per_page| {
        let request = ListProjectAuditRequest { previous, per_page, ..Default::default() };
        Ok(page(session.call(request).await?))
    });
    pages.await
}

fn page(ListAuditResponse { records, next }: ListAuditResponse) -> Page<AuditRecord> {
    Page { entries: records, next }
}
