//! Server reflection, as `v1` and as `v1alpha`, which older clients still use.

use std::convert::Infallible;
use std::sync::LazyLock;

use http::{Request, Response};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service as _};
use tonic_reflection::server::Builder;

use super::calls::OPEN_BYTES_MAX;

/// One version of the reflection service.
pub(super) type Reflection =
    Box<dyn Fn(Request<Body>) -> BoxFuture<Response<Body>, Infallible> + Send + Sync>;

const VALID: &str = "the descriptors are valid: the tests of reflection read them";

// Decoding the descriptors is slow, so it happens once, at the first request.
pub(super) static V1: LazyLock<Reflection> = LazyLock::new(v1);
pub(super) static V1ALPHA: LazyLock<Reflection> = LazyLock::new(v1alpha);

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(bessemer_wire_core::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        // No proto of ours imports `google.rpc`, but clients need it to decode error details.
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
}

fn v1() -> Reflection {
    let server = builder().build_v1().expect(VALID).max_decoding_message_size(OPEN_BYTES_MAX);
    Box::new(move |request| server.clone().call(request))
}

fn v1alpha() -> Reflection {
    let server = builder().build_v1alpha().expect(VALID).max_decoding_message_size(OPEN_BYTES_MAX);
    Box::new(move |request| server.clone().call(request))
}
