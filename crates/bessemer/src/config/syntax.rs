//! Parsers of encryption keys, OTLP headers and OIDC group roles.
//!
//! Invariant: they import nothing of this crate, so `tests/fuzz` compiles them alone.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bessemer_duties::EncryptionKey;
use bessemer_model::limits::PROJECT_ID_BYTES_MAX;
use bessemer_model::sign_in::SIGN_IN_TEXT_BYTES_MAX;
use bessemer_model::work::Headers;
use bessemer_model::{ProjectId, Role};
use bessemer_service::GroupRole;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;

/// Two are enough for a rotation; the rest is room for older backups.
pub const KEYS_MAX: usize = 16;
pub const HEADERS_MAX: usize = 32;
/// They describe the request's body or its connection.
const FIXED_HEADERS: [&str; 5] =
    ["connection", "content-encoding", "content-length", "content-type", "transfer-encoding"];

/// An error never quotes the text, which may be a key with a typo.
pub fn keys(text: &str) -> Result<Vec<EncryptionKey>, String> {
    let mut keys = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        let hex = blake3::Hash::from_hex(line).ok().map(<[u8; 32]>::from);
        let bytes = hex.or_else(|| BASE64_STANDARD.decode(line).ok()?.try_into().ok());
        keys.push(EncryptionKey::new(bytes.ok_or_else(|| {
            format!(
                "line {} is not 32 bytes in hex or base64. Create a key with \
                 `openssl rand -hex 32`",
                index + 1
            )
        })?));
    }
    match keys.len() {
        0 => Err("it contains no key. Create one with `openssl rand -hex 32`".to_owned()),
        1..=KEYS_MAX => Ok(keys),
        _ => Err(format!("it contains more than {KEYS_MAX} keys")),
    }
}

/// The format of `OTEL_EXPORTER_OTLP_HEADERS`, also in several lines and with comment lines.
pub fn headers(text: &str) -> Result<Headers, String> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let entries = lines.flat_map(|line| line.split(',')).filter(|entry| !entry.trim().is_empty());
    let mut headers = Headers::new();
    for (number, entry) in (1..).zip(entries) {
        let Some((name, value)) = header(entry) else {
            return Err(format!(
                "header {number} is invalid. Write NAME=VALUE, with a comma in VALUE as %2C"
            ));
        };
        if FIXED_HEADERS.contains(&&*name) || headers.iter().any(|(known, _)| *known == name) {
            return Err(format!("header {number} is given twice, or is one that the node sets"));
        }
        if number > HEADERS_MAX {
            return Err(format!("there are more than {HEADERS_MAX} headers"));
        }
        headers.push((name, value));
    }
    Ok(headers)
}

/// With its name in lower case.
fn header(entry: &str) -> Option<(Box<str>, Box<str>)> {
    let (name, value) = entry.split_once('=')?;
    let name = HeaderName::try_from(name.trim()).ok()?;
    let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
    HeaderValue::from_str(&value).ok()?;
    Some((name.as_str().into(), value.into()))
}

pub fn is_name(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && text.trim() == text
}

/// Splits from the right, because a group may be an LDAP name such as `cn=ops,dc=example`.
pub fn group_role(text: &str) -> Option<GroupRole> {
    let (group, grant) = text.rsplit_once('=')?;
    let (project, role) = grant.rsplit_once(':')?;
    let role = match role {
        "reader" => Role::Reader,
        "member" => Role::Member,
        "owner" => Role::Owner,
        _ => return None,
    };
    (is_name(group, SIGN_IN_TEXT_BYTES_MAX) && is_name(project, PROJECT_ID_BYTES_MAX))
        .then(|| GroupRole { group: group.to_owned(), project: ProjectId::new(project), role })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hex_or_base64_with_comments() {
        let (hex, base64) = ("Ab".repeat(32), BASE64_STANDARD.encode([0xab; 32]));
        let keys = keys(&format!("# new\r\n {hex} # 2026\r\n\r\n{base64}")).unwrap();
        let expected = EncryptionKey::new([0xab; 32]).id();
        assert_eq!(keys.iter().map(EncryptionKey::id).collect::<Vec<_>>(), [expected; 2]);
    }

    #[test]
    fn a_bad_key_is_refused_without_quoting_it() {
        let why = keys(&format!("\n{}", "ab".repeat(31))).unwrap_err();
        assert!(why.starts_with("line 2 ") && !why.contains("abab"), "{why}");
        assert!(keys("# only a comment").is_err());
        assert!(keys(&format!("{}\n", "ab".repeat(32)).repeat(KEYS_MAX + 1)).is_err());
    }

    #[test]
    fn headers_are_decoded_and_never_quoted() {
        let read = headers("# for the vendor\nAuthorization=Basic%20YQ==, a = b%2Cc\n\n").unwrap();
        let expected = [("authorization", "Basic YQ=="), ("a", "b,c")];
        assert_eq!(read, expected.map(|(name, value)| (name.into(), value.into())));
        for text in ["secret", "a secret=b", "a=secret%0A", "secret=1,SECRET=2", "Content-Type=a"] {
            assert!(!headers(text).unwrap_err().contains("secret"), "{text}");
        }
    }
}
