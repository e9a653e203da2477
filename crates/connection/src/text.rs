//! Text as editors and shells save it: UTF-8 with or without a byte order mark, or UTF-16 with one.
//!
//! Invariant: input is decoded exactly or refused with the name of its encoding; nothing is replaced.

use std::fs;
use std::io::{self, BufRead, Cursor, ErrorKind, Read};
use std::num::ParseIntError;
use std::path::Path;

use bessemer_model::encoding::{self, is_utf16, without_mark};

/// The text of a file, without a byte order mark.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// All of standard input, without a byte order mark. No payload or password is as large as the limit.
pub fn read_stdin() -> io::Result<String> {
    const BYTES_MAX: usize = 1 << 20;
    let mut bytes = Vec::new();
    io::stdin().lock().take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err(invalid("it is larger than 1 MiB"));
    }
    decode(&bytes)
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
    if is_utf16(&first) {
        input.read_to_end(&mut first)?;
        first = decode(&first)?.into_bytes();
    } else if is_wide_ascii(&first) {
        return Err(invalid("it looks like UTF-16 or UTF-32; save it as UTF-8"));
    } else {
        first = without_mark(&first).to_vec();
    }
    // A terminal reports the end of input only once.
    let rest = input.take(if first.ends_with(b"\n") { u64::MAX } else { 0 });
    Ok(Cursor::new(first).chain(rest).split(b'\n').map(|line| {
        let mut line = line?;
        line.pop_if(|last| *last == b'\r');
        Ok(line)
    }))
}

/// Whether a line is ASCII text in UTF-16 without a byte order mark, or starts big-endian UTF-32.
/// A single NUL is no evidence here, because lines may be binary.
fn is_wide_ascii(line: &[u8]) -> bool {
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let all =
        |text: usize| line.chunks_exact(2).all(|pair| is_text(pair[text]) && pair[1 - text] == 0);
    line.len() >= 4 && (all(0) || all(1)) || line.starts_with(b"\0\0\xfe\xff")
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
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    encoding::decode(bytes).map_err(|why| invalid(&why))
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
            assert_eq!(decode(&bytes).unwrap(), text);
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
            assert!(decode(&bytes).unwrap_err().to_string().contains("UTF-16"));
        }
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
