//! Compiles the Python sources of cached packages in the background, one package at a time.
//!
//! Invariants: the interpreter runs in a new sandbox like a task's, without any task's input,
//!   secrets or token; it ends with the runner; its failure fails no task.

use std::io::{self, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bessemer_egress::Group;
use bessemer_model::work::{Job, Program};
use bessemer_model::{Millis, TaskId};
use bessemer_shim::boot_ms;
use bessemer_shim::script::Detected;
use futures_util::future::{Either, select};
use rustix::fs::OFlags;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};

use super::bytecode::{self, Interpreter, Lookup};
use super::cache::{Entry, Layer, locked};
use crate::backend::{NoPlace, Place};
use crate::containers::is_reused;
use crate::process::environment::Environment;
use crate::process::equip::{Sandbox, Sandboxes};
use crate::process::files::{blocking, open_regular};
use crate::process::here;
use crate::process::program::Launch;
use crate::process::worker::Worker;

/// Beside the payload.
const SCRIPT: &str = "bessemer-compile.py";
const OUTPUT: &str = "bessemer-bytecode";
const RUN_TIME_MAX: Millis = Millis(300_000);
/// For this long after a compilation is requested, tasks wait for it instead of repeating its work.
const AWAITED_FOR: Duration = Duration::from_secs(2);
/// After a failure of this machine.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// A container engine may hang.
const STOPS_WITHIN: Duration = Duration::from_secs(2);
/// Beyond this many, a later task requests its compilation again.
const REQUESTS_MAX: usize = 64;

pub(in crate::process) struct Compiler {
    shared: Arc<Shared>,
    requests: Mutex<JoinSet<()>>,
}

struct Shared {
    sandboxes: Arc<Sandboxes>,
    egress: Option<Group>,
    turn: tokio::sync::Mutex<()>,
    is_stopping: watch::Sender<bool>,
}

struct Request {
    /// A request that waits does not prevent eviction.
    entry: Weak<Entry>,
    interpreter: Interpreter,
    /// Selects the same image and limits as the task that caused the request.
    job: Job,
    detected: Detected,
}

impl Compiler {
    pub fn new(sandboxes: Arc<Sandboxes>, egress: Option<Group>) -> Compiler {
        let (turn, is_stopping) = (tokio::sync::Mutex::default(), watch::Sender::new(false));
        let shared = Arc::new(Shared { sandboxes, egress, turn, is_stopping });
        Compiler { shared, requests: Mutex::default() }
    }

    /// The bytecode for a job in `sandbox`, if it is ready. The first call requests it.
    pub async fn bytecode(
        &self,
        entry: &Arc<Entry>,
        job: &Job,
        sandbox: &Sandbox,
        detected: Detected,
    ) -> Option<Arc<Layer>> {
        let interpreter =
            Interpreter::of(entry, &job.program, &sandbox.program, sandbox.image_id())?;
        match entry.builds.lookup(&interpreter) {
            Lookup::Known(mut build) => {
                // An instance imports once for many tasks.
                if !job.program.warm {
                    let until = build.requested_at + AWAITED_FOR;
                    let _ = timeout_at(until, build.layer.changed()).await;
                }
                build.layer.borrow().clone()
            }
            Lookup::New(result) => {
                let mut requests = locked(&self.requests);
                while requests.try_join_next().is_some() {}
                if requests.len() >= REQUESTS_MAX {
                    entry.builds.forget(&interpreter);
                    return None;
                }
                let job = compiler_job(job, &interpreter, sandbox.pinned.as_deref());
                let request = Request { entry: Arc::downgrade(entry), interpreter, job, detected };
                requests.spawn(self.shared.clone().serve(request, result));
                None
            }
            Lookup::TooMany => None,
        }
    }

    /// Ends the running compilation, and starts no other.
    pub async fn stop(&self) {
        self.shared.is_stopping.send_replace(true);
        let _ = timeout(STOPS_WITHIN, self.shared.turn.lock()).await;
    }
}

fn compiler_job(job: &Job, interpreter: &Interpreter, pinned: Option<&str>) -> Job {
    let settings = Program {
        image: pinned.unwrap_or(&job.program.image).into(),
        env: interpreter.env.clone(),
        config: Box::default(),
        volumes: None,
        devices: Vec::new(),
        // Not a container that a task has had. This kind keeps the fewest spare ones.
        warm: job.program.warm || is_reused(&job.program),
        ..job.program.clone()
    };
    Job {
        project: job.project,
        revision: job.revision,
        limits: job.limits,
        login: job.login.clone(),
        ..Job::new(TaskId::default(), job.code.clone(), settings, RUN_TIME_MAX)
    }
}

impl Shared {
    async fn serve(self: Arc<Self>, request: Request, result: watch::Sender<Option<Arc<Layer>>>) {
        let compiled = {
            let _turn = self.turn.lock().await;
            let entry = request.entry.upgrade().filter(|_| !*self.is_stopping.borrow());
            let Some(entry) = entry else { return };
            Box::pin(self.compile(entry, &request)).await
        };
        let (code, packages) = (&request.job.code, &self.sandboxes.packages);
        match compiled {
            Ok(layer) => {
                result.send_replace(Some(Arc::new(layer)));
                packages.cache.counts.compilations.fetch_add(1, Ordering::Relaxed);
                packages.tidy().await;
            }
            Err(NoPlace::Task(why)) => {
                tracing::info!(%code, why, "the package's Python sources are not precompiled");
            }
            Err(NoPlace::Machine(why)) => {
                tracing::warn!(%code, why, "cannot compile the package's Python sources yet");
                drop(result);
                sleep(RETRY_AFTER).await;
                if let Some(entry) = request.entry.upgrade() {
                    entry.builds.forget(&request.interpreter);
                }
            }
        }
    }

    async fn compile(&self, entry: Arc<Entry>, request: &Request) -> Result<Layer, NoPlace> {
        let (root, owner) = (entry.task(), entry.owner);
        let sources = blocking(move || bytecode::sources(&root)).await;
        let sources = sources.map_err(|error| here("Cannot list the package", &error))?;
        let mut worker = self.worker(entry, request, &sources).await?;
        let ended = self.run(&mut worker, request.job.project).await;
        let output = open_regular(&worker.home.mounted().join(OUTPUT), OFlags::RDONLY);
        worker.remove().await;
        let why = ended?;
        let output = output.ok().flatten().ok_or(NoPlace::Task(why))?;
        let packages = &self.sandboxes.packages;
        let (cache, dir) = (packages.cache.clone(), packages.dir.clone());
        let stored = blocking(move || {
            let layer = cache.layer(&dir)?;
            bytecode::extract(BufReader::new(output), &sources, &layer.task())?;
            layer.finish(owner)
        });
        stored.await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => NoPlace::Task("the output is invalid".to_owned()),
            _ => here("Cannot store the bytecode", &error),
        })
    }

    async fn worker(
        &self,
        entry: Arc<Entry>,
        Request { interpreter, job, detected, .. }: &Request,
        sources: &[PathBuf],
    ) -> Result<Box<Worker>, NoPlace> {
        let name = format!("compile.{}", boot_ms());
        let mut sandbox =
            Box::pin(self.sandboxes.create(&name, job, true, *detected, Default::default()))
                .await?;
        if sandbox.image_id() != interpreter.image_id.as_deref() {
            sandbox.remove().await;
            return Err(NoPlace::Machine("the image has changed".to_owned()));
        }
        let scope = if interpreter.compiles_all { "all" } else { "imported" };
        sandbox.program = Launch {
            words: vec![format!("../{SCRIPT}"), format!("../{OUTPUT}"), scope.to_owned()],
            plain: None,
            old_flags: false,
            ..sandbox.program
        };
        // With -I and -S, it imports nothing but the standard library.
        let (python, source) = (interpreter.words.join(" "), include_str!("compile.py"));
        let files = vec![(SCRIPT, format!("#!{python} -ISB -Wignore\n{source}").into_bytes())];
        let names: Vec<&[u8]> = sources.iter().map(|path| path.as_os_str().as_bytes()).collect();
        let job = Job { payload: names.join(&0), ..job.clone() };
        let environment = Environment { files, ..Environment::default() };
        self.sandboxes.equip(sandbox, &job, Some((entry, None)), environment).await
    }

    /// Returns why it failed, if it did.
    async fn run(&self, worker: &mut Worker, project: u64) -> Result<String, NoPlace> {
        let ran = async {
            if let Some(egress) = &self.egress {
                egress.admit(project).await.map_err(NoPlace::Machine)?;
            }
            worker.start(Duration::from_millis(boot_ms() + RUN_TIME_MAX.0)).await;
            Ok(worker.ended().await.map_or("it was stopped".to_owned(), |finish| finish.why))
        };
        let mut is_stopping = self.is_stopping.subscribe();
        let stopped = async { drop(is_stopping.wait_for(|is| *is).await) };
        match select(pin!(stopped), pin!(ran)).await {
            Either::Left(_) => Err(NoPlace::Task("the runner is stopping".to_owned())),
            Either::Right((ended, _)) => ended,
        }
    }
}
