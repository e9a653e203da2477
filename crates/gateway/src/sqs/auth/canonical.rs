//! The canonical form of a request, and the string to sign.
//!
//! `aws-sigv4` only signs: it selects the headers itself, and derives the signing key each time.

use data_encoding::HEXLOWER;
use http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::digest::{SHA256, digest};

use super::AuthError;
use super::claim::{ALGORITHM, Claim, SIGNATURE};

/// Everything but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The hash of `body` is always computed; `X-Amz-Content-Sha256` is a header like any other.
/// Refuses with `Mismatch` if a signed header is absent.
pub(super) fn string_to_sign(
    head: &Parts,
    claim: &Claim<'_>,
    body: &[u8],
) -> Result<Vec<u8>, AuthError> {
    let mut text = Vec::with_capacity(512);
    put_line(&mut text, head.method.as_str());
    put_path(&mut text, head.uri.path());
    put_query(&mut text, head.uri.query().unwrap_or_default(), claim.expires_s.is_some());
    for name in claim.signed_headers.split(';') {
        put_header(&mut text, head, name)?;
    }
    text.push(b'\n');
    put_line(&mut text, &claim.signed_headers);
    text.extend(HEXLOWER.encode(digest(&SHA256, body).as_ref()).bytes());

    let hash = digest(&SHA256, &text);
    text.clear();
    for line in [ALGORITHM, &*claim.time, claim.scope()] {
        put_line(&mut text, line);
    }
    text.extend(HEXLOWER.encode(hash.as_ref()).bytes());
    Ok(text)
}

fn put_line(text: &mut Vec<u8>, line: &str) {
    text.extend_from_slice(line.as_bytes());
    text.push(b'\n');
}

/// Without empty and dot segments, and percent-encoded a second time.
fn put_path(text: &mut Vec<u8>, path: &str) {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            segment => segments.push(segment),
        }
    }
    for segment in &segments {
        text.push(b'/');
        text.extend(percent_encode(segment.as_bytes(), ESCAPED).flat_map(str::bytes));
    }
    if segments.is_empty() || path.ends_with('/') {
        text.push(b'/');
    }
    text.push(b'\n');
}

/// `+` is a space, as it is for the parser of the parameters.
fn put_query(text: &mut Vec<u8>, query: &str, is_presigned: bool) {
    let encode = |part: &str| {
        let decoded: Vec<u8> = percent_decode_str(&part.replace('+', " ")).collect();
        percent_encode(&decoded, ESCAPED).to_string()
    };
    let mut pairs: Vec<(String, String)> = query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(name, value)| (encode(name), encode(value)))
        .filter(|(name, _)| !(is_presigned && name == SIGNATURE))
        .collect();
    pairs.sort_unstable();
    let pairs: Vec<String> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
    put_line(text, &pairs.join("&"));
}

/// Values are joined with commas; white space is trimmed and collapsed.
fn put_header(text: &mut Vec<u8>, head: &Parts, name: &str) -> Result<(), AuthError> {
    text.extend_from_slice(name.as_bytes());
    let mut separator = b':';
    for value in head.headers.get_all(name) {
        text.push(std::mem::replace(&mut separator, b','));
        let words = value.as_bytes().split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        for (index, word) in words.enumerate() {
            text.extend((index > 0).then_some(b' '));
            text.extend_from_slice(word);
        }
    }
    if separator == b':' {
        // HTTP/2 sends the host as `:authority`.
        let Some(authority) = head.uri.authority().filter(|_| name == "host") else {
            let why = "A header in SignedHeaders is absent. Check that no proxy removes it.";
            return Err(AuthError::Mismatch(why.to_owned()));
        };
        text.push(b':');
        text.extend_from_slice(authority.as_str().as_bytes());
    }
    text.push(b'\n');
    Ok(())
}
