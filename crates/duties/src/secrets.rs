//! What is made of the operator's token, which is in no log and no state (decisions 0008 and 0021): tokens of runners
//! by pool, and the key under which the state has passwords of registries.
//!
//! Invariant: the same login is always sealed to the same bytes, so that a request may be sent again. The nonce is a
//! keyed hash of all that is sealed: it is the same for the same login alone.

use bessemer_model::PoolName;
use bessemer_model::work::{Login, SealedLogin};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

/// Says for what the keys are. Another one for each.
const SEALING: &str = "bessemer 2026-12-21 logins of registries: sealing";
const NONCES: &str = "bessemer 2026-12-21 logins of registries: nonces";
const POOLS: &str = "bessemer 2026-12-21 runners of a pool";
const SESSIONS: &str = "bessemer 2026-12-30 admin token: sessions";
const NONCE_BYTES: usize = 24;

/// Seals and opens passwords.
#[derive(Clone)]
pub struct Secrets {
    sealing: [u8; 32],
    nonces: [u8; 32],
    pools: [u8; 32],
    pub(crate) sessions: [u8; 32],
}

impl Secrets {
    /// For the nodes whose operator has this token.
    pub fn of(admin_token: &str) -> Secrets {
        let key = |of| blake3::derive_key(of, admin_token.as_bytes());
        Secrets {
            sealing: key(SEALING),
            nonces: key(NONCES),
            pools: key(POOLS),
            sessions: key(SESSIONS),
        }
    }

    /// The token of runners that serve this pool alone.
    pub fn pool_token(&self, pool: &PoolName) -> String {
        format!("pool_{pool}_{}", blake3::keyed_hash(&self.pools, pool.as_str().as_bytes()))
    }

    /// The pool of whoever bears `token`, if it is such a one.
    pub fn pool_of(&self, token: &str) -> Option<PoolName> {
        let (pool, given) = token.strip_prefix("pool_")?.rsplit_once('_')?;
        // Compared in constant time.
        let given = blake3::Hash::from_hex(given).ok()?;
        let is_it = blake3::keyed_hash(&self.pools, pool.as_bytes()) == given;
        is_it.then(|| PoolName::new(pool))
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(&self.sealing.into())
    }

    /// `password` may be of any length.
    pub fn seal(&self, registry: &str, login: &Login) -> SealedLogin {
        let Login { user, password } = login;
        let (aad, msg) = (told(registry, user), password.as_bytes());
        let mut hasher = blake3::Hasher::new_keyed(&self.nonces);
        hasher.update(&(aad.len() as u64).to_be_bytes()).update(&aad).update(msg);
        let hash = hasher.finalize();
        let nonce = &hash.as_bytes()[..NONCE_BYTES];
        let sealed = self.cipher().encrypt(XNonce::from_slice(nonce), Payload { msg, aad: &aad });
        let sealed = sealed.expect("memory takes more than this cipher");
        SealedLogin {
            registry: registry.into(),
            user: user.clone(),
            sealed: [nonce, &sealed].concat(),
        }
    }

    /// `None` when it was sealed under another token.
    pub fn open(&self, login: &SealedLogin) -> Option<Login> {
        let SealedLogin { registry, user, sealed } = login;
        let (nonce, msg) = sealed.split_at_checked(NONCE_BYTES)?;
        let aad = told(registry, user);
        let opened = self.cipher().decrypt(XNonce::from_slice(nonce), Payload { msg, aad: &aad });
        let password = String::from_utf8(opened.ok()?).ok()?.into();
        Some(Login { user: user.clone(), password })
    }
}

/// What is no secret, and belongs to it. No user's name has a 0 in it that a registry could be told.
fn told(registry: &str, user: &str) -> Vec<u8> {
    [registry.as_bytes(), &[0], user.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_token_opens_what_was_sealed_and_only_as_it_was() {
        let login = |password: &str| Login { user: "me".into(), password: password.into() };
        let secrets = Secrets::of("token");
        for password in ["", "secret", &"p".repeat(5000)] {
            let sealed = secrets.seal("r.io", &login(password));
            assert_eq!(sealed, secrets.seal("r.io", &login(password)));
            assert!(
                password.is_empty()
                    || !sealed.sealed.windows(password.len()).any(|w| w == password.as_bytes())
            );
            assert_eq!(secrets.open(&sealed), Some(login(password)));
            assert_eq!(Secrets::of("other").open(&sealed), None);
            for changed in [
                SealedLogin { registry: "a.io".into(), ..sealed.clone() },
                SealedLogin { user: "you".into(), ..sealed.clone() },
                SealedLogin { sealed: sealed.sealed[1..].to_vec(), ..sealed.clone() },
                SealedLogin { sealed: Vec::new(), ..sealed.clone() },
            ] {
                assert_eq!(secrets.open(&changed), None);
            }
        }
        let nonce = |login: &Login| secrets.seal("r.io", login).sealed[..NONCE_BYTES].to_vec();
        assert_ne!(nonce(&login("a")), nonce(&login("b")));
    }

    #[test]
    fn a_pool_has_one_token() {
        let (secrets, pool) = (Secrets::of("token"), PoolName::new("gpu_2"));
        let token = secrets.pool_token(&pool);
        assert_eq!(secrets.pool_of(&token), Some(pool));
        for wrong in [&token.replace("gpu", "cpu"), &token[..token.len() - 1], "pool_gpu_2_", ""] {
            assert_eq!(secrets.pool_of(wrong), None, "{wrong}");
        }
        assert_eq!(Secrets::of("other").pool_of(&token), None);
    }
}
