//! The worker protocol: one connection for all attempts of a process.
//!
//! `docs/reference/worker-protocol.md` specifies it. The built-in loaders speak it, and so does any
//! command that `bessemer worker` supervises.
//! Invariant: memory is bounded, whatever the process sends. The excess of a body is discarded.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;

use serde::Serialize;

use super::http::{Call, Request};
use super::leftovers::Leftovers;
use super::protocol::{Body, Invocation};
use crate::wire::Wire;

/// The `ID` of `hello`.
pub const VERSION: &str = "1";
const HEAD_BYTES_MAX: usize = 128;
/// Of a frame that answers no task.
const BODY_BYTES_MAX: u64 = 1 << 20;
/// An answer that exceeds the limit of results fails only its task, up to this length.
const ANSWER_BYTES_MAX: u64 = 4 << 30;

pub(crate) struct Stream {
    pub wire: Wire<Arc<TcpStream>>,
    decoder: Decoder,
}

#[derive(Serialize)]
struct Metadata<'a> {
    function: &'a str,
    deadline_ms: u64,
    arn: &'a str,
    is_json: bool,
    concurrency: u32,
    exported: &'a [String],
    variables: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    at_most_once: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    leftovers: Option<Leftovers>,
}

impl Stream {
    pub fn new(connection: Arc<TcpStream>, kept_max: usize) -> Stream {
        Stream { wire: Wire::new(connection), decoder: Decoder::new(kept_max) }
    }

    /// The frames that have arrived. A malformed one is `Call::Malformed`.
    pub fn receive(&mut self) -> Vec<Request> {
        self.wire.receive();
        self.decoder.decode(&mut self.wire.input)
    }

    pub fn send_event(
        &mut self,
        invocation: Invocation,
        deadline_ms: u64,
        leftovers: Option<Leftovers>,
    ) {
        let metadata = metadata(&invocation, deadline_ms, leftovers);
        self.send("event", &invocation.assigned.id(), [&metadata, &invocation.event.into_bytes()]);
    }

    /// Asks for a `pong` once the process could begin this attempt.
    pub fn ping(&mut self, invocation: &Invocation) {
        self.send("ping", "-", [&metadata(invocation, 0, None), &[]]);
    }

    /// Sends a frame without content.
    pub fn signal(&mut self, kind: &str, id: &str) {
        self.send(kind, id, [&[], &[]]);
    }

    /// Tells the process why, as far as its socket has room, and closes the connection.
    pub fn refuse(mut self, why: &str) {
        self.send("refused", "-", [&[], why.as_bytes()]);
        self.wire.flush();
        // Closing with unread input would reset the connection, and could discard the reason.
        self.wire.receive();
    }

    fn send(&mut self, kind: &str, id: &str, [metadata, body]: [&[u8]; 2]) {
        let output = &mut self.wire.output;
        writeln!(output, "{kind} {id} {} {}", metadata.len(), body.len())
            .expect("writing to memory cannot fail");
        output.extend_from_slice(metadata);
        output.extend_from_slice(body);
    }
}

fn metadata(invocation: &Invocation, deadline_ms: u64, leftovers: Option<Leftovers>) -> Vec<u8> {
    let metadata = Metadata {
        function: invocation.context.get("AWS_LAMBDA_FUNCTION_NAME").map_or("", String::as_str),
        deadline_ms,
        arn: &invocation.function_arn,
        is_json: matches!(invocation.event, Body::Text(_)),
        concurrency: invocation.concurrency.max(1),
        exported: &invocation.exported,
        variables: &invocation.context,
        at_most_once: invocation.at_most_once,
        leftovers,
    };
    serde_json::to_vec(&metadata).expect("all keys are strings")
}

pub(crate) struct Decoder {
    kept_max: usize,
    /// A frame, and how many bytes of its body are missing.
    partial: Option<(Request, u64)>,
}

impl Decoder {
    pub fn new(kept_max: usize) -> Decoder {
        Decoder { kept_max, partial: None }
    }

    /// Leaves only an incomplete first line of a frame in `input`.
    pub fn decode(&mut self, input: &mut Vec<u8>) -> Vec<Request> {
        let (mut frames, mut rest) = (Vec::new(), &input[..]);
        while let Some((mut frame, missing)) = self.partial.take().or_else(|| head(&mut rest)) {
            let (part, after) = rest.split_at(missing.min(rest.len() as u64) as usize);
            let room = (self.kept_max - frame.body.len()) as u64;
            frame.body.reserve_exact(missing.min(room).min(BODY_BYTES_MAX) as usize);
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
    let parsed = end.ok_or("has no end").and_then(|end| Ok((parse(&input[..end])?, end + 1)));
    let ((call, bytes), taken) = parsed.unwrap_or_else(|problem| {
        // Only the kind is shown, because the rest could be part of a secret.
        let kind = input.iter().take_while(|byte| byte.is_ascii_alphabetic()).take(8);
        let kind = String::from_iter(kind.map(|byte| char::from(*byte)));
        let why = format!("the first line of a frame starts with \"{kind}\" and {problem}");
        ((Call::Malformed { why }, 0), input.len())
    });
    *input = &input[taken..];
    Some((Request { call, body: Vec::new(), bytes, closes: false }, bytes))
}

fn parse(line: &[u8]) -> Result<(Call, u64), &'static str> {
    const FORM: &str = "is not KIND ID BYTES";
    let mut words = str::from_utf8(line).map_err(|_| FORM)?.splitn(3, ' ');
    let (kind, id) = words.next().zip(words.next().map(str::to_owned)).ok_or(FORM)?;
    let bytes = words.next().and_then(|word| word.parse().ok()).ok_or(FORM)?;
    let (call, bytes_max) = match kind {
        "response" => (Call::Response { id }, ANSWER_BYTES_MAX),
        "error" => (Call::Error { id }, ANSWER_BYTES_MAX),
        "log" => (Call::Log { id }, BODY_BYTES_MAX),
        "hello" => (Call::Hello { version: id }, BODY_BYTES_MAX),
        "drain" => (Call::Drain, BODY_BYTES_MAX),
        "pong" => (Call::Pong, BODY_BYTES_MAX),
        _ => return Err("has an unknown kind"),
    };
    if bytes > bytes_max { Err("announces more than 1 MiB") } else { Ok((call, bytes)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(text: &str, size: usize) -> Vec<(Call, Vec<u8>, u64)> {
        let (mut decoder, mut input) = (Decoder::new(4), Vec::new());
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
    fn a_malformed_frame_says_what_is_wrong() {
        for (text, problem) in [
            ("\n", "is not KIND ID BYTES"),
            ("log a\n", "is not KIND ID BYTES"),
            ("log a -1\n", "is not KIND ID BYTES"),
            ("next a 0\n", "has an unknown kind"),
            ("log a 1048577\n", "announces more than 1 MiB"),
            ("response a 99999999999\n", "announces more than 1 MiB"),
            (&"x".repeat(HEAD_BYTES_MAX), "has no end"),
        ] {
            let frames = decode(text, 3);
            let [(Call::Malformed { why }, ..)] = &frames[..] else { panic!("{text}: {frames:?}") };
            assert!(why.ends_with(problem), "{text}: {why}");
        }
    }
}
