//! Undoes `str(bytes)`: on Python 3, the IronWorker client sends its zip as the text `b'PK…'`.
//!
//! Not here: whether the result is complete; the zip's own structure shows that.

use bytes::Bytes;

use crate::respond::Refusal;

/// Decodes a stream piece by piece. One that does not begin with `b` passes unchanged.
#[derive(Clone, Copy, Default)]
pub(crate) struct PythonBytes {
    state: State,
    quote: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Start,
    Binary,
    Prefixed,
    Text,
    Escape,
    /// After `\x`, with the first digit once it is there.
    Hex(Option<u8>),
    Closed,
}

impl PythonBytes {
    /// The most bytes of text for one byte of data: `\xff`.
    pub const GROWTH_MAX: u64 = 4;

    /// Refuses what begins like a literal and is none: `Bad`.
    pub fn decode(&mut self, text: Bytes) -> Result<Bytes, Refusal> {
        if self.state == State::Start && text.first().is_some_and(|first| *first != b'b') {
            self.state = State::Binary;
        }
        if self.state == State::Binary {
            return Ok(text);
        }
        let mut data = Vec::with_capacity(text.len());
        for byte in text {
            let why = "The file is not a zip archive, or is truncated; pack the code again";
            self.state = self.step(byte, &mut data).ok_or_else(|| Refusal::Bad(why.into()))?;
        }
        Ok(data.into())
    }

    fn step(&mut self, byte: u8, data: &mut Vec<u8>) -> Option<State> {
        let digit = || char::from(byte).to_digit(16).map(|digit| digit as u8);
        data.push(match (self.state, byte) {
            (State::Start, _) => return Some(State::Prefixed),
            (State::Prefixed, b'\'' | b'"') => {
                self.quote = byte;
                return Some(State::Text);
            }
            (State::Text, b'\\') => return Some(State::Escape),
            (State::Text, _) if byte == self.quote => return Some(State::Closed),
            (State::Text, _) | (State::Escape, b'\\' | b'\'' | b'"') => byte,
            (State::Escape, b'n') => b'\n',
            (State::Escape, b'r') => b'\r',
            (State::Escape, b't') => b'\t',
            (State::Escape, b'x') => return Some(State::Hex(None)),
            (State::Hex(None), _) => return Some(State::Hex(Some(digit()?))),
            (State::Hex(Some(high)), _) => high * 16 + digit()?,
            (State::Binary | State::Prefixed | State::Escape | State::Closed, _) => return None,
        });
        Some(State::Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(text: &[u8], piece_bytes: usize) -> Option<Vec<u8>> {
        let mut literal = PythonBytes::default();
        let pieces = text.chunks(piece_bytes).map(|piece| literal.decode(piece.to_vec().into()));
        Some(pieces.collect::<Result<Vec<Bytes>, _>>().ok()?.concat())
    }

    #[test]
    fn what_python_wrote_as_text_is_bytes_again_however_it_is_cut() {
        for piece_bytes in 1..30 {
            let found = decoded(br#"b'PK\x03\x04\n\\\'"\xff'"#, piece_bytes);
            assert_eq!(found.as_deref(), Some(&b"PK\x03\x04\n\\'\"\xff"[..]));
            assert_eq!(decoded(br"PKb'\n'", piece_bytes).as_deref(), Some(&br"PKb'\n'"[..]));
            for wrong in [&b"bad"[..], br"b'\q'", br"b'\x1'", b"b'PK'more"] {
                assert_eq!(decoded(wrong, piece_bytes), None, "{wrong:?}");
            }
        }
    }
}
