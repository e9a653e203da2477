//! A node's encryption keys, and the encryption of secrets and registry passwords under them.
//!
//! Not here: which key is active; the replicated state says that.
//! A ciphertext is `KeyId::MAGIC`, the key's id, a nonce, and XChaCha20-Poly1305's output. It is
//! bound to its project and name. The nonce is a keyed hash of those and the plaintext, so that a
//! retried request is the same request.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bessemer_model::work::{Login, SealedLogin};
use bessemer_model::{KeyId, ProjectId};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

use crate::secrets::Secrets;
use crate::session_key::SessionKey;

const NONCE_BYTES: usize = 24;

/// One line of `encryption_key_file`.
#[derive(Clone)]
pub struct EncryptionKey {
    id: KeyId,
    cipher: [u8; 32],
    nonces: [u8; 32],
    task_tokens: [u8; 32],
    sessions: [u8; 32],
}

/// What a ciphertext belongs to. It cannot be decrypted as anything else.
#[derive(Clone, Copy, Debug)]
pub enum Owner<'a> {
    Secret { project: &'a ProjectId, name: &'a str },
    Login { project: &'a ProjectId, registry: &'a str, user: &'a str },
    AccessKey { project: &'a ProjectId, id: &'a str },
    Subscription { project: &'a ProjectId, name: &'a str },
}

impl Owner<'_> {
    fn associated_data(&self) -> [u8; 32] {
        let parts = match *self {
            Owner::Secret { project, name } => ["secret", project.as_str(), name, ""],
            Owner::Login { project, registry, user } => ["login", project.as_str(), registry, user],
            Owner::AccessKey { project, id } => ["access key", project.as_str(), id, ""],
            Owner::Subscription { project, name } => ["subscription", project.as_str(), name, ""],
        };
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part.as_bytes());
        }
        hasher.finalize().into()
    }
}

impl EncryptionKey {
    pub fn new(bytes: [u8; 32]) -> EncryptionKey {
        let id = blake3::derive_key("bessemer 2026-12-29 encryption key: id", &bytes);
        EncryptionKey {
            id: KeyId(*id.first_chunk().expect("a hash has 32 bytes")),
            cipher: blake3::derive_key("bessemer 2026-12-29 encryption key: cipher", &bytes),
            nonces: blake3::derive_key("bessemer 2026-12-29 encryption key: nonces", &bytes),
            task_tokens: blake3::derive_key("bessemer 2026-12-29 encryption key: tasks", &bytes),
            sessions: blake3::derive_key("bessemer 2026-12-30 encryption key: sessions", &bytes),
        }
    }

    pub fn id(&self) -> KeyId {
        self.id
    }

    pub fn encrypt(&self, owner: Owner<'_>, plaintext: &str) -> Vec<u8> {
        let (aad, msg) = (&owner.associated_data(), plaintext.as_bytes());
        let hash = blake3::Hasher::new_keyed(&self.nonces).update(aad).update(msg).finalize();
        let nonce = &hash.as_bytes()[..NONCE_BYTES];
        let cipher = XChaCha20Poly1305::new(&self.cipher.into());
        let encrypted = cipher.encrypt(XNonce::from_slice(nonce), Payload { msg, aad });
        let encrypted = encrypted.expect("a request is far below the cipher's limit");
        [KeyId::MAGIC, &self.id.0[..], nonce, &encrypted].concat()
    }

    fn decrypt(&self, owner: Owner<'_>, ciphertext: &[u8]) -> Option<Box<str>> {
        let (nonce, msg) = ciphertext.get(KeyId::HEADER_BYTES..)?.split_at_checked(NONCE_BYTES)?;
        let payload = Payload { msg, aad: &owner.associated_data() };
        let cipher = XChaCha20Poly1305::new(&self.cipher.into());
        let plaintext = cipher.decrypt(XNonce::from_slice(nonce), payload).ok()?;
        Some(String::from_utf8(plaintext).ok()?.into())
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptionKey({})", self.id)
    }
}

/// Cheap to clone; clones share their keys.
#[derive(Clone, Default)]
pub struct Keyring {
    keys: Arc<RwLock<Vec<EncryptionKey>>>,
    /// Derived from the admin token: pool tokens, and registry passwords stored without a key.
    pub legacy: Option<Secrets>,
}

impl Keyring {
    pub fn new(legacy: Option<Secrets>) -> Keyring {
        Keyring { keys: Arc::default(), legacy }
    }

    pub fn replace(&self, keys: Vec<EncryptionKey>) {
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }

    fn keys(&self) -> RwLockReadGuard<'_, Vec<EncryptionKey>> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key that a rotation switches to.
    pub fn first(&self) -> Option<EncryptionKey> {
        self.keys().first().cloned()
    }

    pub fn ids(&self) -> Vec<KeyId> {
        self.keys().iter().map(EncryptionKey::id).collect()
    }

    pub fn find(&self, id: KeyId) -> Option<EncryptionKey> {
        self.keys().iter().find(|key| key.id == id).cloned()
    }

    /// The keys that a task token may have been issued with; never empty. The last is the one to
    /// issue with: `active`, or else the oldest, which the other nodes are most likely to have.
    pub(crate) fn task_token_keys(&self, active: Option<KeyId>) -> Vec<[u8; 32]> {
        let mut keys = self.keys().clone();
        keys.sort_by_key(|key| Some(key.id) == active);
        let keys: Vec<_> = keys.iter().map(|key| key.task_tokens).collect();
        if keys.is_empty() { vec![[0; 32]] } else { keys }
    }

    /// The keys that a console session may have been sealed with. The first is the one to seal with:
    /// the oldest encryption key, which the other nodes are most likely to have, or else the admin
    /// token's.
    pub fn session_keys(&self, cluster: &str) -> Vec<SessionKey> {
        let keys = self.keys();
        let secrets = keys.iter().rev().map(|key| &key.sessions);
        let secrets = secrets.chain(self.legacy.as_ref().map(|legacy| &legacy.sessions));
        secrets.map(|secret| SessionKey::new(secret, cluster)).collect()
    }

    /// `None` if this node lacks the key, or the ciphertext is not `owner`'s.
    pub fn decrypt(&self, owner: Owner<'_>, ciphertext: &[u8]) -> Option<Box<str>> {
        self.find(KeyId::of(ciphertext)?)?.decrypt(owner, ciphertext)
    }

    /// As `decrypt`, also for a password that was encrypted with the admin token.
    pub fn decrypt_login(&self, project: &ProjectId, login: &SealedLogin) -> Option<Login> {
        let SealedLogin { registry, user, sealed } = login;
        if KeyId::of(sealed).is_none() {
            return self.legacy.as_ref()?.open(login);
        }
        let password = self.decrypt(Owner::Login { project, registry, user }, sealed)?;
        Some(Login { user: user.clone(), password })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ciphertext_needs_its_key_its_owner_and_every_byte() {
        let (project, other) = (&ProjectId::new("a"), &ProjectId::new("b"));
        let owner = Owner::Secret { project, name: "DB" };
        let (old, new) = (EncryptionKey::new([1; 32]), EncryptionKey::new([2; 32]));
        let ciphertext = old.encrypt(owner, "hunter2");
        assert_eq!(KeyId::of(&ciphertext), Some(old.id()));
        assert_eq!(ciphertext, old.encrypt(owner, "hunter2"));
        assert!(!ciphertext.windows(7).any(|window| window == b"hunter2"));
        let nonce = |ciphertext: &[u8]| ciphertext[KeyId::HEADER_BYTES..][..NONCE_BYTES].to_vec();
        assert_ne!(nonce(&ciphertext), nonce(&old.encrypt(owner, "hunter3")));

        let keyring = Keyring::default();
        keyring.replace(vec![new.clone()]);
        assert_eq!(keyring.decrypt(owner, &ciphertext), None);
        keyring.replace(vec![new, old]);
        assert_eq!(keyring.decrypt(owner, &ciphertext).as_deref(), Some("hunter2"));
        for wrong in [
            Owner::Secret { project: other, name: "DB" },
            Owner::Secret { project, name: "DB2" },
            Owner::Login { project, registry: "DB", user: "" },
            Owner::AccessKey { project, id: "DB" },
        ] {
            assert_eq!(keyring.decrypt(wrong, &ciphertext), None, "{wrong:?}");
        }
        for at in 0..ciphertext.len() {
            let mut damaged = ciphertext.clone();
            damaged[at] ^= 1;
            assert_eq!(keyring.decrypt(owner, &damaged), None, "{at}");
            assert_eq!(keyring.decrypt(owner, &ciphertext[..at]), None, "{at}");
        }
    }
}
