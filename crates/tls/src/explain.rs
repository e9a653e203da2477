//! Turns rustls errors into messages for operators.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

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
        other => format!("the TLS handshake failed: {other}"),
    }
}

/// Completes a sentence that starts with "the certificate".
pub(crate) fn certificate_problem(problem: &CertificateError, trusted: &str) -> String {
    use CertificateError as Problem;
    match problem {
        // A bad signature means a CA with the same name and another key.
        Problem::UnknownIssuer | Problem::BadSignature => format!("is not signed by {trusted}"),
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
        // rustls has no variant for this error of its verifier.
        Problem::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is a CA certificate; issue one with basicConstraints CA:FALSE".to_owned()
        }
        other => format!("is invalid: {other}"),
    }
}
