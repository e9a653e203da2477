//! References: their commands, reads and long polls, and who may use them.
//!
//! Invariant: `reference:NAME` alone neither reveals nor cancels a task.

use std::time::Duration;

use bessemer_engine::read_references::{self as reads, PartsPage, ReferenceView};
use bessemer_engine::read_routing;
use bessemer_model::ScopedAction::{Invoke, ManageFunctions, Read, Reference};
use bessemer_model::limits::WAIT_MAX;
use bessemer_model::work::NewTask;
use bessemer_model::work::reference::{READ_BYTES_MAX, READ_COUNT_MAX, ReferenceChange};
use bessemer_model::{
    Command, Millis, NotDone, Outcome, ProjectId, Rejection, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;

use super::watched::Subject;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

pub struct ReadReferences<'a> {
    /// 1..=`READ_COUNT_MAX`.
    pub names: &'a [String],
    /// Empty, or the version of each name that the caller knows: then only a change ends the wait.
    pub versions: &'a [u64],
    pub wait: Millis,
}

pub struct FoundReference {
    pub view: ReferenceView,
    pub value: Option<Vec<u8>>,
    /// Of its task.
    pub result: Option<Vec<u8>>,
    /// Its task's exception, as `TaskResult::ERROR_CONTENT_TYPE`.
    pub error: Option<Vec<u8>>,
}

pub struct AddedPart {
    pub parts: u32,
    pub position: u32,
    pub existed: bool,
    /// The reference's own.
    pub value: Option<Vec<u8>>,
}

impl Service {
    /// Returns `Some` exactly for `AddPart`.
    pub async fn change_reference(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        change: ReferenceChange,
        key: Option<&str>,
    ) -> Result<Option<AddedPart>, ServiceError> {
        let command = Command::Work(WorkCommand::ChangeReference { name: name.into(), change });
        match self.propose(caller, project, command, key).await? {
            Outcome::Done => Ok(None),
            Outcome::Work(WorkOutcome::PartAdded { parts, position, existed }) => {
                let number = self.number_of(project)?;
                let value = self.look(project, |rows| reads::value(rows, number, name))?;
                Ok(Some(AddedPart { parts, position, existed, value }))
            }
            _ => mismatched("ChangeReference"),
        }
    }

    pub(crate) async fn authorize_reference(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        change: &ReferenceChange,
    ) -> Result<(), ServiceError> {
        caller.may_do(Reference, project, name)?;
        if caller.permissions().is_none() || !matches!(change, ReferenceChange::Cancel { .. }) {
            return Ok(());
        }
        self.catch_up_for(project, Freshness::Current).await?;
        let number = self.number_of(project)?;
        let found = self.look(project, |rows| reads::reference(rows, number, name))?;
        let Some(task) = found.task else { return Ok(()) };
        let code = task.code_name.as_str();
        let may = |action| caller.check_found(action, project, code, Freshness::Current);
        may(ManageFunctions).or_else(|_| may(Invoke))
    }

    /// The references once one is settled or has another version, or as they are when the wait is
    /// over. The list ends with the one that exceeds `READ_BYTES_MAX`.
    ///
    /// Refuses: `WaitOutOfRange` over `WAIT_MAX`, and as a long poll.
    pub async fn read_references(
        &self,
        caller: &Caller,
        project: &ProjectId,
        read: &ReadReferences<'_>,
        freshness: Freshness,
    ) -> Result<Vec<FoundReference>, ServiceError> {
        read.names.iter().try_for_each(|name| may_read(caller, project, name, freshness))?;
        if read.wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: Duration::from_millis(WAIT_MAX.0) });
        }
        let until = self.runtime.elapsed() + Duration::from_millis(read.wait.0);
        let left = || until.saturating_sub(self.runtime.elapsed());
        self.catch_up_for(project, freshness).await?;
        let number = self.number_of(project)?;
        let poll = || {
            self.check_still_current(caller)?;
            let is_over = left().is_zero();
            self.look(project, |rows| -> Result<_, ServiceError> {
                let views = read.views(rows, caller, project, number)?;
                let is_ready = is_over || read.has_news(&views);
                is_ready.then(|| read.with_bodies(rows, caller, number, views)).transpose()
            })
        };
        if let Some(found) = poll()? {
            return Ok(found);
        }
        let _seat = self.waiters.sit(project, self.waiters_max(project).await?)?;
        let subjects = read.names.iter().map(|name| Subject::reference(number, name)).collect();
        let watch = self.watched.watch_all(subjects);
        loop {
            if self.shutting_down() {
                return Err(ServiceError::NotDone(NotDone::ShuttingDown));
            }
            if let Some(found) = poll()? {
                return Ok(found);
            }
            self.news(&watch, left()).await;
        }
    }

    /// A page of parts by name, after `previous`.
    pub async fn reference_parts(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        previous: Option<&str>,
        freshness: Freshness,
    ) -> Result<PartsPage, ServiceError> {
        may_read(caller, project, name, freshness)?;
        let view = self.view(project, freshness).await?;
        self.check_still_current(caller)?;
        Ok(reads::parts(view.as_ref(), self.number_of(project)?, name, previous, READ_COUNT_MAX)?)
    }

    fn number_of(&self, project: &ProjectId) -> Result<u64, ServiceError> {
        let number = self.look(project, |rows| reads::project_number(rows, project))?;
        Ok(number.ok_or_else(|| Rejection::ProjectMissing { project: project.clone() })?)
    }
}

impl ReadReferences<'_> {
    fn views(
        &self,
        rows: &dyn KvRead,
        caller: &Caller,
        project: &ProjectId,
        number: u64,
    ) -> Result<Vec<ReferenceView>, ServiceError> {
        let view = |name: &String| -> Result<_, ServiceError> {
            let view = reads::reference(rows, number, name)?;
            if let Some(task) = &view.task {
                let code = task.code_name.as_str();
                let may = |action| caller.check_found(action, project, code, Freshness::Stale);
                may(Invoke).or_else(|_| may(Read))?;
            }
            Ok(view)
        };
        self.names.iter().map(view).collect()
    }

    fn has_news(&self, views: &[ReferenceView]) -> bool {
        if self.versions.is_empty() {
            return views.iter().any(|view| view.is_settled);
        }
        views.iter().zip(self.versions).any(|(view, known)| view.version != *known)
    }

    fn with_bodies(
        &self,
        rows: &dyn KvRead,
        caller: &Caller,
        number: u64,
        views: Vec<ReferenceView>,
    ) -> Result<Vec<FoundReference>, ServiceError> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for (name, mut view) in self.names.iter().zip(views) {
            let value = view.value_bytes.map(|_| reads::value(rows, number, name));
            let (value, mut result, mut error) = (value.transpose()?.flatten(), None, None);
            if let Some(task) = &mut view.task {
                if task.has_error || task.result_bytes.is_some() {
                    let body = read_routing::result(rows, task.id)?.map(|stored| stored.body);
                    (result, error) = if task.has_error { (None, body) } else { (body, None) };
                }
                // They quote the task's log and source, which `invoke` does not reveal.
                if !caller.sees(task.code_name.as_str()) {
                    (task.message, error) = ("".into(), None);
                }
            }
            bytes += [&value, &result, &error].into_iter().flatten().map(Vec::len).sum::<usize>();
            found.push(FoundReference { view, value, result, error });
            if bytes > READ_BYTES_MAX {
                break;
            }
        }
        Ok(found)
    }
}

fn may_read(
    caller: &Caller,
    project: &ProjectId,
    name: &str,
    freshness: Freshness,
) -> Result<(), ServiceError> {
    caller.may_read(project, freshness).or_else(|_| caller.may_do(Reference, project, name))
}

/// What a new task's `reference` and `retry_of` need besides `invoke`. A retry takes over its
/// parent's reference, group and chain, and the log checks that both have the same code.
pub(crate) fn may_link(
    caller: &Caller,
    project: &ProjectId,
    task: &NewTask,
) -> Result<(), ServiceError> {
    if !task.options.reference.is_empty() {
        caller.may_do(Reference, project, &task.options.reference)?;
    }
    match task.options.retry_of {
        Some(parent) if caller.fence().is_none_or(|own| own.task != parent) => {
            caller.may_do(ManageFunctions, project, task.code.as_str())
        }
        _ => Ok(()),
    }
}
