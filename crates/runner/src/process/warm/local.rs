//! The instances of `bessemer worker`, which run in an application's own directory and environment.
//!
//! Invariants: a job selects only one of the application's functions, never a program or a handler;
//! every instance runs every function, so a function's variables and secrets come with each attempt.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::work::{Job, Program};
use bessemer_model::{CodeName, Millis, TaskId};
use bessemer_shim::Invocation;
use futures_util::future::join_all;
use tokio::task::JoinSet;

use super::identity::Identity;
use super::pool::{Claim, WarmSettings};
use super::{Instance, WorkerEgress};
use crate::backend::{NoPlace, Place};
use crate::process::environment::Environment;
use crate::process::files::{HEADERS, Home};
use crate::process::worker::Worker;
use crate::process::{Limits, PackageCache, Processes, Settings};

/// How often instances that have ended are replaced.
const REPLACE_PERIOD: Duration = Duration::from_millis(100);
const CONFIG: &str = "config";

/// Gets the `hello` of a process, and returns why that process must not serve.
type Admit = Box<dyn Fn(&[u8]) -> Result<(), String> + Send + Sync>;

/// What an application's processes run.
pub enum LocalProgram {
    /// The built-in loader, which is appended to the words of its interpreter.
    Loader {
        /// `python` or `node`.
        runtime: String,
        /// Imported in this order before an instance is ready.
        modules: Vec<String>,
        /// By function name; at least one.
        handlers: BTreeMap<String, String>,
    },
    /// The application's own program, which announces its functions.
    Command { admit: Admit },
}

/// An application on this machine.
pub struct Local {
    /// Absolute.
    pub dir: PathBuf,
    /// The program and its arguments.
    pub words: Vec<String>,
    pub program: LocalProgram,
    /// The directory in which a preloaded application listens. It forks the instances, which then
    /// run its SDK's copy of the loader.
    pub parent: Option<PathBuf>,
    /// Added to the environment of this process.
    pub env: Vec<(String, String)>,
    /// Masked in logs.
    pub token: String,
    /// An instance is replaced after this many tasks.
    pub tasks_max: Option<u64>,
    /// As `WarmSettings::resident_kib_max`.
    pub resident_kib_max: Option<u64>,
    /// Gets what an instance wrote before it was ready.
    pub on_startup_output: fn(&[u8]),
    pub egress: Arc<dyn WorkerEgress>,
}

impl Local {
    pub(in crate::process) fn is_command(&self) -> bool {
        matches!(self.program, LocalProgram::Command { .. })
    }

    /// What every instance is started for.
    fn job(&self) -> Job {
        let mut settings = Program { warm: true, ..Program::default() };
        if let LocalProgram::Loader { runtime, handlers, .. } = &self.program {
            settings.handler = handlers.values().next().map_or("", String::as_str).into();
            settings.runtime = runtime.as_str().into();
        }
        Job::new(TaskId(0), CodeName::new("worker"), settings, Millis::ZERO)
    }

    /// Sets the job's handler. A command goes by the function's name instead.
    pub(super) fn select(&self, job: &mut Job) -> Result<(), NoPlace> {
        let handler = match &self.program {
            LocalProgram::Loader { handlers, .. } => {
                handlers.get(job.code.as_str()).map(String::as_str)
            }
            LocalProgram::Command { .. } => Some(""),
        };
        let missing = || NoPlace::Machine(format!("This worker has no function {}", job.code));
        job.program.handler = handler.ok_or_else(missing)?.into();
        Ok(())
    }

    /// Decides whether a process that is ready may serve.
    pub(super) fn admit(&self, worker: &mut Worker) -> Result<(), String> {
        match (&self.program, worker.hello.take()) {
            (LocalProgram::Command { admit }, Some(hello)) => admit(&hello),
            _ => Ok(()),
        }
    }

    pub(super) fn equip(&self, environment: &mut Environment) {
        environment.files.push((CONFIG, Vec::new()));
        environment.env_files.push(("HEADERS_FILE".into(), HEADERS.into()));
        environment.private.env.extend(self.env.iter().cloned());
        if let LocalProgram::Loader { modules, .. } = &self.program {
            environment.private.env.push(("_BESSEMER_MODULES".into(), modules.join("\n")));
        }
        environment.private.masked.push(self.token.clone());
    }

    pub(super) async fn show_startup(&self, home: &Home) {
        (self.on_startup_output)(&home.log().await.tail);
        // Otherwise the first task's log starts with it.
        let _ = home.clear_log();
    }
}

impl Processes {
    /// As `open`, for `count` instances of an application, each of which may take `start_max` to
    /// start. It sets no limits. The dispatcher must give it no warm plan.
    pub async fn open_local(
        dir: &Path,
        program: PathBuf,
        local: Local,
        (count, start_max): (usize, Duration),
    ) -> io::Result<Processes> {
        let settings = Settings {
            limits: Limits {
                memory_bytes: u64::MAX,
                processes: u64::MAX,
                cpu_percent: 0,
                cpu_weight: 100,
                files: u64::MAX,
                disk_bytes: u64::MAX,
                cgroup: String::new(),
            },
            warm: WarmSettings {
                instances_max: count,
                idle_max: Duration::MAX,
                age_max: Duration::MAX,
                tasks_max: local.tasks_max.unwrap_or(u64::MAX),
                resident_kib_max: local.resident_kib_max,
                start_max,
                egress: Some(local.egress.clone()),
                ..WarmSettings::default()
            },
            packages: Arc::new(PackageCache::new(0)),
            stacks: Default::default(),
            api: Arc::default(),
            containers: None,
            isolation: None,
            egress: None,
        };
        Processes::open_for(Some(Arc::new(local)), dir, program, settings).await
    }

    fn local_job(&self) -> Job {
        self.sandboxes.local.as_ref().expect("it was opened with `open_local`").job()
    }

    /// Starts all instances, and waits until they are ready. The error is that of a failed start.
    pub async fn start_local(&self) -> Result<(), String> {
        let claims = self.instances.vacancies(&Identity::of(&self.local_job()));
        join_all(claims.into_iter().map(|claim| self.start_one(claim))).await.into_iter().collect()
    }

    /// Replaces instances that have ended, until the backend stops.
    pub async fn maintain_local(self: Arc<Self>) {
        let (identity, mut starts) = (Identity::of(&self.local_job()), JoinSet::new());
        while self.instances.lease().is_some() {
            for claim in self.instances.vacancies(&identity) {
                let processes = self.clone();
                starts.spawn(async move { processes.start_one(claim).await });
            }
            while let Some(started) = starts.try_join_next() {
                if let Ok(Err(why)) = started {
                    tracing::error!(why, "cannot replace a process of the application; retrying");
                }
            }
            tokio::time::sleep(REPLACE_PERIOD).await;
        }
    }

    /// Whether no instance is idle yet, although the newest start has not failed.
    pub fn awaits_local(&self) -> bool {
        self.instances.awaits_instance()
    }

    /// Lets idle instances run their exit handlers. No attempt starts afterwards.
    pub async fn retire_local(&self) {
        self.instances.retire().await;
    }

    async fn start_one(&self, mut claim: Claim) -> Result<(), String> {
        let started = self.ready_instance(&mut claim, &self.local_job(), None).await;
        let started = started.map_err(|(NoPlace::Task(why) | NoPlace::Machine(why))| why);
        let outcome = started.as_ref().map(|_| ()).map_err(String::clone);
        self.instances.fill(claim, started).await;
        outcome
    }

    /// Waits for an idle instance, and writes the job's files.
    pub(super) async fn acquire_local(
        &self,
        local: &Local,
        job: &Job,
    ) -> Result<(Box<Instance>, Claim), NoPlace> {
        let taken = self.instances.wait_for(&Identity::of(&local.job())).await;
        let (mut instance, claim) =
            taken.map_err(|why| NoPlace::Machine(format!("The worker has no process: {why}")))?;
        let mut written = instance.write_inputs(job).await;
        if !job.program.config.is_empty() {
            let (home, config) = (&instance.worker.home, job.program.config.as_bytes().to_vec());
            written = written.and(home.replace([(CONFIG, config)]).await);
        }
        if let Err(error) = written {
            instance.worker.remove().await;
            return Err(NoPlace::Machine(format!("Cannot write the task's files: {error}")));
        }
        Ok((instance, claim))
    }
}

/// Adds a function's variables and secrets to its attempt. `mounted` is that of its instance.
pub(super) fn export(invocation: &mut Invocation, job: Job, mounted: &Path) {
    let Job { secrets, program: Program { mut env, config, .. }, .. } = job;
    if !config.is_empty() {
        env.push(("CONFIG_FILE".into(), mounted.join(CONFIG).to_string_lossy().into()));
    }
    invocation.secrets.extend(secrets.iter().map(|(_, value)| value.0.to_string()));
    for (name, value) in secrets.into_iter().map(|(name, value)| (name, value.0)).chain(env) {
        if let Entry::Vacant(entry) = invocation.context.entry(name.into()) {
            invocation.exported.push(entry.key().clone());
            entry.insert(value.into());
        }
    }
}
