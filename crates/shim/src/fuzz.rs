//! Properties that hold for any worker output and netlink response. Each panics on a violation.

use std::io::{self, BufRead, BufReader};

use crate::fence::sock_diag;
use crate::mask::{Masker, Search};
use crate::netlink::{attribute, push_attribute, read_datagram};
use crate::protocol::tell;
use crate::warm::http::{Call, Request};
use crate::warm::retry;
use crate::warm::stream::Decoder;
use crate::{Answer, Body, Said};

/// Input: one connection to the Runtime API. Returns the first request's call, from 0 to 4.
///
/// Neither the size of reads nor the body limit moves a request boundary. A retry hint quotes no
/// text, and a body reaches the runner unchanged in a one-line control message.
pub fn runtime_api(bytes: &[u8]) -> Option<u8> {
    const KEPT_MAX: usize = 4;
    let whole = requests(bytes, bytes.len());
    assert_eq!(requests(BufReader::with_capacity(1, bytes), bytes.len()), whole);
    let limited = requests(bytes, KEPT_MAX);
    assert_eq!(limited.len(), whole.len());
    for (request, limited) in whole.iter().zip(&limited) {
        assert_eq!((&request.call, request.bytes), (&limited.call, limited.bytes));
        // An error in a trailer replaces the body.
        if !matches!(request.call, Call::Error { .. }) {
            assert_eq!(request.body.len() as u64, request.bytes);
            assert_eq!(limited.body, request.body[..request.body.len().min(KEPT_MAX)]);
        }
        check_answer(&request.body);
    }
    Some(match whole.first()?.call {
        Call::Next => 0,
        Call::Response { .. } => 1,
        Call::Error { .. } => 2,
        Call::InitError => 3,
        _ => 4,
    })
}

/// Input: one connection of the worker protocol. Returns the first frame's kind, from 0 to 5.
///
/// Up to the first malformed frame, the size of reads does not matter, and memory stays bounded.
pub fn worker_stream(bytes: &[u8]) -> Option<u8> {
    const KEPT_MAX: usize = 64;
    let decode = |size: usize| {
        let (mut decoder, mut input, mut frames) = (Decoder::new(KEPT_MAX), Vec::new(), Vec::new());
        for part in bytes.chunks(size) {
            input.extend_from_slice(part);
            frames.extend(decoder.decode(&mut input));
            assert!(input.len() < 128, "only an incomplete first line is kept");
            if frames.last().is_some_and(|it| matches!(it.call, Call::Malformed { .. })) {
                break;
            }
        }
        frames
    };
    let whole = decode(bytes.len().max(1));
    assert_eq!(decode(1), whole);
    assert_eq!(decode(2 + bytes.len() % 13), whole);
    for frame in &whole {
        assert_eq!(frame.body.len() as u64, frame.bytes.min(KEPT_MAX as u64));
        check_answer(&frame.body);
    }
    Some(match whole.first()?.call {
        Call::Hello { .. } => 0,
        Call::Response { .. } => 1,
        Call::Error { .. } => 2,
        Call::Log { .. } => 3,
        Call::Drain => 4,
        _ => 5,
    })
}

fn requests(mut from: impl BufRead, kept_max: usize) -> Vec<Request> {
    std::iter::from_fn(|| Request::read(&mut from, &mut io::sink(), kept_max).ok()).collect()
}

fn check_answer(body: &[u8]) {
    let retry = retry::hint(body);
    if let Some(hint) = retry.as_deref() {
        assert!(matches!(hint, "never" | "invalid") || hint.parse::<f64>().is_ok(), "{hint}");
    }
    let result = Ok(Body::new(body.to_vec()));
    let message = Said::Answered(Answer {
        id: String::new(),
        result,
        retry,
        cause: None,
        error_document: None,
    });
    let mut line = Vec::new();
    tell(&mut line, &message).expect("writing to memory cannot fail");
    assert_eq!(line.iter().position(|byte| *byte == b'\n'), Some(line.len() - 1));
    assert_eq!(serde_json::from_slice::<Said>(&line).ok(), Some(message));
}

/// Input: a secret, `|`, and a worker's output. Returns 1 if something was masked, else 0.
///
/// The result does not depend on the size of writes, and does not contain the secret.
pub fn secret_mask(bytes: &[u8]) -> Option<u8> {
    let mut fields = bytes.splitn(2, |byte| *byte == b'|');
    let (secret, output) = (str::from_utf8(fields.next()?).ok()?, fields.next()?);
    let masker = Masker::new(&[secret.to_owned()]).ok()?;
    let whole = masker.mask(output);
    for size in [1, 2 + output.len() % 13] {
        let mut stream = Search::default();
        let mut joined: Vec<u8> =
            output.chunks(size).flat_map(|it| stream.push(&masker, it)).collect();
        joined.extend(stream.finish(&masker));
        assert_eq!(joined, whole, "in writes of {size} bytes");
    }
    // Shorter secrets are not masked, and the mask itself could complete one with an asterisk.
    let secret = secret.trim().as_bytes();
    if secret.len() >= 4 && !secret.contains(&b'*') {
        assert!(whole.windows(secret.len()).all(|window| window != secret), "the secret is shown");
    }
    Some(u8::from(whole != output))
}

/// Input: a netlink datagram. Returns 0 if it lists a connection of cgroup 1.
///
/// An attribute reads back as written, and a connection belongs to only one cgroup.
pub fn netlink(bytes: &[u8]) -> Option<u8> {
    let mut kind = None;
    let each = |body: &[u8]| {
        if let Some(value) = body.get(4..).and_then(|all| attribute(all, 1)) {
            let mut written = Vec::new();
            push_attribute(&mut written, 1, value);
            assert_eq!(attribute(&written, 1), Some(value));
        }
        if sock_diag::parse(body, 1).is_some() {
            assert!(sock_diag::parse(body, 2).is_none());
            kind = Some(0);
        }
    };
    read_datagram(bytes, 1, each).ok()?;
    kind
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn requests_do_not_depend_on_reads_or_the_body_limit() {
        check("runtime_api", 0..=4, 2000, super::runtime_api);
    }

    #[test]
    fn frames_do_not_depend_on_reads() {
        check("worker_stream", 0..=5, 2000, super::worker_stream);
    }

    #[test]
    fn a_secret_is_masked_in_writes_of_any_size() {
        check("secret_mask", 0..=1, 500, super::secret_mask);
    }

    #[test]
    fn a_listed_connection_belongs_to_one_cgroup() {
        check("config_text", [0], 500, super::netlink);
    }
}
