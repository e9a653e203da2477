//! Serves the calls with one request and one response.
//!
//! There are about 200 such operations. Their messages pass through tonic and the pipeline as trait
//! objects, so that this code is compiled once, and only decoding, handling and encoding are
//! compiled for each operation.

use std::sync::Arc;

use bessemer_seam::BoxFuture;
use bessemer_wire_core::{Message, buffer_settings};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataValue;
use tonic::server::Grpc;

use super::entered::{Entered, Head};
use super::serve::{Method, Served, in_time};
use crate::handlers::Handler;
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Marks a response that was read without asking the leader, on the client's request.
const STALE: &str = "bessemer-stale";

/// Serves a call of `O` whose request has at most `bytes_max` bytes.
pub(super) fn serve<O: Handler>(
    entered: Arc<Entered>,
    call: http::Request<Body>,
    bytes_max: usize,
) -> Served {
    serve_any(entered, call, bytes_max, AnyCodec(decode::<O>))
}

fn serve_any(
    entered: Arc<Entered>,
    call: http::Request<Body>,
    bytes_max: usize,
    codec: AnyCodec,
) -> Served {
    let run = move |Decoded(mut request)| async move {
        if request.is_undone_if_lost() {
            entered.undoes_itself();
        }
        let mut is_stale = false;
        let work = async {
            let head = request.head();
            is_stale = head.is_stale;
            let cx = entered.start(head).await?;
            let response = request.run(&cx).await?;
            entered.guard(cx.take_undo());
            Ok(response)
        };
        let mut response = in_time(&entered, work).await?;
        if is_stale {
            response.metadata_mut().insert(STALE, MetadataValue::from_static("true"));
        }
        Ok(response)
    };
    let mut grpc = Grpc::new(codec).max_decoding_message_size(bytes_max);
    Box::pin(async move { grpc.unary(Method(Some(run)), call).await })
}

// With bare boxes of trait objects, the compiler cannot prove that tonic's future is `Send`.
struct Decoded(Box<dyn AnyRequest>);
struct Encodable(Box<dyn AnyResponse>);

/// The request of any `Handler`.
trait AnyRequest: Send {
    fn head(&mut self) -> Head<'_>;
    fn is_undone_if_lost(&self) -> bool;
    fn run(self: Box<Self>, cx: &Context) -> BoxFuture<'_, Result<Encodable, Refusal>>;
}

impl<O: Handler> AnyRequest for O {
    fn head(&mut self) -> Head<'_> {
        Head::of(self)
    }

    fn is_undone_if_lost(&self) -> bool {
        self.undoes_itself()
    }

    fn run(self: Box<Self>, cx: &Context) -> BoxFuture<'_, Result<Encodable, Refusal>> {
        Box::pin(async move { Ok(Encodable(Box::new((*self).handle(cx).await?))) })
    }
}

trait AnyResponse: Send {
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

impl<T: Message + Send> AnyResponse for T {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        buffer.reserve(self.encoded_len());
        self.encode(buffer).expect("the buffer grows");
    }
}

/// gRPC specifies the status `INTERNAL` for a message that cannot be parsed.
fn decode<O: Handler>(buffer: &mut DecodeBuf<'_>) -> Result<Decoded, Status> {
    let request = O::decode(buffer).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Decoded(Box::new(request)))
}

/// Decodes the request of one operation, and encodes any response.
#[derive(Clone, Copy)]
struct AnyCodec(fn(&mut DecodeBuf<'_>) -> Result<Decoded, Status>);

impl Codec for AnyCodec {
    type Encode = Encodable;
    type Decode = Decoded;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Decoder for AnyCodec {
    type Item = Decoded;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        self.0(buffer).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Encoder for AnyCodec {
    type Item = Encodable;
    type Error = Status;

    fn encode(&mut self, response: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        response.0.write(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
