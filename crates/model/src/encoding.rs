//! Decodes UTF-8 with or without a byte order mark, and UTF-16 with one.
//!
//! Invariant: input is decoded exactly, or refused with a reason for the user.

use encoding_rs::{Encoding, UTF_8};

/// Decodes a whole text. It must not contain NUL, because UTF-16 without a byte order mark is often
/// valid UTF-8, and UTF-32 with one is often valid UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err("it has NUL bytes, as in UTF-16 or UTF-32; save it as UTF-8".to_owned());
    }
    if is_malformed {
        let valid = text.chars().take_while(|char| *char != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|char| *char == '\n').count();
        return Err(format!("line {line} is not {}; save it as UTF-8", encoding.name()));
    }
    Ok(text.into_owned())
}

/// Whether `bytes` start with a byte order mark of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Removes UTF-8's byte order mark from input that the caller parses as bytes.
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nul_is_refused_in_every_encoding() {
        let utf32 = |unit: fn(u32) -> [u8; 4]| [0xfeff, 0x61].into_iter().flat_map(unit).collect();
        let late = b"first line\na\0".to_vec();
        for bytes in [late, utf32(u32::to_le_bytes), utf32(u32::to_be_bytes)] {
            assert!(decode(&bytes).unwrap_err().contains("NUL"), "{bytes:?}");
        }
    }

    #[test]
    fn malformed_text_is_refused_with_its_line() {
        assert!(decode(b"a\ngr\xfcn").unwrap_err().starts_with("line 2 is not UTF-8;"));
        let lone_surrogate = b"\xff\xfea\0\n\0\x00\xd8";
        assert!(decode(lone_surrogate).unwrap_err().starts_with("line 2 is not UTF-16LE;"));
        assert_eq!(decode("\u{fffd}".as_bytes()).unwrap(), "\u{fffd}");
    }
}
