//! The age keys of encrypted backups: X25519, or post-quantum.
//!
//! Invariant: no error repeats a key, because a private one may have been given by mistake.

use std::sync::Arc;

use age::{Encryptor, Identity, IdentityFile, Recipient, pq, x25519};

/// So many post-quantum recipients fit in a manifest.
const RECIPIENTS_MAX: usize = 16;

/// Checks that a backup can be encrypted to `recipients`, of which there are 1 to 16.
pub fn check_recipients(recipients: &[String]) -> Result<(), String> {
    encryptor(recipients).map(drop)
}

pub(crate) fn encryptor(recipients: &[String]) -> Result<Encryptor, String> {
    if !(1..=RECIPIENTS_MAX).contains(&recipients.len()) {
        return Err(format!("a backup has 1 to {RECIPIENTS_MAX} recipients"));
    }
    let mut keys: Vec<Box<dyn Recipient>> = Vec::new();
    for (number, text) in (1..).zip(recipients) {
        #[expect(deprecated, reason = "the age-keygen of current distributions makes X25519 keys")]
        let classic = text.parse::<x25519::Recipient>();
        keys.push(match (classic, text.parse::<pq::Recipient>()) {
            (Ok(key), _) => Box::new(key),
            (_, Ok(key)) => Box::new(key),
            _ => {
                let private = text.to_ascii_uppercase().contains("AGE-SECRET-KEY-");
                let kind = if private { "a private key" } else { "not a native age public key" };
                return Err(format!(
                    "entry {number} is {kind}. Use the age1... line that `age-keygen -y KEY_FILE` \
                     prints"
                ));
            }
        });
    }
    Encryptor::with_recipients(keys.iter().map(AsRef::as_ref)).map_err(|error| match error {
        age::EncryptError::IncompatibleRecipients { .. } => {
            "post-quantum and X25519 keys cannot be mixed. Use one kind".to_owned()
        }
        error => error.to_string(),
    })
}

/// Private keys; at least one.
#[derive(Clone)]
pub struct Identities(Arc<Vec<Box<dyn Identity + Send + Sync>>>);

impl Identities {
    /// Parses a file as `age-keygen` writes it: keys, comments and empty lines.
    pub fn parse(text: &str) -> Result<Identities, String> {
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let file = IdentityFile::from_buffer(lines.join("\n").as_bytes());
        let keys = file.map_err(|error| error.to_string())?.into_identities();
        match keys.map_err(|error| error.to_string())? {
            keys if keys.is_empty() => Err("it holds no key".to_owned()),
            keys => Ok(Identities(Arc::new(keys))),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &dyn Identity> {
        self.0.iter().map(|key| key.as_ref() as &dyn Identity)
    }
}
