//! Creates revisions of a code: uploads and rollbacks.
//!
//! Both propose `PutCode`. Where that command is derived from the current state, the idempotency
//! key covers what the caller asked for, so a retry gets the first outcome whatever came between.

use bessemer_engine::read_backlog;
use bessemer_engine::read_work::{self, CodeView};
use bessemer_model::work::{CodeRef, CodeSettings, Program, Upload};
use bessemer_model::{
    CodeId, CodeName, Command, Outcome, PackageId, ProjectId, Rejection, Request, ScopedAction,
    WorkCommand, WorkOutcome,
};

use super::code_settings::{Keep, dropped};
use super::packages::PackageSource;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, keyed, mismatched};

/// For a retry, whose source may be gone: the log responds with the first outcome. If the key has
/// just expired, it rejects the command, because no package has this id.
const NO_PACKAGE: PackageId = PackageId(0);
/// The setting that may belong to the package instead of a revision.
const CONCURRENCY: &str = "concurrency_max";

/// What a put says of the package that tasks unpack.
#[derive(Clone, Copy)]
pub enum PackageChange<'a> {
    /// There is none.
    Remove,
    /// The one before stays, if there is one.
    Keep,
    New(&'a dyn PackageSource),
    /// That of a revision of a code in the project; without a number, of its newest.
    From {
        code: &'a CodeName,
        revision: Option<u32>,
    },
}

/// An upload.
pub struct NewRevision<'a> {
    pub name: CodeName,
    /// `env` is sorted by name.
    pub settings: CodeSettings,
    /// Its `keeps_package` follows from `package`.
    pub upload: Upload,
    pub package: PackageChange<'a>,
    /// With it, `settings` is completed from the newest revision.
    pub keep: Option<Keep>,
}

/// The result of an upload or a rollback.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revised {
    pub id: CodeId,
    /// From 1.
    pub revision: u32,
    /// Names of the settings that the revision before had and this one lacks.
    pub dropped: Vec<String>,
    /// Waiting and delayed tasks that were moved to it.
    pub moved: u64,
    /// Waiting and delayed tasks that will run an older revision.
    pub waiting_older: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RolledBack {
    pub revised: Revised,
    /// The revision that was copied.
    pub restored: u32,
    /// Its image with the digest that its tasks ran, which the new revision has in place of the tag.
    pub pinned: Option<Box<str>>,
}

impl Service {
    /// `revise_code` with exactly these settings. Gives the code's id and the revision, from 1.
    pub async fn put_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: CodeName,
        settings: CodeSettings,
        package: PackageChange<'_>,
        key: Option<&str>,
    ) -> Result<(CodeId, u32), ServiceError> {
        let new = NewRevision { name, settings, upload: Upload::default(), package, keep: None };
        let revised = self.revise_code(caller, project, new, key).await?;
        Ok((revised.id, revised.revision))
    }

    /// Makes a code, or a new revision of it. Kept settings are read after the package is stored;
    /// of two uploads that commit at the same moment, the later may miss changes of the earlier.
    pub async fn revise_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        new: NewRevision<'_>,
        key: Option<&str>,
    ) -> Result<Revised, ServiceError> {
        let NewRevision { name, mut settings, mut upload, package, keep } = new;
        let allowed = caller.may_do(ScopedAction::Deploy, project, name.as_str());
        self.audit_if_denied(caller, project, "put_code", &name, allowed).await?;
        if let PackageChange::New(package) = package {
            // The command is authorized too, but a forbidden upload must not store its package.
            let allowed =
                self.may_revise(caller, project, &name, (&settings, &upload), keep.as_ref()).await;
            self.audit_if_denied(caller, project, "put_code", &name, allowed).await?;
            settings.program.package = Some(self.upload(caller, project, package, key).await?);
        }
        if keep.is_some() {
            self.catch_up_for(project, Freshness::Current).await?;
        }
        let code = CodeRef::Name(name.clone());
        let previous = self.look(project, |rows| read_work::code(rows, project, &code))?;
        upload.keeps_package = matches!(package, PackageChange::Keep);
        if keep.is_none() {
            settings.normalize_warm();
        }
        let mut request = keyed(project, put(&name, settings.clone(), upload.clone()), key);
        if let PackageChange::From { code, revision } = package {
            let found = self.package_from(caller, project, code, revision, key).await;
            settings.program.package =
                Some(self.audit_if_denied(caller, project, "put_code", &name, found).await?);
            let intent = format!("package from {} {code}", revision.unwrap_or(0));
            request = derived(request, &intent, put(&name, settings.clone(), upload.clone()));
        }
        if let Some(keep) = keep {
            let intent = format!("keep {}", keep.except.join("\0"));
            if let Some(previous) = &previous {
                settings = kept(&keep, previous, settings, &mut upload);
            }
            settings.normalize_warm();
            let command = put(&name, settings, upload);
            request = derived(request, &intent, command);
        }
        self.put_revision(caller, request, previous).await
    }

    /// The package for `PackageChange::From`. The caller must be allowed to download it.
    async fn package_from(
        &self,
        caller: &Caller,
        project: &ProjectId,
        code: &CodeName,
        revision: Option<u32>,
        key: Option<&str>,
    ) -> Result<PackageId, ServiceError> {
        self.catch_up_for(project, Freshness::Current).await?;
        if self.is_retry(project, key)? {
            return Ok(NO_PACKAGE);
        }
        let found = self.package(caller, project, &CodeRef::Name(code.clone()), revision).await?;
        let why = "package_from names a revision that has no zip or is not retained. \
                   List them with `bessemer code revisions`";
        Ok(found.ok_or_else(|| Rejection::setting(why))?.id)
    }

    /// `may_deploy` for the settings that an upload would have now.
    async fn may_revise(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &CodeName,
        (given, upload): (&CodeSettings, &Upload),
        keep: Option<&Keep>,
    ) -> Result<(), ServiceError> {
        let mut settings = given.clone();
        if let Some(keep) = keep {
            self.catch_up_for(project, Freshness::Current).await?;
            let code = CodeRef::Name(name.clone());
            if let Some(newest) =
                self.look(project, |rows| read_work::code(rows, project, &code))?
            {
                settings = keep.merge(&newest.settings, settings);
            }
        }
        self.may_deploy(caller, project, name, &settings, upload).await
    }

    /// Copies a revision, with its package, to a new one; without a number, the one before the
    /// newest. `None` if that revision is not kept.
    ///
    /// Refuses: `CodeMissing`.
    pub async fn roll_back_code(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: CodeName,
        revision: Option<u32>,
        moves_waiting: bool,
        key: Option<&str>,
    ) -> Result<Option<RolledBack>, ServiceError> {
        let code = CodeRef::Name(name.clone());
        let newest =
            self.code_for(caller, ScopedAction::Deploy, project, &code, Freshness::Current).await?;
        let upload = Upload { moves_waiting, ..Upload::default() };
        let asked = keyed(project, put(&name, CodeSettings::default(), upload.clone()), key);
        let intent = format!("rollback {}", revision.unwrap_or(0));
        let pinned_of =
            |id, number| self.look(project, |rows| read_work::pinned_image(rows, id, number));
        if self.is_retry(project, key)? {
            let void = CodeSettings {
                program: Program { package: Some(NO_PACKAGE), ..Program::default() },
                ..CodeSettings::default()
            };
            let request = derived(asked, &intent, put(&name, void, Upload::default()));
            let revised = self.put_revision(caller, request, None).await?;
            let restored = revision.unwrap_or(revised.revision.saturating_sub(2));
            let pinned = pinned_of(revised.id, restored)?;
            return Ok(Some(RolledBack { revised, restored, pinned }));
        }
        let restored = revision.unwrap_or(newest.revision - 1);
        let found = self.look(project, |rows| read_work::revision(rows, newest.id, restored))?;
        let Some(mut settings) = found.map(|found| found.settings) else { return Ok(None) };
        settings.scheduling.concurrency_max =
            settings.scheduling.concurrency_max.filter(|_| !newest.keeps_concurrency);
        // The tag may have moved to the very image that the user is leaving.
        let pinned = pinned_of(newest.id, restored)?;
        settings.program.image = pinned.clone().unwrap_or(settings.program.image);
        let request = derived(asked, &intent, put(&name, settings, upload));
        let revised = self.put_revision(caller, request, Some(newest)).await?;
        Ok(Some(RolledBack { revised, restored, pinned }))
    }

    /// Proposes a `PutCode`. `previous` is the code as it was just before.
    async fn put_revision(
        &self,
        caller: &Caller,
        request: Request,
        previous: Option<CodeView>,
    ) -> Result<Revised, ServiceError> {
        let project = request.project.clone();
        let Outcome::Work(WorkOutcome::CodePut { id, revision }) =
            self.hand_in(caller, request).await?
        else {
            mismatched("PutCode")
        };
        // The put is done: a failed read must not turn it into an error.
        let settings_of = |number| {
            let found = self.look(&project, |rows| read_work::revision(rows, id, number));
            found.ok().flatten().map(|found| found.settings)
        };
        // The put itself may have removed the revision before it.
        let previous = previous.filter(|code| (code.id, code.revision + 1) == (id, revision));
        let before = previous.map(|code| code.settings).or_else(|| settings_of(revision - 1));
        let both = before.zip(settings_of(revision));
        let mut dropped = both.map(|(before, now)| dropped(&before, &now)).unwrap_or_default();
        let is_still_limited = || {
            let code =
                self.look(&project, |rows| read_work::code(rows, &project, &CodeRef::Id(id)));
            code.ok().flatten().is_some_and(|code| code.keeps_concurrency)
        };
        dropped.retain(|name| name != CONCURRENCY || !is_still_limited());
        let moved =
            self.look(&project, |rows| read_backlog::moved_to(rows, id, revision)).unwrap_or(0);
        let waiting_older = self.waiting_on_older_revisions(&project, id).unwrap_or(0);
        Ok(Revised { id, revision, dropped, moved, waiting_older })
    }
}

/// `given`, completed from `previous`. The package's own concurrency limit stays out of the
/// revision, and is removed only if the user names it, which `/2` cannot.
fn kept(
    keep: &Keep,
    previous: &CodeView,
    given: CodeSettings,
    upload: &mut Upload,
) -> CodeSettings {
    let is_package_limit = previous.keeps_concurrency && given.scheduling.concurrency_max.is_none();
    let mut settings = keep.merge(&previous.settings, given);
    if is_package_limit {
        settings.scheduling.concurrency_max = None;
        if keep.except.iter().any(|name| name == CONCURRENCY) && *keep != Keep::for_iron() {
            upload.limits.concurrency_max.get_or_insert(None);
        }
    }
    settings
}

fn put(name: &CodeName, settings: CodeSettings, upload: Upload) -> Command {
    let (name, settings) = (name.clone(), Box::new(settings));
    Command::Work(WorkCommand::PutCode { name, settings, upload: Box::new(upload) })
}

/// A request that carries `command`, and counts as a retry of any with the same key, `asked` and
/// `intent`.
fn derived(mut asked: Request, intent: &str, command: Command) -> Request {
    if let Some(retry) = &mut asked.retry {
        let hash = blake3::hash(&[&retry.request_hash, intent.as_bytes()].concat());
        retry.request_hash.copy_from_slice(&hash.as_bytes()[..16]);
    }
    Request { command, ..asked }
}
