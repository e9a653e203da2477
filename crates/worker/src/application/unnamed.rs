//! Takes an application's functions over from `worker`, which owns those of all workers that had no
//! name before release 0.6.

use std::time::Duration;

use bessemer_connection::exit::has_code;
use bessemer_connection::session::Session;
use bessemer_deploy::app::{App, Id, Kind, Spec};
use bessemer_deploy::live::{applications, parse_id, read_code};
use bessemer_deploy::lock::Lock;

use super::name::UNNAMED;
use super::{Registration, beat};

impl Registration {
    /// Ends that ownership, so that the registration can adopt them. A function with another handler
    /// stays, because it is another application's function with the same name.
    pub(super) async fn release_from_unnamed(&self, session: &mut Session) -> anyhow::Result<()> {
        if !self.has_derived_name || self.app.name == UNNAMED {
            return Ok(());
        }
        let all = applications(session).await?;
        let unnamed = all.iter().filter(|it| it.name == UNNAMED && it.environment.is_empty());
        let owned = unnamed.flat_map(|it| &it.resources);
        let mut ours = Vec::new();
        for id in Vec::from_iter(owned.filter_map(|it| parse_id(&it.kind, &it.name))) {
            let prefix = self.configured.beat_prefix.as_deref();
            if prefix.is_some_and(|prefix| beat::has_prefix(&id, prefix))
                || self.is_own_function(session, &id).await?
            {
                ours.push(id);
            }
        }
        if ours.is_empty() {
            return Ok(());
        }
        let unnamed = App { name: UNNAMED.into(), ..App::default() };
        let mut lock = Lock::take(session.clone(), &unnamed, Duration::ZERO).await?;
        let result = lock.record(&[], &ours).await;
        lock.release().await;
        result
    }

    async fn is_own_function(&self, session: &mut Session, id: &Id) -> anyhow::Result<bool> {
        let Some(handler) = self.handlers.get(&id.name).filter(|_| id.kind == Kind::Code) else {
            return Ok(false);
        };
        match read_code(session, id.name.clone()).await {
            Ok(Spec::Code(code)) => Ok(code.settings.is_some_and(|it| it.handler == *handler)),
            Err(error) if !has_code(&error, "CodeMissing") => Err(error),
            Ok(_) | Err(_) => Ok(true),
        }
    }
}
