//! The key that seals a token into a console cookie.
//!
//! A sealed session is a nonce, then XChaCha20-Poly1305 of its expiry and its token. It proves
//! nothing by itself: the token is authenticated again with every request.

use bessemer_model::Millis;
use chacha20poly1305::aead::{Aead, KeyInit};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

const NONCE_BYTES: usize = 24;

#[derive(Clone)]
pub struct SessionKey([u8; 32]);

impl SessionKey {
    /// The key of the cluster named `cluster`, from a secret that its nodes share.
    pub fn new(secret: &[u8; 32], cluster: &str) -> SessionKey {
        let mut hasher = blake3::Hasher::new_derive_key("bessemer 2026-12-30 console: cipher");
        SessionKey(hasher.update(secret).update(cluster.as_bytes()).finalize().into())
    }

    /// Eight hex digits that tell this key from those of other clusters.
    pub fn id(&self) -> String {
        let id = blake3::derive_key("bessemer 2026-12-30 console: id", &self.0);
        blake3::Hash::from(id).to_hex()[..8].to_owned()
    }

    /// `nonce` must be random.
    pub fn seal(&self, nonce: [u8; NONCE_BYTES], token: &str, expires_at: Millis) -> Vec<u8> {
        let plaintext = [&expires_at.0.to_be_bytes()[..], token.as_bytes()].concat();
        let cipher = XChaCha20Poly1305::new(&self.0.into());
        let sealed = cipher.encrypt(XNonce::from_slice(&nonce), plaintext.as_slice());
        [&nonce[..], &sealed.expect("a token is far below the cipher's limit")].concat()
    }

    /// The token and the expiry. `None` if `sealed` was altered, is from another key, or has
    /// expired at `now`.
    pub fn open(&self, sealed: &[u8], now: Millis) -> Option<(String, Millis)> {
        let (nonce, ciphertext) = sealed.split_at_checked(NONCE_BYTES)?;
        let cipher = XChaCha20Poly1305::new(&self.0.into());
        let plaintext = cipher.decrypt(XNonce::from_slice(nonce), ciphertext).ok()?;
        let (expires_at, token) = plaintext.split_first_chunk::<8>()?;
        let expires_at = Millis(u64::from_be_bytes(*expires_at));
        (now < expires_at).then_some((str::from_utf8(token).ok()?.to_owned(), expires_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{EncryptionKey, Keyring, Secrets};

    #[test]
    fn a_session_needs_its_key_and_every_byte_and_expires() {
        let key = SessionKey::new(&[1; 32], "a");
        let sealed = key.seal([7; NONCE_BYTES], "hunter2", Millis(100));
        assert!(!sealed.windows(7).any(|window| window == b"hunter2"));
        assert_eq!(key.open(&sealed, Millis(99)), Some(("hunter2".into(), Millis(100))));
        assert_eq!(key.open(&sealed, Millis(100)), None);
        for other in [SessionKey::new(&[2; 32], "a"), SessionKey::new(&[1; 32], "b")] {
            assert_ne!(other.id(), key.id());
            assert_eq!(other.open(&sealed, Millis(0)), None);
        }
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(key.open(&damaged, Millis(0)), None, "{at}");
            assert_eq!(key.open(&sealed[..at], Millis(0)), None, "{at}");
        }
    }

    #[test]
    fn a_node_seals_with_the_key_that_other_nodes_have_during_a_rotation() {
        let ids = |admin_token: Option<&str>, keys: &[u8]| -> Vec<String> {
            let keyring = Keyring::new(admin_token.map(Secrets::of));
            keyring.replace(keys.iter().map(|byte| EncryptionKey::new([*byte; 32])).collect());
            keyring.session_keys("c").iter().map(SessionKey::id).collect()
        };
        assert!(ids(None, &[]).is_empty());
        assert_eq!(ids(Some("old"), &[1])[0], ids(Some("new"), &[2, 1])[0]);
        assert!(ids(Some("old"), &[1]).contains(&ids(Some("old"), &[])[0]));
    }
}
