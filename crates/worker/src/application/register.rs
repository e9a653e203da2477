//! Writes a worker's registration to the cluster: a deploy without a zip and without pruning, apart
//! from the schedules of `--beat`.
//!
//! Invariants: a digest is recorded after its whole plan was applied; a recorded version only
//! creates missing functions, so a restarted old worker does not undo newer settings.

use std::time::{Duration, Instant};

use bessemer_connection::exit::{Exit, code_of, ended, has_code, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_deploy::app::{Id, Kind, Spec};
use bessemer_deploy::apply::Applier;
use bessemer_deploy::live::{Live, applications};
use bessemer_deploy::lock::Lock;
use bessemer_deploy::plan::{CELERY_HANDLER, Plan, Step};
use bessemer_wire_core::v1;

use super::{Registration, beat};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(300);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// How long another application may take to create a Celery task that it has just claimed.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(10);

/// The longest timeout that the project allows; `None` if the token cannot read it. Waits for the
/// cluster without a limit.
pub async fn run_time_ms_max(session: &mut Session) -> anyhow::Result<Option<u64>> {
    loop {
        match session.call(v1::GetProjectRequest::default()).await {
            Ok(project) => return Ok(project.quota.and_then(|quota| quota.run_time_ms_max)),
            Err(error) if is_unavailable(&error) => tokio::time::sleep(RETRY_DELAY_MIN).await,
            Err(error) if code_of(&error) == Exit::Forbidden => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

/// What a registration must write, and the state of the cluster that it was derived from.
struct Planned {
    plan: Plan,
    /// Whether this version of the application was registered before.
    is_known: bool,
}

impl Registration {
    /// Waits for the cluster and the application's lock without a limit. Reports to standard error.
    pub async fn register(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let mut has_waited = false;
        loop {
            let started = Instant::now();
            let Err(error) = self.attempt(session).await else { return Ok(()) };
            // After `ResourceOwned`, the next plan either shares that resource or names its owner.
            let races = ["ApplicationLocked", "ApplicationLockLost", "ResourceOwned"];
            if !races.iter().any(|it| has_code(&error, it)) && !is_unavailable(&error) {
                return match code_of(&error) {
                    Exit::Forbidden => self.without_permission(session, &error).await,
                    _ => Err(error),
                };
            }
            if !std::mem::replace(&mut has_waited, true) {
                eprintln!("waiting to register {}: {error:#}", self.app.name);
            }
            tokio::time::sleep((started.elapsed() * 4).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX))
                .await;
        }
    }

    async fn attempt(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let Planned { mut plan, is_known } = self.plan(session).await?;
        if !is_known || !plan.is_empty() {
            let lock = Lock::take(session.clone(), &self.app, Duration::ZERO).await?;
            let result = tokio::select! {
                result = self.apply(session.clone(), lock.clone()) => result,
                error = lock.clone().lost() => Err(error),
            };
            lock.release().await;
            plan = result?;
        }
        self.offer_aborts(std::mem::take(&mut plan.shared_aborts));
        plan.warnings.iter().for_each(|warning| warn(&escaped(warning)));
        plan.kept.retain(|id| !beat::has_prefix(id, beat::PREFIX));
        for id in plan.kept.iter().filter(|id| id.kind != Kind::Code && !self.is_partial) {
            warn(&escaped(&format!("{id} is no longer declared; delete it if it is not needed")));
        }
        Ok(())
    }

    /// A shared Celery task has its owner's `on_abort`, which the cluster submits to the pool of
    /// the aborted task. The owner's workers may not serve that pool, so this worker must run it.
    fn offer_aborts(&mut self, names: impl IntoIterator<Item = String>) {
        self.handlers.extend(names.into_iter().map(|name| (name, CELERY_HANDLER.to_owned())));
    }

    async fn apply(&self, mut session: Session, mut lock: Lock) -> anyhow::Result<Plan> {
        let plan = self.plan(&mut session).await?.plan;
        let mut applier =
            Applier::new(session, lock.clone(), &self.app, self.version.git_commit.to_string());
        applier.worker_version = Some(self.version.id.name().to_owned());
        applier.run(&plan, |step| eprintln!("{}", escaped(&step.line()))).await?;
        lock.record_registration(self.digest.clone()).await?;
        Ok(plan)
    }

    /// An application owns a function before it creates it, and only one that exists can be shared.
    async fn read_live(&self, session: &mut Session) -> anyhow::Result<Live> {
        let started = Instant::now();
        loop {
            let live = Live::read(session, &self.app, false).await?;
            let tasks = self.handlers.iter().filter(|(_, handler)| *handler == CELERY_HANDLER);
            let is_claimed = tasks.map(|(name, _)| Kind::Code.named(name)).any(|id| {
                !live.exists(&id) && live.owners.get(&id).is_some_and(|it| *it != self.app.name)
            });
            if !is_claimed || started.elapsed() >= CLAIM_WAIT_MAX {
                return Ok(live);
            }
            tokio::time::sleep(RETRY_DELAY_MIN).await;
        }
    }

    async fn plan(&self, session: &mut Session) -> anyhow::Result<Planned> {
        // Before the resources, which then include all that this registration wrote.
        let is_known = applications(session)
            .await?
            .iter()
            .any(|it| it.name == self.app.name && it.registrations.contains(&self.digest));
        let live = self.read_live(session).await?;
        let mut planned = Plan::new(&self.app, &live, self.options);
        if let (Ok(plan), Some(prefix)) = (&mut planned, &self.configured.beat_prefix) {
            beat::adjust(plan, prefix);
        }
        let switches = live.environment.as_ref().is_some_and(|it| *it != self.app.environment);
        if self.applies || switches || !is_known {
            return Ok(Planned { plan: planned?, is_known });
        }
        let is_missing = |id: &Id| {
            let found = live.resources.get(id);
            id.kind == Kind::Code && !found.is_some_and(Spec::is_on_workers)
                || id.kind == Kind::Limit && found.is_none()
        };
        let mut plan = Plan::default();
        let differences = match planned {
            Ok(full) => {
                let (steps, others): (Vec<_>, Vec<_>) =
                    full.steps.into_iter().partition(|step| is_missing(&step.id));
                (plan.steps, plan.changed_by_hand) = (steps, full.changed_by_hand);
                plan.shared_aborts = full.shared_aborts;
                others.iter().map(Step::line).collect()
            }
            Err(error) if self.app.resources.keys().any(is_missing) => return Err(error),
            Err(error) => vec![error.to_string()],
        };
        if !differences.is_empty() {
            plan.warnings.push(format!(
                "this version was registered before, so later changes stay. --apply would: {}",
                differences.join("; ")
            ));
        }
        Ok(Planned { plan, is_known })
    }

    /// A token that may only work is enough if all functions are registered.
    async fn without_permission(
        &mut self,
        session: &mut Session,
        error: &anyhow::Error,
    ) -> anyhow::Result<()> {
        if self.configured.beat_prefix.is_some() {
            let why = format!(
                "cannot register the schedules of --beat: {error:#}\nUse a token from `bessemer \
                 token create --worker`"
            );
            return Err(ended(Exit::Forbidden, why));
        }
        let mut shared_aborts = Vec::new();
        for name in self.handlers.keys() {
            let request = v1::GetCodeRequest { code: name.clone(), ..Default::default() };
            let is_missing = match session.call(request).await {
                Ok(code) => {
                    let settings = code.settings.unwrap_or_default();
                    let is_shared = settings.handler == CELERY_HANDLER
                        && ![&*self.app.name, ""].contains(&&*code.application);
                    shared_aborts
                        .extend(Some(settings.on_abort).filter(|it| is_shared && !it.is_empty()));
                    !settings.on_workers
                }
                Err(error) => has_code(&error, "CodeMissing"),
            };
            if is_missing {
                let why = format!(
                    "cannot register the function {name}: {error:#}\nUse a token from `bessemer \
                     token create --worker`"
                );
                return Err(ended(Exit::Forbidden, why));
            }
        }
        self.offer_aborts(shared_aborts);
        warn(&format!(
            "this token cannot register, so the worker runs only functions that are registered \
             already, with their present settings: {error:#}"
        ));
        Ok(())
    }
}
