//! Turns rustls errors into messages for operators.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use crate::algorithms::unsupported_in_chain;

/// The TLS error inside `error`; `None` if the socket failed.
pub(crate) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether either side refused a certificate.
pub(crate) fn is_about_certificate(error: &Error) -> bool {
    use AlertDescription as Alert;
    matches!(
        error,
        Error::InvalidCertificate(_)
            | Error::NoCertificatesPresented
            | Error::AlertReceived(
                Alert::BadCertificate
                    | Alert::CertificateExpired
                    | Alert::CertificateRequired
                    | Alert::CertificateUnknown
                    | Alert::DecryptError
                    | Alert::UnknownCA
                    | Alert::UnsupportedCertificate
            )
    )
}

/// Describes `error`. `who` is the other side, such as "the peer", and `trusted` completes the
/// sentence "the certificate is not signed by".
pub(crate) fn explain(error: &Error, who: &str, trusted: &str) -> String {
    match error {
        Error::InvalidCertificate(problem) => {
            format!("{who}'s certificate {}", certificate_problem(problem, trusted))
        }
        Error::NoCertificatesPresented => format!("{who} sent no certificate"),
        Error::AlertReceived(alert) if is_about_certificate(error) => {
            format!(
                "{who} rejected this node's certificate ({alert:?}); check the CA that it trusts"
            )
        }
        Error::AlertReceived(AlertDescription::HandshakeFailure) => format!(
            "the TLS handshake failed: {who} may need a client certificate, or use an unsupported \
             algorithm. Its key must be RSA, ECDSA P-256 or P-384, or Ed25519, with ECDHE and \
             AES-GCM or ChaCha20"
        ),
        other => format!("the TLS handshake failed: {other}"),
    }
}

/// Completes a sentence that starts with "the certificate".
pub(crate) fn certificate_problem(problem: &CertificateError, trusted: &str) -> String {
    use CertificateError as Problem;
    match problem {
        Problem::UnknownIssuer => format!("is not signed by {trusted}"),
        // Usually a CA with the same name and another key.
        Problem::BadSignature => {
            format!("is not signed by {trusted}. An RSA key below 2048 bits also causes this")
        }
        Problem::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: id, .. }
        | Problem::UnsupportedSignatureAlgorithmForPublicKeyContext {
            public_key_algorithm_id: id,
            ..
        } => unsupported_in_chain(id),
        Problem::BadEncoding => "is not valid X.509; issue it again".to_owned(),
        Problem::Expired | Problem::ExpiredContext { .. } => "has expired; renew it".to_owned(),
        Problem::NotValidYet | Problem::NotValidYetContext { .. } => {
            "is not valid yet; check the clocks".to_owned()
        }
        Problem::NotValidForNameContext { expected, presented } => format!(
            "is not valid for {}; its subject alternative names are [{}]",
            expected.to_str(),
            presented.join(", ").escape_debug().collect::<String>().replace("\\\"", "")
        ),
        Problem::InvalidPurpose | Problem::InvalidPurposeContext { .. } => {
            "lacks an extended key usage: servers need serverAuth, and peers also clientAuth"
                .to_owned()
        }
        Problem::Other(other) => match other.0.downcast_ref().and_then(verifier_problem) {
            Some(words) => words.to_owned(),
            None => format!("is invalid ({other}); issue it again"),
        },
        other => format!("is invalid: {other}"),
    }
}

/// The errors of its verifier for which rustls has no variant.
fn verifier_problem(error: &webpki::Error) -> Option<&'static str> {
    use webpki::Error as Problem;
    Some(match error {
        Problem::CaUsedAsEndEntity => {
            "is a CA certificate (CA:TRUE); issue one with basicConstraints CA:FALSE"
        }
        Problem::EndEntityUsedAsCa => "is signed by a certificate without CA:TRUE; use a CA",
        Problem::UnsupportedCertVersion => {
            "is not X.509 v3; issue one with a subjectAltName extension"
        }
        Problem::UnsupportedCriticalExtension => {
            "has an unsupported critical extension; issue one in which it is not critical"
        }
        Problem::NameConstraintViolation => {
            "has a name that its CA's name constraints forbid; issue one without that name"
        }
        Problem::PathLenConstraintViolated | Problem::MaximumPathDepthExceeded => {
            "has more intermediate CAs than are allowed; issue it from a CA nearer the root"
        }
        Problem::EmptyEkuExtension
        | Problem::ExtensionValueInvalid
        | Problem::MalformedExtensions => {
            "has an empty, repeated or malformed extension; issue it again"
        }
        _ => return None,
    })
}
