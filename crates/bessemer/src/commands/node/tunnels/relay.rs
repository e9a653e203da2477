//! Passes a tunnel from the node that accepted it to a holder, over the peer port.
//!
//! Each message of the peer stream is one frame, except that the worker's token precedes them.

use std::sync::Arc;
use std::time::Duration;

use bessemer_seam::net::{Channel, Net, NetReceiver, NetSender};
use bessemer_service::TunnelHolder;
use bessemer_transport::tcp_net::{PeerReceiver, TcpSender};
use bessemer_tunnel::{Frame, Kind, Link, SILENCE_MAX, control};
use prost::Message;
use tokio::time::timeout;

use super::{Tunnels, Worker, close};

/// For a holder to accept a tunnel. A worker waits long enough for two dead ones.
const OPEN_TIME_MAX: Duration = Duration::from_millis(1_500);

type Peer = (TcpSender, PeerReceiver);

impl Tunnels {
    /// Uses the first of `holders` that responds. Returns as `route` does.
    pub(super) async fn relay(
        &self,
        link: &mut Link,
        mut holders: Vec<TunnelHolder>,
        worker: &Worker,
    ) -> Result<String, String> {
        // A boot number is random, so workers spread over the holders.
        let first = worker.start.boot % holders.len() as u64;
        holders.rotate_left(first as usize);
        let mut why = String::new();
        for holder in &holders {
            let silent = format!("Node {} cannot reach node {}", self.me.0, holder.node.0);
            match timeout(OPEN_TIME_MAX, self.open_at(holder, worker)).await.ok().flatten() {
                Some((peer, status @ Frame { kind: Some(Kind::Status(_)), .. })) => {
                    // If the worker is gone, `copy` returns at once.
                    let _ = link.outgoing.send(status).await;
                    self.copy(link, peer).await;
                    return Ok(format!(
                        "Node {} has lost its connection to node {}",
                        self.me.0, holder.node.0
                    ));
                }
                Some((_, Frame { kind: Some(Kind::Closed(refusal)), .. })) => why = refusal,
                Some(_) | None => why = silent,
            }
        }
        Err(why)
    }

    /// Returns the stream with the holder's first frame.
    async fn open_at(&self, holder: &TunnelHolder, worker: &Worker) -> Option<(Peer, Frame)> {
        let timeout_ms = OPEN_TIME_MAX.as_millis() as u64;
        let opened =
            self.net.connect(holder.node, &holder.peer_address, Channel::Tunnel, timeout_ms);
        let (mut sender, mut receiver) = opened.await.ok()?;
        sender.send(worker.token.clone().into_bytes()).await.ok()?;
        sender.send(control(Kind::Worker(worker.start.clone())).encode_to_vec()).await.ok()?;
        let first = receive(&mut receiver).await?;
        Some(((sender, receiver), first))
    }

    /// Copies frames in both directions until either side ends or is silent.
    async fn copy(&self, Link { outgoing, incoming }: &mut Link, (mut sender, mut receiver): Peer) {
        let sending = async {
            while let Some(frame) = incoming.recv().await {
                sender.send(frame.encode_to_vec()).await.ok()?;
            }
            Some(())
        };
        let receiving = async {
            while let Some(mut frame) = receive(&mut receiver).await {
                if let Some(Kind::Status(status)) = &mut frame.kind {
                    status.leaving |= *self.is_stopping.borrow();
                }
                timeout(SILENCE_MAX, outgoing.send(frame)).await.ok()?.ok()?;
            }
            Some(())
        };
        tokio::select! {
            _ = sending => {}
            _ = receiving => {}
        }
    }

    /// Serves the tunnels that other nodes pass on, until the peer listener is gone.
    pub(super) async fn accept_relayed(self: Arc<Self>) {
        while let Some(peer) = self.net.accept_tunnel().await {
            let tunnels = self.clone();
            tokio::spawn(async move { tunnels.serve_relayed(peer).await });
        }
    }

    async fn serve_relayed(&self, mut peer: Peer) -> Option<()> {
        let token = timeout(SILENCE_MAX, peer.1.receive()).await.ok()?.ok()??;
        let Kind::Worker(start) = receive(&mut peer.1).await?.kind? else { return None };
        let worker = Worker { token: String::from_utf8(token).ok()?, start };
        let (mut outer, inner) = Link::pair();
        let serving = async {
            match self.admit(&worker.token, &worker.start).await.map_err(super::refusal) {
                Ok(project) => self.serve(inner, project, worker, false).await,
                Err(why) => close(inner, why).await,
            }
        };
        tokio::join!(serving, async move { self.copy(&mut outer, peer).await });
        Some(())
    }
}

/// `None` if the stream has ended, is silent, or has sent something other than a frame.
async fn receive(receiver: &mut PeerReceiver) -> Option<Frame> {
    let message = timeout(SILENCE_MAX, receiver.receive()).await.ok()?.ok()??;
    Frame::decode(bytes::Bytes::from(message)).ok()
}
