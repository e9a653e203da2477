//! Names the key and signature algorithms that the provider lacks.

use crate::der::{self, OID};

/// Prefixes of encoded object identifiers.
const UNSUPPORTED: [(&[u8], &str); 16] = [
    (b"\x2b\x81\x04\x00\x23", "ECDSA P-521"),
    (b"\x2b\x81\x04\x00\x21", "ECDSA P-224"),
    (b"\x2b\x81\x04\x00\x0a", "ECDSA secp256k1"),
    (b"\x2b\x24\x03\x03\x02\x08", "a Brainpool curve"),
    (b"\x2b\x65\x6e", "X25519"),
    (b"\x2b\x65\x71", "Ed448"),
    (b"\x2a\x86\x48\xce\x38\x04", "DSA"),
    (b"\x60\x86\x48\x01\x65\x03\x04\x03\x02", "DSA"),
    (b"\x2a\x86\x48\xce\x3d\x04\x01", "SHA-1"),
    (b"\x2a\x86\x48\xce\x3d\x04\x03\x01", "SHA-224"),
    (b"\x2a\x86\x48\xce\x3d\x04\x03\x04", "ECDSA with SHA-512"),
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04", "MD5"),
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "SHA-1"),
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "a variant of RSA-PSS"),
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0e", "SHA-224"),
    (b"\x2a\x81\x1c\xcf\x55\x01", "SM2"),
];

/// `identifier` is the contents of an `AlgorithmIdentifier` that was refused.
pub(crate) fn unsupported_name(identifier: &[u8]) -> Option<&'static str> {
    let mut oids = der::elements(identifier)?.into_iter().filter(|(tag, _)| *tag == OID);
    let found = oids.find_map(|(_, oid)| UNSUPPORTED.iter().find(|it| oid.starts_with(it.0)));
    found.map(|(_, name)| *name)
}

/// Completes a sentence that starts with "the certificate".
pub(crate) fn unsupported_in_chain(identifier: &[u8]) -> String {
    let name = unsupported_name(identifier).map(|name| format!(" ({name})")).unwrap_or_default();
    format!(
        "or its CA uses an unsupported algorithm{name}. Issue it with SHA-256 or SHA-384, and keys \
         that are RSA, ECDSA P-256 or P-384, or Ed25519"
    )
}
