//! `/livez`, `/readyz` and `/metrics` of a dedicated runner or a worker. A node's are in `gateway`.

use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_connection::exit::{Exit, ended};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// A further connection is closed.
const CONNECTIONS_MAX: usize = 64;
/// For the head of a request, and between requests.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Serves until the returned set is dropped. `setting` names the address in an error.
pub fn start(
    (address, setting): (SocketAddr, &str),
    registry: Registry,
    is_ready: impl Fn() -> bool + Send + Sync + 'static,
) -> anyhow::Result<JoinSet<()>> {
    let listener = std::net::TcpListener::bind(address).map_err(|error| {
        ended(Exit::Usage, format!("cannot listen on {setting} {address}: {error}"))
    })?;
    listener.set_nonblocking(true)?;
    let respond = move |request: &Request<Incoming>| respond(request, &registry, &is_ready);
    Ok(JoinSet::from_iter([serve(TcpListener::from_std(listener)?, Arc::new(respond))]))
}

fn respond(
    request: &Request<Incoming>,
    registry: &Registry,
    is_ready: impl Fn() -> bool,
) -> Response<String> {
    let (status, text) = match request.uri().path() {
        _ if ![Method::GET, Method::HEAD].contains(request.method()) => {
            (StatusCode::METHOD_NOT_ALLOWED, "")
        }
        "/metrics" => return bessemer_exposition::respond(&[registry], request.headers()),
        "/livez" => (StatusCode::OK, "ok\n"),
        "/readyz" if is_ready() => (StatusCode::OK, "ready\n"),
        "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
        _ => (StatusCode::NOT_FOUND, ""),
    };
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = status;
    response
}

async fn serve(
    listener: TcpListener,
    respond: Arc<impl Fn(&Request<Incoming>) -> Response<String> + Send + Sync + 'static>,
) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok(_) if connections.len() >= CONNECTIONS_MAX => {}
            Ok((stream, _)) => {
                let respond = respond.clone();
                let service =
                    service_fn(move |request| ready(Ok::<_, Infallible>(respond(&request))));
                let mut http = http1::Builder::new();
                http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
                // Only the client is affected if its connection breaks.
                connections.spawn(http.serve_connection(TokioIo::new(stream), service));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection on the ops port");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}
