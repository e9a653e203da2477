//! Captures the TCP connections of a worker's processes with seccomp, without any privilege.
//!
//! One thread installs the filters and starts all of the application's processes, which inherit
//! them. Another one handles their calls (`calls.rs`). The worker's own threads are not filtered.
//! This prevents mistakes, and is no sandbox: a process can still send UDP, or ask a daemon to connect.

mod caller;
mod calls;
mod loopback;
mod seccomp;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::process::Stdio;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use bessemer_seam::BoxFuture;
use bessemer_tunnel::Stream;
use rustix::io::Errno;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::time::timeout;

use self::calls::Calls;
use self::seccomp::Listener;

/// Nothing can listen here, so only a captured `connect` succeeds.
const PROBE: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
const PROBE_TIME_MAX: Duration = Duration::from_secs(60);

/// What becomes of a `connect`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    Direct,
    Tunnel(SocketAddrV4),
    Denied(SocketAddrV4),
    Unreachable,
}

pub trait Router: Send + Sync {
    /// Must not block.
    fn decide(&self, to: SocketAddr) -> Decision;

    fn note_denied(&self, to: SocketAddrV4);

    /// Connects through the tunnel, within a bounded time.
    fn open(&self, to: SocketAddrV4) -> BoxFuture<'_, Result<Stream, Errno>>;
}

type Request = (Command, mpsc::Sender<io::Result<Child>>);

/// Its threads last as long as the process, because a child may ask to be killed with its parent.
pub struct Capture {
    requests: mpsc::Sender<Request>,
}

impl Capture {
    /// Installs the filters, and proves with a child process that its connections are captured.
    pub async fn start(router: Arc<dyn Router>) -> anyhow::Result<Capture> {
        let ((requests, requested), (installed, listener)) =
            (mpsc::channel::<Request>(), mpsc::channel());
        let runtime = Handle::current();
        thread::Builder::new().name("capture-spawn".into()).spawn(move || {
            let _runtime = runtime.enter();
            // A receiver that is gone has no use for a result.
            let _ = installed.send(Listener::install());
            for (mut command, result) in requested {
                let child = command.spawn();
                // The command has copies of the descriptors that are the child's alone.
                drop(command);
                let _ = result.send(child);
            }
        })?;
        let listener =
            listener.recv()?.context("cannot install a seccomp filter with user notifications")?;
        let calls = Arc::new(Calls::new(listener, router).context("cannot listen on loopback")?);
        thread::Builder::new().name("capture-calls".into()).spawn(move || calls.serve())?;
        let capture = Capture { requests };
        capture.probe().await.context("a test connection has failed")?;
        Ok(capture)
    }

    /// Starts a captured process. Blocks until it has been executed.
    pub fn spawn(&self, command: Command) -> io::Result<Child> {
        let (result, received) = mpsc::channel();
        self.requests
            .send((command, result))
            .map_err(|_| io::Error::other("the capture has ended"))?;
        received.recv().map_err(io::Error::other)?
    }

    async fn probe(&self) -> anyhow::Result<()> {
        let mut command = Command::new("/proc/self/exe");
        command.args(["worker", "--probe-capture"]).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let output = timeout(PROBE_TIME_MAX, self.spawn(command)?.wait_with_output()).await??;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{} ({})", errors.trim(), output.status);
        Ok(())
    }
}

/// Runs in the child process of `Capture::probe`.
pub fn answer_probe() -> anyhow::Result<()> {
    let peer = TcpStream::connect(PROBE)?.peer_addr()?;
    ensure!(peer == PROBE.into(), "the connection has the peer {peer}");
    Ok(())
}
