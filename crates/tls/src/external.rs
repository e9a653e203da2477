//! CA files and error messages for libraries that open their own rustls connections.

use std::error::Error;
use std::io;
use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;

use crate::explain::explain;
use crate::{Pem, Purpose};

/// The usable CA certificates in `path`, which the option `key` names. At least one.
pub fn authorities(key: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = Pem::read(key, path);
    // Fails if none is usable.
    pem.roots()?;
    Ok(usable(pem.authorities(Purpose::Servers)?))
}

/// The system's usable CA certificates, possibly none. `SSL_CERT_FILE` and `SSL_CERT_DIR` override
/// them.
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    usable(rustls_native_certs::load_native_certs().certs)
}

fn usable(mut certificates: Vec<CertificateDer<'static>>) -> Vec<CertificateDer<'static>> {
    certificates.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    certificates
}

/// Describes the TLS error among the causes of `error`, if there is one. `who` is the server, and
/// `trusted` completes the sentence "the certificate is not signed by".
pub fn failure(mut error: &(dyn Error + 'static), who: &str, trusted: &str) -> Option<String> {
    loop {
        match error.downcast_ref() {
            Some(rustls::Error::InvalidMessage(_)) => {
                return Some(format!("{who} does not use TLS; check the scheme and the port"));
            }
            Some(error) => return Some(explain(error, who, trusted)),
            None => {}
        }
        // `source` of an I/O error skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}
