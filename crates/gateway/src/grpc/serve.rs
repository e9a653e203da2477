//! Runs an authenticated call: tonic decodes and encodes, the pipeline and a handler do the rest.
//!
//! There is one function for each shape of streaming method. `unary.rs` serves the others.

use std::sync::Arc;
use std::task::{self, Poll};

use bessemer_seam::BoxFuture;
use bessemer_tunnel::{FRAME_BYTES_MAX, Frame};
use bessemer_wire_core::Codec;
use bessemer_wire_core::operation::{Operation, ServerStreaming};
use bessemer_wire_core::v1::{ConsumeRequest, ProduceRequest, UploadCodeRequest};
use futures_util::stream::BoxStream;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};

use super::consume::Consuming;
use super::entered::{Entered, Head, by};
use super::keep_alive::KeptAlive;
use super::produce::Producing;
use super::{tunnel, upload};
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Serves a call whose request messages have at most the given size.
pub(super) type Serve = fn(Arc<Entered>, http::Request<Body>, usize) -> Served;
pub(super) type Served = BoxFuture<'static, http::Response<Body>>;

/// The responses of a stream.
pub(super) type Frames<T> = BoxStream<'static, Result<T, Status>>;

/// What an operation with a stream of responses does.
pub(super) trait StreamHandler: ServerStreaming {
    fn open(
        self,
        cx: Context,
        entered: Arc<Entered>,
    ) -> impl Future<Output = Result<Frames<Self::Response>, Refusal>> + Send;
}

/// A function as the service that tonic calls, once.
pub(super) struct Method<F>(pub Option<F>);

impl<T, R, F, Fut> tower_service::Service<Request<T>> for Method<F>
where
    F: FnOnce(T) -> Fut,
    Fut: Future<Output = Result<R, Status>>,
{
    type Response = R;
    type Error = Status;
    type Future = Fut;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<T>) -> Fut {
        self.0.take().expect("tonic calls a method once")(request.into_inner())
    }
}

fn grpc<O: Operation>(bytes_max: usize) -> Grpc<Codec<O::Response, O>> {
    Grpc::new(Codec::default()).max_decoding_message_size(bytes_max)
}

/// The result of `work`, unless the call's deadline comes first.
pub(super) async fn in_time<T>(
    entered: &Entered,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<Response<T>, Status> {
    let result = by(entered.deadline, work).await.unwrap_or_else(|| Err(entered.deadline_over()));
    result.map(Response::new).map_err(|refusal| entered.status(&refusal))
}

pub(super) fn streamed<O: StreamHandler>(
    entered: Arc<Entered>,
    call: http::Request<Body>,
    bytes_max: usize,
) -> Served {
    let run = move |mut request: O| async move {
        let work = async {
            let cx = entered.start(Head::of(&mut request)).await?;
            request.open(cx, entered.clone()).await
        };
        in_time(&entered, work).await
    };
    Box::pin(async move { grpc::<O>(bytes_max).server_streaming(Method(Some(run)), call).await })
}

pub(super) fn upload(entered: Arc<Entered>, call: http::Request<Body>, bytes_max: usize) -> Served {
    let run = move |parts| async move { in_time(&entered, upload::upload(&entered, parts)).await };
    let mut grpc = grpc::<UploadCodeRequest>(bytes_max);
    Box::pin(async move { grpc.client_streaming(Method(Some(run)), call).await })
}

pub(super) fn tunnel(entered: Arc<Entered>, call: http::Request<Body>, _: usize) -> Served {
    let run =
        move |frames| async move { in_time(&entered, tunnel::open(entered.clone(), frames)).await };
    let mut grpc = grpc::<Frame>(FRAME_BYTES_MAX);
    Box::pin(async move { grpc.streaming(Method(Some(run)), call).await })
}

pub(super) fn produce(
    entered: Arc<Entered>,
    call: http::Request<Body>,
    bytes_max: usize,
) -> Served {
    let run = move |frames| {
        std::future::ready(Ok(Response::new(KeptAlive::new(Producing::new(entered, frames)))))
    };
    let mut grpc = grpc::<ProduceRequest>(bytes_max);
    Box::pin(async move { grpc.streaming(Method(Some(run)), call).await })
}

pub(super) fn consume(
    entered: Arc<Entered>,
    call: http::Request<Body>,
    bytes_max: usize,
) -> Served {
    let run = move |frames| {
        std::future::ready(Ok(Response::new(KeptAlive::new(Consuming::new(entered, frames)))))
    };
    let mut grpc = grpc::<ConsumeRequest>(bytes_max);
    Box::pin(async move { grpc.streaming(Method(Some(run)), call).await })
}
