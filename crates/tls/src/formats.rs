//! Recognizes files that are given in place of a PEM certificate or key.
//!
//! Invariant: a description is a constant, so it cannot quote a file.

use crate::der::{self, INTEGER, OCTET_STRING, OID, SEQUENCE};

/// A marker in a text file, and what it shows. The first match counts.
const MARKERS: [(&str, &str); 10] = [
    (
        "BEGIN PKCS7",
        "It is a PKCS#7 bundle of certificates; convert it with `openssl pkcs7 -print_certs -in \
         FILE -out NEW`",
    ),
    (
        "BEGIN OPENSSH PRIVATE KEY",
        "It is an OpenSSH key; convert a copy of an RSA or ECDSA key with `ssh-keygen -p -N '' -m \
         PKCS8 -f FILE`",
    ),
    ("BEGIN DSA PRIVATE KEY", "It is a DSA key; use RSA, ECDSA or Ed25519"),
    (
        "CERTIFICATE REQUEST-----",
        "It is a certificate signing request; use the certificate that the CA issued for it",
    ),
    ("PRIVATE KEY-----", "It has a private key; check whether two paths are swapped"),
    ("CERTIFICATE-----", "It has a certificate; check whether two paths are swapped"),
    ("PUBLIC KEY-----", "It has only a public key"),
    ("BEGIN X509 CRL", "It is a certificate revocation list"),
    ("PuTTY-User-Key-File", "It is a PuTTY key; export it as PEM with PuTTYgen"),
    ("LS0tLS1CRUdJTi", "It is base64-encoded PEM; convert it with `base64 -d FILE > NEW`"),
];

/// A sentence on what a file is and how to convert it. `text` is the ASCII in `bytes`.
pub(crate) fn describe(bytes: &[u8], text: &str) -> Option<&'static str> {
    let marked = || MARKERS.iter().find(|(marker, _)| text.contains(marker)).map(|found| found.1);
    binary(bytes).or_else(marked).or_else(|| match text.trim().as_bytes() {
        [] => Some("It is empty"),
        [b'M', b'C'..=b'I', ..] => {
            Some("It looks like PEM without its BEGIN and END lines; add them")
        }
        _ => None,
    })
}

fn binary(bytes: &[u8]) -> Option<&'static str> {
    if let [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] = bytes {
        return Some(
            "It is a Java keystore; convert it with `keytool -importkeystore -srckeystore FILE \
             -destkeystore P12 -deststoretype pkcs12` and `openssl pkcs12 -nodes -in P12 -out NEW`",
        );
    }
    Some(match der::fields(bytes)?[..] {
        [(INTEGER, [3]), (SEQUENCE, _), ..] => {
            "It is a PKCS#12 (PFX) file; convert it with `openssl pkcs12 -nodes -in FILE -out \
             NEW`. The new file has the certificates and the key; add -nokeys for a CA file"
        }
        [(INTEGER, [0 | 1]), _, ..] | [(SEQUENCE, _), (OCTET_STRING, _)] => {
            "It is a private key in DER; convert it with `openssl pkey -inform der -in FILE -out \
             NEW`"
        }
        [(OID, _), ..] => {
            "It is a PKCS#7 bundle of certificates in DER; convert it with `openssl pkcs7 -inform \
             der -print_certs -in FILE -out NEW`"
        }
        [(SEQUENCE, _), (SEQUENCE, _), _] => {
            "It is a certificate in DER; convert it with `openssl x509 -inform der -in FILE -out \
             NEW`"
        }
        _ => return None,
    })
}
