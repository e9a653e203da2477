//! Reads the HTTP/1.1 requests of the Runtime API, and formats its responses.
//!
//! Invariant: memory is bounded, whatever the client sends. The excess of a body is discarded.

use std::io::{self, BufRead, ErrorKind, Read, Write};

use httparse::{EMPTY_HEADER, Status};

const PREFIX: &str = "/2018-06-01/runtime/";
/// Clients repeat an error's text in a header, so the rest of a longer line is discarded.
const LINE_BYTES_MAX: u64 = 4 << 10;
const HEADERS_MAX: usize = 64;
/// As a trailer, it turns a streamed response into a failure.
const ERROR_TYPE: &str = "lambda-runtime-function-error-type";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call {
    Next,
    Response {
        id: String,
    },
    Error {
        id: String,
    },
    InitError,
    /// The connection has frames (`stream.rs`) instead of requests.
    Stream,
    /// Only as a frame.
    Hello {
        version: String,
    },
    /// Only as a frame.
    Malformed {
        why: String,
    },
    /// Only as a frame.
    Drain,
    /// Only as a frame.
    Pong,
    /// Only as a frame.
    Log {
        id: String,
    },
    Unknown,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    pub call: Call,
    /// The start of the body.
    pub body: Vec<u8>,
    /// The length of the whole body.
    pub bytes: u64,
    /// The client expects the connection to close after the response.
    pub closes: bool,
}

pub(crate) struct Response {
    pub status: &'static str,
    /// Complete lines.
    pub headers: String,
    pub body: Vec<u8>,
}

fn invalid<T>(_: T) -> io::Error {
    ErrorKind::InvalidData.into()
}

impl Request {
    /// Keeps `kept_max` bytes of the body. `interim` gets `100 Continue` if the client expects it.
    pub fn read(
        from: &mut impl BufRead,
        interim: &mut impl Write,
        kept_max: usize,
    ) -> io::Result<Request> {
        let (head, mut headers) = (read_section(from)?, [EMPTY_HEADER; HEADERS_MAX]);
        let mut parsed = httparse::Request::new(&mut headers);
        let mut config = httparse::ParserConfig::default();
        config.ignore_invalid_headers_in_requests(true);
        if config.parse_request(&mut parsed, &head).map_err(invalid)?.is_partial() {
            return Err(invalid(()));
        }
        let has = |name, value: &str| {
            header(parsed.headers, name).is_some_and(|found| found.eq_ignore_ascii_case(value))
        };
        let mut request = Request {
            call: Call::of(parsed.method.unwrap_or_default(), parsed.path.unwrap_or_default()),
            body: Vec::new(),
            bytes: 0,
            closes: parsed.version == Some(0) || has("connection", "close"),
        };
        if has("expect", "100-continue") {
            interim.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
        }
        if has("transfer-encoding", "chunked") {
            request.read_chunks(from, kept_max)?;
        } else if let Some(length) = header(parsed.headers, "content-length") {
            request.append(from, length.parse().map_err(invalid)?, kept_max)?;
        }
        Ok(request)
    }

    fn append(&mut self, from: &mut impl Read, length: u64, kept_max: usize) -> io::Result<()> {
        let (mut part, room) = (from.take(length), kept_max - self.body.len());
        part.by_ref().take(room as u64).read_to_end(&mut self.body)?;
        io::copy(&mut part, &mut io::sink())?;
        self.bytes = self.bytes.saturating_add(length);
        if part.limit() == 0 { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }

    fn read_chunks(&mut self, from: &mut impl BufRead, kept_max: usize) -> io::Result<()> {
        loop {
            match httparse::parse_chunk_size(&read_line(from)?).map_err(invalid)? {
                Status::Complete((_, 0)) => break,
                Status::Complete((_, length)) => self.append(from, length, kept_max)?,
                Status::Partial => return Err(invalid(())),
            }
            read_line(from)?;
        }
        let (section, mut trailers) = (read_section(from)?, [EMPTY_HEADER; HEADERS_MAX]);
        let parsed = httparse::parse_headers(&section, &mut trailers).map_err(invalid)?;
        if let (Status::Complete((_, trailers)), Call::Response { id }) = (parsed, &self.call)
            && let Some(kind) = header(trailers, ERROR_TYPE).filter(|kind| !kind.is_empty())
        {
            self.call = Call::Error { id: id.clone() };
            self.body = error_body(kind, "the handler failed while it sent its response");
        }
        Ok(())
    }
}

impl Call {
    fn of(method: &str, path: &str) -> Call {
        let parts: Vec<&str> = path.strip_prefix(PREFIX).unwrap_or_default().split('/').collect();
        match (method, &parts[..]) {
            ("GET", ["invocation", "next"]) => Call::Next,
            ("POST", ["invocation", id, "response"]) => Call::Response { id: (*id).to_owned() },
            ("POST", ["invocation", id, "error"]) => Call::Error { id: (*id).to_owned() },
            ("POST", ["init", "error"]) => Call::InitError,
            _ => Call::Unknown,
        }
    }
}

fn header<'a>(headers: &[httparse::Header<'a>], name: &str) -> Option<&'a str> {
    let found = headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
    str::from_utf8(found.value).ok().map(str::trim)
}

/// A line, cut to `LINE_BYTES_MAX` and ended with CRLF.
fn read_line(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    from.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if !line.ends_with(b"\n") && from.skip_until(b'\n')? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    line.truncate(line.trim_ascii_end().len());
    line.extend_from_slice(b"\r\n");
    Ok(line)
}

/// The lines up to and including an empty one.
fn read_section(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut section = Vec::new();
    for _ in 0..HEADERS_MAX {
        let line = read_line(from)?;
        section.extend_from_slice(&line);
        if line == b"\r\n" {
            return Ok(section);
        }
    }
    Err(invalid(()))
}

fn error_body(kind: &str, message: &str) -> Vec<u8> {
    serde_json::json!({"errorType": kind, "errorMessage": message}).to_string().into_bytes()
}

impl Response {
    pub fn accepted() -> Response {
        Response::json("202 Accepted", br#"{"status":"OK"}"#.to_vec())
    }

    pub fn error(status: &'static str, kind: &str, message: &str) -> Response {
        Response::json(status, error_body(kind, message))
    }

    fn json(status: &'static str, body: Vec<u8>) -> Response {
        Response { status, headers: "Content-Type: application/json\r\n".to_owned(), body }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        let (Response { status, headers, .. }, length) = (&self, self.body.len());
        let head = format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\n\r\n");
        [head.as_bytes(), &self.body].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post(rest: &str) -> io::Result<Request> {
        let text = format!("POST {PREFIX}invocation/7-1/response HTTP/1.1\r\n{rest}next");
        let mut input = text.as_bytes();
        let request = Request::read(&mut input, &mut io::sink(), 4)?;
        assert_eq!(input, b"next");
        Ok(request)
    }

    #[test]
    fn the_excess_of_bodies_and_headers_is_discarded() {
        let cause = "x".repeat(1 << 20);
        for rest in [
            &format!("Cause: {cause}\r\ncontent-length: 6\r\n\r\nabcdef"),
            "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n3;a=b\r\ndef\r\n0\r\n\r\n",
        ] {
            let Request { call, body, bytes, .. } = post(rest).unwrap();
            assert_eq!(
                (call, &*body, bytes),
                (Call::Response { id: "7-1".into() }, &b"abcd"[..], 6)
            );
        }
    }

    #[test]
    fn a_trailer_fails_a_streamed_response() {
        let rest = format!("Transfer-Encoding: chunked\r\n\r\n0\r\n{ERROR_TYPE}: Late\r\n\r\n");
        assert_eq!(post(&rest).unwrap().call, Call::Error { id: "7-1".into() });
    }

    #[test]
    fn a_malformed_or_incomplete_request_is_an_error() {
        let chunked = "Transfer-Encoding: chunked\r\n\r\nz\r\n";
        for rest in ["Content-Length: 9\r\n\r\n", "Content-Length: -1\r\n\r\n", chunked, ""] {
            assert!(post(rest).is_err(), "{rest}");
        }
    }
}
