//! Builds the routers of the HTTP APIs, and lists their routes.
//!
//! Not here: SQS, which has actions instead of routes (`sqs/action.rs`).
//! Invariant: a route is served only if it is listed, so the permission tests see every one.

use std::sync::Arc;

use axum::Router;
use axum::extract::RawPathParams;
use axum::extract::rejection::RawPathParamsRejection;
use axum::routing::{MethodFilter, any, get, on};
use bessemer_service::Service;
use http::Method;

use crate::call::{Door, Endpoint, Handler0};
use crate::handlers::task_streams::URL_PREFIX;
use crate::limits::BodyReader;
use crate::metrics::DoorMetrics;
use crate::pipeline::Pipeline;
use crate::respond::Refusal;
use crate::{console, grpc, ironmq, ironworker, native, routed};

/// Stands for every HTTP method.
pub(crate) const ANY: &str = "ANY";

/// The routes of one API.
#[derive(Default)]
pub(crate) struct RouteTable {
    router: Router,
    listed: Vec<(&'static str, String)>,
}

impl RouteTable {
    pub fn add(&mut self, method: &'static str, path: &str, endpoint: Endpoint) {
        // The router clones a handler for each request.
        let endpoint = Arc::new(endpoint);
        let handler = move |names: Result<RawPathParams, RawPathParamsRejection>, request| {
            Box::pin(async move { endpoint.serve(names, request).await })
        };
        let served = if method == ANY {
            any(handler)
        } else {
            let known = Method::from_bytes(method.as_bytes()).ok();
            let filter = known.and_then(|known| MethodFilter::try_from(known).ok());
            on(filter.expect("a route has a standard method"), handler)
        };
        self.router = std::mem::take(&mut self.router).route(path, served);
        self.listed.push((method, path.to_owned()));
    }

    /// Adds a GET route that needs no token.
    pub fn add_open(&mut self, path: &str, handler: impl Handler0) {
        self.router = std::mem::take(&mut self.router).route(path, get(handler));
        self.listed.push(("GET", path.to_owned()));
    }

    /// Other paths and methods get an error in the format of `door`.
    pub fn into_router(self, door: &Door) -> Router {
        self.router
            .method_not_allowed_fallback(door.refusing("none", || Refusal::WrongVerb))
            .fallback(door.refusing("none", || Refusal::NoRoute))
            // Builds each route now. Otherwise axum builds it for every request.
            .with_state(())
    }
}

/// Method and path template of every route of `/v1`, `/3`, `/2`, `/r`, `/streams` and `/ui`; and with the method `GRPC`,
/// the gRPC methods that are not operations. The method `ANY` stands for all HTTP methods.
pub fn routes(service: Arc<Service>) -> Vec<(&'static str, String)> {
    let metrics = DoorMetrics::register(&mut Default::default());
    let pipeline = Pipeline::new(service, metrics, Arc::new(BodyReader::new(Arc::default())));
    let tables = [native::table, ironmq::table, ironworker::table];
    let http = tables.into_iter().flat_map(|table| table(pipeline.clone()).0.listed);
    let http = http.chain([(ANY, format!("{}{{project}}/{{path}}", routed::PREFIX))]);
    let http = http.chain([("GET", format!("{URL_PREFIX}{{grant}}"))]);
    let http = http.chain(console::ROUTES.map(|(method, path)| (method, path.to_owned())));
    http.chain(grpc::OPEN.map(|(path, _)| ("GRPC", path.to_owned()))).collect()
}
