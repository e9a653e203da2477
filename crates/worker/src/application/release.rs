//! Follows the rule of ownership while a worker runs: restores its settings when the later ones
//! have no worker left, and pauses the triggers whose functions no worker has any more.
//!
//! Invariant: a superseded release changes nothing, until it has been the only one with workers for
//! some time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bessemer_connection::exit::is_unavailable;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_deploy::live::applications;
use bessemer_deploy::ownership::{self, Restore, Standing};
use bessemer_wire_core::v1;
use tokio::time::sleep;

use super::Registration;
use super::peers::await_queue_conflict;
use super::register::Scope;
use crate::output::status;

const POLL_PERIOD: Duration = Duration::from_secs(30);
/// While a rolling deploy may be replacing the workers that have later settings.
const ROLLOUT_POLL_PERIOD: Duration = Duration::from_secs(5);
/// The SDKs look for the file every second.
const FILE_LIFE: Duration = Duration::from_secs(5);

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

/// What a running worker has observed.
#[derive(Default)]
struct Observed {
    /// The registrations that are older than this worker, or that it has seen a worker of. The
    /// first worker of any other one may still be importing its modules.
    started: BTreeSet<String>,
    /// Since when the worker could have restored its settings.
    restorable_since: Option<Instant>,
    /// Since when no worker has had each of `ownership::awaited_functions`.
    absent_since: BTreeMap<String, Instant>,
    /// The idle functions for which triggers were last paused.
    handled: BTreeSet<String>,
}

impl Registration {
    /// The cluster's record of the application; empty if it has none.
    pub(super) async fn record(&self, session: &mut Session) -> anyhow::Result<v1::Application> {
        let own = applications(session).await?.into_iter().find(|it| it.name == self.app.name);
        Ok(own.unwrap_or_default())
    }

    /// Runs beside the worker `name`, and returns only if that worker must stop. `wait` is the ten
    /// minutes of the rule of ownership.
    pub async fn follow(
        mut self,
        session: Session,
        name: String,
        file: CurrentFile,
        wait: Duration,
    ) -> anyhow::Error {
        self.peers.own_name = name;
        let conflict = await_queue_conflict(session.clone(), self.own.clone(), self.shared.clone());
        let following = async {
            self.follow_releases(session, &file, wait).await;
            std::future::pending().await
        };
        tokio::select! {
            error = conflict => error,
            error = following => error,
        }
    }

    /// First warns of unfinished jobs that the release cannot run. It ends only if the token may
    /// not read the application.
    async fn follow_releases(&mut self, mut session: Session, file: &CurrentFile, wait: Duration) {
        let (mut observed, started) = (Observed::default(), Instant::now());
        let warning = self.warn_of_unfinished_jobs(session.clone());
        let showing = async {
            let Ok(record) = self.record(&mut session).await else { return };
            let standing = ownership::standing(&record.registrations, &self.own.registration);
            observed.started.extend(record.registrations);
            if standing != Standing::Superseded {
                file.show("start").await;
            }
        };
        tokio::join!(warning, showing);
        loop {
            let mut period = POLL_PERIOD;
            match self.poll(&mut session, &mut observed, file, wait).await {
                Ok(Standing::Current) if started.elapsed() < wait => period = ROLLOUT_POLL_PERIOD,
                Ok(_) => {}
                Err(error) if !is_unavailable(&error) => return,
                // Workers may have come and gone unseen.
                Err(_) => (observed.restorable_since, observed.absent_since) = Default::default(),
            }
            sleep(period.min(wait / 4)).await;
        }
    }

    async fn poll(
        &mut self,
        session: &mut Session,
        observed: &mut Observed,
        file: &CurrentFile,
        wait: Duration,
    ) -> anyhow::Result<Standing> {
        let record = self.record(session).await?;
        let standing = ownership::standing(&record.registrations, &self.own.registration);
        let mut absent = ownership::awaited_functions(&self.app, &record);
        let others = match standing == Standing::Latest && absent.is_empty() {
            true => Vec::new(),
            false => self.peers.read(session, |it| it == self.app.name).await?,
        };
        observed.started.extend(others.iter().map(|it| it.registration.clone()));
        observed.started.retain(|it| record.registrations.contains(it));
        absent.retain(|name| others.iter().all(|it| !it.functions.contains(name)));
        let since = |name: &String| observed.absent_since.get(name).copied();
        let absent =
            absent.into_iter().map(|it| (it.clone(), since(&it).unwrap_or_else(Instant::now)));
        observed.absent_since = absent.collect();
        let idle = observed.absent_since.iter().filter(|(_, since)| since.elapsed() >= wait);
        self.idle = idle.map(|(name, _)| name.clone()).collect();
        observed.handled.retain(|name| self.idle.contains(name));

        let restore = ownership::restore(&record.registrations, &self.own, &others);
        let since = observed.restorable_since.take().unwrap_or_else(Instant::now);
        let is_due = match restore {
            Restore::No => false,
            Restore::Replacing(later) if observed.started.contains(later) => true,
            Restore::Replacing(_) | Restore::AfterRollback => since.elapsed() >= wait,
        };
        if is_due {
            if restore == Restore::AfterRollback {
                status("only this release has workers, so its settings are restored");
            }
            if let Err(error) = self.register_as(session, Scope::Rollback).await {
                warn(&format!("cannot restore the settings: {error:#}"));
            }
            if restore == Restore::AfterRollback {
                file.show("rollback").await;
            }
            return Ok(standing);
        }
        observed.restorable_since = Some(since).filter(|_| restore != Restore::No);
        if standing != Standing::Superseded && self.idle != observed.handled {
            observed.handled.clone_from(&self.idle);
            if let Err(error) = self.register_as(session, Scope::Pauses).await {
                warn(&format!("cannot pause the triggers that have no worker: {error:#}"));
            }
        }
        Ok(standing)
    }
}
