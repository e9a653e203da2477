//! The signals that stop a node or a runner. Each further one shortens the stop.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM and SIGINT. One that arrives between two waits is not lost.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    received: u32,
}

impl Signals {
    pub fn new() -> std::io::Result<Signals> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Signals { terminate, interrupt: signal(SignalKind::interrupt())?, received: 0 })
    }

    /// The name of the next signal. Cancel-safe.
    pub async fn next(&mut self) -> &'static str {
        let name = tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        };
        self.received += 1;
        name
    }

    /// Completes once a second signal has arrived, which it may have already. Cancel-safe.
    pub async fn repeated(&mut self) {
        while self.received < 2 {
            self.next().await;
        }
    }
}

/// Completes with the name of the signal that asks this process to end.
pub fn signaled() -> std::io::Result<impl Future<Output = &'static str>> {
    let mut signals = Signals::new()?;
    Ok(async move { signals.next().await })
}
