//! Finds a project's id by its name.
//!
//! Invariant: an id always wins over a name, and no name is looked up until the id was refused.

use bessemer_model::limits::PER_PAGE_MAX;
use bessemer_wire_core::http::path_and_query;
use bessemer_wire_core::v1::{ListProjectsRequest, Project};

use super::attempts::Repeat;
use super::errors::refusal;
use super::session::{Session, parse};
use super::transfer::Transfer;
use crate::exit::{Ended, Exit, ended, is_unavailable};

/// Lists a project token's own project, which `/v1` has no route for, in the JSON of `/v1`.
const OWN_PROJECT: &str = "/2/projects";

impl Session {
    /// The id of the project named `typed`, after a request for that id failed with `error`.
    pub(super) async fn id_for_name(
        &mut self,
        typed: &str,
        mut error: Ended,
    ) -> anyhow::Result<String> {
        let is_admin = error.exit == Exit::NotFound;
        let projects = match self.projects(is_admin).await {
            Ok(projects) => projects,
            Err(failure) if is_unavailable(&failure) => return Err(failure),
            Err(_) => return Err(error.into()),
        };
        match (find(&projects, typed)?, &projects[..]) {
            (Some(id), _) if id != typed => return Ok(id),
            (None, [own]) if !is_admin => {
                let (id, name) = (&own.id, own.name());
                error.message += &format!(" ({typed:?} is not its project {id:?}, named {name:?})");
            }
            _ => {}
        }
        Err(error.into())
    }

    /// The id of the session's project. Fails unless that is the project of its token.
    pub async fn own_project_id(&mut self) -> anyhow::Result<String> {
        let (typed, projects) = (self.project().to_owned(), self.projects(false).await?);
        find(&projects, &typed)?.ok_or_else(|| {
            let why = format!("the token is not one of project {typed:?}; check BESSEMER_PROJECT");
            ended(Exit::Forbidden, why)
        })
    }

    /// The ids of the projects with these ids or names. Requires the admin token.
    pub async fn project_ids(&mut self, typed: &[&str]) -> anyhow::Result<Vec<String>> {
        let projects = self.projects(true).await?;
        let id = |typed: &&str| Ok(find(&projects, typed)?.unwrap_or_else(|| (*typed).to_owned()));
        typed.iter().map(id).collect()
    }

    /// The projects that the token can see.
    async fn projects(&mut self, is_admin: bool) -> anyhow::Result<Vec<Project>> {
        let mut found: Vec<Project> = Vec::new();
        loop {
            let previous = found.last().map(|last| last.id.clone()).unwrap_or_default();
            let request = ListProjectsRequest { previous, per_page: PER_PAGE_MAX, stale: false };
            let path = if is_admin { path_and_query(&request) } else { OWN_PROJECT.to_owned() };
            let reply = self.retry("GET", &path, Vec::new(), Repeat::Read, &Transfer::None).await?;
            if !reply.status().is_success() {
                return Err(refusal(&reply).into());
            }
            let page = parse::<ListProjectsRequest>(&reply)?.projects;
            let is_last = !is_admin || page.len() < PER_PAGE_MAX as usize;
            found.extend(page);
            if is_last {
                return Ok(found);
            }
        }
    }
}

fn find(projects: &[Project], typed: &str) -> anyhow::Result<Option<String>> {
    if projects.iter().any(|project| project.id == typed) {
        return Ok(Some(typed.to_owned()));
    }
    let named = projects.iter().filter(|project| !typed.is_empty() && project.name() == typed);
    match &named.map(|project| &project.id).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [id] => Ok(Some((*id).clone())),
        ids => {
            let why =
                format!("the project name {typed:?} is ambiguous; use one of the ids {ids:?}");
            Err(ended(Exit::Usage, why))
        }
    }
}
