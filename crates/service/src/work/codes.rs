//! Codes: look, list, pause, delete, download.
//!
//! Not here: new revisions (`revisions.rs`).

use bessemer_engine::read_work::{self, CodeView, Page, RevisionView};
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::work::CodeRef;
use bessemer_model::{
    CodeName, PackageId, ProjectId, Rejection, ScopedAction, WorkCommand, WorkOutcome,
};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::listing::visible;
use crate::service::{Freshness, Service, mismatched};

/// A package of a code, to be read part by part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredPackage {
    project: ProjectId,
    pub id: PackageId,
    pub code: CodeName,
    pub revision: u32,
    pub bytes: u64,
}

impl StoredPackage {
    pub fn parts(&self) -> u32 {
        self.bytes.div_ceil(PACKAGE_PART_BYTES) as u32
    }
}

impl Service {
    /// The code, with its newest revision.
    pub async fn code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
        freshness: Freshness,
    ) -> Result<CodeView, ServiceError> {
        self.code_for(caller, ScopedAction::Read, project, code, freshness).await
    }

    /// `code`, for an operation that reads it on the way to `action`.
    pub async fn code_for(
        &self,
        caller: &Caller,
        action: ScopedAction,
        project: &ProjectId,
        code: &CodeRef,
        freshness: Freshness,
    ) -> Result<CodeView, ServiceError> {
        let name = match code {
            CodeRef::Name(name) => Some(name.as_str()),
            CodeRef::Id(_) => None,
        };
        caller.check(action, project, name, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let found = read_work::code(view.as_ref(), project, code)?;
        let found =
            found.ok_or_else(|| Rejection::CodeMissing { code: code.to_string().into() })?;
        caller.check_found(action, project, found.name.as_str(), freshness)?;
        Ok(found)
    }

    /// Codes by ascending name.
    pub async fn codes(
        &self,
        caller: &Caller,
        project: &ProjectId,
        page: &Page<String>,
        freshness: Freshness,
    ) -> Result<Vec<CodeView>, ServiceError> {
        caller.may_read_some(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let list = |page: &Page<String>| read_work::list_codes(view.as_ref(), project, page);
        Ok(visible(caller, page, list, |code| (code.name.to_string(), code.name.as_str()))?)
    }

    /// What is kept of the code's revisions, the newest first.
    pub async fn revisions(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
        page: &Page<u32>,
        freshness: Freshness,
    ) -> Result<(CodeView, Vec<RevisionView>), ServiceError> {
        let code = self.code(caller, project, code, freshness).await?;
        let view = self.view(project, Freshness::Stale).await?;
        let revisions = read_work::list_revisions(view.as_ref(), code.id, page)?;
        Ok((code, revisions))
    }

    /// The package of a revision, or of the newest. `None` when it has none, or is not kept.
    pub async fn package(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
        revision: Option<u32>,
    ) -> Result<Option<StoredPackage>, ServiceError> {
        let code = self.code(caller, project, code, Freshness::Current).await?;
        let revision = revision.unwrap_or(code.revision);
        let found = self.look(project, |rows| read_work::revision(rows, code.id, revision))?;
        let package =
            found.and_then(|found| found.settings.program.package.zip(found.package_bytes));
        let project = project.clone();
        let stored = |(id, bytes)| StoredPackage { project, id, code: code.name, revision, bytes };
        Ok(package.map(stored))
    }

    /// A part of a package, from 0, as this node has it. `None` after the last, and when it was forgotten.
    pub fn package_part(
        &self,
        package: &StoredPackage,
        part: u32,
    ) -> Result<Option<Vec<u8>>, ServiceError> {
        let found =
            self.look(&package.project, |rows| read_work::package_part(rows, package.id, part));
        Ok(found?)
    }

    /// Lets no more tasks of the code begin, or lets them again. Tells whether that was new.
    pub async fn pause_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: CodeRef,
        paused: bool,
        key: Option<&str>,
    ) -> Result<bool, ServiceError> {
        match self.work(caller, project, WorkCommand::PauseCode { code, paused }, key).await? {
            WorkOutcome::CodePaused { changed } => Ok(changed),
            _ => mismatched("PauseCode"),
        }
    }

    /// Deletes the code; tasks that are there go on to their end.
    pub async fn delete_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: CodeRef,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.do_work(caller, project, WorkCommand::DeleteCode { code }, key).await
    }
}
