//! Decides whether a worker's release is the application's current one, and makes it so after a
//! rollback.
//!
//! Invariant: a superseded release changes no setting, until it has been the only one with workers
//! for some time.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bessemer_connection::exit::is_unavailable;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_deploy::live::applications;
use bessemer_wire_core::v1;
use tokio::time::sleep;

use super::Registration;
use super::register::Scope;
use crate::output::status;

const POLL_PERIOD: Duration = Duration::from_secs(30);
/// The SDKs look for the file every second.
const FILE_LIFE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// It was never registered.
    New,
    Current,
    /// Another release was registered later.
    Superseded,
}

/// A file that exists for a moment when the release has turned out to be current. Only then does an
/// SDK apply a `Schedule.set` of the import that would restore an earlier definition.
pub struct CurrentFile(PathBuf);

impl CurrentFile {
    pub fn new(scratch: &Path) -> CurrentFile {
        CurrentFile(scratch.join("current"))
    }

    /// Tells the application's processes where it is.
    pub fn variable(&self) -> (String, String) {
        ("_BESSEMER_CURRENT_FILE".to_owned(), self.0.display().to_string())
    }

    /// `occasion` is `start` or `rollback`.
    async fn show(&self, occasion: &str) {
        let draft = self.0.with_extension("new");
        let written =
            std::fs::write(&draft, occasion).and_then(|()| std::fs::rename(draft, &self.0));
        sleep(FILE_LIFE).await;
        if let Err(error) = written.and_then(|()| std::fs::remove_file(&self.0)) {
            warn(&format!("cannot write {}: {error}", self.0.display()));
        }
    }
}

impl Registration {
    /// How the cluster lists this registration: its digest, and a hash of its version's name. Workers
    /// that load different modules of one release share that hash.
    pub(super) fn record(&self) -> String {
        format!("{}{}", self.digest, self.version_suffix())
    }

    fn version_suffix(&self) -> String {
        format!(".{:.8}", blake3::hash(self.version.id.name().as_bytes()).to_hex().as_str())
    }

    pub(super) async fn standing(&self, session: &mut Session) -> anyhow::Result<Standing> {
        let own = applications(session).await?.into_iter().find(|it| it.name == self.app.name);
        let (all, suffix) = (own.unwrap_or_default().registrations, self.version_suffix());
        Ok(match all.iter().rposition(|it| it.starts_with(&self.digest)) {
            None => Standing::New,
            Some(at) if all[at + 1..].iter().all(|it| it.ends_with(&suffix)) => Standing::Current,
            Some(_) => Standing::Superseded,
        })
    }

    /// Warns of unfinished jobs that the release cannot run. Then applies the registration whenever
    /// it has been superseded, and no other version has had a worker, for `alone_min`. It ends only
    /// if the token may not do that.
    pub async fn follow(mut self, mut session: Session, file: CurrentFile, alone_min: Duration) {
        let warning = self.warn_of_unfinished_jobs(session.clone());
        let showing = async {
            if self.standing(&mut session).await.is_ok_and(|it| it != Standing::Superseded) {
                file.show("start").await;
            }
        };
        tokio::join!(warning, showing);
        let mut since = None;
        loop {
            match self.is_left_alone(&mut session).await {
                Ok(true) if since.get_or_insert_with(Instant::now).elapsed() < alone_min => {}
                Ok(true) => {
                    status("only this release has workers, so its settings are restored");
                    if let Err(error) = self.register_as(&mut session, Scope::Rollback).await {
                        warn(&format!("cannot restore the settings: {error:#}"));
                    }
                    file.show("rollback").await;
                    since = None;
                }
                Err(error) if !is_unavailable(&error) => return,
                Ok(false) | Err(_) => since = None,
            }
            sleep(POLL_PERIOD.min(alone_min / 4)).await;
        }
    }

    async fn is_left_alone(&self, session: &mut Session) -> anyhow::Result<bool> {
        if self.standing(session).await? != Standing::Superseded {
            return Ok(false);
        }
        let versions = session.call(v1::ListWorkersRequest::default()).await?.versions;
        let mut running =
            versions.iter().filter(|it| it.application == self.app.name && it.workers > 0);
        Ok(running.all(|it| it.version == self.version.id.name()))
    }
}
