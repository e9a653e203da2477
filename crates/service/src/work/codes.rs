//! Codes: upload, look, list, pause, delete, download.

use std::time::Duration;

use bessemer_engine::read;
use bessemer_engine::read_work::{self, CodeView, Page, RevisionView};
use bessemer_model::limits::{GENERATED_KEY_PREFIX, PACKAGE_PART_BYTES};
use bessemer_model::rejection::Named;
use bessemer_model::work::{CodeRef, CodeSettings};
use bessemer_model::{
    ClusterVersion, CodeId, CodeName, PackageId, ProjectId, Rejection, Role, WorkCommand,
    WorkOutcome,
};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// How often a part of a package is sent whose outcome is unknown: it is kept once.
const PART_TRIES: usize = 5;
/// After a part an upload rests for so many times as long as that took, up to the longest: disks that are busy
/// with packages keep all others waiting.
const PART_RESTS: u32 = 3;
const REST_MAX: Duration = Duration::from_millis(100);

/// Other requests run after each so many bytes of hashing: a whole package takes tens of milliseconds.
const HASH_SLICE_BYTES: usize = 1 << 20;

/// What a put says of the package that tasks unpack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PackageChange<'a> {
    /// There is none.
    Remove,
    /// The one before stays, if there is one.
    Keep,
    New(&'a [u8]),
}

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
    /// The idempotency key of the package that an upload under `key` begins with. It is short-lived
    /// if `key` is, unless the upload may have begun at cluster version 1, which derives no such keys.
    fn package_key(&self, project: &ProjectId, key: &str) -> Result<String, ServiceError> {
        let derived = format!("package/{}", blake3::hash(key.as_bytes()).to_hex());
        let version = self.groups.of_project(project).consensus.cluster().version;
        let is_short = key.starts_with(GENERATED_KEY_PREFIX)
            && version >= ClusterVersion::V2
            && !self.look(project, |rows| read::retry_key_known(rows, project, &derived))?;
        Ok(if is_short { format!("{GENERATED_KEY_PREFIX}{derived}") } else { derived })
    }

    /// Makes a code, or a new revision of it. Gives its id and the revision, from 1.
    pub async fn put_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: CodeName,
        mut settings: CodeSettings,
        package: PackageChange<'_>,
        key: Option<&str>,
    ) -> Result<(CodeId, u32), ServiceError> {
        caller.may(project, Role::Member)?;
        if let PackageChange::New(package) = package {
            settings.package = Some(self.upload(project, package, key).await?);
        }
        let (settings, keeps_package) = (Box::new(settings), package == PackageChange::Keep);
        let command = WorkCommand::PutCode { name, settings, keeps_package };
        match self.work(project, command, key).await? {
            WorkOutcome::CodePut { id, revision } => Ok((id, revision)),
            _ => mismatched("PutCode"),
        }
    }

    /// Hands a package to the log, part by part, in a quarter of the time. One that no code takes is forgotten.
    /// Under the caller's key, so that it is the same package when the request comes again.
    async fn upload(
        &self,
        project: &ProjectId,
        package: &[u8],
        key: Option<&str>,
    ) -> Result<PackageId, ServiceError> {
        let (bytes, bytes_max) = (package.len() as u64, self.quota(project)?.package_bytes_max);
        if bytes > bytes_max {
            let what = Named::Package;
            return Err(Rejection::LengthOutOfRange { what, bytes, bytes_max }.into());
        }
        let mut hasher = blake3::Hasher::new();
        for (number, slice) in package.chunks(HASH_SLICE_BYTES).enumerate() {
            if number > 0 {
                self.runtime.sleep(Duration::ZERO).await;
            }
            hasher.update(slice);
        }
        let digest = *hasher.finalize().as_bytes();
        let begin = WorkCommand::BeginPackage { digest, bytes };
        let key = key.map(|key| self.package_key(project, key)).transpose()?;
        let begun = self.work(project, begin, key.as_deref()).await?;
        let WorkOutcome::PackageBegun { id } = begun else { mismatched("BeginPackage") };
        let mut rest = Duration::ZERO;
        for (part, bytes) in package.chunks(PACKAGE_PART_BYTES as usize).enumerate() {
            self.runtime.sleep(rest).await;
            let (sent, mut tries_left) = (self.runtime.elapsed(), PART_TRIES);
            loop {
                let (part, bytes) = (part as u32, bytes.to_vec());
                let append = WorkCommand::AppendPackage { package: id, part, bytes };
                tries_left -= 1;
                match self.do_work(project, append, None).await {
                    Err(ServiceError::Unknown) if tries_left > 0 => {}
                    // Gone since it was put: that answers, or refuses.
                    Err(ServiceError::Rejected(Rejection::PackageMissing { .. })) => return Ok(id),
                    result => break result?,
                }
            }
            rest = REST_MAX.min(PART_RESTS * (self.runtime.elapsed() - sent));
        }
        Ok(id)
    }

    /// The code, with its newest revision.
    pub async fn code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeRef,
        freshness: Freshness,
    ) -> Result<CodeView, ServiceError> {
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let found = read_work::code(view.as_ref(), project, code)?;
        Ok(found.ok_or_else(|| Rejection::CodeMissing { code: code.to_string().into() })?)
    }

    /// Codes by ascending name.
    pub async fn codes(
        &self,
        caller: &Caller,
        project: &ProjectId,
        page: &Page<String>,
        freshness: Freshness,
    ) -> Result<Vec<CodeView>, ServiceError> {
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        Ok(read_work::list_codes(view.as_ref(), project, page)?)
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
        let package = found.and_then(|found| found.settings.package.zip(found.package_bytes));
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
        caller.may(project, Role::Member)?;
        match self.work(project, WorkCommand::PauseCode { code, paused }, key).await? {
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
        caller.may(project, Role::Member)?;
        self.do_work(project, WorkCommand::DeleteCode { code }, key).await
    }
}
