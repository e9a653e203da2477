//! The application's lock in the cluster, and changes to its record under that lock.

use std::time::Duration;

use bessemer_connection::exit::has_code;
use bessemer_connection::random::random_hex;
use bessemer_connection::session::Session;
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1::{ApplicationResource, DeploymentReport, UpdateApplicationRequest};
use tokio::time::{Instant, sleep};

use super::app::{App, Id, Kind};
use crate::origin::holder;

/// How long a killed deploy keeps others out.
const LEASE_MS: u64 = 10_000;
const RENEWAL_PERIOD: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Lock {
    session: Session,
    renewal: UpdateApplicationRequest,
    environment: String,
}

impl Lock {
    /// Fails with `ApplicationLocked` if another deploy still has the lock after `wait`.
    pub async fn take(mut session: Session, app: &App, wait: Duration) -> anyhow::Result<Lock> {
        let request = UpdateApplicationRequest {
            application: app.name.clone(),
            lock_id: random_hex::<16>(),
            holder: holder(),
            lock_ms: LEASE_MS,
            ..Default::default()
        };
        call_unlocked(&mut session, request.clone(), &app.name, wait).await?;
        let renewal = UpdateApplicationRequest { renew: true, ..request };
        Ok(Lock { session, renewal, environment: app.environment.clone() })
    }

    /// Renews the lock until another deploy has taken it.
    pub async fn lost(mut self) -> anyhow::Error {
        loop {
            sleep(RENEWAL_PERIOD).await;
            match self.session.call(self.renewal.clone()).await {
                Err(error) if has_code(&error, "ApplicationLockLost") => return error,
                // The deploy's own requests report any other failure.
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Changes ownership and records the environment. Fails if the lock was lost.
    pub async fn record(&mut self, own: &[Id], disown: &[Id]) -> anyhow::Result<()> {
        let [own, disown] = [own, disown].map(|ids| ids.iter().map(resource).collect());
        let environment = Some(self.environment.clone());
        let request = UpdateApplicationRequest { own, disown, environment, ..self.renewal.clone() };
        self.session.call(request).await.map(drop)
    }

    /// Moves resources from the application `former` to this one.
    pub async fn take_over(&mut self, former: String, ids: &[Id]) -> anyhow::Result<()> {
        let request = UpdateApplicationRequest {
            application: former,
            lock_id: self.renewal.lock_id.clone(),
            holder: holder(),
            disown: ids.iter().map(resource).collect(),
            ..Default::default()
        };
        self.session.call(request).await?;
        self.record(ids, &[]).await
    }

    /// Pauses a trigger that the manifest no longer has, or ends that pause. For a function, it
    /// only records whether triggers are paused because no worker has it.
    pub async fn set_paused(&mut self, id: &Id, is_paused: bool) -> anyhow::Result<()> {
        let mut request = self.renewal.clone();
        if id.kind == Kind::Code {
            let record = ApplicationResource { kind: "pause".into(), name: id.to_string() };
            if is_paused { &mut request.own } else { &mut request.disown }.push(record);
        } else {
            if is_paused { &mut request.pause } else { &mut request.resume }.push(resource(id));
        }
        self.session.call(request).await.map(drop)
    }

    /// Records that the registration with this digest was applied.
    pub async fn record_registration(&mut self, registration: String) -> anyhow::Result<()> {
        let request = UpdateApplicationRequest { registration, ..self.renewal.clone() };
        self.session.call(request).await.map(drop)
    }

    /// Writes this deploy's entry in the history.
    pub async fn report(&mut self, report: DeploymentReport) -> anyhow::Result<()> {
        let request = UpdateApplicationRequest { deployment: Some(report), ..self.renewal.clone() };
        self.session.call(request).await.map(drop)
    }

    /// If this fails, the lock expires by itself.
    pub async fn release(self) {
        let request = UpdateApplicationRequest { lock_ms: 0, ..self.renewal };
        let _ = self.session.without_retries().call(request).await;
    }
}

fn resource(id: &Id) -> ApplicationResource {
    ApplicationResource { kind: id.kind.word().into(), name: id.name.clone() }
}

/// Repeats `request` for up to `wait` while the application `name` is locked.
pub async fn call_unlocked<O: Routed<Response: Object> + Clone>(
    session: &mut Session,
    request: O,
    name: &str,
    wait: Duration,
) -> anyhow::Result<O::Response> {
    let (started, mut is_first) = (Instant::now(), true);
    loop {
        match session.call(request.clone()).await {
            Err(error) if has_code(&error, "ApplicationLocked") && started.elapsed() < wait => {}
            result => return result,
        }
        if std::mem::take(&mut is_first) {
            eprintln!("waiting up to {wait:?} for another deploy of {name}");
        }
        sleep(POLL_PERIOD).await;
    }
}
