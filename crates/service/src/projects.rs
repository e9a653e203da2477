//! Projects: create, look, list, change the quota, delete. For the operator, but for looking.

use bessemer_engine::read::{self, ProjectInfo};
use bessemer_engine::read_limits;
use bessemer_engine::read_waiting;
use bessemer_engine::read_work::{self, History};
use bessemer_model::work::{Share, WorkCommand};
use bessemer_model::{
    ClusterVersion, Command, Outcome, ProjectId, Quota, QuotaPatch, Rejection, Usage,
};
use data_encoding::HEXLOWER;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched, project_missing};

/// Ids minted before giving up: one is enough but for a broken source of chance.
const MINTS_MAX: usize = 3;

/// A project as it is looked at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectView {
    pub id: ProjectId,
    pub name: Box<str>,
    pub quota: Quota,
    pub usage: Usage,
    pub share: Share,
    /// Tasks that runners have.
    pub running: u64,
    /// Slots that they use.
    pub slots_used: u64,
    pub history: History,
    pub capacity: read_limits::CapacityUse,
}

/// A project in a list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectListing {
    pub id: ProjectId,
    pub name: Box<str>,
}

impl Service {
    /// Creates a project under the given `id`, or under a new one of 24 hex digits. A new one is
    /// derived from the key, if there is one, so that a retry finds the same project.
    /// Refuses: `LengthOutOfRange` unless a given id has 1..=64 bytes, `ProjectExists`.
    pub async fn create_project(
        &self,
        caller: &Caller,
        given: Option<ProjectId>,
        name: &str,
        quota: Quota,
        key: Option<&str>,
    ) -> Result<ProjectId, ServiceError> {
        caller.may_operate()?;
        let mut mints_left = MINTS_MAX;
        loop {
            let id = match (&given, key) {
                (Some(id), _) => id.clone(),
                (None, Some(key)) => project_of_key(key),
                (None, None) => self.mint_project(),
            };
            let command = Command::CreateProject { name: name.into(), quota };
            match self.propose(caller, &id, command, key).await {
                Ok(Outcome::ProjectCreated { id }) => return Ok(id),
                Ok(_) => mismatched("CreateProject"),
                Err(ServiceError::Rejected(Rejection::ProjectExists { .. }))
                    if given.is_none() && key.is_none() && mints_left > 1 =>
                {
                    mints_left -= 1;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// A project with its quota and what it holds now.
    pub async fn project(
        &self,
        caller: &Caller,
        id: &ProjectId,
        freshness: Freshness,
    ) -> Result<ProjectView, ServiceError> {
        caller.may_read(id, freshness)?;
        let view = self.view(id, freshness).await?;
        let found = read::project(view.as_ref(), id)?.ok_or_else(|| project_missing(id))?;
        let work = read_waiting::share(view.as_ref(), id)?;
        let slots_used = read_waiting::slots_used(view.as_ref(), id)?;
        let history = read_work::history(view.as_ref(), id)?;
        let capacity = read_limits::capacity_used(view.as_ref(), id)?;
        let ((share, running), id) = (work.unwrap_or_default(), id.clone());
        let ProjectInfo { name, quota, usage, .. } = found;
        Ok(ProjectView { id, name, quota, usage, share, running, slots_used, history, capacity })
    }

    /// The project's id and name, which every token of it may know.
    pub async fn project_name(
        &self,
        caller: &Caller,
        id: &ProjectId,
    ) -> Result<ProjectListing, ServiceError> {
        caller.is_in(id)?;
        let view = self.view(id, Freshness::Current).await?;
        let found = read::project(view.as_ref(), id)?.ok_or_else(|| project_missing(id))?;
        Ok(ProjectListing { id: found.id, name: found.name })
    }

    /// The cluster version of the project's group, as this node has applied it.
    pub fn version_of(&self, project: &ProjectId) -> ClusterVersion {
        self.groups.of_project(project).consensus.cluster().version
    }

    /// The limits in force for a project, as this node has them; the defaults for an unknown one.
    /// For early refusals and for defaults: the log checks again.
    pub fn quota(&self, project: &ProjectId) -> Result<Quota, ServiceError> {
        let found = self.look(project, |rows| read::project(rows, project))?;
        Ok(found
            .map_or_else(Quota::default, |found| found.quota)
            .in_force(self.version_of(project)))
    }

    /// A page of projects with ids strictly greater than `previous`, ascending.
    pub async fn list_projects(
        &self,
        caller: &Caller,
        previous: &str,
        per_page: u32,
        freshness: Freshness,
    ) -> Result<Vec<ProjectListing>, ServiceError> {
        caller.may_operate()?;
        let mut found = Vec::new();
        for group in self.groups.all() {
            let view = self.view_of(group, freshness).await?;
            found.extend(read::list_projects(view.as_ref(), previous, per_page)?);
        }
        found.sort_by(|one, other| one.id.cmp(&other.id));
        let listings = found.into_iter().take(per_page as usize);
        Ok(listings.map(|info| ProjectListing { id: info.id, name: info.name }).collect())
    }

    /// Changes the given bounds and no other; gives the whole quota.
    pub async fn update_quota(
        &self,
        caller: &Caller,
        id: &ProjectId,
        patch: QuotaPatch,
        key: Option<&str>,
    ) -> Result<Quota, ServiceError> {
        caller.may_operate()?;
        match self.propose(caller, id, Command::UpdateQuota { patch }, key).await? {
            Outcome::QuotaUpdated { quota } => Ok(quota),
            _ => mismatched("UpdateQuota"),
        }
    }

    /// Says what the project may take of the runners. What runs goes on.
    /// Refuses: `CountOutOfRange` unless the weight is in 1..=`SHARE_WEIGHT_MAX`.
    pub async fn set_share(
        &self,
        caller: &Caller,
        id: &ProjectId,
        share: Share,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        caller.may_operate()?;
        self.do_work(caller, id, WorkCommand::SetShare { share }, key).await
    }

    /// Deletes the project with all its queues and tokens.
    pub async fn delete_project(
        &self,
        caller: &Caller,
        id: &ProjectId,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        caller.may_operate()?;
        let outcome = self.propose(caller, id, Command::DeleteProject, key).await?;
        self.groups.of_project(id).tokens.forget_all();
        match outcome {
            Outcome::Done => Ok(()),
            _ => mismatched("DeleteProject"),
        }
    }

    fn mint_project(&self) -> ProjectId {
        let (high, low) = (self.runtime.random(), self.runtime.random());
        ProjectId::new(format!("{high:016x}{:08x}", low as u32))
    }
}

/// 96 bits of a hash of `key`, as 24 hex digits.
fn project_of_key(key: &str) -> ProjectId {
    let hash = blake3::derive_key("Bessemer 2025 project id of an idempotency key", key.as_bytes());
    ProjectId::new(HEXLOWER.encode(&hash[..12]))
}
