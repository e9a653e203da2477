//! Shims: the processes around workers, started ahead of time so that a task need not wait for them.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as Socket;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::available_parallelism;
use std::time::Duration;

use bessemer_model::work::Cpus;
use bessemer_shim::{Invocation, Order, Said, framing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::cgroups::{Cgroups, Group};
use super::files::blocking;
use super::{Local, WorkerEgress};

/// Shims that wait for a task, once there was one.
const WAITING: usize = 2;
/// After one is taken, the next is started: not at once, since the task that took it needs the processor.
const NEXT_AFTER: Duration = Duration::from_millis(10);
/// An empty input buffer shrinks to this, and a read has at least this much room.
const INPUT_BYTES: usize = 8 << 10;

#[derive(Clone)]
pub(crate) struct Shims(Arc<Inner>);

struct Inner {
    program: PathBuf,
    /// They lock this for as long as anything of them lives.
    alive: PathBuf,
    cgroups: Arc<Cgroups>,
    /// Each stands in its groups.
    waiting: Mutex<VecDeque<(Shim, Group)>>,
    /// Held by whoever starts the next.
    filling: Mutex<()>,
    /// Bounds the shims that tasks start at once, so that a burst leaves CPU time for the lease.
    starting: Semaphore,
    /// No more of them are to wait.
    ended: AtomicBool,
    /// They inherit this process's environment and namespaces, and none is started ahead of time.
    is_local: bool,
    /// As `Local::parent`.
    parent: Option<PathBuf>,
    /// As `Local::egress`.
    egress: Option<Arc<dyn WorkerEgress>>,
}

/// A guard, and through it a worker. Dropped, it ends with all of that, unless the worker lasts.
pub(crate) struct Shim {
    /// `None` for one that an earlier start of the runner began.
    guard: Option<Child>,
    orders: OwnedWriteHalf,
    /// Orders that leave with the next write.
    queued: Vec<u8>,
    said: OwnedReadHalf,
    /// What was read from `said`. Its first `decoded` bytes were returned as messages.
    input: Vec<u8>,
    decoded: usize,
}

impl Shims {
    pub fn new(
        program: PathBuf,
        alive: PathBuf,
        cgroups: Arc<Cgroups>,
        local: Option<&Local>,
    ) -> Shims {
        let (waiting, filling, ended) = (Mutex::default(), Mutex::default(), false.into());
        let starting = Semaphore::new(2 * available_parallelism().map_or(1, usize::from));
        Shims(Arc::new(Inner {
            program,
            alive,
            cgroups,
            waiting,
            filling,
            starting,
            ended,
            is_local: local.is_some(),
            parent: local.and_then(|local| local.parent.clone()),
            egress: local.map(|local| local.egress.clone()),
        }))
    }

    /// One that has nothing to do yet, and the groups it stands in; with that much memory, else with the runner's.
    pub async fn take(
        &self,
        memory_bytes: Option<u64>,
        cpus: Option<Cpus>,
    ) -> io::Result<(Shim, Group)> {
        let ready = self.0.waiting().pop_front();
        let shims = self.0.clone();
        tokio::spawn(async move {
            tokio::time::sleep(NEXT_AFTER).await;
            // Nobody waits for it.
            let _ = spawn_blocking(move || shims.fill()).await;
        });
        let shims = self.0.clone();
        let (shim, group) = match ready {
            Some(ready) => ready,
            None => {
                let _turn = self.0.starting.acquire().await;
                blocking(move || shims.start()).await?
            }
        };
        // Where this fails the shim ends by itself, and its groups are tidied up.
        memory_bytes.map_or(Ok(()), |bytes| group.bound_memory(bytes))?;
        cpus.map_or(Ok(()), |cpus| group.bound_cpu(cpus))?;
        Ok((shim, group))
    }

    /// Ends those that wait.
    pub async fn end_all(&self) {
        self.0.ended.store(true, Ordering::Relaxed);
        let shims = self.0.clone();
        // Whoever starts the next one now makes a control group for it, which is to go, too.
        let _ = spawn_blocking(move || drop(shims.filling.lock())).await;
        let waiting = std::mem::take(&mut *self.0.waiting());
        for (shim, group) in waiting {
            shim.end().await;
            // It says itself what it cannot do.
            let _ = spawn_blocking(move || group.remove()).await;
        }
    }
}

impl Inner {
    fn waiting(&self) -> MutexGuard<'_, VecDeque<(Shim, Group)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_room(&self) -> bool {
        !self.is_local && !self.ended.load(Ordering::Relaxed) && self.waiting().len() < WAITING
    }

    /// Starts those that are to wait, unless somebody does.
    fn fill(&self) {
        let Ok(_filling) = self.filling.try_lock() else { return };
        while self.has_room() {
            match self.start() {
                Ok(next) => self.waiting().push_back(next),
                Err(error) => {
                    // The next task tries again, and says so.
                    tracing::debug!(%error, "cannot start a warm process");
                    break;
                }
            }
        }
    }

    fn start(&self) -> io::Result<(Shim, Group)> {
        let group = match self.cgroups.create() {
            Err(error) if !self.cgroups.blocks_metadata => {
                tracing::warn!(
                    %error,
                    "cannot create a cgroup; this task's resource limits apply per process"
                );
                Group::default()
            }
            created => created?,
        };
        let shim = Shim::start(&self.program, &self.alive, self.egress.as_deref(), |guard| {
            match &self.parent {
                Some(dir) => guard.arg("--forked").arg(dir),
                None if self.is_local => {
                    guard.arg("--local").envs(std::env::vars_os()).env_remove("NOTIFY_SOCKET")
                }
                None => guard.args(group.dirs()),
            }
        })?;
        Ok((shim, group))
    }
}

impl Shim {
    /// A guard that holds a lock on `alive`; `place` tells it where its worker will be.
    pub fn start(
        program: &Path,
        alive: &Path,
        egress: Option<&dyn WorkerEgress>,
        place: impl FnOnce(&mut Command) -> &mut Command,
    ) -> io::Result<Shim> {
        let (ours, its) = Socket::pair()?;
        let mut guard = Command::new(program);
        place(guard.args(["shim", "guard"]).arg(alive).env_clear())
            .stdin(Stdio::from(OwnedFd::from(its)))
            .stdout(Stdio::null());
        let guard = match egress {
            Some(egress) => egress.spawn(guard)?,
            None => guard.spawn()?,
        };
        Shim::new(Some(guard), ours)
    }

    /// Whether its guard has not ended.
    pub fn is_alive(&mut self) -> bool {
        self.guard.as_mut().is_some_and(|guard| matches!(guard.try_wait(), Ok(None)))
    }

    /// The guard's process id, if this start of the runner created it.
    pub fn id(&self) -> Option<u32> {
        self.guard.as_ref()?.id()
    }

    fn new(guard: Option<Child>, socket: Socket) -> io::Result<Shim> {
        socket.set_nonblocking(true)?;
        let (said, orders) = UnixStream::from_std(socket)?.into_split();
        Ok(Shim { guard, orders, queued: Vec::new(), said, input: Vec::new(), decoded: 0 })
    }

    /// The guard at the other end of `socket`, which another start of this runner began; without one, a guard
    /// that has ended.
    pub fn found(socket: Option<Socket>) -> io::Result<Shim> {
        let ended = || Socket::pair().map(|(ours, _)| ours);
        Shim::new(None, socket.map_or_else(ended, Ok)?)
    }

    pub fn is_own(&self) -> bool {
        self.guard.is_some()
    }

    /// One that does not hear any more is noticed by what it says.
    pub async fn order(&mut self, order: &Order) {
        self.queue(order);
        self.flush().await;
    }

    pub fn queue(&mut self, order: &Order) {
        framing::encode_line(&mut self.queued, order);
    }

    /// Only for a guard of its own, which is of this release.
    pub fn queue_invocation(&mut self, invocation: Box<Invocation>) {
        framing::encode(&mut self.queued, Order::Invoke(invocation));
    }

    pub async fn flush(&mut self) {
        let _ = self.orders.write_all(&std::mem::take(&mut self.queued)).await;
    }

    /// Sends a short order without waiting. After false, the shim must be ended.
    pub fn try_order(&mut self, order: &Order) -> bool {
        self.queue(order);
        let lines = std::mem::take(&mut self.queued);
        self.orders.try_write(&lines).is_ok_and(|written| written == lines.len())
    }

    /// What it says next; `None` when it has ended. Cancel-safe.
    pub async fn said(&mut self) -> Option<Said> {
        loop {
            if let Some((said, bytes)) = framing::decode(&self.input[self.decoded..]).ok()? {
                self.decoded += bytes;
                return Some(said);
            }
            self.read().await?;
        }
    }

    /// `None` at the end of the input. Cancel-safe.
    async fn read(&mut self) -> Option<()> {
        self.input.drain(..std::mem::take(&mut self.decoded));
        if self.input.is_empty() {
            self.input.shrink_to(INPUT_BYTES);
        }
        self.input.reserve(INPUT_BYTES);
        self.said.read_buf(&mut self.input).await.is_ok_and(|bytes| bytes > 0).then_some(())
    }

    /// Ends everything, and waits for it.
    pub async fn end(mut self) {
        self.order(&Order::End).await;
        while self.read().await.is_some() {
            self.decoded = self.input.len();
        }
        if let Some(mut guard) = self.guard
            && let Err(error) = guard.wait().await
        {
            tracing::warn!(%error, "cannot wait for a shim process");
        }
    }
}
