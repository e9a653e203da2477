//! Any operation of the API, by its request type.

use bessemer_wire_core::Codec;
use bessemer_wire_core::operation::{Admission, Operation, ServerStreaming, Unary};
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::{PutCodeRequest, PutCodeResponse, UploadCodeRequest};
use bytes::Bytes;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::client::{Client, Repeat, new_key};
use crate::error::Error;

/// Bytes of a package in one message of an upload.
const PART_BYTES: usize = 64 << 10;

/// The responses of an operation that streams them.
pub struct Responses<T>(Streaming<T>);

impl<T> Responses<T> {
    /// Returns the next response, or `None` at the end. After an error, resend the request from the
    /// last position received.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        Ok(self.0.message().await?)
    }
}

async fn ready(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
    Ok(grpc)
}

fn path<O: Operation>() -> PathAndQuery {
    PathAndQuery::from_static(O::SPEC.rpc)
}

/// One attempt of a unary operation.
pub(crate) async fn unary<O: Unary>(
    channel: Channel,
    request: Request<O>,
) -> Result<Response<O::Response>, Status> {
    ready(channel).await?.unary(request, path::<O>(), Codec::default()).await
}

impl Client {
    /// Sends any request that has one response, with failover and retries.
    ///
    /// A write gets an idempotency key if it accepts one and has none. The few that accept none,
    /// such as pool and membership changes, are not retried after an unknown outcome. A request's
    /// own `wait_ms` counts towards the client's timeout.
    pub async fn call<O: Unary>(&self, mut request: O) -> Result<O::Response, Error> {
        let repeat = self.prepare(&mut request);
        self.shared.call(self.shared.patience, repeat, request, unary).await
    }

    /// Opens a stream of responses, such as a log or a package. It may last longer than the
    /// client's timeout.
    pub async fn stream<O: ServerStreaming>(
        &self,
        request: O,
    ) -> Result<Responses<O::Response>, Error> {
        let send = |channel, mut request: Request<O>| async move {
            request.metadata_mut().remove("grpc-timeout");
            let opening = async {
                ready(channel).await?.server_streaming(request, path::<O>(), Codec::default()).await
            };
            let opened = tokio::time::timeout(self.shared.patience, opening).await;
            opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("Timed out opening a stream")))
        };
        self.shared.call(self.shared.patience, Repeat::Safe, request, send).await.map(Responses)
    }

    /// `PutCode` with a package of any size that the project's quota allows. The upload must finish
    /// within the client's timeout: see [`Client::with_patience`].
    pub async fn upload_code(
        &self,
        mut put: PutCodeRequest,
        package: Bytes,
    ) -> Result<PutCodeResponse, Error> {
        let repeat = self.prepare(&mut put);
        let put = Some(PutCodeRequest { package: None, ..put });
        let first =
            UploadCodeRequest { put, package_bytes: package.len() as u64, part: Bytes::new() };
        let part = |part| UploadCodeRequest { part: package.slice_ref(part), ..Default::default() };
        let messages: Vec<_> =
            [first].into_iter().chain(package.chunks(PART_BYTES).map(part)).collect();
        let send = |channel, request: Request<Vec<_>>| async move {
            StreamServiceClient::new(channel).upload_code(request.map(tokio_stream::iter)).await
        };
        self.shared.call(self.shared.patience, repeat, messages, send).await
    }

    /// Gives `request` an idempotency key if it lacks one, and says whether it may be repeated.
    fn prepare<O: Operation>(&self, request: &mut O) -> Repeat {
        match request.idempotency_key() {
            Some(key) if key.is_empty() => *key = new_key(self.shared.patience),
            None if O::SPEC.admission != Admission::Query => return Repeat::Unsafe,
            Some(_) | None => {}
        }
        Repeat::Safe
    }
}
