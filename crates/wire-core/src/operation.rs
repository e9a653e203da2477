//! Operations of the native API. Each is its request type, with the definition from its rpc.
//!
//! `with_operations!` lists the unary ones, so that a server can register a handler for each.
//! `Operation`, `Unary` and `ServerStreaming` are bounds in the stable API of `bessemer-client`, so a
//! new item of these traits needs a default.

use prost::Message;

pub use crate::generated::SPECS;
use crate::reflect::Object;
pub use crate::v1::operation_options::{Action, Admission, Resource};

/// The `operation` option of an rpc; `proto/bessemer/v1/options.proto` describes the fields.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub name: &'static str,
    /// The gRPC path: `/package.Service/Method`.
    pub rpc: &'static str,
    pub route: Option<Route>,
    pub action: Action,
    pub resource: Resource,
    pub admission: Admission,
    pub cluster_version: u32,
    pub any_version: bool,
    pub streams_requests: bool,
    pub streams_responses: bool,
}

/// Where an operation is in `/v1`.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub method: &'static str,
    /// With field names in braces.
    pub path: &'static str,
    /// Of a successful response.
    pub status: u16,
}

impl Spec {
    /// The same rules under another name in metrics, for another protocol's form of the operation.
    pub const fn named(self, name: &'static str) -> Spec {
        Spec { name, ..self }
    }
}

/// The resource that a request names. A part is empty if the request does not have it.
#[derive(Clone, Copy, Default, Debug)]
pub struct Target<'a> {
    pub project: &'a str,
    /// Name or id of the queue, code, task or schedule.
    pub name: &'a str,
}

/// The request of an rpc.
pub trait Operation: Message + Default + Clone + 'static {
    type Response: Message + Default + 'static;
    const SPEC: Spec;

    fn target(&self) -> Target<'_> {
        Target::default()
    }

    /// Whether it asks for the node's own state, however old.
    fn is_stale(&self) -> bool {
        false
    }

    /// `None` if the operation takes no idempotency key.
    fn idempotency_key(&mut self) -> Option<&mut String> {
        None
    }
}

/// An operation with one request and one response.
pub trait Unary: Operation {}

/// An operation with one request and a stream of responses.
pub trait ServerStreaming: Operation {}

/// An operation with a route in `/v1`.
pub trait Routed: Operation + Object {
    const ROUTE: Route = Self::SPEC.route.expect("it has a route");

    /// What the JSON body is read into and written from.
    fn body(&mut self) -> &mut dyn Object {
        self
    }
}
