//! The way of a call into the services: path, token, deadline, bounds; and back: metrics.
//!
//! Order: path, token, body. So a stranger's body is never read.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body as HttpBody;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response, StatusCode};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;

use super::arriving::{Arriving, HeldBytes};
use super::calls::{OPEN_BYTES_MAX, OpenCall};
use super::entered::{Answer, Entered, by};
use super::gzip::{self, Decompressed, Gzip};
use super::health::Health;
use super::reflection;
use super::rpcs::{Kind, Rpc};
use super::status::{class_of_code, explained, status};
use super::{runners, upload};
use crate::client_address::ClientAddress;
use crate::drain::overdue;
use crate::limits::{HttpOptions, UPLOAD_BYTES_MAX};
use crate::listen::Closing;
use crate::names::bearer;
use crate::pipeline::Pipeline;
use crate::probes;
use crate::respond::{Refusal, log};

/// The gRPC door of a port.
pub(crate) struct Door {
    pipeline: Arc<Pipeline>,
    closing: Closing,
    health: HealthServer<Health>,
}

impl Door {
    /// A door whose streams end when `closing` changes.
    pub fn new(pipeline: Arc<Pipeline>, closing: Closing) -> Arc<Door> {
        let health = Health { service: pipeline.service.clone(), closing: closing.clone() };
        Arc::new(Door {
            pipeline,
            closing,
            health: HealthServer::new(health).max_decoding_message_size(OPEN_BYTES_MAX),
        })
    }

    pub fn options(&self) -> &Arc<HttpOptions> {
        self.pipeline.bodies.options()
    }

    /// Answers one call.
    pub(super) async fn answer(
        &self,
        mut request: Request<HttpBody>,
        call: OpenCall,
    ) -> Response<Answer> {
        if !is_grpc(request.headers()) {
            let response = probes::respond(&self.pipeline.service, &request).unwrap_or_else(|| {
                let mut response = Response::new(HttpBody::empty());
                *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
                response
            });
            call.answered();
            return response.map(|body| Answer::new(Body::new(body), None, Arc::default(), call));
        }
        let started = Instant::now();
        let rpc = Rpc::of(request.uri().path());
        let verb = rpc.map_or("none", |rpc| rpc.verb);
        let gzip = Gzip::negotiate(request.headers_mut());
        let is_encoded = !matches!(gzip, Ok(Gzip { request: false, .. }));
        let address = request.extensions().get().cloned().unwrap_or_default();
        let drain = &self.pipeline.drain;
        let admitted =
            drain.in_time(pin!(self.let_in(rpc, request.headers(), &address, started))).await;
        let admitted = admitted.unwrap_or_else(|| Err(overdue(false).into()));
        let (response, entered) = match gzip.and_then(|gzip| Ok((gzip, admitted?))) {
            Ok((gzip, (rpc, entered))) => {
                let bytes = match &entered {
                    Some(entered) => entered.bytes.clone(),
                    None => Arc::new(HeldBytes::new(call.open_bodies(), rpc.kind)),
                };
                let run = pin!(self.run(rpc, request, entered.clone(), bytes, gzip));
                let response = drain.in_time(run).await.unwrap_or_else(|| {
                    let changes = entered.as_ref().is_some_and(|entered| entered.changes());
                    status(&overdue(changes).into()).into_http()
                });
                (response, entered)
            }
            Err(refusal) => {
                log(verb, &refusal);
                (status(&refusal).into_http(), None)
            }
        };
        let mut response = with_details(response, rpc);
        if is_encoded {
            gzip::advertise(response.headers_mut());
        }
        let code = response.headers().get(Status::GRPC_STATUS);
        if code.is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::PermissionDenied) {
            self.pipeline.auth().denied();
        }
        let class = class_of(response.headers());
        self.pipeline.record("grpc", verb, class, started.elapsed());
        if rpc.is_none_or(|rpc| !matches!(rpc.kind, Kind::Stream | Kind::Watch | Kind::Open)) {
            call.answered();
        }
        let undo = entered.as_ref().and_then(|entered| entered.take_undo());
        let taken = entered.map(|entered| entered.taken.clone()).unwrap_or_default();
        response.map(|body| Answer::new(body, undo, taken, call))
    }

    /// Who may call what: `None` where anybody may.
    async fn let_in(
        &self,
        rpc: Option<&'static Rpc>,
        headers: &HeaderMap,
        address: &ClientAddress,
        started: Instant,
    ) -> Result<(&'static Rpc, Option<Arc<Entered>>), Refusal> {
        let rpc = rpc.ok_or(Refusal::NoRoute)?;
        let Some((spec, _)) = &rpc.operation else { return Ok((rpc, None)) };
        let deadline = timeout_of(headers)?.and_then(|time| started.checked_add(time));
        let authenticate = async {
            let identity = self.pipeline.authenticate(spec, bearer(headers), address).await?;
            // A stream of requests cannot wait for this check between its frames.
            if spec.streams_requests {
                self.pipeline.require_version(spec, None).await?;
            }
            Ok::<_, Refusal>(identity)
        };
        let authenticated = by(deadline, authenticate).await;
        let identity = authenticated
            .ok_or(Refusal::DeadlineOver { unknown: false })??
            .over("grpc")
            .traced(headers);
        let (pipeline, closing) = (self.pipeline.clone(), self.closing.clone());
        Ok((rpc, Some(Arc::new(Entered::new(pipeline, closing, identity, rpc, deadline)))))
    }

    async fn run(
        &self,
        rpc: &'static Rpc,
        request: Request<HttpBody>,
        entered: Option<Arc<Entered>>,
        bytes: Arc<HeldBytes>,
        gzip: Gzip,
    ) -> Response<Body> {
        let within = match rpc.kind {
            Kind::Look | Kind::Change | Kind::Watch | Kind::Stream => self.options().body_timeout,
            Kind::Open => self.options().head_timeout,
            Kind::Upload => self.pipeline.bodies.patience(UPLOAD_BYTES_MAX),
        };
        let request = request.map(|body| {
            if !gzip.request {
                return Body::new(Arriving::new(body, bytes, within));
            }
            let received = Arc::new(bytes.sibling());
            let body = Arriving::new(body, received.clone(), within);
            Body::new(Decompressed::new(body, received, bytes, self.message_bytes_max(rpc)))
        });
        let Ok(response) = match entered.zip(rpc.operation.as_ref()) {
            Some((entered, (_, serve))) => {
                Ok(serve(entered, request, self.message_bytes_max(rpc)).await)
            }
            None => match rpc.service() {
                "grpc.health.v1.Health" => self.health.clone().call(request).await,
                "grpc.reflection.v1.ServerReflection" => reflection::V1(request).await,
                "grpc.reflection.v1alpha.ServerReflection" => reflection::V1ALPHA(request).await,
                other => panic!("{other} is in the table of calls and nowhere else"),
            },
        };
        if gzip.response { gzip::compress(response) } else { response }
    }

    /// Longest request message of `rpc`, after decompression.
    fn message_bytes_max(&self, rpc: &Rpc) -> usize {
        match rpc.kind {
            Kind::Open => OPEN_BYTES_MAX,
            Kind::Upload => UPLOAD_BYTES_MAX,
            _ if rpc.is_for_runners() => runners::REQUEST_BYTES_MAX,
            Kind::Look | Kind::Change | Kind::Watch | Kind::Stream => {
                self.options().native_bytes_max(rpc.path)
            }
        }
    }
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|of| of.as_bytes().starts_with(b"application/grpc"))
}

/// What the library refused by itself gets details as everything else.
fn with_details(response: Response<Body>, rpc: Option<&Rpc>) -> Response<Body> {
    let headers = response.headers();
    if !headers.contains_key(Status::GRPC_STATUS)
        || headers.contains_key(Status::GRPC_STATUS_DETAILS)
    {
        return response;
    }
    let is_upload = rpc.is_some_and(|rpc| rpc.kind == Kind::Upload);
    match Status::from_header_map(headers) {
        Some(status) if is_upload && status.code() == Code::OutOfRange => {
            upload::message_too_large().into_http()
        }
        Some(status) if status.code() != Code::Ok => explained(status).into_http(),
        Some(_) | None => response,
    }
}

/// The status of HTTP that metrics count a response as. A status in the head is bad news.
fn class_of(headers: &HeaderMap) -> u16 {
    let Some(status) = headers.get(Status::GRPC_STATUS) else { return 200 };
    class_of_code(Code::from_bytes(status.as_bytes()))
}

/// Reads `grpc-timeout`: up to 8 digits and a unit. Source: gRPC over HTTP/2, "Timeout".
fn timeout_of(headers: &HeaderMap) -> Result<Option<Duration>, Refusal> {
    let Some(value) = headers.get("grpc-timeout") else { return Ok(None) };
    let read = || {
        let (digits, unit) = value.to_str().ok()?.split_at_checked(value.len().checked_sub(1)?)?;
        let sized = (1..=8).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
        let number: u64 = if sized { digits.parse().ok()? } else { return None };
        Some(match unit {
            "H" => Duration::from_secs(number * 3600),
            "M" => Duration::from_secs(number * 60),
            "S" => Duration::from_secs(number),
            "m" => Duration::from_millis(number),
            "u" => Duration::from_micros(number),
            "n" => Duration::from_nanos(number),
            _ => return None,
        })
    };
    match read() {
        Some(time) => Ok(Some(time)),
        None => Err(Refusal::Bad(
            "grpc-timeout must be a number of up to 8 digits followed by a unit".into(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_read_as_the_protocol_has_them() {
        let read = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().expect("a header"));
            timeout_of(&headers).ok().flatten()
        };
        assert_eq!(read("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        assert_eq!(read("5S"), Some(Duration::from_secs(5)));
        assert_eq!(read("250m"), Some(Duration::from_millis(250)));
        for wrong in ["", "S", "5", "5s", "123456789S", "-1S", "+1S", "1 S", "é"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        assert!(matches!(timeout_of(&HeaderMap::new()), Ok(None)));
    }
}
