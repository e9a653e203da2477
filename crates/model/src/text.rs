//! Fits a message for people into a size limit.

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

#[cfg(test)]
mod tests {
    use super::*;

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
