//! Writes a worker's registration to the cluster: a deploy without a zip, which deletes nothing but
//! the schedules of `--beat`.
//!
//! Invariants: a digest is recorded after its whole plan was applied; a recorded one changes
//! settings only if the rule of ownership gives them back to it, so a restarted old worker undoes
//! nothing.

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
use bessemer_deploy::ownership::{self, CELERY_HANDLER, Restore, Standing};
use bessemer_deploy::plan::{Change, Plan, Step};
use bessemer_model::PoolName;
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

/// What a registration writes if its version was registered before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// At a worker's start: missing functions, or as `Rollback` if that needs no wait.
    Missing,
    /// Only the pauses of triggers whose functions are idle.
    Pauses,
    /// Everything but limits that were changed by hand.
    Rollback,
    All,
}

/// What a registration must write.
struct Planned {
    plan: Plan,
    /// Whether that makes this registration the latest one.
    takes_lead: bool,
    /// Whether it undoes a later registration.
    restores: bool,
}

impl Registration {
    /// Waits for the cluster and the application's lock without a limit. Reports to standard error.
    pub async fn register(
        &mut self,
        session: &mut Session,
        pools: &[PoolName],
    ) -> anyhow::Result<()> {
        self.own.pools = pools.iter().map(ToString::to_string).collect();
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
        let Planned { mut plan, takes_lead, .. } = self.plan(session, scope).await?;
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
        &mut self,
        mut session: Session,
        mut lock: Lock,
        scope: Scope,
    ) -> anyhow::Result<Plan> {
        let Planned { plan, takes_lead, restores } = self.plan(&mut session, scope).await?;
        if restores && !plan.steps.is_empty() {
            lock.record_registration(ownership::incomplete(&self.own.registration)).await?;
        }
        let mut applier =
            Applier::new(session, lock.clone(), &self.app, self.version.git_commit.to_string());
        applier.worker_version = Some(self.version.id.name().to_owned());
        applier.run(&plan, |step| eprintln!("{}", escaped(&step.line()))).await?;
        if takes_lead {
            lock.record_registration(self.own.registration.clone()).await?;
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

    async fn plan(&mut self, session: &mut Session, scope: Scope) -> anyhow::Result<Planned> {
        // Before the resources, which then include all that this registration wrote.
        let registrations = self.record(session).await?.registrations;
        let mut live = self.read_live(session).await?;
        live.idle.clone_from(&self.idle);
        let standing = ownership::standing(&registrations, &self.own.registration);
        let may_restore = matches!(scope, Scope::Missing | Scope::Rollback)
            && matches!(standing, Standing::Current | Standing::Superseded);
        let restores = may_restore && {
            let others = self.peers.read(session, |it| it == self.app.name).await?;
            match ownership::restore(&registrations, &self.own, &others) {
                Restore::No => false,
                Restore::Replacing(_) => true,
                Restore::AfterRollback => scope == Scope::Rollback,
            }
        };
        let planned = self.select(&live, scope, standing, restores)?;
        if matches!(scope, Scope::Missing | Scope::All) {
            let registered = live.resources.iter().filter_map(|(id, spec)| {
                let Spec::Code(code) = spec else { return None };
                let application = live.owners.get(id).cloned().unwrap_or_default();
                Some(v1::Code { name: id.name.clone(), application, ..(**code).clone() })
            });
            self.check_functions(session, registered.collect()).await?;
        }
        Ok(planned)
    }

    /// Refuses a worker that would take the tasks of other code. `registered` has the cluster's
    /// functions, each with its application.
    async fn check_functions(
        &mut self,
        session: &mut Session,
        registered: Vec<v1::Code>,
    ) -> anyhow::Result<()> {
        self.shared.clear();
        for v1::Code { name, application, settings, .. } in registered {
            let (Some(handler), Some(settings)) = (self.handlers.get(&name), settings) else {
                continue;
            };
            if settings.handler == CELERY_HANDLER
                && ![&*self.app.name, ""].contains(&&*application)
                && !ownership::is_built_into_celery(&name)
            {
                self.shared.insert(name, application);
            } else if let Some(reader) = self.modules.as_mut().filter(|_| !self.options.take_over)
                && ownership::is_of_another_module(&settings, &self.runtime, handler)
                && let Some(module) = reader.module_of(&settings.runtime, &settings.handler)
                && (settings.runtime != self.runtime
                    || reader.module_of(&self.runtime, handler) != Some(module))
                && let Some(other) = reader.file_of(&settings.runtime, module, &name).await
                && let Some(own) = self.files.get(&name).filter(|own| *own != other)
            {
                let why = format!(
                    "{}: the function {name} belongs to the module {module}, which still defines \
                     it in {}, so each would run the other's jobs. Rename one of them. If this one \
                     replaces the other, remove that one, or give --take-over",
                    own.display(),
                    other.display()
                );
                return Err(ended(Exit::Usage, escaped(&why)));
            }
        }
        if self.shared.is_empty() {
            return Ok(());
        }
        let others = match self.peers.read(session, |it| it != self.app.name).await {
            Err(error) if code_of(&error) == Exit::Forbidden => Vec::new(),
            others => others?,
        };
        let conflict = ownership::queue_conflict(&self.own, &self.shared, &others, false);
        conflict.map_or(Ok(()), |why| Err(ended(Exit::Usage, escaped(&why))))
    }

    /// The part of the whole plan that this registration may write.
    fn select(
        &self,
        live: &Live,
        scope: Scope,
        standing: Standing,
        restores: bool,
    ) -> anyhow::Result<Planned> {
        let mut planned = Plan::new(&self.app, live, self.options);
        if let (Ok(plan), Some(prefix)) = (&mut planned, &self.configured.beat_prefix) {
            beat::adjust(plan, prefix);
        }
        if scope == Scope::Pauses {
            let Plan { mut steps, idle_functions, .. } = planned?;
            steps.retain(|step| matches!(step.change, Change::Pause));
            let plan = Plan { steps, idle_functions, ..Plan::default() };
            // A later release may have been registered meanwhile.
            let plan = if standing == Standing::Superseded { Plan::default() } else { plan };
            return Ok(Planned { plan, takes_lead: false, restores: false });
        }
        let switches = live.environment.as_ref().is_some_and(|it| *it != self.app.environment);
        if scope == Scope::All || restores || switches || standing == Standing::New {
            let mut plan = planned?;
            plan.steps.retain(|step| !(restores && undoes_only_manual_change(step, live)));
            return Ok(Planned { plan, takes_lead: standing != Standing::Latest, restores });
        }
        let resumes = ownership::ends_idleness(&self.app, live);
        let is_missing = |id: &Id| {
            let found = live.resources.get(id);
            id.kind == Kind::Code && !found.is_some_and(Spec::is_on_workers)
                || id.kind == Kind::Limit && found.is_none()
        };
        let mut plan = Plan::default();
        let differences = match planned {
            Ok(full) => {
                let (steps, others): (Vec<_>, Vec<_>) = full.steps.into_iter().partition(|step| {
                    is_missing(&step.id) || (resumes && matches!(step.change, Change::Resume))
                });
                plan.ended_pauses = if resumes { full.ended_pauses } else { Vec::new() };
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
        Ok(Planned { plan, takes_lead: false, restores: false })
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
        let (mut shared_aborts, mut registered) = (Vec::new(), Vec::new());
        for name in self.handlers.keys() {
            let request = v1::GetCodeRequest { code: name.clone(), ..Default::default() };
            let is_missing = match session.call(request).await {
                Ok(code) => {
                    registered.push(code.clone());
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
        self.check_functions(session, registered).await?;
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
