//! Decodes the escapes in a piece of output, and maps offsets in the result back to the input.
//!
//! Invariant: decoding from any offset that `Decoded::source` returns gives the rest of the same
//! text, so a stream can be decoded piece by piece. An invalid escape stands for itself.

use super::patterns::fold;

#[derive(Clone, Copy)]
pub(super) enum Encoding {
    /// The escapes of JSON, and `\'` and `\xNN` as Python and Node print strings.
    Backslash,
    /// `%NN`, as in URLs and forms.
    Percent,
}

enum NoEscape {
    Invalid,
    /// More input decides.
    Incomplete,
}

pub(super) struct Decoded {
    /// Stops before an incomplete escape. Folded, if the input was.
    pub text: Vec<u8>,
    /// Where each escape ends in `text` and in the input, ascending.
    escape_ends: Vec<(usize, usize)>,
}

impl Decoded {
    pub fn has_escapes(&self) -> bool {
        !self.escape_ends.is_empty()
    }

    /// The offset in the input for one in `text`, which must not be inside an escaped character.
    pub fn source(&self, offset: usize) -> usize {
        let passed = self.escape_ends.partition_point(|(end, _)| *end <= offset);
        let (end, source_end) = self.escape_ends[..passed].last().copied().unwrap_or_default();
        source_end + (offset - end)
    }
}

impl Encoding {
    /// `None` if nothing in `input` could start an escape. With `is_last`, no more input follows.
    pub fn decode(self, input: &[u8], is_last: bool) -> Option<Decoded> {
        let marker = match self {
            Encoding::Backslash => b'\\',
            Encoding::Percent => b'%',
        };
        if !input.contains(&marker) {
            return None;
        }
        let (mut text, mut escape_ends, mut at) = (Vec::with_capacity(input.len()), Vec::new(), 0);
        while let Some(plain) = input[at..].iter().position(|byte| *byte == marker) {
            text.extend_from_slice(&input[at..at + plain]);
            at += plain;
            match self.unescape(&input[at..], &mut text) {
                Ok(length) => {
                    at += length;
                    escape_ends.push((text.len(), at));
                }
                Err(NoEscape::Incomplete) if !is_last => {
                    return Some(Decoded { text, escape_ends });
                }
                Err(_) => {
                    text.push(marker);
                    at += 1;
                }
            }
        }
        text.extend_from_slice(&input[at..]);
        Some(Decoded { text, escape_ends })
    }

    /// Appends the meaning of the escape that starts `input`, and returns the escape's length.
    fn unescape(self, input: &[u8], text: &mut Vec<u8>) -> Result<usize, NoEscape> {
        let (byte, length) = match self {
            Encoding::Percent => (hex(input, 1, 2)? as u8, 3),
            Encoding::Backslash => match byte_at(input, 1)? {
                same @ (b'"' | b'\'' | b'\\' | b'/') => (same, 2),
                b'b' => (0x08, 2),
                b'f' => (0x0c, 2),
                b'n' => (b'\n', 2),
                b'r' => (b'\r', 2),
                b't' => (b'\t', 2),
                b'x' => (hex(input, 2, 2)? as u8, 4),
                b'u' => {
                    let character = utf16_escape(input)?;
                    text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(fold));
                    return Ok(6 * character.len_utf16());
                }
                _ => return Err(NoEscape::Invalid),
            },
        };
        text.push(fold(byte));
        Ok(length)
    }
}

/// One `\uNNNN`, or a surrogate pair of two.
fn utf16_escape(input: &[u8]) -> Result<char, NoEscape> {
    let first = hex(input, 2, 4)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Ok(character);
    }
    if byte_at(input, 6)? != b'\\' || byte_at(input, 7)? != b'u' {
        return Err(NoEscape::Invalid);
    }
    let pair = [first, hex(input, 8, 4)?];
    char::decode_utf16(pair).next().and_then(Result::ok).ok_or(NoEscape::Invalid)
}

/// A number of up to four hex digits.
fn hex(input: &[u8], from: usize, digits: usize) -> Result<u16, NoEscape> {
    (from..from + digits).try_fold(0, |number, at| {
        let digit = char::from(byte_at(input, at)?).to_digit(16).ok_or(NoEscape::Invalid)?;
        Ok(number * 16 + digit as u16)
    })
}

fn byte_at(input: &[u8], at: usize) -> Result<u8, NoEscape> {
    input.get(at).copied().ok_or(NoEscape::Incomplete)
}
