//! The reason that a receiver gives for not taking a notification, without the secrets it quotes.
//!
//! A receiver may quote its URL in part, in another case or in another encoding, so this compares
//! words instead of searching for the whole URL.

use percent_encoding::percent_decode_str;

const HIDDEN: &str = "***";
/// These are in every URL of some service, so they are no secret, and its reasons need them.
const PUBLIC_WORDS: [&str; 19] = [
    "api", "com", "event", "events", "hook", "hooks", "http", "https", "key", "message",
    "messages", "service", "space", "token", "trigger", "true", "wait", "webhook", "workflow",
];
/// A shorter word is hidden only if it equals a word of a secret.
const PART_BYTES_MIN: usize = 3;
/// Two words with this many bytes in common are related, wherever those bytes are.
const OVERLAP_BYTES: usize = 8;

fn is_separator(char: char) -> bool {
    !char.is_alphanumeric()
}

/// Empty for a page of HTML, whose first bytes never explain anything.
pub(super) fn without_secrets<'a>(body: &str, secrets: impl Iterator<Item = &'a str>) -> String {
    if body.starts_with('<') {
        return String::new();
    }
    let forms = secrets.map(|it| format!("{it} {}", percent_decode_str(it).decode_utf8_lossy()));
    let all = forms.collect::<Vec<_>>().join(" ").to_lowercase();
    let is_private = |word: &&str| !word.is_empty() && !PUBLIC_WORDS.contains(word);
    let private: Vec<_> = all.split(is_separator).filter(is_private).collect();
    let mut shown = String::new();
    for piece in body.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let lower = word.to_lowercase();
        let is_hidden =
            is_private(&lower.as_str()) && private.iter().any(|secret| is_related(&lower, secret));
        shown.extend([if is_hidden { HIDDEN } else { word }, &piece[word.len()..]]);
    }
    shown
}

fn is_related(word: &str, secret: &str) -> bool {
    let windows = |text| str::as_bytes(text).windows(OVERLAP_BYTES);
    word == secret
        || (word.len() >= PART_BYTES_MIN && secret.contains(word))
        || (secret.len() > PART_BYTES_MIN && word.contains(secret))
        // After `%2F`, for example, a short word gains two characters.
        || word.get(2..).is_some_and(|rest| rest == secret && secret.len() > 1)
        || windows(word).any(|part| windows(secret).any(|other| part == other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_shows_a_reason_without_its_secrets() {
        let url = "https://Chat.test/api/webhooks/T0/horseBattery9?sig=caf%C3%A9-staple";
        for (body, expected) in [
            ("channel_is_archived", "channel_is_archived"),
            (r#"{"message": "Invalid Webhook Token"}"#, r#"{"message": "Invalid Webhook Token"}"#),
            ("Cannot POST /api/webhooks/T0/horseBattery9", "Cannot POST /api/***/***/***"),
            ("No %2FT0%2FHORSEBATTERY9 at chat.test", "No %***%*** at ***.***"),
            ("Cut at %2FhorseBatt…", "Cut at %***…"),
            ("Cut at /horse…", "Cut at /***…"),
            ("Wrong: café-staple", "Wrong: ***-***"),
            ("Invalid routing key R0UT1NG", "Invalid routing key ***"),
            ("<html>horse", ""),
        ] {
            assert_eq!(without_secrets(body, [url, "R0UT1NG"].into_iter()), expected);
        }
    }
}
