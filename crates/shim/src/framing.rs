//! The bytes of the messages between a runner and a guard.
//!
//! A message is a line of JSON. A large event or result precedes that line as `#BYTES`, a newline and
//! the bytes, and the line has an empty one in its place. That saves escaping and parsing it.
//! Invariant: a message decodes to the same value with and without such an attachment.

use std::io::{self, BufRead, ErrorKind, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::protocol::{How, Order, Said};
use crate::warm::protocol::{Body, Progress};

const ATTACHED_BYTES_MIN: usize = 4 << 10;

pub trait Message: Serialize + DeserializeOwned {
    /// The event or the result that it carries.
    fn body(&mut self) -> Option<&mut Body>;
}

impl Message for Order {
    fn body(&mut self) -> Option<&mut Body> {
        match self {
            Order::Invoke(invocation) => Some(&mut invocation.event),
            _ => None,
        }
    }
}

impl Message for Said {
    fn body(&mut self) -> Option<&mut Body> {
        match self {
            Said::Answered(answer)
            | Said::Shared(_, Progress::Ended { how: How::Answered(answer), .. }) => {
                answer.result.as_mut().ok()
            }
            _ => None,
        }
    }
}

/// Appends `message` as a line alone, which a runner of every release can read.
pub fn encode_line(output: &mut Vec<u8>, message: &impl Message) {
    serde_json::to_writer(&mut *output, message).expect("all keys are strings");
    output.push(b'\n');
}

/// Appends `message`, with an attachment if its body is large.
pub fn encode(output: &mut Vec<u8>, mut message: impl Message) {
    let attached = match message.body() {
        Some(Body::Text(text)) if text.len() >= ATTACHED_BYTES_MIN => {
            Some(std::mem::take(text).into_bytes())
        }
        Some(Body::Binary(bytes)) if bytes.len() >= ATTACHED_BYTES_MIN => {
            Some(std::mem::take(bytes))
        }
        _ => None,
    };
    if let Some(bytes) = attached {
        output.reserve(bytes.len() + ATTACHED_BYTES_MIN);
        writeln!(output, "#{}", bytes.len()).expect("writing to memory cannot fail");
        output.extend_from_slice(&bytes);
    }
    encode_line(output, &message);
}

/// The first message of `input` and its length in bytes; `None` until all of it is there.
pub fn decode<T: Message>(input: &[u8]) -> io::Result<Option<(T, usize)>> {
    let mut rest = input;
    let Some(first) = take_line(&mut rest) else { return Ok(None) };
    let Some(digits) = first.strip_prefix(b"#") else {
        return Ok(Some((serde_json::from_slice(first)?, input.len() - rest.len())));
    };
    let bytes = str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    let bytes = bytes.ok_or(ErrorKind::InvalidData)?;
    let Some((attached, mut rest)) = rest.split_at_checked(bytes) else { return Ok(None) };
    let Some(line) = take_line(&mut rest) else { return Ok(None) };
    let mut message: T = serde_json::from_slice(line)?;
    match message.body().ok_or(ErrorKind::InvalidData)? {
        Body::Text(text) => {
            str::from_utf8(attached).map_err(|_| ErrorKind::InvalidData)?.clone_into(text);
        }
        Body::Binary(bytes) => attached.clone_into(bytes),
    }
    Ok(Some((message, input.len() - rest.len())))
}

/// Without its newline.
fn take_line<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let whole = *input;
    let bytes = input.skip_until(b'\n').ok()?;
    whole[..bytes].strip_suffix(b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::warm::protocol::Answer;

    fn answered(body: Vec<u8>) -> Said {
        let (id, result) = ("1-1".to_owned(), Ok(Body::new(body)));
        Said::Answered(Answer { id, result, retry: None, cause: None, error_document: None })
    }

    #[test]
    fn a_large_body_travels_as_it_is_and_arrives_only_whole() {
        for pattern in [&b"\"\n#1\n"[..], b"\xff\n"] {
            let body = pattern.repeat(ATTACHED_BYTES_MIN);
            let (message, mut bytes) = (answered(body.clone()), Vec::new());
            encode(&mut bytes, message.clone());
            let length = bytes.len();
            assert!(length < body.len() + 200, "{length}");
            for part in 0..length {
                assert_eq!(decode::<Said>(&bytes[..part]).unwrap(), None);
            }
            encode_line(&mut bytes, &message);
            assert_eq!(decode(&bytes).unwrap(), Some((message.clone(), length)));
            assert_eq!(decode(&bytes[length..]).unwrap(), Some((message, bytes.len() - length)));
        }
    }

    #[test]
    fn a_malformed_attachment_is_an_error() {
        let mut not_text = b"#1\n\xff".to_vec();
        encode_line(&mut not_text, &answered(Vec::new()));
        for input in [&b"#x\n"[..], b"#1\na\"Ready\"\n", b"{\n", &not_text] {
            assert!(decode::<Said>(input).is_err(), "{input:?}");
        }
    }
}
