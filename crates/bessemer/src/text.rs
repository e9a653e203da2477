//! Text as editors and shells save it: UTF-8 with or without a byte order mark, or UTF-16 with one.
//!
//! Invariant: input is decoded exactly or refused with the name of its encoding; nothing is replaced.

use std::fs;
use std::io::{self, BufRead, Cursor, ErrorKind, Read};
use std::num::ParseIntError;
use std::path::Path;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// The text of a file, without a byte order mark.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    decode(fs::read(path)?)
}

/// All of standard input, without a byte order mark. No payload or password is as large as the limit.
pub fn read_stdin() -> io::Result<String> {
    const BYTES_MAX: usize = 1 << 20;
    let mut bytes = Vec::new();
    io::stdin().lock().take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err(invalid("it is larger than 1 MiB"));
    }
    decode(bytes)
}

/// A whole number for a command line option: `60`, or `60.0` as programs print a float.
pub fn whole_number(text: &str) -> Result<u64, ParseIntError> {
    match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole.parse(),
        _ => text.parse(),
    }
}

/// The lines of `input` as they arrive, without line ends and without a byte order mark. Lines may
/// be any bytes. UTF-16 is read to its end first, so that damaged input yields no line at all.
pub fn lines<'a>(
    mut input: impl BufRead + 'a,
) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>> + 'a> {
    let mut first = Vec::new();
    input.read_until(b'\n', &mut first)?;
    if utf16_order(&first).is_some() {
        input.read_to_end(&mut first)?;
        first = decode(first)?.into_bytes();
    } else if first.starts_with(UTF8_MARK) {
        first.drain(..UTF8_MARK.len());
    } else {
        refuse_wide_text(&first)?;
    }
    // A terminal reports the end of input only once.
    let rest = input.take(if first.ends_with(b"\n") { u64::MAX } else { 0 });
    Ok(Cursor::new(first).chain(rest).split(b'\n').map(|line| {
        let mut line = line?;
        line.pop_if(|last| *last == b'\r');
        Ok(line)
    }))
}

/// The tokens in a token file, one per line. A comment starts with a `#` at the start of a line or
/// after a space. A file that holds only one word is a token, whatever it starts with.
pub fn tokens(text: &str) -> Vec<&str> {
    if let [word] = text.split_whitespace().collect::<Vec<&str>>()[..] {
        return vec![word];
    }
    let lines = text.lines().map(|line| {
        let starts_comment =
            |at: &usize| line[..*at].chars().next_back().is_none_or(char::is_whitespace);
        let comment = line.match_indices('#').map(|(at, _)| at).find(starts_comment);
        line[..comment.unwrap_or(line.len())].trim()
    });
    lines.filter(|token| !token.is_empty()).collect()
}

/// Decodes a whole text.
pub fn decode(mut bytes: Vec<u8>) -> io::Result<String> {
    if let Some(unit) = utf16_order(&bytes) {
        if bytes.starts_with(b"\xff\xfe\0\0") {
            return Err(invalid("it is UTF-32; save it as UTF-8"));
        }
        let pairs = bytes[2..].chunks_exact(2);
        let is_whole = pairs.remainder().is_empty();
        let units: Vec<u16> = pairs.map(|pair| unit([pair[0], pair[1]])).collect();
        let text = String::from_utf16(&units).ok().filter(|_| is_whole);
        return text.ok_or_else(|| invalid("it starts as UTF-16, but is not valid UTF-16"));
    }
    if bytes.starts_with(UTF8_MARK) {
        bytes.drain(..UTF8_MARK.len());
    }
    refuse_wide_text(bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default())?;
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
        invalid(&format!("line {line} is not UTF-8; save it as UTF-8"))
    })
}

/// How to read a code unit, if `bytes` start with a byte order mark of UTF-16.
fn utf16_order(bytes: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match bytes {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Refuses a line of ASCII text in UTF-16 without a mark. It is valid UTF-8, but every other byte is 0.
fn refuse_wide_text(line: &[u8]) -> io::Result<()> {
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let all =
        |text: usize| line.chunks_exact(2).all(|pair| is_text(pair[text]) && pair[1 - text] == 0);
    if line.len() >= 4 && (all(0) || all(1)) || line.starts_with(b"\0\0\xfe\xff") {
        return Err(invalid("it looks like UTF-16 or UTF-32; save it as UTF-8"));
    }
    Ok(())
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn lines_of(bytes: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        lines(bytes)?.collect()
    }

    #[test]
    fn each_encoding_gives_the_same_text() {
        // U+0A0A contains the byte of a line feed in UTF-16.
        let (text, marked) = ("grün\u{a0a}\r\n\nblau", "\u{feff}grün\u{a0a}\r\n\nblau");
        let wide = [u16::to_le_bytes, u16::to_be_bytes].map(|unit| utf16(marked, unit));
        for bytes in [text.into(), marked.into()].into_iter().chain(wide) {
            assert_eq!(lines_of(&bytes).unwrap(), ["grün\u{a0a}".as_bytes(), b"", b"blau"]);
            assert_eq!(decode(bytes).unwrap(), text);
        }
        assert_eq!(
            lines_of(b"\x80\0\n\xef\xbb\xbfx\n").unwrap(),
            [&b"\x80\0"[..], b"\xef\xbb\xbfx"]
        );
        assert!(lines_of(b"").unwrap().is_empty());
    }

    #[test]
    fn what_cannot_be_decoded_names_its_encoding() {
        let cut_off = [&utf16("\u{feff}a\nb", u16::to_le_bytes)[..], b"c"].concat();
        for bytes in
            [cut_off, utf16("red\ngreen", u16::to_le_bytes), utf16("red\n", u16::to_be_bytes)]
        {
            assert!(lines_of(&bytes).unwrap_err().to_string().contains("UTF-16"));
            assert!(decode(bytes).unwrap_err().to_string().contains("UTF-16"));
        }
        assert!(decode(b"a\ngr\xfcn".into()).unwrap_err().to_string().contains("line 2"));
    }

    #[test]
    fn comments_are_no_tokens() {
        assert_eq!(
            tokens("# rotated in May\r\nnew#1 # current\r\n\r\n  old\r\n#older"),
            ["new#1", "old"]
        );
        assert_eq!(tokens("#starts-with-a-hash\n"), ["#starts-with-a-hash"]);
        assert_eq!(tokens("a pass phrase\n"), ["a pass phrase"]);
        assert!(tokens("# nothing yet\n").is_empty());
    }
}
