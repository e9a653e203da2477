//! A node's encryption keys, and the encryption of secrets and registry passwords under them.
//!
//! Not here: which key is active; the replicated state says that.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use crate::secrets::Secrets;

/// One line of `encryption_key_file`.
#[derive(Clone)]
pub struct EncryptionKey([u8; 32]);

impl EncryptionKey {
    pub fn new(bytes: [u8; 32]) -> EncryptionKey {
        EncryptionKey(bytes)
    }

    pub fn id(&self) -> [u8; 32] {
        blake3::derive_key("bessemer 2026-12-29 encryption key: id", &self.0)
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptionKey").finish_non_exhaustive()
    }
}

/// Cheap to clone; clones share their keys.
#[derive(Clone, Default)]
pub struct Keyring {
    keys: Arc<RwLock<Vec<EncryptionKey>>>,
    /// Derived from the admin token, for registry passwords stored without an encryption key.
    pub legacy: Option<Secrets>,
}

impl Keyring {
    pub fn new(legacy: Option<Secrets>) -> Keyring {
        Keyring { keys: Arc::default(), legacy }
    }

    pub fn replace(&self, keys: Vec<EncryptionKey>) {
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }
}
