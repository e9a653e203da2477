//! One HTTP/1.1 connection that costs little: the load shares its processors with what is measured.
//!
//! Not here: everything that the bench never meets, as answers in chunks.
//! Invariant: a failure says whether the request can have been seen by the node.

use std::time::Duration;

use bessemer_connection::http::url;
use bessemer_tls::Stream;
use bessemer_tls::client::{Connector, Trust};
use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const HEADERS_MAX: usize = 32;
/// Room for the answers of small requests.
const BUFFER_BYTES: usize = 4 << 10;

/// Why there is no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Broken {
    /// The node was not reached: certainly not done.
    NotSent,
    /// May be done.
    Lost,
}

/// A connection to a node. One request at a time.
pub struct Exchange {
    url: String,
    connector: Connector,
    patience: Duration,
    /// `None` before the first request and after the connection was lost.
    open: Option<(Stream, BytesMut)>,
}

impl Exchange {
    pub fn new(address: &str, patience: Duration, trust: &Trust) -> Exchange {
        let connector = Connector::http1(trust.clone());
        Exchange { url: url(address), connector, patience, open: None }
    }

    /// Sends the next request to `address`.
    pub fn move_to(&mut self, address: &str) {
        (self.url, self.open) = (url(address), None);
    }

    /// Sends `request`, a whole one, and reads the answer: its status and body.
    pub async fn call(&mut self, request: &[u8]) -> Result<(u16, Bytes), Broken> {
        let (mut stream, mut buffer) = match self.open.take() {
            Some(open) => open,
            None => {
                let url = self.url.parse().map_err(|_| Broken::NotSent)?;
                let connecting = Box::pin(self.connector.clone().connect(url));
                let connected = timeout(self.patience, connecting).await;
                let stream =
                    connected.map_err(|_| Broken::NotSent)?.map_err(|_| Broken::NotSent)?;
                (stream, BytesMut::with_capacity(BUFFER_BYTES))
            }
        };
        let exchange = async {
            stream.write_all(request).await.ok()?;
            stream.flush().await.ok()?;
            loop {
                if stream.read_buf(&mut buffer).await.ok()? == 0 {
                    return None;
                }
                if let Some((status, head_bytes, body_bytes)) = head(&buffer)? {
                    buffer.advance(head_bytes);
                    buffer.reserve(body_bytes.saturating_sub(buffer.len()));
                    while buffer.len() < body_bytes {
                        if stream.read_buf(&mut buffer).await.ok()? == 0 {
                            return None;
                        }
                    }
                    return Some((status, buffer.split_to(body_bytes).freeze()));
                }
            }
        };
        let answer = timeout(self.patience, exchange).await.ok().flatten().ok_or(Broken::Lost)?;
        self.open = Some((stream, buffer));
        Ok(answer)
    }
}

/// Status, length of the head, and of the body. `Some(None)` while the head is not whole; `None` for what
/// is no answer with a length.
fn head(bytes: &[u8]) -> Option<Option<(u16, usize, usize)>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut answer = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head_bytes) = answer.parse(bytes).ok()? else {
        return Some(None);
    };
    let length =
        answer.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = std::str::from_utf8(length?.value).ok()?.trim().parse().ok()?;
    Some(Some((answer.code?, head_bytes, length)))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn a_head_is_read_when_it_is_whole() {
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
        assert_eq!(head(answer), Some(Some((200, answer.len() - 2, 2))));
        assert_eq!(head(&answer[..30]), Some(None));
        assert_eq!(head(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"), None);
        assert_eq!(head(b"no answer at all\r\n\r\n"), None);
    }

    #[tokio::test]
    async fn answers_come_in_pieces_and_one_after_the_other() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let served = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            for body in ["one", "two"] {
                let mut request = [0; 4];
                stream.read_exact(&mut request).await.unwrap();
                let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{body}");
                for piece in answer.as_bytes().chunks(7) {
                    stream.write_all(piece).await.unwrap();
                    tokio::task::yield_now().await;
                }
            }
        });
        let mut exchange = Exchange::new(&address, Duration::from_secs(5), &Trust::default());
        for body in ["one", "two"] {
            assert_eq!(exchange.call(b"ask\n").await, Ok((200, Bytes::from(body))));
        }
        served.await.unwrap();
        assert_eq!(exchange.call(b"ask\n").await, Err(Broken::Lost));
        assert_eq!(exchange.call(b"ask\n").await, Err(Broken::NotSent));
    }
}
