//! Resolves host names with the system's resolver.
//!
//! A lookup cannot be cancelled and holds a thread, so lookups are limited for the node and for
//! each project, and a project's requests to one name share one.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::ProjectId;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use crate::connector::ConnectError;

const LOOKUPS_MAX: usize = 32;
const PROJECT_LOOKUPS_MAX: usize = 4;
/// How long a lookup waits for a thread.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Finds the addresses of a name. It may block.
pub(crate) type LookUp = Arc<dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync>;

pub(crate) fn system_lookup(name: &str) -> io::Result<Vec<IpAddr>> {
    Ok((name, 0).to_socket_addrs()?.map(|address| address.ip()).collect())
}

enum Stage {
    Waiting,
    Running,
    Done(Result<Vec<IpAddr>, ConnectError>),
}

/// A project's unfinished lookups.
struct Lookups {
    threads: Arc<Semaphore>,
    by_name: BTreeMap<Box<str>, watch::Receiver<Stage>>,
}

#[derive(Clone)]
pub(crate) struct Resolver {
    look_up: LookUp,
    threads: Arc<Semaphore>,
    /// Only projects that have an unfinished lookup.
    projects: Arc<Mutex<BTreeMap<ProjectId, Lookups>>>,
}

impl Resolver {
    pub fn new(look_up: LookUp) -> Resolver {
        let threads = Arc::new(Semaphore::new(LOOKUPS_MAX));
        Resolver { look_up, threads, projects: Arc::default() }
    }

    /// At least one address. Fails with `LookupsBusy` if the lookup has not started within `wait`.
    pub async fn resolve(
        &self,
        project: &ProjectId,
        name: &str,
        wait: Duration,
    ) -> Result<Vec<IpAddr>, ConnectError> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let mut lookup = self.join(project, name);
        let started = timeout(wait, lookup.wait_for(|stage| !matches!(stage, Stage::Waiting)));
        if !started.await.is_ok_and(|stage| stage.is_ok()) {
            return Err(ConnectError::LookupsBusy);
        }
        let done = lookup.wait_for(|stage| matches!(stage, Stage::Done(_))).await;
        match done.as_deref() {
            Ok(Stage::Done(found)) => found.clone(),
            _ => Err(ConnectError::Unresolved),
        }
    }

    fn projects(&self) -> MutexGuard<'_, BTreeMap<ProjectId, Lookups>> {
        self.projects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the project's lookup of `name`, or starts one.
    fn join(&self, project: &ProjectId, name: &str) -> watch::Receiver<Stage> {
        let mut projects = self.projects();
        let Lookups { threads, by_name } = projects.entry(project.clone()).or_insert_with(|| {
            let threads = Arc::new(Semaphore::new(PROJECT_LOOKUPS_MAX));
            Lookups { threads, by_name: BTreeMap::new() }
        });
        let start = || {
            let (stage, lookup) = watch::channel(Stage::Waiting);
            tokio::spawn(self.clone().run(project.clone(), name.into(), threads.clone(), stage));
            lookup
        };
        by_name.entry(name.into()).or_insert_with(start).clone()
    }

    async fn run(
        self,
        project: ProjectId,
        name: Box<str>,
        project_threads: Arc<Semaphore>,
        stage: watch::Sender<Stage>,
    ) {
        // The project's first, so that only a few of its lookups are in the node's queue.
        let permits = async { (project_threads.acquire().await, self.threads.acquire().await) };
        let found = match timeout(WAIT_MAX, permits).await {
            Ok(_permits) => {
                stage.send_replace(Stage::Running);
                let (resolver, name) = (self.clone(), name.clone());
                let found = tokio::task::spawn_blocking(move || resolver.resolve_blocking(&name));
                found.await.unwrap_or(Err(ConnectError::Unresolved))
            }
            Err(_) => Err(ConnectError::LookupsBusy),
        };
        let mut projects = self.projects();
        if let Some(lookups) = projects.get_mut(&project) {
            lookups.by_name.remove(&name);
            if lookups.by_name.is_empty() {
                projects.remove(&project);
            }
        }
        stage.send_replace(Stage::Done(found));
    }

    fn resolve_blocking(&self, name: &str) -> Result<Vec<IpAddr>, ConnectError> {
        let found = (self.look_up)(name).ok();
        found.filter(|found| !found.is_empty()).ok_or(ConnectError::Unresolved)
    }
}
