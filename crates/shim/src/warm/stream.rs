//! The built-in loaders' extension of the Runtime API: one connection for all attempts.
//!
//! After `GET .../runtime/bessemer/stream`, both sides send frames, which are not acknowledged.
//! - To the loader: `KIND ID META_BYTES BODY_BYTES\n`, metadata as JSON, and a body. The kinds are
//!   `event`, `timeout`, `cancel` and `retire`.
//! - From the loader: `KIND ID BYTES\n` and a body. The kinds are `log`, `drain`, `response` and
//!   `error`. The last two also ask for the next event, unless a `drain` came before.
//!
//! Invariant: memory is bounded, whatever the loader sends. The excess of a body is discarded.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;

use serde::Serialize;

use super::http::{Call, Request};
use super::protocol::{Body, Invocation};
use crate::wire::Wire;

const HEAD_BYTES_MAX: usize = 128;

pub(crate) struct Stream {
    pub wire: Wire<Arc<TcpStream>>,
    decoder: Decoder,
}

#[derive(Serialize)]
struct Metadata<'a> {
    deadline_ms: u64,
    arn: &'a str,
    is_json: bool,
    concurrency: u32,
    exported: &'a [String],
    custom: &'a BTreeMap<String, String>,
}

impl Stream {
    pub fn new(connection: Arc<TcpStream>, kept_max: usize) -> Stream {
        Stream { wire: Wire::new(connection), decoder: Decoder { kept_max, partial: None } }
    }

    /// The frames that have arrived. A malformed one is `Call::Unknown`.
    pub fn receive(&mut self) -> Vec<Request> {
        self.wire.receive();
        self.decoder.decode(&mut self.wire.input)
    }

    pub fn send_event(&mut self, invocation: Invocation, deadline_ms: u64) {
        let metadata = Metadata {
            deadline_ms,
            arn: &invocation.function_arn,
            is_json: matches!(invocation.event, Body::Text(_)),
            concurrency: invocation.concurrency.max(1),
            exported: &invocation.exported,
            custom: &invocation.context,
        };
        let metadata = serde_json::to_vec(&metadata).expect("all keys are strings");
        self.send("event", &invocation.assigned.id(), [&metadata, &invocation.event.into_bytes()]);
    }

    /// Sends a frame without content.
    pub fn signal(&mut self, kind: &str, id: &str) {
        self.send(kind, id, [&[], &[]]);
    }

    fn send(&mut self, kind: &str, id: &str, [metadata, body]: [&[u8]; 2]) {
        let output = &mut self.wire.output;
        writeln!(output, "{kind} {id} {} {}", metadata.len(), body.len())
            .expect("writing to memory cannot fail");
        output.extend_from_slice(metadata);
        output.extend_from_slice(body);
    }
}

struct Decoder {
    kept_max: usize,
    /// A frame, and how many bytes of its body are missing.
    partial: Option<(Request, u64)>,
}

impl Decoder {
    /// Leaves only an incomplete first line of a frame in `input`.
    fn decode(&mut self, input: &mut Vec<u8>) -> Vec<Request> {
        let (mut frames, mut rest) = (Vec::new(), &input[..]);
        while let Some((mut frame, missing)) = self.partial.take().or_else(|| head(&mut rest)) {
            let (part, after) = rest.split_at(missing.min(rest.len() as u64) as usize);
            frame.body.extend_from_slice(&part[..part.len().min(self.kept_max - frame.body.len())]);
            rest = after;
            if missing > part.len() as u64 {
                self.partial = Some((frame, missing - part.len() as u64));
                break;
            }
            frames.push(frame);
        }
        input.drain(..input.len() - rest.len());
        frames
    }
}

/// Takes the first line of a frame, if it is complete; or all input, if it is malformed.
fn head(input: &mut &[u8]) -> Option<(Request, u64)> {
    let end = input.iter().take(HEAD_BYTES_MAX).position(|byte| *byte == b'\n');
    if end.is_none() && input.len() < HEAD_BYTES_MAX {
        return None;
    }
    let parsed = end.and_then(|end| Some((parse(&input[..end])?, end + 1)));
    let ((call, bytes), taken) = parsed.unwrap_or(((Call::Unknown, 0), input.len()));
    *input = &input[taken..];
    Some((Request { call, body: Vec::new(), bytes, closes: false }, bytes))
}

fn parse(line: &[u8]) -> Option<(Call, u64)> {
    let mut words = str::from_utf8(line).ok()?.splitn(3, ' ');
    let call = match (words.next()?, words.next()?.to_owned()) {
        ("response", id) => Call::Response { id },
        ("error", id) => Call::Error { id },
        ("log", id) => Call::Log { id },
        ("drain", _) => Call::Drain,
        _ => return None,
    };
    Some((call, words.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(text: &str, size: usize) -> Vec<(Call, Vec<u8>, u64)> {
        let (mut decoder, mut input) = (Decoder { kept_max: 4, partial: None }, Vec::new());
        let frames = text.as_bytes().chunks(size).flat_map(|part| {
            input.extend_from_slice(part);
            decoder.decode(&mut input)
        });
        frames.map(|frame| (frame.call, frame.body, frame.bytes)).collect()
    }

    #[test]
    fn frames_do_not_depend_on_reads_and_lose_their_excess() {
        let text = "log a 2\nx\nresponse b 6\nabcdeferror c 0\n";
        let expected = [
            (Call::Log { id: "a".into() }, b"x\n".to_vec(), 2),
            (Call::Response { id: "b".into() }, b"abcd".to_vec(), 6),
            (Call::Error { id: "c".into() }, Vec::new(), 0),
        ];
        (1..=text.len()).for_each(|size| assert_eq!(decode(text, size), expected, "{size}"));
    }

    #[test]
    fn a_malformed_frame_is_unknown() {
        for text in ["\n", "log a\n", "log a -1\n", "next a 0\n", &"x".repeat(HEAD_BYTES_MAX)] {
            assert_eq!(decode(text, 3), [(Call::Unknown, Vec::new(), 0)], "{text}");
        }
    }
}
