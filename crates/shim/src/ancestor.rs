//! Init as its guard has it: a child, a fork of an application, or a container's first process.

use std::fs::{Permissions, remove_file, set_permissions};
use std::io::{self, ErrorKind, PipeReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, ChildStdin};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{CWD, FileType, Mode, OFlags, fcntl_getfl, fcntl_setfl, mknodat, open};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::files::at_socket;
use crate::forked::{self, ForkedInit};
use crate::protocol::tell;
use crate::relay::Sockets;

/// Where the worker will be.
pub(crate) enum Place<'a> {
    /// On this machine, in these control groups.
    Groups(&'a [&'a str]),
    /// On this machine, in the guard's own namespaces and control groups.
    Local,
    /// As `Local`, but forked by the parent process that listens in this directory.
    Forked(&'a Path),
    /// In the container that has this directory as its `/mnt`.
    Box(&'a Path),
}

/// What init of a container makes in its directory to be found by its guard, and what the worker will write to.
/// Neither is there any more when a worker begins.
pub const INIT_SOCKET: &str = "init";
pub(crate) const OUTPUT: &str = "output";

/// Between the start of a container and its first process.
const BOX_STARTS_WITHIN: Duration = Duration::from_secs(30);
const LOOK_PERIOD: Duration = Duration::from_millis(2);
/// For the kernel to end all in a container. One that somebody has paused ends when it goes on, before its worker
/// does anything.
const BOX_ENDS_WITHIN: Timespec = Timespec { tv_sec: 5, tv_nsec: 0 };

pub(crate) enum Init {
    Child { init: Child, orders: ChildStdin },
    Forked { orders: UnixStream },
    Boxed { process: OwnedFd, orders: UnixStream, sockets: Sockets },
}

impl Init {
    pub fn order<T: serde::Serialize>(&mut self, what: &T) -> io::Result<()> {
        match self {
            Init::Child { orders, .. } => tell(orders, what),
            Init::Forked { orders } | Init::Boxed { orders, .. } => tell(orders, what),
        }
    }

    pub fn pidfd(&self) -> io::Result<OwnedFd> {
        match self {
            Init::Child { init, .. } => Ok(pidfd_open(Pid::from_child(init), PidfdFlags::empty())?),
            Init::Forked { .. } => ForkedInit::own_now().ok_or(ErrorKind::NotFound)?.pidfd(),
            Init::Boxed { process, .. } => process.try_clone(),
        }
    }

    pub fn pid(&self) -> Option<Pid> {
        match self {
            Init::Child { init, .. } => Some(Pid::from_child(init)),
            Init::Forked { .. } => ForkedInit::own_now()?.pid(),
            Init::Boxed { .. } => self.container_pid(),
        }
    }

    /// The id of a container's first process, while that runs.
    pub fn container_pid(&self) -> Option<Pid> {
        let Init::Boxed { process, orders, .. } = self else { return None };
        let mut ended = [PollFd::new(process, PollFlags::IN)];
        if poll(&mut ended, Some(&Timespec::default())) != Ok(0) {
            return None;
        }
        socket_peercred(orders).ok().map(|peer| peer.pid)
    }

    /// Ends it, and so all that came from it where it is the first process of a name space.
    pub fn end(&mut self) -> io::Result<()> {
        match self {
            Init::Child { init, .. } => {
                // One that has ended already cannot be killed.
                let _ = init.kill();
                init.wait().map(drop)
            }
            Init::Forked { orders } => {
                forked::end(orders);
                Ok(())
            }
            Init::Boxed { process, orders, .. } => {
                // Where it may not be killed, it ends by itself when nobody is there to hear.
                let _ = orders.shutdown(std::net::Shutdown::Both);
                let _ = pidfd_send_signal(&*process, Signal::KILL);
                let mut ended = [PollFd::new(&*process, PollFlags::IN)];
                Ok(poll(&mut ended, Some(&BOX_ENDS_WITHIN)).map(drop)?)
            }
        }
    }
}

/// Meets the first process of the container whose `/mnt` is `home`. Gives also what its worker will write.
pub(crate) fn meet(home: &Path) -> io::Result<(Init, PipeReader, UnixStream)> {
    let output = home.join(OUTPUT);
    mknodat(CWD, &output, FileType::Fifo, Mode::empty(), 0)?;
    // Whoever the worker is.
    set_permissions(&output, Permissions::from_mode(0o666))?;
    // Nobody writes yet.
    let reader = open(&output, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    let said = reach(home)?;
    let process = pidfd_open(socket_peercred(&said)?.pid, PidfdFlags::empty())?;
    // It says so when it writes there.
    said.set_read_timeout(Some(BOX_STARTS_WITHIN))?;
    let sockets = Sockets::receive(&said)?;
    said.set_read_timeout(None)?;
    fcntl_setfl(&reader, fcntl_getfl(&reader)? - OFlags::NONBLOCK)?;
    remove_file(output)?;
    remove_file(home.join(INIT_SOCKET))?;
    Ok((Init::Boxed { process, orders: said.try_clone()?, sockets }, reader.into(), said))
}

/// Connects as soon as somebody listens.
fn reach(home: &Path) -> io::Result<UnixStream> {
    let until = Instant::now() + BOX_STARTS_WITHIN;
    loop {
        match at_socket(home, INIT_SOCKET, UnixStream::connect) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
                    && Instant::now() < until =>
            {
                thread::sleep(LOOK_PERIOD);
            }
            done => return done,
        }
    }
}
