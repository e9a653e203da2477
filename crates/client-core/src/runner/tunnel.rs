//! Opens a worker's egress tunnels.
//!
//! Invariant: a tunnel has a connection of its own, so its data never delays a lease renewal.

use bessemer_wire_core::v1::TunnelFrame;
use bessemer_wire_core::v1::tunnel_service_client::TunnelServiceClient;
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

use super::Runner;
use crate::endpoints::{At, Endpoints, Link};
use crate::error::{Error, Outcome};

/// Opens each tunnel at the next node, because the previous one has failed or is leaving.
pub struct Tunnels {
    runner: Runner,
    endpoints: Endpoints,
    previous: Option<At>,
}

/// The frames that arrive through a tunnel.
pub struct TunnelFrames(Streaming<TunnelFrame>);

impl Runner {
    /// Returns a client for tunnels, with this runner's addresses and token.
    pub fn tunnels(&self) -> Result<Tunnels, Error> {
        let shared = &self.client.shared.endpoints;
        let endpoints = Endpoints::new(shared.urls.clone(), shared.trust.clone(), None)?;
        Ok(Tunnels { runner: self.clone(), endpoints, previous: None })
    }
}

impl Tunnels {
    /// Opens a tunnel that sends `frames`. A node responds only after the first of them. The caller
    /// limits the time.
    pub async fn open(
        &mut self,
        frames: mpsc::Receiver<TunnelFrame>,
    ) -> Result<TunnelFrames, Error> {
        if let Some(at) = self.previous {
            self.endpoints.leave(at, &ended());
        }
        if let Some(url) = &*self.runner.fallback().borrow() {
            self.endpoints.fall_back(Link::new(url, &self.endpoints.trust)?);
        }
        let (at, channel) = self.endpoints.current();
        self.previous = Some(at);
        let request = self.runner.client.shared.request(ReceiverStream::new(frames));
        Ok(TunnelFrames(TunnelServiceClient::new(channel).tunnel(request).await?.into_inner()))
    }
}

impl TunnelFrames {
    /// Waits for the next frame. After an error, the tunnel has ended. Cancel-safe.
    pub async fn next(&mut self) -> Result<TunnelFrame, Error> {
        self.0.message().await?.ok_or_else(ended)
    }
}

fn ended() -> Error {
    Error::disconnected("The node has closed the tunnel", Outcome::Unknown)
}
