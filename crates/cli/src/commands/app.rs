//! `bessemer app`: the records that `bessemer deploy` keeps in the cluster.

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_model::work::application::ResourceKind;
use bessemer_wire_core::v1::{
    Application, ApplicationResource, DeleteApplicationRequest, ListApplicationsRequest,
    UpdateApplicationRequest,
};

use super::app_history::{self, Name, RollbackArgs};
use super::app_versions::{self, PauseArgs, Version};
use super::output::{dash_if_empty, moment, row, show, table};
use crate::cli::examples;

/// The holder and id of the lock that `forget` takes and releases in one request.
const FORGET: &str = "bessemer app forget";

#[derive(Debug, clap::Subcommand)]
pub enum AppCommand {
    /// List the project's applications, and who deployed them last.
    List,
    /// List the resources that an application owns.
    #[command(alias = "show")]
    Info {
        /// Name of the application.
        name: String,
    },
    /// Show who deployed what and when, and how many tasks failed afterwards.
    History(Name),
    /// Restore the code, settings and limits of an earlier deployment.
    #[command(after_help = examples(&[
        "app rollback shop --dry-run",
        "app rollback shop --move-waiting --retry-failed",
        "app rollback shop --to 7",
    ]))]
    Rollback(RollbackArgs),
    /// List the versions that workers run or have run, with their completed and failed tasks.
    Versions,
    /// Stop new tasks from starting on the workers of one version. Running tasks continue.
    #[command(after_help = examples(&["app pause-version v1.4.2 --retry-failed"]))]
    PauseVersion(PauseArgs),
    /// Let the workers of a paused version start tasks again.
    ResumeVersion(Version),
    /// End an application's ownership of one resource, or of all. No resource is deleted.
    #[command(after_help = examples(&["app forget shop queue emails", "app forget shop"]))]
    Forget {
        /// Name of the application.
        name: String,
        /// Kind of the resource.
        #[arg(requires = "resource", value_parser = ResourceKind::ALL.map(ResourceKind::name))]
        kind: Option<String>,
        /// Name of the resource, as `app info` shows it.
        resource: Option<String>,
    },
}

pub async fn run(command: AppCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        AppCommand::List => {
            let all = session.call(ListApplicationsRequest::default()).await?;
            let rows = all.applications.iter().map(|one| {
                let (environment, at) = (dash_if_empty(&one.environment), Some(one.locked_at_ms));
                row![one.name, environment, one.resources.len(), one.locked, moment(at), one.holder]
            });
            let columns = ["name", "environment", "resources", "locked", "last_locked", "by"];
            show(json, &all, table(columns, rows));
        }
        AppCommand::History(name) => app_history::history(&mut session, name, json).await?,
        AppCommand::Rollback(args) => app_history::roll_back(&target, args, json).await?,
        AppCommand::Versions => app_versions::list(&mut session, json).await?,
        AppCommand::PauseVersion(args) => app_versions::pause(&mut session, args, json).await?,
        AppCommand::ResumeVersion(name) => app_versions::resume(&mut session, name, json).await?,
        AppCommand::Info { name } => {
            let found = find(&mut session, &name).await?;
            let rows = found.resources.iter().map(|one| row![one.kind, one.name]);
            show(json, &found, table(["kind", "name"], rows));
        }
        AppCommand::Forget { name: application, kind: Some(kind), resource: Some(name) } => {
            let missing = format!("application {application:?} does not own {kind} {name:?}");
            let resource = ApplicationResource { kind, name };
            if !find(&mut session, &application).await?.resources.contains(&resource) {
                return Err(ended(Exit::NotFound, missing));
            }
            let request = UpdateApplicationRequest {
                application,
                lock_id: FORGET.into(),
                holder: FORGET.into(),
                disown: vec![resource],
                ..Default::default()
            };
            show(json, &session.call(request).await?, "forgotten");
        }
        AppCommand::Forget { name: application, .. } => {
            target.confirm(&format!("Forget the resources and history of {application:?}"))?;
            let request = DeleteApplicationRequest { application, ..Default::default() };
            show(json, &session.call(request).await?, "forgotten");
        }
    }
    Ok(())
}

async fn find(session: &mut Session, name: &str) -> anyhow::Result<Application> {
    let all = session.call(ListApplicationsRequest::default()).await?.applications;
    let found = all.into_iter().find(|one| one.name == name);
    found.ok_or_else(|| ended(Exit::NotFound, format!("Application not found: {name:?}")))
}
