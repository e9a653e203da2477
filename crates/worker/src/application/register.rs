//! Writes a worker's registration to the cluster: a deploy without a zip, which deletes nothing but
//! the schedules of `--beat`.
//!
//! Invariants: a digest is recorded after its whole plan was applied; a recorded version only
//! creates missing functions, so a restarted old worker does not undo newer settings.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bessemer_connection::exit::{Exit, code_of, ended, has_code, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_deploy::app::{Id, Kind, Spec};
use bessemer_deploy::apply::Applier;
use bessemer_deploy::diff::differences;
use bessemer_deploy::live::Live;
use bessemer_deploy::lock::Lock;
use bessemer_deploy::plan::{CELERY_HANDLER, Change, Plan, Step};
use bessemer_wire_core::v1;

use super::release::Standing;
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

/// What a registration writes if its version was registered before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Missing,
    /// Everything but limits that were changed by hand.
    Rollback,
    All,
}

/// What a registration must write.
struct Planned {
    plan: Plan,
    /// Whether that makes this release the current one.
    takes_lead: bool,
}

impl Registration {
    /// Waits for the cluster and the application's lock without a limit. Reports to standard error.
    pub async fn register(&mut self, session: &mut Session) -> anyhow::Result<()> {
        self.register_as(session, if self.applies { Scope::All } else { Scope::Missing }).await
    }

    pub(super) async fn register_as(
        &mut self,
        session: &mut Session,
        scope: Scope,
    ) -> anyhow::Result<()> {
        let mut has_waited = false;
        loop {
            let started = Instant::now();
            let Err(error) = self.attempt(session, scope).await else { return Ok(()) };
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

    async fn attempt(&mut self, session: &mut Session, scope: Scope) -> anyhow::Result<()> {
        self.release_from_unnamed(session).await?;
        let Planned { mut plan, takes_lead } = self.plan(session, scope).await?;
        if takes_lead || !plan.is_empty() {
            let lock = Lock::take(session.clone(), &self.app, Duration::ZERO).await?;
            let result = tokio::select! {
                result = self.apply(session.clone(), lock.clone(), scope) => result,
                error = lock.clone().lost() => Err(error),
            };
            lock.release().await;
            plan = result?;
        }
        self.offer_aborts(std::mem::take(&mut plan.shared_aborts));
        plan.warnings.iter().for_each(|warning| warn(&escaped(warning)));
        Ok(())
    }

    /// A shared Celery task has its owner's `on_abort`, which the cluster submits to the pool of
    /// the aborted task. The owner's workers may not serve that pool, so this worker must run it.
    fn offer_aborts(&mut self, names: impl IntoIterator<Item = String>) {
        self.handlers.extend(names.into_iter().map(|name| (name, CELERY_HANDLER.to_owned())));
    }

    async fn apply(
        &self,
        mut session: Session,
        mut lock: Lock,
        scope: Scope,
    ) -> anyhow::Result<Plan> {
        let Planned { plan, takes_lead } = self.plan(&mut session, scope).await?;
        let mut applier =
            Applier::new(session, lock.clone(), &self.app, self.version.git_commit.to_string());
        applier.worker_version = Some(self.version.id.name().to_owned());
        applier.run(&plan, |step| eprintln!("{}", escaped(&step.line()))).await?;
        if takes_lead {
            lock.record_registration(self.record()).await?;
        }
        Ok(plan)
    }

    /// An application owns a function before it creates it, and only one that exists can be shared.
    async fn read_live(&self, session: &mut Session) -> anyhow::Result<Live> {
        // When each claim was first seen. A long registration keeps making new ones.
        let mut claims = BTreeMap::<Id, Instant>::new();
        loop {
            let started = Instant::now();
            let live = Live::read(session, &self.app, false).await?;
            let tasks = self.handlers.iter().filter(|(_, handler)| *handler == CELERY_HANDLER);
            let claimed = tasks.map(|(name, _)| Kind::Code.named(name)).filter(|id| {
                !live.exists(id) && live.owners.get(id).is_some_and(|it| *it != self.app.name)
            });
            let seen = |id: Id| (id.clone(), claims.get(&id).copied().unwrap_or_else(Instant::now));
            claims = claimed.map(seen).collect();
            if claims.is_empty() || claims.values().any(|seen| *seen + CLAIM_WAIT_MAX <= started) {
                return Ok(live);
            }
            tokio::time::sleep(RETRY_DELAY_MIN).await;
        }
    }

    async fn plan(&self, session: &mut Session, scope: Scope) -> anyhow::Result<Planned> {
        // Before the resources, which then include all that this registration wrote.
        let standing = self.standing(session).await?;
        let live = self.read_live(session).await?;
        let mut planned = Plan::new(&self.app, &live, self.options);
        if let (Ok(plan), Some(prefix)) = (&mut planned, &self.configured.beat_prefix) {
            beat::adjust(plan, prefix);
        }
        let switches = live.environment.as_ref().is_some_and(|it| *it != self.app.environment);
        // Another worker may have made the rollback meanwhile.
        let rolls_back = scope == Scope::Rollback && standing == Standing::Superseded;
        if scope == Scope::All || rolls_back || switches || standing == Standing::New {
            let mut plan = planned?;
            plan.steps.retain(|step| !(rolls_back && undoes_only_manual_change(step, &live)));
            return Ok(Planned { plan, takes_lead: standing != Standing::Current });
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
        Ok(Planned { plan, takes_lead: false })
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

fn undoes_only_manual_change(step: &Step, live: &Live) -> bool {
    let Change::Update { old, new } = &step.change else { return false };
    let changes = differences(&step.id, old, new, &live.changed_by_hand);
    !changes.is_empty() && changes.iter().all(|change| change.by_hand)
}
