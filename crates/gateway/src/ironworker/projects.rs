//! Projects of `/2`: the CLI asks for one before every command. Source: ironworker-v2.md section 2.

use bessemer_service::{Freshness, ProjectListing};
use serde::Serialize;

use crate::call::Call;
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Serialize)]
struct Shown<'a> {
    id: &'a str,
    name: &'a str,
}

#[derive(Serialize)]
struct Listed<'a> {
    projects: Vec<Shown<'a>>,
}

fn show(project: &ProjectListing) -> Shown<'_> {
    Shown { id: project.id.as_str(), name: &project.name }
}

pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    let found = call.service.project_name(&call.caller, &call.project()).await?;
    Ok(Reply::ok(&show(&found)))
}

/// All projects for the operator, its own for a project's token.
pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    if let Some(own) = call.caller.project() {
        let found = call.service.project_name(&call.caller, own).await?;
        return Ok(Reply::ok(&Listed { projects: vec![show(&found)] }));
    }
    let found = call.service.list_projects(&call.caller, "", 100, Freshness::Current).await?;
    let projects = found.iter().map(|one| Shown { id: one.id.as_str(), name: &one.name }).collect();
    Ok(Reply::ok(&Listed { projects }))
}
