//! Splits a connection's bytes into commands and job bodies. No I/O.
//!
//! Invariants: the frames do not depend on how the bytes were split into reads; between calls the
//! input holds less than one line or one permitted body with its CRLF.

use bytes::{Buf, BytesMut};

use super::command::{Command, Line, Put, Verb, parse};

/// The longest command line, with its CRLF.
pub(super) const LINE_BYTES_MAX: usize = 224;
const CRLF: &[u8] = b"\r\n";

/// One unit of input. Each gets one reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Frame {
    Command(Verb, Command),
    Put(Put, Vec<u8>),
    /// A put whose body was consumed and dropped.
    Dropped(Dropped),
    BadFormat,
    UnknownCommand,
    /// The `Host` header of an HTTP request. A web page can make a browser send one to this port,
    /// with commands as its body.
    Http,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dropped {
    TooBig,
    ExpectedCrlf,
    OutOfMemory,
}

#[derive(Default)]
pub(super) enum Decoder {
    #[default]
    Line,
    /// Inside a line that is too long.
    Overlong,
    Body(Put),
    Discard {
        bytes_left: u64,
        why: Dropped,
    },
}

impl Decoder {
    /// Takes the next frame from `input`; `None` if it needs more bytes.
    pub fn decode(&mut self, input: &mut BytesMut, job_bytes_max: usize) -> Option<Frame> {
        let frame = loop {
            match self {
                Decoder::Line => {
                    let Some(end) = line_end(&input[..input.len().min(LINE_BYTES_MAX)]) else {
                        if input.len() < LINE_BYTES_MAX {
                            return None;
                        }
                        *self = Decoder::Overlong;
                        continue;
                    };
                    let line = parse(&input[..end]);
                    let is_host = end >= 5 && input[..5].eq_ignore_ascii_case(b"host:");
                    input.advance(end + CRLF.len());
                    match line {
                        Line::Put(put) => {
                            *self = Decoder::Body(put);
                            if put.bytes as usize > job_bytes_max {
                                self.drop_body(Dropped::TooBig);
                            }
                        }
                        Line::Command(verb, command) => break Frame::Command(verb, command),
                        Line::BadFormat => break Frame::BadFormat,
                        Line::Unknown if is_host => break Frame::Http,
                        Line::Unknown => break Frame::UnknownCommand,
                    }
                }
                Decoder::Overlong => {
                    let Some(end) = line_end(input) else {
                        // The last byte may be the CR.
                        input.advance(input.len().saturating_sub(1));
                        return None;
                    };
                    input.advance(end + CRLF.len());
                    break Frame::BadFormat;
                }
                Decoder::Body(put) => {
                    let bytes = put.bytes as usize + CRLF.len();
                    // A copy, so that a job in the log cache does not keep the buffer alive.
                    let frame = match input.get(..bytes)?.strip_suffix(CRLF) {
                        Some(body) => Frame::Put(*put, body.to_vec()),
                        None => Frame::Dropped(Dropped::ExpectedCrlf),
                    };
                    input.advance(bytes);
                    break frame;
                }
                Decoder::Discard { bytes_left, why } => {
                    let bytes = (input.len() as u64).min(*bytes_left);
                    input.advance(bytes as usize);
                    *bytes_left -= bytes;
                    if *bytes_left > 0 {
                        return None;
                    }
                    break Frame::Dropped(*why);
                }
            }
        };
        *self = Decoder::Line;
        Some(frame)
    }

    /// Drops the body that is being collected, if there is one.
    pub fn drop_body(&mut self, why: Dropped) {
        if let Decoder::Body(put) = self {
            *self = Decoder::Discard { bytes_left: u64::from(put.bytes) + CRLF.len() as u64, why };
        }
    }

    /// The length, with its CRLF, of the body that is being collected; 0 if there is none.
    pub fn body_bytes(&self) -> usize {
        match self {
            Decoder::Body(put) => put.bytes as usize + CRLF.len(),
            _ => 0,
        }
    }

    /// Whether no part of a frame has arrived.
    pub fn is_idle(&self, input: &BytesMut) -> bool {
        matches!(self, Decoder::Line) && input.is_empty()
    }
}

fn line_end(bytes: &[u8]) -> Option<usize> {
    bytes.windows(CRLF.len()).position(|pair| pair == CRLF)
}
