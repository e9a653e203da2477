//! What a guard does in addition for a warm instance.
//!
//! Invariant: while its runner lives, an attempt creates no file. Once the runner is gone, the
//! instance records its attempt and ends with it, so the next runner adopts it like any worker.

use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::thread;

use super::{Event, Guard};
use crate::ancestor::Init;
use crate::files;
use crate::output::Copying;
use crate::protocol::{How, Said, Spec, tell};
use crate::warm::peer::Peers;
use crate::warm::protocol::Invocation;
use crate::warm::server::Exchange;
use crate::warm::{Instance, Step};

/// A message of this size fits the socket's buffer, even if the runner is paused.
const UNBLOCKING_BYTES_MAX: usize = 32 << 10;

impl Guard {
    /// If `spec` is that of an instance, starts its Runtime API and adds the address to `spec`.
    pub(super) fn serve_runtime_api(
        &self,
        spec: &mut Spec,
        copying: &Copying,
    ) -> io::Result<Option<Instance>> {
        let Some(warm) = spec.warm.clone() else { return Ok(None) };
        let (listener, peers) = match &self.init {
            Init::Boxed { sockets, .. } => (sockets.listen_for_runtime_api()?, Peers::Any),
            Init::Child { .. } => {
                let user = spec.isolation.as_ref().map(|user| (user.uid, user.gid));
                (TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, Peers::Descendants { user })
            }
        };
        spec.env.push(("AWS_LAMBDA_RUNTIME_API".to_owned(), listener.local_addr()?.to_string()));
        let events = self.events.clone();
        let forward = move |exchange| drop(events.send(Event::Called(exchange)));
        Instance::serve((spec, warm), (listener, peers), copying.output.clone(), forward).map(Some)
    }

    pub(super) fn invoke(&mut self, invocation: Box<Invocation>) {
        if let (Some(instance), Some(running)) = (&mut self.instance, &mut self.running) {
            // Zero means that the worker was not started.
            if running.until_ms > 0 {
                running.until_ms = invocation.until_ms;
            }
            instance.invoke(invocation);
        }
    }

    /// Returns how the instance ends, if the request ends it.
    pub(super) fn handle(&mut self, exchange: Exchange) -> Option<How> {
        match self.instance.as_mut()?.handle(exchange) {
            Step::End(how) => return self.asked().or(Some(how)),
            // A runner that is gone is noticed by its orders.
            Step::Report(said) if !self.is_orphaned => drop(self.report(&said)),
            Step::Report(_) | Step::Continue => {}
        }
        None
    }

    /// Never blocks, so that the lease is enforced even if the runner does not read.
    fn report(&mut self, said: &Said) -> io::Result<()> {
        let mut line = Vec::new();
        tell(&mut line, said)?;
        if line.len() <= UNBLOCKING_BYTES_MAX {
            return self.runner.write_all(&line);
        }
        let mut runner = self.runner.try_clone()?;
        thread::Builder::new().spawn(move || runner.write_all(&line)).map(drop)
    }

    /// The instance takes no further attempt.
    pub(super) fn orphan(&mut self) {
        if let (Some(instance), Some(running)) = (&self.instance, &self.running) {
            self.is_orphaned = true;
            // Without the file, the next runner ends the instance, and its attempt runs again.
            let _ = files::write_assigned(&running.dir, instance.assigned.as_ref());
        }
    }

    /// The end of the worker, as its attempt's end.
    pub(super) fn conclude(&mut self, how: How) -> How {
        self.orphan();
        match &mut self.instance {
            Some(instance) => instance.conclude(how),
            None => how,
        }
    }
}
