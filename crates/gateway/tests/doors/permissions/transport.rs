//! Sends any request with any token, by HTTP or gRPC.

use bytes::{Buf, BufMut};
use futures_util::stream::{self, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::client::{Answer, Server};

/// A `body` that starts with `form:` is sent as the part `data` of a form.
pub async fn http(
    server: &Server,
    token: Option<&str>,
    method: &str,
    path: &str,
    body: &str,
) -> Answer {
    let (kind, body) = match body.strip_prefix("form:") {
        None => ("application/json", body.to_owned()),
        Some(data) => (
            "multipart/form-data; boundary=b",
            format!(
                "--b\r\nContent-Disposition: form-data; name=\"data\"\r\n\r\n{data}\r\n--b--\r\n"
            ),
        ),
    };
    let token = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
    let head = format!("Host: x\r\n{token}Content-Type: {kind}\r\nContent-Length: {}", body.len());
    if method == "HEAD" {
        // The response has a length but no body.
        let request = format!("HEAD {path} HTTP/1.1\r\n{head}\r\nConnection: close\r\n\r\n");
        let (mut stream, mut head) = (server.connect().await, String::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut head).await.unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        return Answer { status, head, body: Vec::new() };
    }
    server.raw(format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).await
}

/// Sends one encoded message, and returns the first response. With `stays_open`, the request
/// stream does not end before that.
pub async fn grpc(
    channel: Channel,
    token: Option<&str>,
    path: &str,
    message: Vec<u8>,
    stays_open: bool,
) -> Result<Vec<u8>, Status> {
    let rest = stream::pending().take(usize::from(stays_open));
    let mut request = Request::new(stream::iter([message]).chain(rest));
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    }
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("a connection");
    let responses = client.streaming(request, path.parse().expect("a path"), Encoded).await?;
    Ok(responses.into_inner().message().await?.expect("a response"))
}

/// The codec of messages that are encoded already.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining()).into()))
    }
}
