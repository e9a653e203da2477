//! `bessemer project`: the unit of isolation and of quotas.

use bessemer_connection::access::Access;
use bessemer_connection::pages::{Page, Paging};
use bessemer_wire_core::v1::{
    CreateProjectRequest, DeleteProjectRequest, GetProjectRequest, ListProjectsRequest,
    ListProjectsResponse, SetShareRequest,
};

use super::output::{hint_more, row, show, show_all, table};
use super::quota::{self, Limits};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum ProjectCommand {
    /// Create a project and print its id.
    #[command(after_help = examples(&["project create shop"]))]
    Create {
        /// Project name. Names need not be unique.
        name: String,
        /// Project id, 1 to 64 bytes, for clients that already have one. Default: generated.
        #[arg(long)]
        id: Option<String>,
    },
    /// List projects by id.
    List(Paging),
    /// Show a project with its quota and usage.
    Info {
        /// Project id or name.
        id: String,
    },
    /// Show a project's limits and usage. With options, change those limits first.
    #[command(after_help = examples(&["project quota shop --posts-per-s-max 1000"]))]
    Quota {
        /// Project id or name.
        id: String,
        #[command(flatten)]
        limits: Limits,
    },
    /// Set a project's share of the runner slots. Options not given return to their defaults.
    #[command(after_help = examples(&["project share shop --running-max 20 --weight 200"]))]
    Share {
        /// Project id or name.
        id: String,
        /// Maximum number of slots in use; 0 starts no task. Default: no limit.
        #[arg(long, value_name = "N")]
        running_max: Option<u32>,
        /// Relative weight when projects compete for slots, 1 to 10000.
        #[arg(long, default_value_t = 100)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
        weight: u32,
    },
    /// Delete a project and all its data. This cannot be undone.
    Delete {
        /// Project id. A name is accepted only when the command asks for confirmation.
        id: String,
    },
}

pub async fn run(command: ProjectCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.admin_session()?, access.json);
    match command {
        ProjectCommand::Create { name, id } => {
            let new = session.call(CreateProjectRequest { name, id, ..Default::default() }).await?;
            show(json, &new, &new.id);
        }
        ProjectCommand::List(paging) => {
            let page = paging.fetch(async |previous, per_page| {
                let request = ListProjectsRequest { previous, per_page, stale: false };
                Ok(Page::new(session.call(request).await?.projects, per_page, |one| one.id.clone()))
            });
            let Page { entries: projects, next } = page.await?;
            let text = table(["id", "name"], projects.iter().map(|one| row![one.id, one.name()]));
            show(json, &ListProjectsResponse { projects }, text);
            hint_more("projects", next.as_deref());
        }
        ProjectCommand::Info { id } => {
            show_all(json, &session.in_project(&id).call(GetProjectRequest::default()).await?);
        }
        ProjectCommand::Quota { id, limits } => {
            quota::run(session.in_project(&id), &limits, json).await?;
        }
        ProjectCommand::Share { id, running_max, weight } => {
            let request =
                SetShareRequest { running_max, weight: Some(weight), ..Default::default() };
            show(json, &session.in_project(&id).call(request).await?, "set");
        }
        ProjectCommand::Delete { id } => {
            // A name needs the question: repeated in a script, it could match another project.
            let mut id = id;
            if target.asks() {
                let found =
                    session.clone().in_project(&id).call(GetProjectRequest::default()).await?;
                let (name, own) = (found.name(), &found.id);
                target
                    .confirm(&format!("Delete project {name:?} (id {own:?}) and all its data"))?;
                id = found.id;
            }
            let request = DeleteProjectRequest::default();
            show(json, &session.in_project_with_id(&id).call(request).await?, "deleted");
        }
    }
    Ok(())
}
