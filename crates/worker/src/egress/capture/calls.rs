//! Handles the system calls of captured processes.
//!
//! A `connect` that must use the tunnel gets a loopback socket in place of its own. The other calls
//! make that substitute behave like the original: its peer's address, the reason why its `connect`
//! has failed, and the timeouts that were set before.
//!
//! Invariant: a `connect` continues on its own socket only if its destination is known to be direct,
//! or its protocol has no connections.

use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, SocketAddrV4};
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_tunnel::{Reset, Stream};
use rustix::fs::{OFlags, fstat};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use socket2::Socket;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::caller::{Caller, parse_address};
use super::loopback::Loopback;
use super::seccomp::{Call, Listener, Reply};
use super::{Decision, PROBE, Router};

/// How long a blocking `connect` waits here, where it gets its exact error but no signal. It then
/// waits in the kernel, where signals and `SO_SNDTIMEO` end it.
const HOLD_TIME_MAX: Duration = Duration::from_millis(500);
/// How long an application can fetch the reason for a failed `connect`.
const FAILURE_KEPT: Duration = Duration::from_secs(10);
/// The newest timeouts that are remembered for a `connect` that may follow.
const TIMEOUTS_MAX: usize = 256;
/// No holder allows a project more.
const CONNECTIONS_MAX: u64 = 2_048;

enum Substitute {
    Connecting,
    /// With the `sockaddr` that the application has asked for.
    Connected(Vec<u8>),
    Failed(Errno),
}

/// A `connect` whose socket has been replaced.
struct Pending {
    socket: Socket,
    inode: u64,
    to: SocketAddrV4,
    address: Vec<u8>,
    /// The call, if it is a blocking one that still waits for its reply.
    held: Option<Call>,
    permit: OwnedSemaphorePermit,
}

pub struct Calls {
    listener: Listener,
    loopback: Loopback,
    router: Arc<dyn Router>,
    runtime: Handle,
    /// By inode.
    substitutes: Mutex<HashMap<u64, Substitute>>,
    /// The inode, the option and its value, oldest first.
    timeouts: Mutex<VecDeque<(u64, i32, Duration)>>,
    /// Leaves the worker half of its limit on open files.
    connections: Arc<Semaphore>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Calls {
    pub fn new(listener: Listener, router: Arc<dyn Router>) -> io::Result<Calls> {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Ok(Calls {
            listener,
            loopback: Loopback::new()?,
            router,
            runtime: Handle::current(),
            substitutes: Mutex::default(),
            timeouts: Mutex::default(),
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX.min(files / 2) as usize)),
        })
    }

    /// Blocks for as long as the process runs.
    pub fn serve(self: Arc<Self>) {
        loop {
            let call = match self.listener.next() {
                Ok(call) => call,
                Err(error)
                    if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::NotFound) =>
                {
                    continue;
                }
                Err(error) => panic!("cannot receive the calls of captured processes: {error}"),
            };
            let caller = Caller { listener: &self.listener, call: &call };
            let reply = match call.number {
                libc::SYS_connect => {
                    self.connect(&caller).unwrap_or_else(|it| Some(refusal(&call, &it)))
                }
                libc::SYS_getpeername => Some(self.peer_name(&caller).unwrap_or(Reply::Continue)),
                libc::SYS_getsockopt => Some(self.socket_error(&caller).unwrap_or(Reply::Continue)),
                _ => Some(self.note_timeout(&caller).unwrap_or(Reply::Continue)),
            };
            reply.into_iter().for_each(|reply| self.listener.reply(&call, reply));
        }
    }

    /// `None` if the reply follows later.
    fn connect(self: &Arc<Self>, caller: &Caller<'_>) -> io::Result<Option<Reply>> {
        let address = caller.address()?;
        let decision = match parse_address(&address) {
            Some(SocketAddr::V4(PROBE)) => Decision::Tunnel(PROBE),
            Some(to) => self.router.decide(to),
            None => Decision::Direct,
        };
        if decision == Decision::Direct {
            return Ok(Some(Reply::Continue));
        }
        let (protocol, inode) = (caller.protocol()?, caller.inode()?);
        let is = |names: &[&str]| names.iter().any(|name| protocol.starts_with(name.as_bytes()));
        let reply = match decision {
            _ if is(&["UDP", "PING", "RAW"]) => Reply::Continue,
            _ if !is(&["TCP", "MPTCP"]) => Reply::Return(Err(Errno::PROTONOSUPPORT)),
            Decision::Direct | Decision::Unreachable => Reply::Return(Err(Errno::NETUNREACH)),
            Decision::Denied(to) => {
                self.router.note_denied(to);
                Reply::Return(Err(Errno::CONNREFUSED))
            }
            // Some programs repeat `connect` to learn its outcome.
            Decision::Tunnel(to) => match self.take_failure(inode) {
                Some(error) => Reply::Return(Err(error)),
                None if lock(&self.substitutes).contains_key(&inode) => Reply::Continue,
                None => return self.substitute(caller, inode, to, address).map(|()| None),
            },
        };
        Ok(Some(reply))
    }

    fn substitute(
        self: &Arc<Self>,
        caller: &Caller<'_>,
        original: u64,
        to: SocketAddrV4,
        address: Vec<u8>,
    ) -> io::Result<()> {
        let permit = self.connections.clone().try_acquire_owned().map_err(|_| Errno::NOBUFS)?;
        let (flags, socket) = (caller.flags()?, self.loopback.begin()?);
        let is_blocking = !flags.contains(OFlags::NONBLOCK);
        socket.set_nonblocking(!is_blocking)?;
        for (_, option, time) in lock(&self.timeouts).iter().filter(|it| it.0 == original) {
            match *option {
                libc::SO_RCVTIMEO => socket.set_read_timeout(Some(*time))?,
                _ => socket.set_write_timeout(Some(*time))?,
            }
        }
        let inode = fstat(&socket)?.st_ino;
        self.listener.replace(caller.call, socket.as_fd(), flags.contains(OFlags::CLOEXEC))?;
        lock(&self.substitutes).insert(inode, Substitute::Connecting);
        if !is_blocking {
            self.listener.reply(caller.call, Reply::Return(Err(Errno::INPROGRESS)));
        }
        let held = is_blocking.then_some(*caller.call);
        self.runtime.spawn(self.clone().carry(Pending {
            socket,
            inode,
            to,
            address,
            held,
            permit,
        }));
        Ok(())
    }

    /// Completes or fails a `connect`, and then carries its connection until that ends.
    async fn carry(
        self: Arc<Self>,
        Pending { socket, inode, to, address, mut held, permit }: Pending,
    ) {
        let opened = {
            let mut opening = pin!(self.open(&socket, inode, to, address));
            match timeout(HOLD_TIME_MAX, opening.as_mut()).await {
                Ok(opened) => opened,
                Err(_) => {
                    held.take().iter().for_each(|call| self.listener.reply(call, Reply::Continue));
                    opening.await
                }
            }
        };
        if let Err(error) = opened {
            lock(&self.substitutes).insert(inode, Substitute::Failed(error));
            Loopback::abort(&socket);
        }
        drop(socket);
        let result = opened.as_ref().map(drop).map_err(|error| *error);
        held.iter().for_each(|call| self.listener.reply(call, Reply::Return(result)));
        match opened {
            Ok((Some(stream), other_end)) => stream.carry(other_end).await,
            Ok((None, _other_end)) => sleep(FAILURE_KEPT).await,
            Err(_) if held.is_some() => {}
            Err(_) => {
                drop(permit);
                sleep(FAILURE_KEPT).await;
            }
        }
        lock(&self.substitutes).remove(&inode);
    }

    /// Returns the tunnel's stream, which the probe does not have, and the socket's other end.
    async fn open(
        &self,
        socket: &Socket,
        inode: u64,
        to: SocketAddrV4,
        address: Vec<u8>,
    ) -> Result<(Option<Stream>, TcpStream), Errno> {
        let stream = if to == PROBE { None } else { Some(self.router.open(to).await?) };
        lock(&self.substitutes).insert(inode, Substitute::Connected(address));
        // The application may have given up, and then its socket refuses this connection.
        match self.loopback.complete(socket).await {
            Ok(other_end) => Ok((stream, other_end)),
            Err(error) => {
                if let Some(stream) = stream {
                    stream.reset(Reset::Unspecified).await;
                }
                Err(Errno::from_io_error(&error).unwrap_or(Errno::CONNABORTED))
            }
        }
    }

    fn take_failure(&self, inode: u64) -> Option<Errno> {
        let mut substitutes = lock(&self.substitutes);
        let Some(&Substitute::Failed(error)) = substitutes.get(&inode) else { return None };
        substitutes.remove(&inode);
        Some(error)
    }

    fn peer_name(&self, caller: &Caller<'_>) -> Option<Reply> {
        let ([_, at, length_at, ..], inode) = (caller.call.args, caller.inode().ok()?);
        let address = match lock(&self.substitutes).get(&inode)? {
            Substitute::Connected(address) => address.clone(),
            Substitute::Connecting | Substitute::Failed(_) => return None,
        };
        caller.write_result(at, length_at, &address).ok().map(|()| Reply::Return(Ok(())))
    }

    fn socket_error(&self, caller: &Caller<'_>) -> Option<Reply> {
        let [_, _, _, at, length_at, _] = caller.call.args;
        let error = self.take_failure(caller.inode().ok()?)?.raw_os_error().to_ne_bytes();
        caller.write_result(at, length_at, &error).ok().map(|()| Reply::Return(Ok(())))
    }

    fn note_timeout(&self, caller: &Caller<'_>) -> Option<Reply> {
        let ([_, _, option, at, ..], mut bytes) = (caller.call.args, [0; 16]);
        caller.read(at, &mut bytes).ok()?;
        let [seconds, microseconds] =
            [bytes.first_chunk()?, bytes.last_chunk()?].map(|it| u64::from_ne_bytes(*it));
        let time = Duration::from_secs(seconds).checked_add(Duration::from_micros(microseconds))?;
        let (inode, mut timeouts) = (caller.inode().ok()?, lock(&self.timeouts));
        if timeouts.len() == TIMEOUTS_MAX {
            timeouts.pop_front();
        }
        timeouts.push_back((inode, option as i32, time));
        Some(Reply::Continue)
    }
}

/// The reply to a `connect` that could not be examined or carried.
fn refusal(call: &Call, error: &io::Error) -> Reply {
    if error.kind() == ErrorKind::PermissionDenied {
        tracing::warn!(
            process = call.thread,
            "refusing a connection, because the worker may not read the memory of its process, \
             which has changed its user or is not dumpable"
        );
    }
    Reply::Return(Err(match Errno::from_io_error(error) {
        Some(Errno::NOENT) => Errno::BADF,
        other => other.unwrap_or(Errno::IO),
    }))
}
