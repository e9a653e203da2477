//! gzip for gRPC messages. Source: gRPC over HTTP/2, "Message-Encoding", and "gRPC Compression".
//!
//! tonic can decompress too, but its output would not count against `bodies_bytes_max`, and it
//! would decompress a 64 MiB upload without yielding.
//! Invariants: a decompressed message is never longer than an uncompressed one may be; its bytes
//!   count as held while it grows.

use std::io::{Read, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::buf::Reader;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use tonic::Status;

use super::arriving::{Arriving, HeldBytes, PREFIX_BYTES};
use super::status::status;
use crate::respond::Refusal;

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
/// First byte of a compressed message's prefix.
const COMPRESSED: u8 = 1;
/// Bytes decompressed before other tasks get a turn.
const STEP_BYTES: usize = 256 << 10;
/// Shorter response messages are not worth compressing.
const COMPRESS_BYTES_MIN: usize = 1 << 10;

/// Which directions of a call use gzip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Gzip {
    pub request: bool,
    /// Only if the request uses it too. Most clients accept gzip without being asked to, and
    /// should not cost the CPU time.
    pub response: bool,
}

impl Gzip {
    /// Reads the request's headers and removes its encoding, because tonic gets plain messages.
    /// Refuses an unknown encoding: `Unsupported`.
    pub fn negotiate(headers: &mut HeaderMap) -> Result<Gzip, Refusal> {
        let request = match headers.remove(ENCODING).as_ref().map(HeaderValue::as_bytes) {
            None | Some(b"identity") => false,
            Some(b"gzip") => true,
            Some(_) => {
                let why = "The grpc-encoding of this call is not supported. Use gzip or identity.";
                return Err(Refusal::Unsupported(why));
            }
        };
        let lists = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|list| list.to_str().ok());
        let mut accepted = lists.flat_map(|list| list.split(','));
        Ok(Gzip { request, response: request && accepted.any(|name| name.trim() == "gzip") })
    }
}

/// Lists the encodings that requests may use.
pub(super) fn advertise(headers: &mut HeaderMap) {
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip,identity"));
}

/// Length of the first message in `bytes`, with its prefix; `None` until the prefix is complete.
fn first_message_bytes(bytes: &[u8]) -> Option<usize> {
    let [_flag, length @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

/// Fills in the prefix that `message` starts with.
fn set_prefix(message: &mut [u8], flag: u8) {
    let length = u32::try_from(message.len() - PREFIX_BYTES).expect("messages are far below 4 GiB");
    message[0] = flag;
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
}

/// Compresses the messages of `response` that shrink by it.
pub(super) fn compress(mut response: Response<tonic::body::Body>) -> Response<tonic::body::Body> {
    if response.headers().contains_key(Status::GRPC_STATUS) {
        return response;
    }
    response.headers_mut().insert(ENCODING, HeaderValue::from_static("gzip"));
    response.map(|body| tonic::body::Body::new(body.map_frame(|f| f.map_data(compress_messages))))
}

fn compress_messages(mut messages: Bytes) -> Bytes {
    if messages.len() < COMPRESS_BYTES_MIN {
        return messages;
    }
    let mut output = BytesMut::new();
    while !messages.is_empty() {
        let length = first_message_bytes(&messages).expect("tonic yields whole messages");
        let message = messages.split_to(length);
        let compressed = (length >= COMPRESS_BYTES_MIN).then(|| compress_message(&message));
        output.put(compressed.filter(|short| short.len() < length).unwrap_or(message));
    }
    output.freeze()
}

fn compress_message(message: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(vec![0; PREFIX_BYTES], Compression::fast());
    let written = encoder.write_all(&message[PREFIX_BYTES..]).and_then(|()| encoder.finish());
    let mut compressed = written.expect("writing to a vector cannot fail");
    set_prefix(&mut compressed, COMPRESSED);
    compressed.into()
}

/// A request body with its messages decompressed, one message per frame.
pub(super) struct Decompressed {
    body: Arriving,
    /// Counts the bytes of `body` until their message is complete.
    received: Arc<HeldBytes>,
    /// Counts the bytes that this body yields.
    yielded: Arc<HeldBytes>,
    message_bytes_max: usize,
    /// Received and not yet taken as a message.
    buffer: BytesMut,
    inflating: Option<Box<Inflating>>,
}

/// A message that is being decompressed.
struct Inflating {
    decoder: GzDecoder<Reader<Bytes>>,
    /// Room for the prefix, then the output so far.
    message: Vec<u8>,
}

impl Decompressed {
    /// `body` must count its bytes in `received`.
    pub fn new(
        body: Arriving,
        received: Arc<HeldBytes>,
        yielded: Arc<HeldBytes>,
        message_bytes_max: usize,
    ) -> Decompressed {
        let buffer = BytesMut::new();
        Decompressed { body, received, yielded, message_bytes_max, buffer, inflating: None }
    }

    /// Takes the next message out of the buffer, if it is complete.
    fn take_message(&mut self) -> Result<Option<Bytes>, Refusal> {
        let Some(length) = first_message_bytes(&self.buffer) else { return Ok(None) };
        if length - PREFIX_BYTES > self.message_bytes_max {
            return Err(Refusal::TooLarge { bytes_max: self.message_bytes_max });
        }
        if self.buffer.len() < length {
            return Ok(None);
        }
        self.received.free_message(length);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Decompresses up to `STEP_BYTES`. Returns whether the message is complete.
    fn inflate(&self, inflating: &mut Inflating) -> Result<bool, Refusal> {
        let bytes_max = self.message_bytes_max;
        let room = PREFIX_BYTES + bytes_max - inflating.message.len();
        // One byte more than fits shows that the message is too long.
        let wanted = STEP_BYTES.min(room + 1);
        let read = (&mut inflating.decoder).take(wanted as u64).read_to_end(&mut inflating.message);
        let read = read.map_err(|e| Refusal::Bad(format!("The message is not valid gzip: {e}")))?;
        if read > room {
            return Err(Refusal::TooLarge { bytes_max });
        }
        self.yielded.add(read)?;
        Ok(read < wanted)
    }

    /// The next plain message, as far as it can be had without more input.
    fn poll_message(&mut self, cx: &Context<'_>) -> Poll<Result<Option<Bytes>, Refusal>> {
        let mut inflating = match self.inflating.take() {
            Some(inflating) => inflating,
            None => match self.take_message()? {
                Some(message) if message[0] == COMPRESSED => {
                    self.yielded.add(PREFIX_BYTES)?;
                    let decoder = GzDecoder::new(message.slice(PREFIX_BYTES..).reader());
                    Box::new(Inflating { decoder, message: vec![0; PREFIX_BYTES] })
                }
                Some(message) => {
                    self.yielded.add(message.len())?;
                    return Poll::Ready(Ok(Some(message)));
                }
                None => return Poll::Ready(Ok(None)),
            },
        };
        if !self.inflate(&mut inflating)? {
            self.inflating = Some(inflating);
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        // A second gzip member would be dropped silently.
        if inflating.decoder.get_ref().get_ref().has_remaining() {
            let why = "The message has bytes after the end of its gzip data";
            return Poll::Ready(Err(Refusal::Bad(why.to_owned())));
        }
        set_prefix(&mut inflating.message, 0);
        Poll::Ready(Ok(Some(inflating.message.into())))
    }
}

impl Body for Decompressed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        loop {
            if let Some(message) = ready!(this.poll_message(cx)).map_err(|why| status(&why))? {
                this.yielded.ended(message.len());
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            let frame = ready!(Pin::new(&mut this.body).poll_frame(cx)).transpose()?;
            match frame.as_ref().and_then(Frame::data_ref) {
                Some(data) => this.buffer.extend_from_slice(data),
                None if this.buffer.is_empty() => return Poll::Ready(frame.map(Ok)),
                None => {
                    let why = Refusal::Bad("The request ends inside a message".to_owned());
                    return Poll::Ready(Some(Err(status(&why))));
                }
            }
        }
    }
}
