//! `Tunnel`: admits a worker, and passes its frames to the node's end of the egress tunnels.

use std::fmt;
use std::sync::Arc;

use bessemer_model::{Rejection, RunnerId};
use bessemer_service::{RunnerStart, TunnelProject};
use bessemer_tunnel::{Frame, Kind, Link, SILENCE_MAX};
use bessemer_wire_core::v1;
use futures_util::stream::poll_fn;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Streaming;

use super::ending::ending;
use super::entered::Entered;
use super::serve::Frames;
use crate::respond::Refusal;

/// A node's end of workers' egress tunnels.
pub trait Tunnels: fmt::Debug + Send + Sync {
    /// Serves `link` in the background, or passes it on to a holder. `token` and `worker` have been
    /// admitted for `project`. If the tunnel cannot be served, its last frame says why.
    fn open(
        self: Arc<Self>,
        link: Link,
        project: TunnelProject,
        token: String,
        worker: v1::RunnerStart,
    );
}

pub(super) async fn open(
    entered: Arc<Entered>,
    mut frames: Streaming<Frame>,
) -> Result<Frames<Frame>, Refusal> {
    let first = timeout(SILENCE_MAX, next(&entered, &mut frames)).await;
    let first = first.map_err(|_| Refusal::TooSlow)?.unwrap_or_default();
    entered.open(&first)?;
    let Frame { stream: 0, kind: Some(Kind::Worker(worker)) } = first else {
        return Err(Refusal::Bad("The first frame of a tunnel must be `worker`".to_owned()));
    };
    let start = RunnerStart { runner: RunnerId::new(worker.runner.as_str()), boot: worker.boot };
    let project = entered.pipeline.service.admit_tunnel(entered.identity.caller(), start).await?;
    let tunnels = entered.pipeline.bodies.options().tunnels.clone();
    let tunnels = tunnels.ok_or_else(|| Rejection::setting("This node serves no tunnels"))?;
    let (Link { outgoing, mut incoming }, other) = Link::pair();
    tunnels.open(other, project, entered.identity.token().to_owned(), worker);
    // It ends with the call, or when the node's end is dropped.
    tokio::spawn(async move {
        tokio::select! {
            () = pass_on(&entered, frames, &outgoing) => {}
            () = outgoing.closed() => {}
            _ = ending(entered.clone()) => {}
        }
    });
    Ok(Box::pin(poll_fn(move |cx| incoming.poll_recv(cx).map(|frame| frame.map(Ok)))))
}

async fn pass_on(entered: &Entered, mut frames: Streaming<Frame>, to: &mpsc::Sender<Frame>) {
    while let Some(frame) = next(entered, &mut frames).await {
        if to.send(frame).await.is_err() {
            return;
        }
    }
}

/// A frame that cannot be decoded ends the tunnel.
async fn next(entered: &Entered, frames: &mut Streaming<Frame>) -> Option<Frame> {
    let frame = frames.message().await;
    entered.bytes.free(entered.bytes.of_next());
    frame.ok().flatten()
}
