//! Fits a message for people, or a log, into a size limit.

use std::borrow::Cow;

const GAP: &str = "…";
/// A longer run without spaces is data, and may be cut anywhere.
const WORD_BYTES_MAX: usize = 48;

/// `text` in at most `bytes_max` bytes, which must be 16 or more. What is left out starts between
/// words and is marked with `…`. A message ends with its remedy, so the final sentences are kept,
/// up to two thirds of the limit.
pub fn abridged(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let ends = text.match_indices(['.', ';']).map(|(at, _)| &text[at..]);
    let mut tails = ends.filter(|tail| tail[1..].starts_with(' '));
    let tail = tails.find(|tail| tail.len() <= bytes_max * 2 / 3).unwrap_or_default();
    let room = bytes_max.saturating_sub(GAP.len() + tail.len());
    let mut cuts = (0..=room).rev().filter(|at| text.is_char_boundary(*at));
    let mut near = cuts.clone().take_while(|at| room - at <= WORD_BYTES_MAX);
    let end = near.find(|at| text[*at..].starts_with(char::is_whitespace)).or_else(|| cuts.next());
    format!("{}{GAP}{tail}", text[..end.unwrap_or(0)].trim_end()).into()
}

/// The length of the rest of a character with which `bytes` start, if they were cut from UTF-8.
pub fn partial_start(bytes: &[u8]) -> usize {
    bytes.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
}

/// The length of the incomplete UTF-8 character with which `bytes` end, if any.
pub fn partial_end(bytes: &[u8]) -> usize {
    let is_incomplete = |length: &usize| {
        let end = str::from_utf8(&bytes[bytes.len() - length..]);
        end.is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    (1..=bytes.len().min(3)).find(is_incomplete).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_cut_can_be_moved_between_two_characters() {
        let text = "aé日😀b";
        for at in 0..=text.len() {
            let (before, after) = text.as_bytes().split_at(at);
            let (earlier, later) = (at - partial_end(before), at + partial_start(after));
            assert_eq!(
                (earlier..=later).filter(|it| text.is_char_boundary(*it)).count(),
                1 + usize::from(earlier < later)
            );
        }
        assert_eq!(partial_end(b"a\xff"), 0);
    }

    #[test]
    fn words_and_the_remedy_stay_whole() {
        let text = "EC2 denied the call (a very long explanation). Allow it in the policy";
        assert_eq!(abridged(text, text.len()), text);
        assert_eq!(abridged(text, 52), "EC2 denied the call (a…. Allow it in the policy");
        assert_eq!(abridged(text, 20), "EC2 denied the…");
        assert_eq!(abridged(&"é".repeat(99), 16), "éééééé…");
    }

    #[test]
    fn every_limit_is_kept() {
        let text = "größer; 日本語。 a.b. Ändern\u{a0}Sie es. ".repeat(4);
        for bytes_max in 16..=text.len() {
            assert!(abridged(&text, bytes_max).len() <= bytes_max, "{bytes_max}");
        }
    }
}
