//! Warns at a worker's start about unfinished jobs and schedules that its release cannot run.
//!
//! Invariant: it never delays or fails the start. A token that cannot read tasks gets no warnings.

use std::time::Duration;

use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_deploy::unfinished::Unfinished;
use bessemer_wire_core::v1;

use super::Registration;
use super::peers::Peers;

const CHECK_TIME_MAX: Duration = Duration::from_secs(60);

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
        missing.retain(|it| it.code.settings.as_ref().is_some_and(|it| it.on_workers));
        if !missing.is_empty() {
            let workers = Peers::default().read(session, |it| it == self.app.name).await?;
            // The workers of another release are about to be replaced, but those that load other
            // modules get successors of their own.
            missing.retain(|it| {
                let mut having = workers.iter().filter(|one| one.functions.contains(&it.code.name));
                having.all(|one| one.version != self.own.version && self.would_load(it.code))
            });
        }
        missing.into_iter().for_each(|it| warn(&escaped(&it.warning())));
        unfinished.unfit(session, &self.app).await?.iter().for_each(|it| warn(&escaped(it)));
        Ok(())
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
