//! Loads a private key for signing, or says why it cannot be used.
//!
//! Invariant: no error contains key material.

use std::sync::Arc;

use rustls::sign::SigningKey;

use crate::algorithms::unsupported_name;
use crate::der::{self, CONTEXT_0, Element, INTEGER, OCTET_STRING, SEQUENCE};
use crate::{Pem, provider};

const SUPPORTED: &str = "Use RSA with 2048, 3072 or 4096 bits, ECDSA P-256 or P-384, or Ed25519";
/// The tag of the public key in a SEC1 key.
const PUBLIC_KEY: u8 = 0xa1;

/// An error names the file and the remedy.
pub(crate) fn signing_key(file: &Pem) -> Result<Arc<dyn SigningKey>, String> {
    let key = file.private_key()?;
    provider().key_provider.load_private_key(key.clone_key()).map_err(|_| {
        let unknown = || format!("is damaged or of an unsupported type. {SUPPORTED}");
        format!("{} {}", file.name(), problem(key.secret_der()).unwrap_or_else(unknown))
    })
}

fn problem(key: &[u8]) -> Option<String> {
    let outer = der::fields(key)?;
    // PKCS#8 wraps a PKCS#1 or SEC1 key.
    let (algorithm, fields) = match outer[..] {
        [_, (SEQUENCE, algorithm), (OCTET_STRING, inner), ..] => {
            (algorithm, der::fields(inner).unwrap_or_default())
        }
        [_, _, (CONTEXT_0, curve), ..] => (curve, outer),
        _ => (&[][..], outer),
    };
    if let Some(name) = unsupported_name(algorithm) {
        return Some(format!("is a key for {name}, which is not supported. {SUPPORTED}"));
    }
    match fields[..] {
        [_, (INTEGER, modulus), (INTEGER, exponent), ..] => rsa_problem(modulus, exponent),
        [_, (OCTET_STRING, _), .., last] | [_, last @ (OCTET_STRING, _)] => {
            ec_problem(algorithm, last)
        }
        _ => None,
    }
}

fn rsa_problem(modulus: &[u8], exponent: &[u8]) -> Option<String> {
    let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
    if ![2048, 3072, 4096].contains(&bits) {
        return Some(format!(
            "is an RSA key with {bits} bits, which is not supported. {SUPPORTED}"
        ));
    }
    let small = "is an RSA key with a public exponent below 65537. Create a new key";
    (exponent.len() < 3).then(|| small.to_owned())
}

fn ec_problem(algorithm: &[u8], last_field: Element<'_>) -> Option<String> {
    let reissue = ", and issue the certificate again for the new file";
    let is_explicit = der::elements(algorithm)?.iter().any(|(tag, _)| *tag == SEQUENCE);
    let (what, then) = match last_field {
        _ if is_explicit => ("with explicit curve parameters", reissue),
        (PUBLIC_KEY, [_, _, 0, 2 | 3, ..]) => ("with a compressed public key", reissue),
        (PUBLIC_KEY, _) => return None,
        _ => ("whose public key is missing", ""),
    };
    Some(format!(
        "is an EC key {what}. Convert it with `openssl ec -param_enc named_curve -conv_form \
         uncompressed -in FILE -out NEW`{then}"
    ))
}
