//! `grpc.health.v1`: whether this node can serve, as `/readyz` has it. Needs no token.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bessemer_seam::BoxFuture;
use bessemer_service::Service;
use tokio::time::{Interval, interval};
use tonic::codegen::tokio_stream::Stream;
use tonic::{Request, Response, Status};
use tonic_health::pb;
use tonic_health::pb::health_check_response::ServingStatus;

use super::rpcs::Rpc;
use crate::listen::Closing;
use crate::readiness::{checks, is_ready};

/// How often those who watch are told of a change: readiness is a look at the node's state.
const PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Health {
    pub service: Arc<Service>,
    pub closing: Closing,
}

fn status_of(service: &Service) -> ServingStatus {
    if is_ready(&checks(service)) { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response(status: ServingStatus) -> pb::HealthCheckResponse {
    pb::HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl pb::health_server::Health for Health {
    type WatchStream = Watching;

    /// All services are as ready as the node. An empty name asks for the node.
    async fn check(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<pb::HealthCheckResponse>, Status> {
        let name = &request.get_ref().service;
        if !name.is_empty() && !Rpc::serves(name) {
            return Err(Status::not_found(format!("Unknown service {name:.100}")));
        }
        Ok(Response::new(response(status_of(&self.service))))
    }

    async fn watch(
        &self,
        request: Request<pb::HealthCheckRequest>,
    ) -> Result<Response<Watching>, Status> {
        let name = &request.get_ref().service;
        let mut closing = self.closing.clone();
        Ok(Response::new(Watching {
            service: self.service.clone(),
            known: name.is_empty() || Rpc::serves(name),
            period: interval(PERIOD),
            closed: Some(Box::pin(async move {
                // Changed or dropped: either way the door closes.
                let _ = closing.changed().await;
            })),
            told: None,
        }))
    }
}

/// Tells the status at once, and each change of it.
pub(super) struct Watching {
    service: Arc<Service>,
    known: bool,
    period: Interval,
    /// `None` once it happened: the stream is over.
    closed: Option<BoxFuture<'static, ()>>,
    told: Option<ServingStatus>,
}

impl Stream for Watching {
    type Item = Result<pb::HealthCheckResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let Some(closed) = &mut this.closed else { return Poll::Ready(None) };
        if closed.as_mut().poll(cx).is_ready() {
            this.closed = None;
            return Poll::Ready(Some(Ok(response(ServingStatus::NotServing))));
        }
        loop {
            ready!(this.period.poll_tick(cx));
            let status = match this.known {
                true => status_of(&this.service),
                false => ServingStatus::ServiceUnknown,
            };
            if this.told != Some(status) {
                this.told = Some(status);
                return Poll::Ready(Some(Ok(response(status))));
            }
        }
    }
}
