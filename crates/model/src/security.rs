//! Commands for secrets, access keys, encryption keys, operator tokens and the audit log.
//!
//! Not here: encryption itself (crate `duties`). All need cluster version 2, and sign-ins 3.

use std::fmt;

use crate::access::TokenRecord;
use crate::access_key::AccessKeyRecord;
use crate::activity::Sighting;
use crate::ids::TokenId;
use crate::limits::SECRET_NAME_BYTES_MAX;
use crate::rejection::Rejection;
use crate::sign_in::SignInRecord;

/// Identifies an encryption key without revealing it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyId(pub [u8; 8]);

impl KeyId {
    /// Starts a ciphertext, followed by its key's id. Format 1's registry passwords start with a
    /// random nonce instead.
    pub const MAGIC: &[u8; 8] = b"BSMseal\x01";
    /// Bytes in front of the nonce.
    pub const HEADER_BYTES: usize = 16;

    /// The key of a ciphertext; `None` for a registry password encrypted with the admin token.
    pub fn of(ciphertext: &[u8]) -> Option<KeyId> {
        ciphertext.strip_prefix(KeyId::MAGIC)?.first_chunk().copied().map(KeyId)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// What a ciphertext of a project belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Encrypted {
    Secret { name: Box<str> },
    Login { registry: Box<str> },
    AccessKey { id: TokenId },
    Subscription { name: Box<str> },
}

/// The comment names the outcome and what may be rejected, in check order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SecurityCommand {
    /// Creates or replaces a secret. The first ciphertext of a group makes its key the active one.
    /// → `Done`. `ProjectMissing`, `SecretInvalid`, `EncryptionKeyChanged`, `OverQuota`.
    PutSecret { name: Box<str>, ciphertext: Vec<u8> },
    /// → `Done`. `ProjectMissing`, `SecretMissing`.
    DeleteSecret { name: Box<str> },
    /// From now on the group accepts only ciphertexts of this key. → `Done`. Of no project.
    /// `EncryptionKeyChanged` if another key than `from` is active, so that a delayed rotation
    /// cannot undo a later one.
    ActivateKey { key: KeyId, from: Option<KeyId> },
    /// Replaces a ciphertext if it is still `from`. → `Done`. `EncryptionKeyChanged`.
    Reencrypt { what: Encrypted, from: Vec<u8>, to: Vec<u8> },
    /// → `TokenCreated`. `TokenExists`, `OverQuota`. Of no project.
    CreateOperator { token: TokenRecord },
    /// → `Done`. `TokenMissing`. Of no project.
    RevokeOperator { id: TokenId },
    /// Counts as a token of the project, and is revoked with `Command::RevokeToken`.
    /// → `TokenCreated`. `ProjectMissing`, `TokenExists`, `OverQuota`, `SecretInvalid`,
    /// `EncryptionKeyChanged`.
    CreateAccessKey { key: AccessKeyRecord },
    /// → `Done`. `LengthOutOfRange`, `CountOutOfRange`, `TokenExists`, `OverQuota`. Of no project.
    SignIn { record: Box<SignInRecord> },
    /// Ends one sign-in of a person, or without `id` all of them. → `Done`. Of no project.
    SignOut { subject: Box<str>, id: Option<TokenId> },
    /// Only carries the audit events of its request. → `Done`.
    Record,
    /// Stores when tokens and consumers were last seen, and skips missing tokens, queues and
    /// projects. Needs cluster version 3. → `Done`.
    RecordActivity { sightings: Vec<Sighting> },
}

/// A secret's name is also that of its environment variable. Rejects: `SecretInvalid`.
pub fn check_secret_name(name: &str) -> Result<(), Rejection> {
    let is_valid = (1..=SECRET_NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    // The text is not quoted: it may be NAME=VALUE.
    is_valid.then_some(()).ok_or_else(|| Rejection::SecretInvalid {
        why: format!(
            "A secret's name is that of its environment variable, such as DB_PASSWORD: 1 to \
             {SECRET_NAME_BYTES_MAX} letters, digits and underscores, not starting with a digit"
        )
        .into(),
    })
}
