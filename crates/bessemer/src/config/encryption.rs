//! The file with the keys that encrypt secrets.

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bessemer_duties::EncryptionKey;

use super::NodeConfig;
use crate::exit::{Exit, ended};

/// Two are enough for a rotation; the rest is room for older backups.
const KEYS_MAX: usize = 16;

/// The keys in `file`, in order; none if the path is empty. Refuses with `Exit::Usage`.
pub fn encryption_keys(file: &Path) -> anyhow::Result<Vec<EncryptionKey>> {
    if file.as_os_str().is_empty() {
        return Ok(Vec::new());
    }
    let text = crate::text::read_file(file).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text)).map_err(|why| {
        ended(Exit::Usage, format!("cannot read encryption_key_file {}: {why}", file.display()))
    })
}

/// An error never quotes the text, which may be a key with a typo.
fn parse(text: &str) -> Result<Vec<EncryptionKey>, String> {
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
                "line {} is not 32 bytes in hex or base64. Create a key with `openssl rand -hex 32`",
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

pub fn warning(config: &NodeConfig) -> Option<String> {
    config.encryption_key_file.as_os_str().is_empty().then(|| {
        "secrets and access keys cannot be stored, and registry passwords depend on admin_token. \
         Set encryption_key_file to a file with the output of `openssl rand -hex 32`, the same on \
         every node"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hex_or_base64_with_comments() {
        let (hex, base64) = ("Ab".repeat(32), BASE64_STANDARD.encode([0xab; 32]));
        let keys = parse(&format!("# new\r\n {hex} # 2026\r\n\r\n{base64}")).unwrap();
        let expected = EncryptionKey::new([0xab; 32]).id();
        assert_eq!(keys.iter().map(EncryptionKey::id).collect::<Vec<_>>(), [expected; 2]);
    }

    #[test]
    fn a_bad_key_is_refused_without_quoting_it() {
        let why = parse(&format!("\n{}", "ab".repeat(31))).unwrap_err();
        assert!(why.starts_with("line 2 ") && !why.contains("abab"), "{why}");
        assert!(parse("# only a comment").is_err());
        assert!(parse(&format!("{}\n", "ab".repeat(32)).repeat(KEYS_MAX + 1)).is_err());
    }
}
