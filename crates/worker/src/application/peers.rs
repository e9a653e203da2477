//! Reads the project's other workers, with their functions.
//!
//! Invariant: workers that are alike cost one request for their functions, and none in later reads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_deploy::ownership::{Worker, queue_conflict};
use bessemer_model::RunnerId;
use bessemer_wire_core::v1::{ListWorkersRequest, RunnerInfo, RunnerState};

const CONFLICT_POLL_PERIOD: Duration = Duration::from_secs(5);

/// Workers that agree in their application, version, registration, number of functions and pools
/// load the same modules.
type Kind = ([String; 3], u32, Vec<String>);

#[derive(Default)]
pub(super) struct Peers {
    /// Of this worker, which is left out. Empty until it joins.
    pub own_name: String,
    functions: BTreeMap<Kind, BTreeSet<String>>,
}

impl Peers {
    /// The workers of the applications that are `wanted`.
    pub async fn read(
        &mut self,
        session: &mut Session,
        wanted: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Vec<Worker>> {
        let mut listed = session.call(ListWorkersRequest::default()).await?.workers;
        listed.retain(|it| {
            let id = RunnerId::new(it.name.as_str());
            wanted(&it.application) && id.as_worker().is_none_or(|(_, name)| name != self.own_name)
        });
        let kinds = BTreeSet::from_iter(listed.iter().map(kind));
        self.functions.retain(|kind, _| kinds.contains(kind));
        let mut workers = Vec::new();
        for one in listed {
            if !self.functions.contains_key(&kind(&one)) {
                let request = ListWorkersRequest { worker: one.name.clone(), ..Default::default() };
                let found = session.call(request).await?.workers.pop();
                self.functions
                    .extend(found.map(|it| (kind(&it), it.functions.into_iter().collect())));
            }
            workers.push(Worker {
                functions: self.functions.get(&kind(&one)).cloned().unwrap_or_default(),
                is_serving: one.slots > 0
                    && !matches!(one.state(), RunnerState::Lost | RunnerState::Stopped),
                application: one.application,
                version: one.version,
                registration: one.registration,
                pools: one.pools.into_iter().collect(),
            });
        }
        Ok(workers)
    }
}

fn kind(worker: &RunnerInfo) -> Kind {
    let texts = [&worker.application, &worker.version, &worker.registration].map(String::clone);
    (texts, worker.function_count, worker.pools.clone())
}

/// Returns when another application runs one of the Celery tasks in `shared` in a pool of `own`. A
/// start cannot see the workers that are down, or that start at the same time.
pub(super) async fn await_queue_conflict(
    mut session: Session,
    own: Worker,
    shared: BTreeMap<String, String>,
) -> anyhow::Error {
    let mut peers = Peers::default();
    while !shared.is_empty() {
        let others = peers.read(&mut session, |it| it != own.application).await;
        if let Some(why) = queue_conflict(&own, &shared, &others.unwrap_or_default(), true) {
            return ended(Exit::Usage, why);
        }
        tokio::time::sleep(CONFLICT_POLL_PERIOD).await;
    }
    std::future::pending().await
}
