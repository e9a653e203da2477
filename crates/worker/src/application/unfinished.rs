//! Warns at a worker's start about unfinished jobs that its release cannot run.
//!
//! Invariant: it never delays or fails the start. A token that cannot read tasks gets no warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_deploy::unfinished::{Unfinished, undeclared_warning};
use bessemer_wire_core::v1;

use super::Registration;

const CHECK_TIME_MAX: Duration = Duration::from_secs(60);
/// Workers whose lists of functions are read.
const WORKERS_READ_MAX: usize = 20;

impl Registration {
    pub(super) async fn warn_of_unfinished_jobs(&self, mut session: Session) {
        let checked = tokio::time::timeout(CHECK_TIME_MAX, self.check_jobs(&mut session)).await;
        if let Ok(Err(error)) = checked {
            tracing::debug!("cannot check the unfinished jobs: {error:#}");
        }
    }

    async fn check_jobs(&self, session: &mut Session) -> anyhow::Result<()> {
        let unfinished = Unfinished::read(session).await?;
        let mut missing = unfinished.undeclared(session, &self.app).await?;
        missing.retain(|code| code.settings.as_ref().is_some_and(|it| it.on_workers));
        if !missing.is_empty() {
            let (same_release, earlier) = self.functions_of_others(session).await?;
            // The workers of another release are about to be replaced, but those that load other
            // modules get successors of their own.
            missing.retain(|code| {
                !same_release.contains(&code.name)
                    && (!earlier.contains(&code.name) || self.would_load(code))
            });
        }
        missing.into_iter().for_each(|code| warn(&escaped(&undeclared_warning(code))));
        unfinished.unfit(session, &self.app).await?.iter().for_each(|it| warn(&escaped(it)));
        Ok(())
    }

    /// The functions that the application's workers have: those of this version, and of others.
    async fn functions_of_others(
        &self,
        session: &mut Session,
    ) -> anyhow::Result<(BTreeSet<String>, BTreeSet<String>)> {
        let mut workers = session.call(v1::ListWorkersRequest::default()).await?.workers;
        workers.retain(|worker| worker.application == self.app.name);
        // Workers that agree in these most likely load the same modules.
        let kinds =
            workers.into_iter().map(|it| ((it.version, it.function_count, it.pools), it.name));
        let (mut same_release, mut others) = (BTreeSet::new(), BTreeSet::new());
        for worker in BTreeMap::from_iter(kinds).into_values().take(WORKERS_READ_MAX) {
            let request = v1::ListWorkersRequest { worker, ..Default::default() };
            for worker in session.call(request).await?.workers {
                let is_same = worker.version == self.version.id.name();
                let functions = if is_same { &mut same_release } else { &mut others };
                functions.extend(worker.functions);
            }
        }
        Ok((same_release, others))
    }

    /// Whether the function was in one of this worker's modules. A command's functions have none.
    fn would_load(&self, code: &v1::Code) -> bool {
        fn module(handler: &str) -> &str {
            handler.rsplit_once('.').unwrap_or_default().0
        }
        let handler = code.settings.as_ref().map_or("", |settings| settings.handler.as_str());
        self.handlers.values().any(|own| module(own) == module(handler))
    }
}
