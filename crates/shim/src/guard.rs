//! The guard: starts init ahead of time, gives it a worker, and ends both when their time is over.
//!
//! Not here: what it shares with runners on disk (`files.rs`).
//! Invariants: it holds a shared lock on the runner's file for as long as anything of its worker lives;
//!   each reason to end the worker has one deadline, and the first that passes is the one that is told;
//!   once the first process has exited by itself, nothing changes the outcome;
//!   how a worker that lasts has ended is written down before it is told: nobody may listen.

mod events;
mod instance;

use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::process::{Signal, getpid, set_child_subreaper, setsid};
use rustix::stdio::dup2_stderr;
use rustix::thread::unshare_unsafe;

use crate::ancestor::{Init, Place, meet};
use crate::device_lock::DeviceLock;
use crate::fence::{self, Fence, Scope};
use crate::forked::{self, ForkedInit};
use crate::grace::Grace;
use crate::isolation::NAMESPACES;
use crate::limits::{self, Limit};
use crate::meter::{Meter, Used};
use crate::output::Copying;
use crate::overlay::Overlay;
use crate::protocol::{How, Order, Private, Said, Spec, boot_ms, tell};
use crate::warm::Instance;
use crate::wire::Wire;
use crate::{descendants, disk, files, sigterm};
use events::{Event, Events, Inbox};

/// How often it looks at the clock at least: a machine may have slept.
pub(crate) const LOOK_PERIOD: Duration = Duration::from_secs(1);

/// For init to end what a worker has left.
const RESTS_WITHIN: Duration = Duration::from_secs(1);

/// After the first process has exited, for a filter such as `tee` to write its remaining output.
const OUTPUT_CLOSES_WITHIN: Duration = Duration::from_secs(2);

/// Its standard input is a socket, on which the runner is heard and told.
pub(crate) fn run(alive: &Path, place: Place<'_>) -> io::Result<()> {
    // What a terminal sends is for the runner, which ends its workers in their turn. One that leads its
    // group cannot leave, and need not.
    let _ = setsid();
    sigterm::ignore();
    let lock = File::options().read(true).open(alive)?;
    flock(&lock, FlockOperation::LockShared)?;
    // What init leaves behind where it may not have name spaces comes to this process.
    set_child_subreaper(Some(getpid()))?;
    let (events, inbox) = Events::open()?;
    let mut runner = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (init, output) = match place {
        Place::Groups(_) | Place::Local => {
            let (output, to_output) = io::pipe()?;
            let mut init = start_init(to_output, alive.to_owned(), &place, events.clone())?;
            let orders = init.stdin.take().expect("it was asked for");
            (Init::Child { init, orders }, output)
        }
        Place::Forked(dir) => {
            let (orders, output) = forked::request(dir)?;
            let (mut said, events) = (BufReader::new(orders.try_clone()?), events.clone());
            thread::spawn(move || {
                if let Some(ids) = forked::receive_ids(&mut said) {
                    events.send(Event::Said(Said::Forked(ids)));
                }
                listen(said, &events);
            });
            (Init::Forked { orders }, output)
        }
        Place::Box(home) => {
            let (init, output, said) = meet(home)?;
            tell(&mut runner, &Said::Met)?;
            let events = events.clone();
            thread::spawn(move || listen(said, &events));
            (init, output)
        }
    };
    let output = Some(output);
    let mut guard = Guard {
        init,
        events,
        inbox,
        runner: Wire::new(runner),
        is_adopted: false,
        output,
        is_output_closed: false,
        running: None,
        stopping: None,
        draining: None,
        note: String::new(),
        instance: None,
        is_orphaned: false,
        has_overlay: false,
        meter: None,
        devices: Vec::new(),
    };
    let how = guard.watch();
    // The cgroups of a container end with it.
    let used = guard.meter.as_mut().map(Meter::lap);
    let has_attempt = guard.instance.as_ref().is_none_or(Instance::is_running);
    let attempt = guard.running.as_ref().filter(|_| has_attempt);
    let scope = attempt.and_then(|running| Scope::of(how.as_ref(), &running.spec));
    if scope == Some(Scope::Immediate) || (has_attempt && how == Some(How::Deaf)) {
        fence::reset_on_close(&guard.init);
    }
    let cause = how.clone();
    let how = how.map(|how| guard.conclude(how));
    let is_well = guard.note_limit().is_none() && matches!(how, Some(How::Exited(_)));
    let rests = is_well && guard.rest();
    guard.end(rests, scope)?;
    guard.devices.clear();
    if rests {
        // A runner that is gone removes it.
        guard.report(Said::Rests);
    }
    if let Some((cause, how)) = cause.zip(how) {
        guard.conclude_shared(&cause, &how);
        guard.tell_end(how, used);
    }
    drop(lock);
    Ok(())
}

/// Starts init in a thread that lasts as long: name spaces for children are a thread's own, one that has
/// them cannot start others, and a child's death signal comes when the thread that began it ends.
fn start_init(
    output: PipeWriter,
    alive: PathBuf,
    place: &Place<'_>,
    events: Events,
) -> io::Result<Child> {
    let (started, start) = channel();
    let groups: Option<Vec<String>> = match place {
        Place::Groups(groups) => Some(groups.iter().map(|group| (*group).to_owned()).collect()),
        Place::Local | Place::Forked(_) | Place::Box(_) => None,
    };
    thread::spawn(move || match spawn_init(output, &alive, groups.as_deref()) {
        Ok(mut init) => {
            let said = init.stdout.take().expect("it was asked for");
            let _ = started.send(Ok(init));
            listen(said, &events);
        }
        Err(error) => drop(started.send(Err(error))),
    });
    start.recv().map_err(io::Error::other)?
}

/// Its worker writes to `output`, as it does itself. Without `groups`, it gets no namespaces.
fn spawn_init(output: PipeWriter, alive: &Path, groups: Option<&[String]>) -> io::Result<Child> {
    // SAFETY: file descriptors stay shared between threads.
    let contained = groups.is_some() && unsafe { unshare_unsafe(NAMESPACES) }.is_ok();
    // The file may have no name, or another program may have it by now.
    Command::new("/proc/self/exe")
        .args(["shim", "init", if contained { "contained" } else { "open" }])
        .args((!contained).then_some(alive))
        .args(groups.unwrap_or_default())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(output)
        .spawn()
}

/// Passes on what init says, and its end.
fn listen(init: impl io::Read, events: &Events) {
    for line in BufReader::new(init).lines().map_while(Result::ok) {
        // What cannot be read is from nobody who should be heard.
        let Ok(said) = serde_json::from_str(&line) else { break };
        events.send(Event::Said(said));
    }
    events.send(Event::Gone);
}

struct Guard {
    init: Init,
    /// For those who watch over something of the worker.
    events: Events,
    inbox: Inbox,
    /// The newest that was heard of.
    runner: Wire<UnixStream>,
    /// That runner has not started this guard, and so may be of an earlier release.
    is_adopted: bool,
    /// What the worker writes, until it begins.
    output: Option<PipeReader>,
    is_output_closed: bool,
    running: Option<Running>,
    /// Why it was asked to end, and when it is ended.
    stopping: Option<(How, Instant)>,
    /// How the first process exited by itself, and the deadline for the output to close. Never set
    /// together with `stopping`.
    draining: Option<(How, Instant)>,
    /// Appended to the log, after all output of the worker.
    note: String,
    /// If the worker is a warm instance.
    instance: Option<Instance>,
    /// The runner that started the instance is gone, so it ends with its present attempt.
    is_orphaned: bool,
    /// The worker's package is mounted.
    has_overlay: bool,
    meter: Option<Meter>,
    /// Held until all of the worker's processes are gone.
    devices: Vec<DeviceLock>,
}

struct Running {
    /// Of the attempt.
    dir: PathBuf,
    spec: Spec,
    /// As `Order::Until`.
    until_ms: u64,
    /// An instance uses those of its attempts instead.
    grace: Grace,
    timeout_at: Instant,
    copying: Option<Copying>,
    fence: Option<Fence>,
}

impl Guard {
    /// Waits until the worker has ended, or must. `None` when there is nobody to tell.
    fn watch(&mut self) -> Option<How> {
        loop {
            match self.next_event(self.patience()) {
                Some(Event::Ordered(Order::Start { dir, until_ms, private, first })) => {
                    let grace_ms = first.as_ref().map(|first| first.grace.fixed_ms);
                    if let Err(error) = self.start(dir, (until_ms, grace_ms), private) {
                        return Some(How::NotStarted(format!(
                            "The runner cannot start the task: {error}"
                        )));
                    }
                    first.into_iter().for_each(|invocation| self.invoke(invocation));
                }
                Some(Event::Ordered(Order::Invoke(invocation))) => self.invoke(invocation),
                Some(Event::Called(exchange)) => {
                    if let Some(how) = self.step(|instance| instance.handle(exchange)) {
                        return Some(how);
                    }
                }
                Some(Event::Framed(frame)) => {
                    if let Some(how) = self.step(|instance| instance.handle_frame(frame)) {
                        return Some(how);
                    }
                }
                Some(Event::Ordered(
                    order @ (Order::Cancel(_) | Order::Abandon(_) | Order::Forget(_) | Order::Seal),
                )) => {
                    if let Some(how) = self.order_shared(order) {
                        return Some(how);
                    }
                }
                Some(Event::Ordered(Order::Until(until_ms))) => {
                    if let Some(running) = &mut self.running {
                        running.until_ms = until_ms;
                    }
                }
                Some(Event::Ordered(Order::Grant { id, until_ms })) => {
                    let grace = match &mut self.instance {
                        Some(instance) => instance.grace_mut(&id),
                        None => self.running.as_mut().map(|running| &mut running.grace),
                    };
                    grace.into_iter().for_each(|grace| grace.granted_until_ms = until_ms);
                }
                Some(Event::Ordered(Order::Stop)) => self.ask_to_end(How::Stopped),
                Some(Event::Ordered(Order::Retire)) => {
                    self.instance.iter_mut().for_each(Instance::retire)
                }
                // All but the first are only for init.
                Some(Event::Ordered(
                    Order::End | Order::Rest | Order::StopWithStack | Order::Serves(_),
                )) => {
                    return None;
                }
                Some(Event::Left) if self.running.as_ref().is_some_and(|one| one.spec.lasts) => {
                    self.orphan();
                }
                Some(Event::Left) => return None,
                // One that cannot be heard will find that it has nobody.
                Some(Event::Found(runner)) => drop(self.follow(runner)),
                // After SIGTERM the status does not count, and the grace period continues.
                Some(Event::Said(Said::Ended(_))) if self.stopping.is_some() => {}
                Some(Event::Said(Said::Ended(how))) => {
                    self.instance.iter_mut().for_each(|instance| instance.shared.drain());
                    self.draining = Some((how, Instant::now() + OUTPUT_CLOSES_WITHIN));
                }
                Some(Event::Said(Said::AllExited)) => {
                    return self.exited().or_else(|| self.asked());
                }
                Some(Event::OutputClosed) => self.is_output_closed = true,
                Some(Event::Said(said)) => self.report(said),
                Some(Event::Gone) => {
                    self.running.as_ref()?;
                    if let Some(init) = ForkedInit::own_now()
                        && !matches!(self.draining, Some((How::NotStarted(_), _)))
                    {
                        // The orphans of a killed init are not this guard's descendants. Without a
                        // report, the runner searches for them, as it does after a killed guard.
                        init.kill_orphans();
                        return None;
                    }
                    // Of a container that lacks memory the kernel may kill any process, also its first.
                    let lacked = self.note_limit() == Some(Limit::Memory);
                    let killed = match self.init {
                        // It has ended with its engine, or by hand: its task runs again.
                        Init::Boxed { .. } if !lacked => How::Abandoned,
                        _ => How::Signaled(Signal::KILL.as_raw()),
                    };
                    return Some(self.exited().or_else(|| self.asked()).unwrap_or(killed));
                }
                Some(Event::Full { bytes_max }) => {
                    return self.exited().or(Some(How::Full { bytes_max }));
                }
                None => {}
            }
            if !self.instance.as_ref().is_some_and(Instance::is_idle) {
                self.meter.iter_mut().for_each(Meter::tick);
            }
            if let Some(why) = self.over() {
                return Some(why);
            }
            if self.stopping.is_none() && self.draining.is_none() {
                self.instance.iter_mut().for_each(Instance::deliver);
            }
        }
    }

    /// Has init start the worker, unless that comes too late. `grace_ms` is the disconnect grace of
    /// an instance's first attempt.
    fn start(
        &mut self,
        dir: PathBuf,
        (until_ms, grace_ms): (u64, Option<u64>),
        private: Private,
    ) -> io::Result<()> {
        let mut spec = files::read_spec(&dir)?;
        self.devices =
            spec.devices.iter().map(|it| DeviceLock::join(it)).collect::<Result<_, _>>()?;
        let overlay = Overlay::provide(&spec, &self.init)?;
        self.has_overlay = overlay.is_some();
        if let (Some(relay), Init::Boxed { sockets, .. }) = (private.relay, &self.init) {
            let concurrency = spec.warm.as_ref().map_or(0, |warm| warm.concurrency);
            spec.env.extend(sockets.serve(relay, concurrency)?);
        }
        spec.env.extend(private.env);
        let log = File::options().read(true).append(true).open(&spec.log)?;
        let (events, waker) = (self.events.clone(), self.events.clone());
        let on_close = move || events.send(Event::OutputClosed);
        let output = self.output.take().ok_or(io::ErrorKind::AlreadyExists)?;
        let logs = (log.try_clone()?, dir.clone());
        let mut masked = private.masked;
        if let Some(application) = &spec.application {
            masked.extend(crate::mask::credentials_of_application(application, &spec.env));
        }
        let copying = Copying::start(output, logs, masked, move || waker.wake(), on_close)?;
        self.instance = self.serve_runtime_api(&mut spec, &copying)?;
        // Before the worker begins: who sees that it has must find its guard.
        let socket = if spec.lasts { Some(files::listen(&dir)?) } else { None };
        let fence = Fence::new(&spec, &self.init);
        let grace_ms = grace_ms.unwrap_or(spec.disconnect_grace_ms);
        let begins = boot_ms() < until_ms.saturating_add(grace_ms) && files::claim(&dir)?;
        if begins {
            // An order that init cannot read ends in `Gone`.
            let _ = self.init.order(&spec);
            // Afterwards, so that it does not delay the start.
            self.meter = Meter::start(&spec.groups);
            let (spec, events) = (spec.clone(), self.events.clone());
            // It keeps the overlay until the guard exits, so the task's end need not wait for the
            // kernel to release that.
            thread::spawn(move || {
                disk::wait_until_full(&spec, overlay.as_ref().map(Overlay::merged).as_deref());
                events.send(Event::Full { bytes_max: spec.disk_bytes });
            });
        }
        if let Some(socket) = socket {
            // Who reads what the runner writes need not wait for this process.
            dup2_stderr(&log)?;
            let events = self.events.clone();
            thread::spawn(move || welcome(&socket, &events));
        }
        let until_ms = if begins { until_ms } else { 0 };
        let timeout_at = Instant::now() + Duration::from_millis(spec.timeout_ms);
        let (grace, copying) = (Grace::fixed(spec.disconnect_grace_ms), Some(copying));
        self.running = Some(Running { dir, spec, until_ms, grace, timeout_at, copying, fence });
        Ok(())
    }

    /// Listens to another runner from now on.
    fn follow(&mut self, runner: UnixStream) -> io::Result<()> {
        let before = std::mem::replace(&mut self.runner, Wire::new(runner));
        self.is_adopted = true;
        self.orphan();
        self.instance.iter_mut().for_each(|instance| instance.shared.replay());
        // It is gone, or nobody's runner any more.
        before.socket.shutdown(Shutdown::Both)
    }

    /// Why the worker was asked to end, if it was.
    fn asked(&mut self) -> Option<How> {
        self.stopping.take().map(|(why, _)| why)
    }

    /// How the first process exited, if it did so by itself.
    fn exited(&mut self) -> Option<How> {
        self.draining.take().map(|(how, _)| how)
    }

    fn ask_to_end(&mut self, why: How) {
        let Some(running) = &self.running else { return };
        if self.stopping.is_none() && self.draining.is_none() {
            let warm = running.spec.warm.as_ref();
            let has_stream = warm.is_some_and(|warm| warm.loader.is_some() || warm.is_command);
            let has_stack = has_stream && why == How::TimedOut;
            let _ = self.init.order(if has_stack { &Order::StopWithStack } else { &Order::Stop });
            let grace = Duration::from_millis(running.spec.grace_ms);
            self.stopping = Some((why, Instant::now() + grace));
        }
    }

    /// Until the next moment at which something may be over.
    fn patience(&self) -> Duration {
        let Some(running) = &self.running else { return LOOK_PERIOD };
        let ending = self.stopping.as_ref().or(self.draining.as_ref());
        let ends_at = ending.map(|(_, ends_at)| *ends_at).or(self.deadline());
        let shared = self.instance.as_ref().and_then(|instance| instance.shared.due);
        let ends_at = ends_at.into_iter().chain(shared).min();
        let ends_at = ends_at.unwrap_or_else(|| Instant::now() + LOOK_PERIOD);
        let lease = Duration::from_millis(self.lease_left_ms(running));
        ends_at.saturating_duration_since(Instant::now()).min(lease).min(LOOK_PERIOD)
    }

    /// What is left of the lease, or after it of the disconnect grace.
    fn lease_left_ms(&self, Running { until_ms, spec, grace, .. }: &Running) -> u64 {
        let now = boot_ms();
        // Zero means that the worker was not started.
        if now < *until_ms || *until_ms == 0 {
            return until_ms.saturating_sub(now);
        }
        // An idle process of `bessemer worker` needs no lease.
        let when_idle = if spec.application.is_some() { u64::MAX } else { 0 };
        let end_ms = match &self.instance {
            Some(instance) => instance.grace_end_ms(*until_ms),
            None => Grace::end_ms([*grace], *until_ms),
        };
        end_ms.unwrap_or(when_idle).saturating_sub(now)
    }

    /// Why the worker must end now, if it must.
    fn over(&mut self) -> Option<How> {
        let running = self.running.as_ref()?;
        let now = Instant::now();
        if self.lease_left_ms(running) == 0 {
            return self.exited().or(Some(How::Abandoned));
        }
        let is_drained = |(_, ends_at): &(How, Instant)| self.is_output_closed || *ends_at <= now;
        if self.draining.as_ref().is_some_and(is_drained) {
            return self.exited();
        }
        if let Some((why, _)) = self.stopping.take_if(|(_, ends_at)| *ends_at <= now) {
            return Some(if why == How::Stopped { How::Deaf } else { why });
        }
        if let Some(how) = self.expire_shared(now) {
            return Some(how);
        }
        let is_due = self.deadline().is_some_and(|deadline| deadline <= now);
        match &mut self.instance {
            Some(instance) if instance.is_idle() && self.is_orphaned => Some(How::Abandoned),
            // It has nothing to save in a grace period.
            Some(instance) if !instance.is_running() && self.stopping.is_some() => self.asked(),
            Some(instance) if !instance.is_running() && is_due => Some(instance.expire()),
            _ if is_due => {
                self.ask_to_end(How::TimedOut);
                None
            }
            _ => None,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match &self.instance {
            Some(instance) => instance.deadline,
            None => self.running.as_ref().map(|running| running.timeout_at),
        }
    }

    /// Writes down the limit that its worker met, where nobody can see that later: the groups of a container end
    /// with it.
    fn note_limit(&self) -> Option<Limit> {
        let Running { dir, spec, .. } = self.running.as_ref()?;
        let limit = spec.container.as_ref().and_then(|_| limits::met(&spec.groups))?;
        // Without it, less is said of the end.
        let _ = files::write_limit(dir, limit);
        Some(limit)
    }

    /// Has init end all else in a container that others may have. Gives whether that is done.
    fn rest(&mut self) -> bool {
        let asks = self.running.as_ref().filter(|running| running.spec.reuses);
        let Some(until_ms) = asks.map(|running| running.until_ms) else { return false };
        // What the worker has left is to run no longer than it may.
        let lease = Duration::from_millis(until_ms.saturating_sub(boot_ms()));
        let until = Instant::now() + lease.min(RESTS_WITHIN);
        let is_restored = !self.has_overlay || Overlay::detach(&self.init).is_ok();
        if !is_restored || self.init.order(&Order::Rest).is_err() {
            return false;
        }
        loop {
            match self.next_event(until.saturating_duration_since(Instant::now())) {
                Some(Event::Said(Said::Rests)) => return true,
                Some(Event::Said(Said::NotReusable(why))) => {
                    self.note = format!("cannot reuse a container: {why}\n");
                    return false;
                }
                // It is to hear how the worker has ended.
                Some(Event::Found(runner)) => drop(self.follow(runner)),
                Some(Event::Gone) => return false,
                _ if Instant::now() >= until => return false,
                _ => {}
            }
        }
    }

    /// Ends init, unless it `rests`, and everything that came from it. Then its log is whole.
    fn end(&mut self, rests: bool, scope: Option<Scope>) -> io::Result<()> {
        if !rests {
            self.init.end()?;
        }
        // Of a name space nothing is left; without one the rest has come here.
        descendants::kill_all()?;
        if let Some(scope) = scope {
            self.destroy_connections(scope);
        }
        if let Some(copying) = self.running.as_mut().and_then(|running| running.copying.take()) {
            copying.finish(&self.note);
        }
        Ok(())
    }

    fn destroy_connections(&mut self, scope: Scope) {
        let Some(Running { fence: Some(fence), until_ms, grace, .. }) = &self.running else {
            return;
        };
        let end_ms = Grace::end_ms(self.instance.is_none().then_some(*grace), *until_ms);
        self.note += &match fence.destroy(scope, end_ms.unwrap_or(*until_ms)) {
            Ok(0) => return,
            // The log of a failed task ends with its own error, which becomes its message.
            _ if scope == Scope::Stalled => return,
            Ok(count) => format!("TCP connections reset with undelivered data: {count}\n"),
            Err(error) => format!("cannot reset TCP connections with undelivered data: {error}\n"),
        };
    }

    /// Writes down how the worker has ended, and tells the runner.
    fn tell_end(&mut self, how: How, used: Option<Used>) {
        if let Some(Running { dir, spec, .. }) = &self.running
            && spec.lasts
        {
            // Where that is not possible, the attempt is lost with its runner.
            let _ = files::write_exit(dir, &how);
        }
        used.into_iter().for_each(|used| self.report(Said::Used(used)));
        // A runner that is gone reads it.
        self.report(Said::Ended(how));
        self.runner.finish();
    }
}

/// Passes on each runner that finds this guard.
fn welcome(socket: &UnixListener, events: &Events) {
    for runner in socket.incoming().map_while(Result::ok) {
        events.send(Event::Found(runner));
    }
}
