//! The clients' port: accept, cap, start TLS, tell HTTP/1.1 from gRPC, serve, drain.
//!
//! Invariants: connections are counted from accept to close and never exceed the cap; every
//!   connection's task is awaited or aborted before `serve_http` returns.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use bessemer_seam::cpu::Step;
use bessemer_service::Service;
use bessemer_tls::Stream;
use bessemer_tls::handshakes::starts_with_tls;
use bessemer_tls::server::Acceptor;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower_service::Service as _;

use crate::client_address::ClientAddress;
use crate::console::{self, Console, OverTls};
use crate::drain::{Accepting, Stage};
use crate::handlers::task_streams::URL_PREFIX;
use crate::limits::{BodyReader, HttpOptions};
use crate::linger::RequestBody;
use crate::metrics::DoorMetrics;
use crate::pipeline::Pipeline;
use crate::routed::{self, Routed};
use crate::sqs::{self, Sqs};
use crate::wire::{Slot, Tracked, Wire};
use crate::{grpc, ironmq, ironworker, native, probes, tls};

/// Bytes of a request's head at most; larger ones get 431.
pub(crate) const HEAD_BYTES_MAX: usize = 32 << 10;
/// Bytes a connection buffers of what arrives at most.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// The answer to a connection over the cap: certainly nothing was applied.
const OVER_CAP: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
    Content-Type: application/json\r\nContent-Length: 72\r\nRetry-After: 1\r\n\
    Connection: close\r\n\r\n\
    {\"msg\":\"Too many connections; the request was not applied. Try later\"}\r\n";
/// Connections over the cap that are kept open for that response. Others are just closed.
const REFUSALS_MAX: usize = 8;

/// Changes when the door closes.
pub(crate) type Closing = watch::Receiver<()>;

/// All HTTP doors behind one port.
#[derive(Clone)]
pub(crate) struct Doors {
    pipeline: Arc<Pipeline>,
    iron: Router,
    worker: Router,
    native: Router,
    routed: Arc<Routed>,
    sqs: Arc<Sqs>,
    console: Option<Arc<Console>>,
}

impl Doors {
    pub fn new(pipeline: &Arc<Pipeline>) -> Doors {
        let native = native::router(pipeline.clone());
        let console = pipeline.bodies.options().console.as_ref();
        Doors {
            console: console.map(|on| Arc::new(Console::new(pipeline, native.clone(), on))),
            iron: ironmq::router(pipeline.clone()),
            worker: ironworker::router(pipeline.clone()),
            native,
            routed: Arc::new(Routed::new(pipeline.clone())),
            sqs: Arc::new(Sqs::new(pipeline.clone())),
            pipeline: pipeline.clone(),
        }
    }

    pub async fn serve(&self, mut request: Request<Body>) -> Response<Body> {
        if let Some(response) = probes::respond(&self.pipeline.service, &request) {
            return response;
        }
        let path = request.uri().path();
        if path.starts_with(routed::PREFIX) {
            // Boxed, so that other requests do not carry its state.
            return Box::pin(self.routed.serve(request)).await;
        }
        if path.starts_with(URL_PREFIX) {
            let served = native::stream_urls::serve(&self.pipeline, request.into_parts().0);
            return Box::pin(served).await;
        }
        if sqs::serves(&request) {
            return Box::pin(self.sqs.serve(request)).await;
        }
        if let Some(console) = self.console.as_ref().filter(|_| console::serves(&request)) {
            return Box::pin(console.serve(request)).await;
        }
        let mut router = if path == "/v1" || path.starts_with("/v1/") {
            self.native.clone()
        } else {
            let is_worker = path.starts_with("/2/");
            ironmq::override_method(&mut request);
            if is_worker { self.worker.clone() } else { self.iron.clone() }
        };
        let Ok(response) = router.call(request).await;
        response
    }
}

/// Serves `/3`, `/2`, `/v1`, `/r`, `/streams`, `/ui`, `/version` and SQS by HTTP/1.1, gRPC by HTTP/2 to who begins with its preface,
/// and `/livez` and `/readyz` by both, on `listener` until `shutdown` completes.
///
/// Then it accepts no more, and ends long polls and streams. Requests in flight get `drain_timeout`
/// to finish, or else an error. It returns within a further quarter of that time.
pub async fn serve_http(
    listener: TcpListener,
    service: Arc<Service>,
    metrics: Arc<DoorMetrics>,
    options: HttpOptions,
    shutdown: impl Future<Output = ()> + Send,
) {
    metrics.set_connections_max(options.connections_max);
    let options = Arc::new(options);
    let (close, closing) = watch::channel(());
    let bodies = Arc::new(BodyReader::new(options.clone()));
    let pipeline = Pipeline::new(service.clone(), metrics.clone(), bodies);
    let entrance = Entrance {
        http: Doors::new(&pipeline),
        grpc: grpc::Door::new(pipeline.clone(), closing.clone()),
        closing,
        options: options.clone(),
    };
    let mut connections = JoinSet::new();
    let mut refusals = JoinSet::new();
    let mut handshakes = tls::handshakes(options.connections_max);
    let mut listener = Accepting::new(listener, shutdown);
    loop {
        // A finished connection makes room at once.
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! {
            Some(_) = connections.join_next() => continue,
            accepted = listener.next() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors, or a client that left: neither ends the door.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
                continue;
            }
        };
        if connections.len() >= options.connections_max {
            metrics.refused();
            turn_away(stream, &options.tls, &mut refusals);
            continue;
        }
        let incoming = tls::Incoming::admit((stream, address), &options.tls, &mut handshakes).await;
        let address = ClientAddress::new(address);
        let served = Box::pin(entrance.clone().serve(incoming, address));
        let metrics = metrics.clone();
        connections.spawn(async move {
            let _open = metrics.opened();
            if let Err(error) = Step::Parse.during(served).await {
                tracing::debug!(%error, "a connection closed with an error");
            }
        });
    }
    drop(listener);
    let timeout = options.drain_limit.apply(options.drain_timeout);
    service.drain();
    drop(close);
    let connections = pipeline.drain.run(&mut connections, timeout / 4, timeout).await;
    if connections > 0 {
        tracing::warn!(connections, "open connections were closed at shutdown");
    }
    refusals.shutdown().await;
}

/// Every way in.
#[derive(Clone)]
struct Entrance {
    http: Doors,
    grpc: Arc<grpc::Door>,
    closing: Closing,
    options: Arc<HttpOptions>,
}

impl Entrance {
    /// Serves a connection to its end.
    async fn serve(
        self,
        incoming: tls::Incoming,
        address: ClientAddress,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let drain = &self.http.pipeline.drain;
        let stream = tokio::select! {
            biased;
            stream = incoming.establish(&self.options.tls, self.options.head_timeout) => stream,
            () = drain.reached(Stage::Closing) => None,
        };
        let Some(stream) = stream else { return Ok(()) };
        let (slot, is_tls) = (Slot::new(), stream.is_tls());
        let mut wire = Wire::new(stream, slot.clone(), self.options);
        let http2 = tokio::select! {
            // What is there already is served even when the door closes.
            biased;
            http2 = wire.begins_http2() => http2?,
            () = drain.reached(Stage::Closing) => return Ok(()),
        };
        if http2 {
            // Many requests at once have deadlines of their own.
            slot.begin();
            return Ok(Box::pin(self.grpc.serve(wire, address, self.closing)).await?);
        }
        Ok(http1(wire, slot, address, is_tls, self.http).await?)
    }
}

async fn http1(
    wire: Wire,
    slot: Slot,
    address: ClientAddress,
    is_tls: bool,
    doors: Doors,
) -> hyper::Result<()> {
    let (pipeline, current) = (doors.pipeline.clone(), slot.clone());
    let doors = Arc::new(doors);
    let answer = service_fn(move |request: Request<Incoming>| {
        slot.begin();
        let (doors, slot, address) = (doors.clone(), slot.clone(), address.clone());
        async move {
            let mut request = request.map(|body| Body::new(RequestBody::new(body, slot.clone())));
            request.extensions_mut().insert(slot.clone());
            request.extensions_mut().insert(address);
            if is_tls && (console::serves(&request) || sqs::serves(&request)) {
                request.extensions_mut().insert(OverTls);
            }
            let mut response = doors.serve(request).await;
            // hyper keeps the connection only if the rest is in its buffer, and does not say so.
            let has_unread = slot.unread_bytes() > BUFFER_BYTES_MAX as u64;
            if has_unread || doors.pipeline.drain.has_reached(Stage::Draining) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response.map(|body| Tracked::new(body, slot)))
        }
    });
    let mut connection = pin!(
        http1::Builder::new()
            .max_buf_size(BUFFER_BYTES_MAX)
            .max_header_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(wire), answer)
    );
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended,
        () = pipeline.drain.reached(Stage::Closing) => {}
    }
    // hyper would take it for idle. The response to that request closes it.
    if !current.is_in_head() {
        connection.as_mut().graceful_shutdown();
    }
    connection.await
}

/// Tells a connection over the cap to come back, and discards its request. Beyond `REFUSALS_MAX` the
/// client may see a reset instead: either way the request was not applied.
fn turn_away(socket: TcpStream, tls: &Arc<Acceptor>, refusals: &mut JoinSet<()>) {
    while refusals.try_join_next().is_some() {}
    if refusals.len() >= REFUSALS_MAX {
        if !tls.is_enabled() {
            let _ = socket.try_write(OVER_CAP);
        }
        return;
    }
    let acceptor = tls.clone();
    let refuse = async move {
        let stream = match acceptor.is_enabled() && starts_with_tls(&socket).await? {
            true => acceptor.accept(socket).await.ok()?,
            false => Stream::Clear(socket),
        };
        tls::respond_and_close(stream, OVER_CAP).await;
        Some(())
    };
    refusals.spawn(async move {
        let _ = tokio::time::timeout(tls::LINGER, refuse).await;
    });
}
