//! Asks the echo server which source it sees: from a project's task network, or from a host socket
//! on a machine without containers. A standby only checks that it can connect.
//!
//! Not here: when a verification is due, and what its verdict means (`address.rs`).
//! Invariant: the firewall admits a probe only while this process has its source port bound.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::egress::{AddressState, Verdict};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use crate::address::{Address, RECHECK_PERIOD};
use crate::agent::{Shared, next_tick};
use crate::echo::Echo;
use crate::firewall::{Probe, Source};
use crate::group::{Group, TaskNetwork};
use crate::kernel::blocking;
use crate::settings::Declared;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const FIREWALL_TIMEOUT: Duration = Duration::from_secs(10);

struct Verifier {
    shared: Arc<Shared>,
    echo: Echo,
    declared: Declared,
    /// The network of the last probe, kept so that the next one need not create it.
    network: Option<TaskNetwork>,
    /// Of the last verification, as for `Path::checked`.
    has_connected: Option<bool>,
}

pub(crate) async fn run(shared: Arc<Shared>, index: usize) {
    let Some(echo) = shared.settings.echo.clone() else { return };
    let (declared, mut applied) = (shared.settings.addresses[index], shared.applied.subscribe());
    let mut verifier =
        Verifier { shared: shared.clone(), echo, declared, network: None, has_connected: None };
    loop {
        let due = {
            let (state, now) = (shared.state(), shared.now());
            let address = &state.addresses[index];
            let user = address.verification_due(now).and_then(|ticket| {
                let (group, project, addresses) = state.user_of(declared.public, now)?;
                Some((ticket, group, project, addresses.to_vec()))
            });
            (user, address.is_claimed())
        };
        match due {
            (Some((ticket, group, project, addresses)), _) => {
                // A NAT gateway chooses among its addresses.
                let is_expected = |seen| {
                    seen == declared.public
                        || (declared.local.is_none() && addresses.contains(&seen))
                };
                let verdict = match verifier.source(group, project).await {
                    Ok(seen) if is_expected(seen) => Verdict::Match,
                    Ok(seen) => Verdict::Mismatch { seen },
                    Err(why) => {
                        let address = declared.public;
                        tracing::warn!(%address, why, "cannot verify an egress address");
                        Verdict::Inconclusive { why: why.into() }
                    }
                };
                let (now, wall) = (shared.now(), shared.wall());
                shared.change(|state| {
                    let address = &mut state.addresses[index];
                    address.verified(ticket, verdict, now, wall);
                    address.path_checked(Some(ticket), verifier.has_connected, now);
                });
            }
            (None, false) => verifier.network = None,
            (None, true) => {}
        }
        next_tick(&mut applied).await;
    }
}

/// Connects from the host's own address, while the machine is a standby of an address in use.
pub(crate) async fn check_as_standby(shared: Arc<Shared>) {
    let Some(echo) = shared.settings.echo.clone() else { return };
    loop {
        let is_standby = {
            let (state, now) = (shared.state(), shared.now());
            let is_used = |it: &Address| state.user_of(it.declared.public, now).is_some();
            state.addresses.iter().any(|it| it.state() == AddressState::Standby && is_used(it))
        };
        let check = async { connect(socket(None).ok()?, echo.resolve().await.ok()?).await.ok() };
        let has_connected = if is_standby { Some(check.await.is_some()) } else { None };
        let now = shared.now();
        shared.change(|state| {
            state.addresses.iter_mut().for_each(|it| it.path_checked(None, has_connected, now));
        });
        sleep(shared.settings.verify_interval.min(RECHECK_PERIOD)).await;
    }
}

impl Verifier {
    /// The source address that the echo server sees.
    async fn source(&mut self, group: usize, project: u64) -> Result<Ipv4Addr, String> {
        let resolved = self.echo.resolve().await;
        self.has_connected = resolved.is_err().then_some(false);
        let to = resolved?;
        let unusable = |error| format!("cannot create a socket for the verification: {error}");
        if self.shared.settings.has_containers {
            let group = Group::new(self.shared.clone(), group);
            group.await_firewall(FIREWALL_TIMEOUT).await?;
            let network = self.network.insert(group.task_network(project).await?);
            let (process, address) = (network.process, network.address);
            match blocking(move || socket_in(process, address)).await {
                Ok(socket) if address.is_some() => return self.probe(&group, socket, to).await,
                Ok(socket) => return self.ask(socket, to).await,
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    if address.is_some() {
                        return Err("cannot enter a task network. Verification needs root or \
                                    CAP_SYS_ADMIN"
                            .to_owned());
                    }
                    tracing::debug!(%error, "cannot enter a task network; verifying from the host");
                }
                Err(error) => return Err(unusable(error)),
            }
        }
        self.ask(socket(self.declared.local).map_err(unusable)?, to).await
    }

    /// Asks through the firewall, whatever the project's rules and the address's state.
    async fn probe(
        &mut self,
        group: &Group,
        socket: OwnedFd,
        to: SocketAddrV4,
    ) -> Result<Ipv4Addr, String> {
        let bound = getsockname(&socket).ok().and_then(|name| SocketAddrV4::try_from(name).ok());
        let (Some(from), Ok(reservation)) = (bound, socket.try_clone()) else {
            return Err("cannot reserve a port for the verification".to_owned());
        };
        let source = self.declared.local.map_or(Source::External, Source::Local);
        let probe = Probe { from, to, source };
        group.change_site(|site| site.probes.push(probe));
        let seen = match group.await_firewall(FIREWALL_TIMEOUT).await {
            Ok(()) => self.ask(socket, to).await,
            Err(why) => Err(why),
        };
        group.change_site(|site| site.probes.retain(|other| *other != probe));
        self.shared.settle(FIREWALL_TIMEOUT).await;
        drop(reservation);
        seen
    }

    async fn ask(&mut self, socket: OwnedFd, to: SocketAddrV4) -> Result<Ipv4Addr, String> {
        let stream = connect(socket, to).await;
        self.has_connected = Some(stream.is_ok());
        let stream =
            stream.map_err(|error| format!("cannot connect to the echo server {to}: {error}"))?;
        self.echo.ask(stream).await
    }
}

async fn connect(socket: OwnedFd, to: SocketAddrV4) -> io::Result<TcpStream> {
    let connect = TcpSocket::from_std_stream(socket.into()).connect(SocketAddr::V4(to));
    timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

/// A TCP socket, bound to `address` and a free port if an address is given.
fn socket(address: Option<Ipv4Addr>) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?;
    if let Some(address) = address {
        bind(&socket, &SocketAddrV4::new(address, 0))?;
    }
    Ok(socket)
}

/// The same in the network namespace of `process`. The thread that enters it ends at once.
fn socket_in(process: i64, address: Option<Ipv4Addr>) -> io::Result<OwnedFd> {
    let namespace = File::open(format!("/proc/{process}/ns/net"))?;
    let thread = std::thread::Builder::new().name("egress-probe".to_owned()).spawn(move || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        socket(address)
    })?;
    thread.join().map_err(|_| io::Error::other("the thread panicked"))?
}
