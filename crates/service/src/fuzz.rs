//! What holds for any bytes, as functions that panic when it does not: run by `tests/fuzz/` and by the
//! tests here, over the same corpus.

use bessemer_model::route::SignatureScheme;

use crate::authorize::Secret;
use crate::routes::signature::{Signed, verify};

/// Input: text that may be a token. What is read is shown as the very same text.
pub fn token(bytes: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(bytes).ok()?;
    let secret = Secret::parse(text)?;
    assert_eq!(secret.show(), text, "a token has one form");
    Some(0)
}

/// Input: text for the signature headers of each scheme, bare and after the scheme's tag. Nothing
/// that was made without the secret is accepted.
pub fn signature(bytes: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(bytes).ok()?;
    for (scheme, tag) in SignatureScheme::ALL.into_iter().zip(["sha256=", "v0=", "t=0,v1=", "v1,"])
    {
        let tagged = format!("{tag}{text}");
        for (value, time) in [(text, text), (tagged.as_str(), text), (tagged.as_str(), "0")] {
            let header = |name: &str| Some(if name.ends_with("timestamp") { time } else { value });
            let request = Signed { header: &header, body: bytes };
            assert!(verify(scheme, "secret", request, 0).is_err(), "{scheme:?} accepts {value}");
        }
    }
    Some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_token_is_shown_as_it_was_read() {
        check("ids", [0], 5000, super::token);
    }

    #[test]
    fn no_signature_is_accepted_by_chance() {
        check("ids", [0], 500, super::signature);
    }
}
