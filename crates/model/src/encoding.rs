//! Decodes UTF-8 with or without a byte order mark, and UTF-16 with one.
//!
//! Invariant: input is decoded exactly, or refused with a reason for the user.

pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Decodes a whole text.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, String> {
    if let Some(unit) = utf16_order(&bytes) {
        if bytes.starts_with(b"\xff\xfe\0\0") {
            return Err("it is UTF-32; save it as UTF-8".to_owned());
        }
        let pairs = bytes[2..].chunks_exact(2);
        let is_whole = pairs.remainder().is_empty();
        let units: Vec<u16> = pairs.map(|pair| unit([pair[0], pair[1]])).collect();
        let text = String::from_utf16(&units).ok().filter(|_| is_whole);
        return text.ok_or_else(|| "it starts as UTF-16, but is not valid UTF-16".to_owned());
    }
    if bytes.starts_with(UTF8_MARK) {
        bytes.drain(..UTF8_MARK.len());
    }
    refuse_wide_text(bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default())?;
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
        format!("line {line} is not UTF-8; save it as UTF-8")
    })
}

/// How to read a code unit, if `bytes` start with a byte order mark of UTF-16.
pub fn utf16_order(bytes: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match bytes {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Refuses a line of ASCII text in UTF-16 without a mark. It is valid UTF-8, but every other byte is 0.
pub fn refuse_wide_text(line: &[u8]) -> Result<(), String> {
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let all =
        |text: usize| line.chunks_exact(2).all(|pair| is_text(pair[text]) && pair[1 - text] == 0);
    if line.len() >= 4 && (all(0) || all(1)) || line.starts_with(b"\0\0\xfe\xff") {
        return Err("it looks like UTF-16 or UTF-32; save it as UTF-8".to_owned());
    }
    Ok(())
}
